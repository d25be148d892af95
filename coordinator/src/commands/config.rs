//! `quorum config`: the configuration as a run would use it, with the meaning of every key, or one key explained.

use crate::options::RunOptions;
use crate::show::terminal_width;
use quorum_output::print::show;
use quorum_preflight::prepare::configuration;

pub(super) fn run(options: &RunOptions, key_to_explain: Option<&str>, json: bool) -> anyhow::Result<()> {
    let width = terminal_width(&console::Term::stdout());
    if let Some(name) = key_to_explain {
        return show(&quorum_core::config::explain(name, width)?);
    }

    let config = configuration(&options.request())?;
    let digest = quorum_core::config::digest(&config);
    if json {
        // Through TOML, so that an f32 is printed as it was written.
        let mut table: toml::Table = quorum_core::config::to_toml(&config)?.parse()?;
        table.insert("digest".to_owned(), digest.into());
        return show(&(serde_json::to_string_pretty(&table)? + "\n"));
    }
    show(&format!("# digest {digest}\n{}", quorum_core::config::annotated(&config, width)?))
}
