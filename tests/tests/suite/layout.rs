//! The floor plan of ARCHITECTURE.md: the coordinator's folders use each other in one direction.

use std::path::{Path, PathBuf};

/// Each uses only those before it.
const FOLDERS: [&str; 18] = [
    "state",
    "questions",
    "weights",
    "ledger",
    "rundir",
    "record",
    "launcher",
    "run",
    "web",
    "service",
    "trace",
    "bundled",
    "hub",
    "show",
    "mirror",
    "prepare",
    "plan",
    "commands",
];
/// Lines of a source file.
const LONGEST: usize = 460;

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

#[test]
fn folders_use_each_other_in_one_direction() {
    let src = root().join("coordinator/src");
    let mut wrong = Vec::new();
    for (at, folder) in FOLDERS.into_iter().enumerate() {
        let mut files = Vec::new();
        sources(&src.join(folder), &mut files);
        assert!(!files.is_empty(), "coordinator/src/{folder} has no sources");
        for file in files {
            let text = std::fs::read_to_string(&file).unwrap();
            let above = FOLDERS[at + 1..].iter().filter(|other| text.contains(&format!("crate::layout::{other}::")));
            wrong.extend(above.map(|other| format!("{} uses {other}", file.display())));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    let loose: Vec<String> = std::fs::read_dir(&src)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned())
        .filter(|name| !FOLDERS.contains(&name.as_str()) && !["lib.rs", "main.rs"].contains(&name.as_str()))
        .collect();
    assert!(loose.is_empty(), "in no folder of the plan: {loose:?}");
}

#[test]
fn every_listed_mutation_applies() {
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
    }
}

#[test]
fn no_source_file_is_too_long_to_be_read() {
    let mut files = Vec::new();
    for folder in
        ["core", "proto", "fabric", "cluster", "data", "model", "engine", "rollout-worker", "learner", "coordinator"]
    {
        sources(&root().join(folder).join("src"), &mut files);
    }
    let lines = |file: &PathBuf| std::fs::read_to_string(file).map_or(0, |text| text.lines().count());
    let long: Vec<_> = files.iter().filter(|f| !f.ends_with("quorum.v1.rs") && lines(f) > LONGEST).collect();
    assert!(long.is_empty(), "longer than {LONGEST} lines: {long:?}");
}
