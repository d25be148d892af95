//! Notices that a model answers in a few words without a box, before `eval` or `answer` would read nothing from it.

use super::ask::{Asker, RowReplies};
use super::measure::TriedSuffix;
use crate::options::RunOptions;
use crate::runs::scratch::ScratchDir;
use crate::runs::subrun::{Subruns, run_forwarding_signals};
use quorum_cluster::logging::notify;
use quorum_core::config::{self, RunConfig, SHORT_ANSWERS, exported};
use quorum_data::Dataset;
use quorum_preflight::prepare::decisions::read_key;
use quorum_store::settings::LOADER;
use quorum_votes::sample_only::SampleOnly;

const ROWS: usize = 8;
/// A longer response is no short answer.
const TOKENS: u32 = 48;

/// The configuration with the settings of `--short-answers`, if the model needs them and the user has said nothing on
/// the prompt or the answers. `open` gives the rows that the command will ask.
pub(crate) fn adapt(
    options: &RunOptions,
    config: RunConfig,
    open: impl FnOnce(&RunConfig) -> anyhow::Result<Dataset>,
) -> anyhow::Result<RunConfig> {
    let request = options.request();
    let given = config::list_given_keys(None, &request.set);
    let defaults = RunConfig::default();
    let has_own_settings = options.config.is_some()
        || LOADER.examine(None, &request.set).recipe.is_some()
        || exported::has_settings(&config.model.path)
        || given.iter().any(|key| key == "data.suffix" || key.starts_with("vote.extract"));
    let asks_for_box = config.data.suffix == defaults.data.suffix && config.data.schema.is_empty();
    if has_own_settings || !asks_for_box || config.eval.scores || options.takes_remote_workers() {
        return Ok(config);
    }

    let data = open(&config)?;
    let spacing = data.len().div_ceil(ROWS).max(1);
    let records = Vec::from_iter(data.records().iter().step_by(spacing).cloned());
    if records.is_empty() {
        return Ok(config);
    }
    let scratch = ScratchDir::new("trial");
    let subruns = Subruns::new(&options.with_eager_servers(), None);
    let asker = Asker { subruns, work: scratch.0.clone(), run_child: run_forwarding_signals };
    let mut brief = config.clone();
    brief.rollout.max_new_tokens = config.eval_tokens().min(TOKENS);
    notify("trial: whether the model boxes its answers");
    let replies = asker.ask(&brief, &records, SampleOnly::Greedy)?;

    let is_short_and_unboxed =
        |replies: &&RowReplies| replies.tokens > 0 && !replies.is_cut && replies.greedy.is_none();
    let unboxed = replies.iter().filter(is_short_and_unboxed).count();
    let tried = TriedSuffix { suffix: String::new(), replies };
    if 2 * unboxed <= records.len() || tried.describe(&config.vote).boxed > 0.0 {
        notify(
            "note: each question gets Quorum's instruction to reason and box the answer; --set data.suffix= adds none",
        );
        return Ok(config);
    }
    notify("note: the model answers in a few words and without a box, so this uses --short-answers");
    let open_settings = SHORT_ANSWERS.iter().filter(|setting| !given.contains(read_key(setting)));
    Ok(config::apply_settings(&config, &Vec::from_iter(open_settings.map(|&setting| setting.to_owned())))?)
}
