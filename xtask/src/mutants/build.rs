//! A copy of the repository with all mutants in it, compiled.

use super::suite::Program;
use super::{Mutant, source};
use anyhow::{Context, Result, bail};
use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The function that the branches ask; `QUORUM_MUTANT` holds the number of the mutant that is on.
/// With `QUORUM_MUTANTS_SEEN` each one that is reached adds its number to that file.
const SWITCH: &str = r#"
#[allow(dead_code)]
#[inline(never)]
pub(crate) fn mutant_is_on(number: u16) -> bool {
    use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
    // 0: not asked yet, 1: off, 2: on.
    static KNOWN: [AtomicU8; 1 << 16] = [const { AtomicU8::new(0) }; 1 << 16];
    #[cold]
    #[inline(never)]
    fn ask(number: u16) -> bool {
        let seen = std::env::var_os("QUORUM_MUTANTS_SEEN");
        if let Some(Ok(mut file)) = seen.map(|path| std::fs::OpenOptions::new().append(true).open(path)) {
            let _ = std::io::Write::write_all(&mut file, format!("{number}\n").as_bytes());
        }
        let on = std::env::var("QUORUM_MUTANT") == Ok(number.to_string());
        KNOWN[number as usize].store(1 + on as u8, Relaxed);
        on
    }
    match KNOWN[number as usize].load(Relaxed) {
        0 => ask(number),
        known => known == 2,
    }
}
"#;

/// Writes the sources with the branches of the `chosen` mutants and compiles them, without those that do not compile:
/// their numbers.
pub fn build(
    tree: &Path,
    mutants: &[Mutant],
    chosen: &HashSet<usize>,
    unfit: &Path,
) -> Result<(Vec<Program>, HashSet<usize>)> {
    let mut files: BTreeMap<&Path, Vec<usize>> = BTreeMap::new();
    for (number, mutant) in mutants.iter().enumerate().filter(|(number, _)| chosen.contains(number)) {
        files.entry(&mutant.file).or_default().push(number);
    }
    let roots: HashSet<PathBuf> = files.keys().flat_map(|f| roots(f)).collect();
    let known = std::fs::read_to_string(unfit).unwrap_or_default();
    let known: HashSet<&str> = known.lines().collect();
    let is_known = |n: &usize| known.contains(mutants[*n].key.as_str());
    let mut without: HashSet<usize> = chosen.iter().copied().filter(is_known).collect();
    loop {
        let mut written = BTreeMap::new();
        for path in repository()? {
            // Deleted, but not yet in git.
            let Ok(mut bytes) = std::fs::read(&path) else { continue };
            if let Some((file, numbers)) = files.get_key_value(path.as_path()) {
                let numbers: Vec<usize> = numbers.iter().copied().filter(|n| !without.contains(n)).collect();
                let (text, branches) = source::branched(std::str::from_utf8(&bytes)?, mutants, &numbers)
                    .with_context(|| format!("{} cannot be parsed", file.display()))?;
                without.extend(numbers.iter().filter(|n| !branches.iter().any(|b| b.number == **n)));
                written.insert(*file, branches);
                bytes = text.into_bytes();
            }
            if roots.contains(&path) {
                bytes.extend(SWITCH.bytes());
            } else if path == Path::new("Cargo.toml") {
                // Thousands of branches would be warned of.
                bytes.extend(b"\n[workspace.lints.rust.warnings]\nlevel = \"allow\"\n");
            }
            put(&tree.join(&path), &bytes).with_context(|| format!("{} cannot be copied", path.display()))?;
        }
        let (programs, errors) = compile(tree)?;
        if errors.is_empty() {
            let there = chosen.len() - without.len();
            println!("{there} mutants compile, {} do not or cannot be switched", without.len());
            return Ok((programs, without));
        }
        let before = without.len();
        for CompileError { file, bytes: at, diagnostic } in &errors {
            let branches = written.get(file.as_path()).map(Vec::as_slice).unwrap_or_default();
            // An error may point at the signature before a branch, or at what follows from it.
            let distance =
                |b: &&source::Branch| b.text.start.saturating_sub(at.start) + at.end.saturating_sub(b.text.end);
            match branches.iter().min_by_key(|b| (distance(b), b.text.len())) {
                Some(branch) => without.insert(branch.number),
                None => bail!("does not compile, and not by a mutant:\n{diagnostic}"),
            };
        }
        if without.len() == before {
            bail!("does not compile, and not by a mutant:\n{}", errors[0].diagnostic);
        }
        let first = errors[0].diagnostic.lines().take(2).collect::<String>();
        println!("{} mutants do not compile, as with {first}", without.len());
        let names: String = without.iter().map(|n| format!("{}\n", mutants[*n].key)).collect();
        std::fs::write(unfit, names)?;
    }
}

/// Files of the repository, which is the working directory.
fn repository() -> Result<Vec<PathBuf>> {
    let list = Command::new("git").args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"]).output()?;
    let names = std::str::from_utf8(&list.stdout)?.split('\0').filter(|name| !name.is_empty());
    Ok(names.map(PathBuf::from).collect())
}

/// Writes a file unless it is there: cargo goes by dates. Scripts of the tests are run by name.
fn put(path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    if std::fs::read(path).is_ok_and(|there| there == bytes) {
        return Ok(());
    }
    path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    std::fs::write(path, bytes)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755))
}

/// Roots of the crates that a source file may belong to.
fn roots(file: &Path) -> Vec<PathBuf> {
    let source = file.ancestors().find(|a| a.ends_with("src")).unwrap_or(file);
    let roots = ["lib.rs", "main.rs"].map(|name| source.join(name));
    roots.into_iter().filter(|root| root.is_file()).collect()
}

struct CompileError {
    file: PathBuf,
    bytes: Range<usize>,
    diagnostic: String,
}

/// Builds all tests. Returns the executables and the locations of any compile errors.
fn compile(tree: &Path) -> Result<(Vec<Program>, Vec<CompileError>)> {
    let command = "build --profile mutants --workspace --lib --bins --tests --keep-going --message-format json";
    let run = Command::new("cargo").args(command.split(' ')).current_dir(tree).stderr(Stdio::inherit()).output()?;
    let mut programs = Vec::new();
    let mut errors = Vec::new();
    for line in run.stdout.split(|b| *b == b'\n') {
        let Ok(event) = serde_json::from_slice::<serde_json::Value>(line) else { continue };
        // The copy keeps tests that the repository has lost.
        let source = Path::new(event["target"]["src_path"].as_str().unwrap_or_default());
        let is_ours = source.strip_prefix(tree).is_ok_and(Path::exists);
        let is_test = is_ours && event["profile"]["test"] == true;
        if let (Some(path), true) = (event["executable"].as_str(), is_test) {
            let manifest = PathBuf::from(event["manifest_path"].as_str().unwrap_or_default());
            let folder = manifest.parent().unwrap_or(tree).to_owned();
            let package = folder.strip_prefix(tree).unwrap_or(&folder).display();
            let name = format!("{package}/{}", event["target"]["name"].as_str().unwrap_or_default());
            programs.push(Program { name, path: path.into(), folder });
        }
        let message = &event["message"];
        if message["level"] == "error" {
            let spans = message["spans"].as_array().map(Vec::as_slice).unwrap_or_default();
            let Some(span) = spans.iter().find(|s| s["is_primary"] == true) else { continue };
            // An error inside `vec![…]` points into the standard library; the mutant is where the macro is called.
            let calls = std::iter::successors(Some(span), |span| span["expansion"].get("span"));
            let span = calls.last().unwrap_or(span);
            let file = PathBuf::from(span["file_name"].as_str().unwrap_or_default());
            let [start, end] = ["byte_start", "byte_end"].map(|key| span[key].as_u64().unwrap_or_default() as usize);
            let diagnostic = message["rendered"].as_str().unwrap_or_default().to_owned();
            errors.push(CompileError { file, bytes: start..end, diagnostic });
        }
    }
    if errors.is_empty() && !run.status.success() {
        bail!("cargo ended with {}", run.status);
    }
    Ok((programs, errors))
}
