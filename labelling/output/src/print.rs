//! Printing sub-command results to stdout.

use std::io::Write;

/// Prints text or JSON, with control characters escaped.
pub fn show(text: &str) -> anyhow::Result<()> {
    styled(&quorum_cluster::foreign::inert(text))
}

/// Prints text unescaped, so that our own colour codes work. A broken pipe (`| head`) is not an error.
pub fn styled(text: &str) -> anyhow::Result<()> {
    match std::io::stdout().lock().write_all(text.as_bytes()) {
        Err(e) if e.kind() != std::io::ErrorKind::BrokenPipe => Err(e.into()),
        _ => Ok(()),
    }
}
