//! Records whether the data's rows have their own system messages or prefills, for the export of the model.
//! A text that differs between rows may be private, so only one that all rows share is recorded.

use quorum_core::reward::RewardSource;
use quorum_data::{Dataset, Record};
use quorum_store::ledger::Write;
use quorum_votes::inputs::RunInputs;

/// The ledger's keys for one kind of text.
#[derive(Clone, Copy)]
pub struct RowTextKeys {
    /// Set if any row has such a text.
    pub present: &'static str,
    /// The text, if all rows have the same.
    pub shared: &'static str,
}

pub const ROW_SYSTEM: RowTextKeys = RowTextKeys { present: "row_system", shared: "shared_system" };
pub const ROW_PREFILL: RowTextKeys = RowTextKeys { present: "row_prefill", shared: "shared_prefill" };
/// Present if the rows' questions were followed by their lettered options.
pub const ROW_OPTIONS: &str = "row_options";
/// For a run with reward functions: whether they could read columns that may give the label away.
pub const OPEN_COLUMNS: &str = "open_columns";

pub(super) fn record(inputs: &RunInputs) -> Vec<Write> {
    let mut writes = record_text(inputs, ROW_SYSTEM, &inputs.config.template.system, |record| record.system.as_deref());
    writes.extend(record_text(inputs, ROW_PREFILL, "", |record| record.prefill.as_deref()));
    let has_options = inputs.train().records().iter().any(|record| !record.choices.is_empty());
    writes.extend(has_options.then(|| Write::Meta { key: ROW_OPTIONS, value: true.to_string() }));
    if inputs.config.rollout.reward == RewardSource::Function {
        let has_open_columns = !inputs.list_open_columns().is_empty();
        writes.push(Write::Meta { key: OPEN_COLUMNS, value: has_open_columns.to_string() });
    }
    writes
}

/// A row without such a text has the `default`.
fn record_text(
    inputs: &RunInputs,
    keys: RowTextKeys,
    default: &str,
    get_text: fn(&Record) -> Option<&str>,
) -> Vec<Write> {
    let list_texts = || inputs.test().into_iter().chain([inputs.train()]).flat_map(Dataset::records).map(get_text);
    let Some(first) = list_texts().flatten().next() else { return Vec::new() };
    let mut writes = vec![Write::Meta { key: keys.present, value: true.to_string() }];
    if list_texts().all(|text| text.unwrap_or(default) == first) {
        writes.push(Write::Meta { key: keys.shared, value: first.to_owned() });
    }
    writes
}
