//! The repository's layout: sizes of files, and lists that name source code.

use std::path::{Path, PathBuf};

/// The folders of the crates that have several, each using only those before it.
const FOLDERS: [(&str, &[&str]); 4] = [
    (
        "coordinator/store/src",
        &["settings", "ledger", "rundir", "record", "opening", "upgrade", "viewing", "mirror", "findings"],
    ),
    ("coordinator/src", &["authority", "weights", "launcher", "run", "web", "service", "trace"]),
    ("cli/preflight/src", &["prepare", "plan"]),
    (
        "cli/src",
        &[
            "show",
            "options",
            "runs",
            "models",
            "answers",
            "trial",
            "forms",
            "voters",
            "general",
            "labelling",
            "commands",
        ],
    ),
];
const UNLAYERED: [&str; 2] = ["lib.rs", "main.rs"];
/// The folders that hold crates.
const PARENTS: [&str; 5] = ["", "coordinator", "labelling", "cli", "engine"];
/// Sizes are in characters without white space, so that packing code into fewer lines gains nothing.
const LARGEST_FILE: usize = 18_000;
const LARGEST_README_BYTES: u64 = 8_000;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn sources(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        match path.extension() {
            _ if path.is_dir() => sources(&path, found),
            Some(extension) if extension == "rs" => found.push(path),
            _ => {}
        }
    }
}

/// Cargo keeps the crates from using each other in a circle; this does the same for the modules within each.
#[test]
fn folders_use_each_other_in_one_direction() {
    let mut wrong = Vec::new();
    for (src, folders) in FOLDERS {
        let src = root().join(src);
        for (at, folder) in folders.iter().enumerate() {
            let mut files = Vec::new();
            sources(&src.join(folder), &mut files);
            assert!(!files.is_empty(), "{}/{folder} has no sources", src.display());
            for file in files {
                let text = std::fs::read_to_string(&file).unwrap();
                let above = folders[at + 1..].iter().filter(|other| text.contains(&format!("crate::{other}::")));
                wrong.extend(above.map(|other| format!("{} uses {other}", file.display())));
            }
        }
        let names = std::fs::read_dir(&src).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let listed = |name: &str| folders.contains(&name) || UNLAYERED.contains(&name);
        wrong.extend(names.filter(|name| !listed(name)).map(|name| format!("{name} is in no listed folder")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_listed_mutation_applies_and_names_a_test() {
    let list = std::fs::read_to_string(root().join("tests/mutations.txt")).unwrap();
    let field = |block: &str, name: &str| {
        let line = block.lines().find_map(|line| line.strip_prefix(name));
        line.map(|text| text.trim().replace("\\n", "\n")).unwrap_or_default()
    };
    let mutations: Vec<&str> = list.split("\n\n").filter(|block| block.contains("find:")).collect();
    assert!(mutations.len() > 20, "{}", mutations.len());
    for block in mutations {
        let source = std::fs::read_to_string(root().join(field(block, "file:"))).unwrap_or_default();
        assert_eq!(source.matches(&field(block, "find:")).count(), 1, "its text must stand once in the file:\n{block}");

        let command = field(block, "test:");
        let package = command.split(' ').nth(1).unwrap();
        let filter = command.rsplit(' ').next().unwrap();
        let package = package.trim_start_matches("quorum-");
        let folder = PARENTS.iter().map(|parent| root().join(parent).join(package)).find(|folder| folder.is_dir());
        let mut files = Vec::new();
        sources(&folder.unwrap(), &mut files);
        let (module, name) = match filter.rsplit_once("::") {
            Some((module, name)) => (module.trim_end_matches("::tests").replace("::", "/"), format!("fn {name}")),
            None => (String::new(), filter.to_owned()),
        };
        files.retain(|file| file.to_string_lossy().contains(&format!("/{module}")));
        let found = files.iter().any(|file| std::fs::read_to_string(file).unwrap().contains(&name));
        assert!(found, "its test has moved or is gone:\n{block}");
    }
}

/// The source files of each crate of the product, with their sizes.
fn crates() -> Vec<Vec<(PathBuf, usize)>> {
    let folders = PARENTS.map(|parent| std::fs::read_dir(root().join(parent)).unwrap().flatten());
    let tools = ["bench", "simulation", "tests", "xtask"];
    let crates = folders.into_iter().flatten().filter(|dir| tools.iter().all(|tool| dir.file_name() != *tool));
    let measured = |dir: std::fs::DirEntry| {
        let mut files = Vec::new();
        sources(&dir.path().join("src"), &mut files);
        let size = |file: &PathBuf| std::fs::read_to_string(file).unwrap().split_whitespace().map(str::len).sum();
        files.iter().map(|file| (file.clone(), size(file))).collect::<Vec<_>>()
    };
    crates.map(measured).filter(|files| !files.is_empty()).collect()
}

#[test]
fn no_source_file_is_too_long_to_be_read() {
    let crates = crates();
    assert!(crates.len() >= 16, "{} crates", crates.len());
    let files = crates.into_iter().flatten();
    let long: Vec<_> = files.filter(|(file, size)| !file.ends_with("quorum.v1.rs") && *size > LARGEST_FILE).collect();
    assert!(long.is_empty(), "split these files, which have more than {LARGEST_FILE} characters: {long:?}");
}

#[test]
fn the_readme_stays_short() {
    let bytes = root().join("README.md").metadata().unwrap().len();
    assert!(bytes <= LARGEST_README_BYTES, "README.md has {bytes} bytes; move a topic to the manual");
}
