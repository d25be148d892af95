//! Weighs the voters and fuses each row's ballots, with [`quorum_core::fusion`].

use super::readings::{fuse_readings, put_medoid_first};
use super::ties::{OwnConfidences, draw_lots, put_majority_first};
use crate::fusion::{Fusion, Weighed};
use crate::inputs::NoSuchTask;
use crate::lists::VotedList;
use crate::table::{Pool, Row, Table};
use quorum_core::fusion::voter::Voter;
use quorum_core::fusion::{Ballot, Evidence, Fuser};
use quorum_data::without_images;

/// Number of disagreeing rows that a summary lists per question.
const EXAMPLES: usize = 3;
/// Answers tie if their shares differ by less than this part of a vote.
const TIE: f32 = 0.4;

/// Fills in [`Row::own`].
///
/// # Errors
/// A row's ballots are not those of the configured voters.
pub(crate) fn fuse_ballots(table: &mut Table, threads: usize) -> Result<Fusion, NoSuchTask> {
    let voters = Voter::all(table.config).map_err(NoSuchTask::new)?;
    if let Some(row) = table.rows().find(|row| row.ballots.len() != voters.len()) {
        let row = row.record.row;
        return Err(NoSuchTask::new(format!("row {row} was answered by other voters than teacher.voters names")));
    }
    let fixed = Vec::from_iter(voters.iter().map(|voter| voter.weight));
    let names = Vec::from_iter(voters.into_iter().map(|voter| voter.name));
    let assumptions =
        table.pools.iter().flat_map(|pool| pool.values.describe_assumptions(&pool.rows, &names)).collect();
    Ok(Fusion {
        questions: table.pools.iter_mut().map(|pool| fuse_pool(pool, &fixed, threads)).collect(),
        by_hand: fixed.iter().map(Option::is_some).collect(),
        voters: names,
        known_labels: 0,
        assumptions,
    })
}

/// `fixed` has each voter's weight, if that was set by hand.
fn fuse_pool(pool: &mut Pool, fixed: &[Option<f32>], threads: usize) -> Weighed {
    let ballots = Vec::from_iter(pool.rows.iter().map(|row| row.ballots.as_slice()));
    let open_field = pool.open_field();
    // Values that are read from each image are no classes, which one voter could lump together.
    let has_classes = pool.one_question && open_field.is_none();
    let mut fuser = Fuser::fit(&ballots, fixed, has_classes, threads);
    if pool.values.lists.is_some() {
        fuse_lists(pool, &mut fuser);
    } else {
        fuse_rows(pool, &fuser, fixed);
    }
    let name = |answer: usize| pool.answers.name(answer);
    let suspects = Vec::from_iter(fuser.suspects.iter().map(|suspect| suspect.with_names(name)));
    pool.follow_trusted_voters(&fuser.weighing.weights, &suspects);

    let disputed = pool.rows.iter().filter(|row| row.is_disputed());
    Weighed {
        question: pool.asks_one_question().then(|| without_images(&pool.rows[0].record.question)),
        field: pool.rows[0].record.field.as_ref().map(|question| question.name()),
        tag: pool.rows[0].record.field.as_ref().and_then(|question| question.tag.clone()),
        rows: pool.rows.len(),
        compared: pool.rows.iter().filter(|row| row.ballots.iter().filter_map(Ballot::answer).count() > 1).count(),
        has_lone_voter: pool.has_lone_voter(),
        weighing: fuser.weighing,
        examples: disputed.take(EXAMPLES).map(make_example).collect(),
        known_weights: None,
        suspects,
    }
}

/// Of the `fuser`, only its counts apply to lists.
fn fuse_lists(pool: &mut Pool, fuser: &mut Fuser) {
    let Some(reader) = &pool.values.lists else { return };
    fuser.weighing.weights.clone_from(&reader.weights);
    fuser.weighing.evidence = Evidence::None;
    fuser.weighing.doubt = None;
    for row in &mut pool.rows {
        let Some(voted) = VotedList::new(&reader.schema, &row.lists).filter(|voted| voted.has_winner) else { continue };
        let label = voted.write_label();
        let answer = pool.answers.number(&label);
        row.own = vec![(answer, voted.measure_confidence())];
        row.spellings = vec![(answer, label)];
        row.item_shares = Some(voted.list_shares());
    }
}

fn fuse_rows(pool: &mut Pool, fuser: &Fuser, fixed: &[Option<f32>]) {
    let ballots = Vec::from_iter(pool.rows.iter().map(|row| row.ballots.as_slice()));
    let open_field = pool.open_field();
    let confidences = OwnConfidences::collect(&ballots, fixed.len()).filter(|_| fuser.is_undecided);
    let name = |answer: usize| pool.answers.name(answer);
    // Readings with the same number of votes differ by less than this.
    let tie = TIE / fixed.len() as f32;
    for row in &mut pool.rows {
        row.own = match open_field {
            Some(_) => fuse_readings(&row.ballots, &fuser.weighing.weights, fixed),
            None => fuser.fuse(&row.ballots),
        };
        // An answer's number depends on the order of the rows, so it must not decide a tie.
        row.own.sort_by(|&(a, share_a), &(b, share_b)| share_b.total_cmp(&share_a).then_with(|| name(a).cmp(name(b))));
        draw_lots(row);
        if let Some(confidences) = &confidences {
            confidences.settle_dispute(row, &fuser.weighing.weights, name);
        }
        if let Some(question) = row.record.field.as_ref().filter(|question| question.field.is_free_text()) {
            put_medoid_first(&mut row.own, tie, |answer| question.key(name(answer)));
        }
        put_majority_first(row, &fuser.weighing.weights, tie);
    }
}

/// The row's number in the user's data, and each voter's answer.
fn make_example(row: &Row) -> (u64, Vec<Option<String>>) {
    let answers = row.stored.ballots.iter().map(|ballot| ballot.answer().map(str::to_owned));
    (row.record.input_row().0, answers.collect())
}
