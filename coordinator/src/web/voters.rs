//! The voters' weights, and the rows on which they disagree.

use super::source::{ApiError, Source};
use quorum_core::fusion::differ;
use quorum_data::schema::{CellNumber, ColumnFormat, FieldQuestion};
use quorum_store::ledger::FUSION;
use quorum_votes::ballot::Ballot;
use quorum_votes::fusion::{Fusion, Weighed};
use quorum_votes::teacher_answer::TeacherAnswer;
use serde::Deserialize;
use serde_json::{Value, json};

/// Rows per response.
const PAGE: usize = 12;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct Page {
    /// Number of disagreeing rows to skip.
    offset: usize,
}

/// Whether the voters on a cell differ in more than how they write its value.
fn differ_in_value(question: &FieldQuestion, answer: &TeacherAnswer) -> bool {
    let written = answer.ballots.iter().filter_map(Ballot::answer);
    differ(written.filter_map(|text| question.read(text, ColumnFormat::default())).map(|label| question.key(&label)))
}

/// Returns null in a run without voters, and until their weights are computed.
pub(super) fn weighed(source: &Source, page: &Page) -> Result<Value, ApiError> {
    let stored = source.ledger.meta(FUSION)?.and_then(|json| serde_json::from_str::<Fusion>(&json).ok());
    let Some(fusion) = stored else { return Ok(Value::Null) };
    let question = |weighed: &Weighed| {
        let mut object = json!(weighed);
        object["heading"] = weighed.heading().into();
        object["table"] = fusion.table(weighed).into();
        object["warning"] = fusion.doubt(weighed).into();
        object["notes"] = fusion.describe_suspects(weighed).into();
        object
    };
    let inputs = &source.inputs;
    let mut differing = inputs
        .teacher
        .those(0, |answer| answer.pool.is_some() && differ(answer.ballots.iter().filter_map(Ballot::answer)));
    let schema = inputs.schema();
    if let Some(schema) = schema {
        differing.retain(|(cell, answer)| differ_in_value(schema.question_in(CellNumber(*cell)), answer));
    }
    let row = |(row, answer): &(u64, std::sync::Arc<TeacherAnswer>)| {
        json!({
            "row": schema.map_or(*row, |schema| schema.row_with(CellNumber(*row)).0),
            "field": schema.map(|schema| schema.question_in(CellNumber(*row)).name()),
            "image": inputs.training_record(*row).and_then(|record| Some(record.images.first()?.hash())),
            "answers": Vec::from_iter(answer.ballots.iter().map(Ballot::answer)),
            "label": answer.answer(),
            "confidence": answer.confidence(),
        })
    };
    Ok(json!({
        "voters": fusion.voters,
        "source": fusion.credit(),
        "questions": Vec::from_iter(fusion.questions.iter().map(question)),
        "differing": differing.len(),
        "rows": Vec::from_iter(differing.iter().skip(page.offset).take(PAGE).map(row)),
    }))
}
