//! `quorum config`: the configuration as a run would use it, with the meaning of every key, or one key explained.

use crate::options::RunOptions;
use crate::show::terminal_width;
use quorum_cluster::logging::notify;
use quorum_core::text::hanging;
use quorum_output::print::show;
use quorum_preflight::prepare::{RunRequest, configuration};
use quorum_store::settings::LOADER;

pub(crate) fn run(options: &RunOptions, key_to_explain: Option<&str>, json: bool) -> anyhow::Result<()> {
    let width = terminal_width(&console::Term::stdout());
    if let Some(name) = key_to_explain {
        return show(&quorum_core::config::explain(name, width)?);
    }

    let request = options.request();
    let config = configuration(&request)?;
    let remarks = list_remarks(&request);
    let digest = quorum_core::config::digest(&config);
    if json {
        for remark in &remarks {
            notify(&format!("note: {remark}"));
        }
        // Through TOML, so that an f32 is printed as it was written.
        let mut table: toml::Table = quorum_core::config::to_toml(&config)?.parse()?;
        table.insert("digest".to_owned(), digest.into());
        return show(&(serde_json::to_string_pretty(&table)? + "\n"));
    }
    let mut comments = format!("# digest {digest}\n");
    for remark in remarks {
        let lines = hanging("- ", &remark, 2, width.saturating_sub(2));
        comments.extend(lines.lines().map(|line| format!("# {line}\n")));
    }
    show(&(comments + &quorum_core::config::annotated(&config, width)?))
}

/// What became of another trainer's settings, if any were translated.
fn list_remarks(request: &RunRequest) -> Vec<String> {
    let examined = LOADER.examine(request.config.as_deref(), &request.set);
    let mut remarks = examined.notes;
    if !examined.without_effect.is_empty() {
        remarks.push(format!("no effect on the result, with these values: {}", examined.without_effect.join(", ")));
    }
    remarks
}
