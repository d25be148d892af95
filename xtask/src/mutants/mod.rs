//! Mutants of cargo-mutants, all in one build: each becomes a branch that an environment variable takes, so that a mutant costs a run of the tests
//! that reach it and no build (mutant schemata, Untch et al. 1993).

mod source;
mod trial;

use anyhow::{Context, Result, bail};
use serde::Deserialize;
use std::collections::{BTreeMap, HashSet};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The function that the branches ask; `QUORUM_MUTANT` holds the number of the mutant that is on. With `QUORUM_MUTANTS_SEEN` each one that is reached
/// leaves a file there.
const SWITCH: &str = r#"
#[doc(hidden)]
#[allow(dead_code)]
pub(crate) fn mutant_is_on(number: usize) -> bool {
    use std::sync::{OnceLock, atomic::{AtomicBool, Ordering::Relaxed}};
    static ON: OnceLock<Option<usize>> = OnceLock::new();
    static SEEN: [AtomicBool; 10_000] = [const { AtomicBool::new(false) }; 10_000];
    if !SEEN[number].load(Relaxed) {
        SEEN[number].store(true, Relaxed);
        if let Some(folder) = std::env::var_os("QUORUM_MUTANTS_SEEN") {
            let _ = std::fs::write(std::path::Path::new(&folder).join(number.to_string()), "");
        }
    }
    *ON.get_or_init(|| std::env::var("QUORUM_MUTANT").ok()?.parse().ok()) == Some(number)
}
"#;

#[derive(clap::Args)]
pub struct Args {
    /// What `cargo mutants --list --json` wrote.
    list: PathBuf,
    /// Where a copy of this repository is made, with the mutants in it.
    #[arg(long)]
    tree: PathBuf,
    /// Where caught.txt, missed.txt and unfit.txt (what does not compile) go; mutants that are in them already are not tried again.
    #[arg(long)]
    out: PathBuf,
}

/// One entry of cargo-mutants' list, as far as it matters.
#[derive(Deserialize)]
struct Mutant {
    name: String,
    file: PathBuf,
    genre: String,
    replacement: String,
    span: Span,
}

#[derive(Deserialize)]
struct Span {
    start: Place,
    end: Place,
}

/// Line and column in characters, both from 1.
#[derive(Deserialize, Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Place {
    line: usize,
    column: usize,
}

pub fn run(args: &Args) -> Result<()> {
    let list =
        std::fs::read_to_string(&args.list).with_context(|| format!("{} cannot be read", args.list.display()))?;
    let mutants: Vec<Mutant> = serde_json::from_str(&list).context("not a list of `cargo mutants --list --json`")?;
    std::fs::create_dir_all(&args.tree)?;
    std::fs::create_dir_all(&args.out)?;
    let (tree, out) = (args.tree.canonicalize()?, args.out.canonicalize()?);
    let (programs, without) = build(&tree, &mutants, &out.join("unfit.txt"))?;
    let there = mutants.iter().enumerate().filter(|(number, _)| !without.contains(number));
    trial::run(&programs, there.collect(), &out)
}

/// Writes the sources with their branches and compiles them, without those mutants that do not compile: their numbers.
fn build(tree: &Path, mutants: &[Mutant], unfit: &Path) -> Result<(Vec<trial::Program>, HashSet<usize>)> {
    let mut files: BTreeMap<&Path, Vec<usize>> = BTreeMap::new();
    for (number, mutant) in mutants.iter().enumerate() {
        files.entry(&mutant.file).or_default().push(number);
    }
    let roots: HashSet<PathBuf> = files.keys().flat_map(|f| roots(f)).collect();
    let known = std::fs::read_to_string(unfit).unwrap_or_default();
    let is_known = |n: &usize| known.lines().any(|name| name == mutants[*n].name);
    let mut without: HashSet<usize> = (0..mutants.len()).filter(is_known).collect();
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
            }
            put(&tree.join(&path), &bytes).with_context(|| format!("{} cannot be copied", path.display()))?;
        }
        let (programs, errors) = compile(tree)?;
        if errors.is_empty() {
            let there = mutants.len() - without.len();
            println!("{there} mutants compile, {} do not or cannot be switched", without.len());
            return Ok((programs, without));
        }
        let before = without.len();
        for (file, at, told) in &errors {
            let branches = written.get(file.as_path()).map(Vec::as_slice).unwrap_or_default();
            // An error may point at the signature before a branch, or at what follows from it.
            let distance = |b: &&source::Branch| b.text.start.saturating_sub(*at) + at.saturating_sub(b.text.end);
            match branches.iter().min_by_key(|b| (distance(b), b.text.len())) {
                Some(branch) => without.insert(branch.number),
                None => bail!("does not compile, and not by a mutant:\n{told}"),
            };
        }
        if without.len() == before {
            bail!("does not compile, and not by a mutant:\n{}", errors[0].2);
        }
        println!("{} mutants do not compile", without.len());
        let names: String = without.iter().map(|n| format!("{}\n", mutants[*n].name)).collect();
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

/// File, offset and text of each error.
type Errors = Vec<(PathBuf, usize, String)>;

/// Builds all tests; if something does not compile, says where.
fn compile(tree: &Path) -> Result<(Vec<trial::Program>, Errors)> {
    let command = "build --release --workspace --lib --bins --tests --keep-going --message-format json";
    let run = Command::new("cargo").args(command.split(' ')).current_dir(tree).stderr(Stdio::inherit()).output()?;
    let (mut programs, mut errors) = (Vec::new(), Errors::new());
    for line in run.stdout.split(|b| *b == b'\n') {
        let Ok(told) = serde_json::from_slice::<serde_json::Value>(line) else { continue };
        // `layout` reads the sources, which have branches here.
        let is_test = told["profile"]["test"] == true && told["target"]["name"] != "layout";
        if let (Some(path), true) = (told["executable"].as_str(), is_test) {
            let manifest = PathBuf::from(told["manifest_path"].as_str().unwrap_or_default());
            let folder = manifest.parent().unwrap_or(tree).to_owned();
            programs.push(trial::Program { path: path.into(), folder });
        }
        let message = &told["message"];
        if message["level"] == "error" {
            let spans = message["spans"].as_array().map(Vec::as_slice).unwrap_or_default();
            let Some(span) = spans.iter().find(|s| s["is_primary"] == true) else { continue };
            // An error inside `vec![…]` points into the standard library; the mutant is where the macro is called.
            let calls = std::iter::successors(Some(span), |span| span["expansion"].get("span"));
            let span = calls.last().unwrap_or(span);
            let file = PathBuf::from(span["file_name"].as_str().unwrap_or_default());
            let at = span["byte_start"].as_u64().unwrap_or_default() as usize;
            errors.push((file, at, message["rendered"].as_str().unwrap_or_default().to_owned()));
        }
    }
    if errors.is_empty() && !run.status.success() {
        bail!("cargo ended with {}", run.status);
    }
    Ok((programs, errors))
}
