//! JSON lines in, JSON lines out: what `grade` and `vote` share.

use anyhow::Context;
use quorum_cluster::foreign::inert;
use serde_json::Value;
use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, ErrorKind, Write};
use std::path::Path;

/// Applies `transform` to each line of the file (`-` = stdin) and prints the result.
/// A broken pipe (`| head`) is not an error.
///
/// # Errors
/// Fails if the file cannot be read or a line is invalid. The error names the file and line.
pub(crate) fn transform_file(file: &Path, transform: impl Fn(&Value) -> anyhow::Result<Value>) -> anyhow::Result<()> {
    let input: Box<dyn BufRead> = if file == Path::new("-") {
        Box::new(std::io::stdin().lock())
    } else {
        Box::new(BufReader::new(File::open(file).with_context(|| format!("cannot open {}", file.display()))?))
    };
    let output = BufWriter::new(std::io::stdout().lock());
    match transform_lines(input, output, &file.display().to_string(), transform) {
        Err(error) if is_broken_pipe(&error) => Ok(()),
        other => other,
    }
}

fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error.downcast_ref::<std::io::Error>().is_some_and(|error| error.kind() == ErrorKind::BrokenPipe)
}

/// Applies `transform` to each line of `input` and writes the result to `output`. `name` is the file name for errors.
pub(crate) fn transform_lines(
    input: impl BufRead,
    mut output: impl Write,
    name: &str,
    transform: impl Fn(&Value) -> anyhow::Result<Value>,
) -> anyhow::Result<()> {
    for (index, line) in input.lines().enumerate() {
        let location = || format!("{name}, line {}", index + 1);
        let line = line.with_context(location)?;
        if line.trim().is_empty() {
            continue;
        }
        let object: Value = serde_json::from_str(&line)
            .context("the line is not JSON; write one object per line")
            .with_context(location)?;
        let result = transform(&object).with_context(location)?;
        writeln!(output, "{}", inert(&result.to_string()))?;
    }
    output.flush()?;
    Ok(())
}
