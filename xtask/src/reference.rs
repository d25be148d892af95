//! `config-docs`: docs/reference/configuration.md, made from the comments of the configuration.

use anyhow::{Context, Result, bail};
use std::path::PathBuf;

const FILE: &str = "docs/reference/configuration.md";

#[derive(clap::Args)]
pub struct ReferenceArgs {
    /// Root of the repository.
    #[arg(long, default_value = ".")]
    root: PathBuf,
    /// Compare with the file instead of writing it.
    #[arg(long)]
    check: bool,
}

/// Writes the document, or checks that it matches the current doc comments.
pub fn run(args: &ReferenceArgs) -> Result<()> {
    let path = args.root.join(FILE);
    let text = quorum_core::config::reference();
    if !args.check {
        return std::fs::write(&path, text).with_context(|| path.display().to_string());
    }
    let now = std::fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    if now != text {
        bail!("{FILE} is not what the configuration says: cargo run --release -p xtask -- config-docs");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_document_is_what_the_configuration_says() {
        let root = PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
        run(&ReferenceArgs { root, check: true }).unwrap();
    }

    #[test]
    fn a_document_of_another_time_is_noticed() {
        let dir = tempfile::tempdir().unwrap();
        let args = |check| ReferenceArgs { root: dir.path().to_path_buf(), check };
        std::fs::create_dir_all(dir.path().join("docs/reference")).unwrap();
        run(&args(false)).unwrap();
        run(&args(true)).unwrap();
        std::fs::write(dir.path().join(FILE), "old").unwrap();
        assert!(run(&args(true)).unwrap_err().to_string().contains("config-docs"));
    }
}
