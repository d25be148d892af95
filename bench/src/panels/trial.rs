//! Labels one panel as `label` would, without known labels and with several kinds of them.

use super::draw::{AnswerKind, Dice, MAX_ROWS, Panel};
use anyhow::Context;
use quorum_core::config;
use quorum_core::vote::vote;
use quorum_data::Record;
use quorum_data::schema::ABSENT;
use quorum_preflight::prepare::unlabelled_data;
use quorum_votes::inputs::{Model, RunInputs};
use quorum_votes::known::{KnownLabel, Origin, Review};
use quorum_votes::pool::{encoded, pooled_and_fused};
use quorum_votes::teacher_answer::{Ballot, TeacherAnswer};
use serde_json::json;

/// What is measured on each panel, in points of accuracy. The first is the gain over a plain majority. The others are
/// what right known labels do to the rows without one.
pub const MEASURES: [&str; 5] = ["vote", "random labels", "corrections", "one label", "review"];
/// In a sign test on random labels, a voter is clearly better than the vote at this many standard errors.
const CLEAR: f64 = 3.0;
/// A person gives one of these numbers of labels, but labels at most half of the rows.
const LABELS: [usize; 3] = [10, 30, 100];
/// The share of random rows in a review, as in the command.
const RANDOM: f64 = 0.25;
/// The review takes stock after each of this many batches of decisions.
const BATCHES: usize = 3;

/// Images with a field for each kind of answer.
pub struct Blanks {
    inputs: RunInputs,
}

/// What was measured on one panel.
#[derive(Clone)]
pub struct PanelResult {
    /// One value for each of [`MEASURES`].
    pub measures: [f64; MEASURES.len()],
    /// If the random labels clearly show a voter to be better than the vote: the points by which the rows without a
    /// label are then above that voter.
    pub above_better_voter: Option<f64>,
}

/// A panel's rows as cells of its field.
struct Cells<'a> {
    records: Vec<&'a Record>,
    truth: Vec<String>,
}

impl Blanks {
    pub fn new() -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        for row in 0..MAX_ROWS {
            let [low, high, ..] = row.to_le_bytes();
            let image = image::RgbImage::from_pixel(1, 1, image::Rgb([low, high, 0]));
            image.save(dir.path().join(format!("{row:04}.png")))?;
        }
        let kinds = Vec::from_iter((0..50).map(|answer| name_answer(AnswerKind::Fifty, answer)));
        let fields = json!({"yes": {"type": "boolean"}, "kind": {"enum": kinds}, "text": {"type": ["string", "null"]}});
        let mut config = config::load(None, &["data.train=rows".into(), "teacher.voters=['first']".into()])?;
        config.data.train = dir.path().display().to_string();
        config.data.schema = json!({"properties": fields}).to_string();
        config.pool.keep = 1.0;
        let data = unlabelled_data(&config)?;
        Ok(Self { inputs: RunInputs::new(config, String::new(), data, None, Model::default()) })
    }

    pub fn measure(&self, panel: &Panel, kind: AnswerKind, dice: &mut Dice) -> anyhow::Result<PanelResult> {
        let cells = self.choose_cells(panel, kind, dice);
        let mut review = self.label(panel, kind, &cells)?;
        let rows = panel.truth.len();
        let was_right = cells.grade(&review);
        let majority: f64 = (0..rows).map(|row| panel.grade_majority(row)).sum();
        let gain = 100.0 * (was_right.iter().sum::<f64>() - majority) / rows as f64;

        let wanted = LABELS[dice.draw_below(LABELS.len() as u64) as usize].min(rows / 2);
        let mut order = Vec::from_iter(0..rows);
        dice.shuffle(&mut order);
        let errors = Vec::from_iter(order.iter().copied().filter(|&row| was_right[row] == 0.0));
        let give = |rows: &[usize]| Vec::from_iter(rows.iter().map(|&row| cells.label(row, Origin::Given)));
        let sets = [
            give(&order[..wanted]),
            give(&errors[..wanted.min(errors.len().div_ceil(2))]),
            give(&order[..1]),
            cells.follow_queue(&mut review, wanted)?,
        ];
        let [random, corrections, one, queue] = sets.map(|labels| {
            review.decide(&labels);
            cells.measure_others(&review, &was_right)
        });
        let (labelled, others) = order.split_at(wanted);
        let above_better_voter = find_better_voter(panel, &was_right, labelled).map(|votes| {
            let lead = |&row: &usize| was_right[row] - f64::from(votes[row] == Some(panel.truth[row]));
            random + 100.0 * others.iter().map(lead).sum::<f64>() / others.len() as f64
        });
        Ok(PanelResult { measures: [gain, random, corrections, one, queue], above_better_voter })
    }

    /// Other panels get other images, whose contents break ties.
    fn choose_cells(&self, panel: &Panel, kind: AnswerKind, dice: &mut Dice) -> Cells<'_> {
        let field = match kind {
            AnswerKind::Two | AnswerKind::Rare => "yes",
            AnswerKind::Fifty => "kind",
            AnswerKind::Open | AnswerKind::MostlyAbsent => "text",
        };
        let is_of_field = |record: &&Record| record.field.as_ref().is_some_and(|asked| asked.field.name == field);
        let first = dice.draw_below((MAX_ROWS - panel.truth.len() + 1) as u64) as usize;
        let records = self.inputs.train().records().iter().filter(is_of_field).skip(first).take(panel.truth.len());
        Cells {
            records: records.collect(),
            truth: panel.truth.iter().map(|&answer| name_answer(kind, answer)).collect(),
        }
    }

    fn label(&self, panel: &Panel, kind: AnswerKind, cells: &Cells) -> anyhow::Result<Review> {
        let mut config = self.inputs.config.clone();
        config.teacher.voters = (0..panel.votes.len()).map(|voter| format!("voter{voter}")).collect();
        let mut answered = Vec::new();
        for (row, record) in cells.records.iter().enumerate() {
            let mut ballots = Vec::new();
            for voter in 0..panel.votes.len() {
                let scores = panel.list_scores(voter, row).into_iter();
                let answers = scores.map(|(answer, score)| (name_answer(kind, answer), score)).collect();
                ballots.push(Ballot { answers, ..Ballot::default() });
            }
            if record.field.as_ref().is_some_and(|question| !question.field.is_open()) {
                ballots[0].features = panel.features.get(row).and_then(|features| encoded(features));
            }
            answered.push((record.row, TeacherAnswer { ballots, ..TeacherAnswer::from_vote(vote(&[], &config.vote)) }));
        }
        let labelled = pooled_and_fused(&self.inputs, &config, &answered)?;
        Ok(Review::new(&self.inputs, &config, &answered, &labelled.labels, labelled.fusion.as_ref())?)
    }
}

/// The answers of the voter that beats the vote most clearly on the `labelled` rows, if any clearly does.
fn find_better_voter<'a>(panel: &'a Panel, was_right: &[f64], labelled: &[usize]) -> Option<&'a [Option<u64>]> {
    let mut clearest = CLEAR;
    let mut found = None;
    for votes in &panel.votes {
        let lead = |&row: &usize| f64::from(votes[row] == Some(panel.truth[row])) - was_right[row];
        let net_lead: f64 = labelled.iter().map(lead).sum();
        let differing: f64 = labelled.iter().map(lead).map(f64::abs).sum();
        let standard_errors = net_lead / differing.max(1.0).sqrt();
        if standard_errors >= clearest {
            clearest = standard_errors;
            found = Some(votes.as_slice());
        }
    }
    found
}

fn name_answer(kind: AnswerKind, answer: u64) -> String {
    match (kind, answer) {
        (AnswerKind::Two | AnswerKind::Rare, 0) => "no".to_owned(),
        (AnswerKind::Two | AnswerKind::Rare, _) => "yes".to_owned(),
        (AnswerKind::MostlyAbsent, 0) => ABSENT.to_owned(),
        _ => format!("a{answer:x}"),
    }
}

impl Cells<'_> {
    fn label(&self, row: usize, origin: Origin) -> KnownLabel {
        KnownLabel::new(self.records[row], Some(self.truth[row].clone()), origin)
    }

    /// 1 for each row whose label is right, and 0 for the others.
    fn grade(&self, review: &Review) -> Vec<f64> {
        review.guesses().zip(&self.truth).map(|(guess, truth)| f64::from(guess.answer == Some(truth))).collect()
    }

    /// The change in the accuracy of the rows that have no known label, in points.
    fn measure_others(&self, review: &Review, was_right: &[f64]) -> f64 {
        let is_right = self.grade(review);
        let others = review.guesses().enumerate().filter(|(_, guess)| !guess.by_person);
        let changes = Vec::from_iter(others.map(|(row, _)| is_right[row] - was_right[row]));
        100.0 * changes.iter().sum::<f64>() / changes.len().max(1) as f64
    }

    /// The labels of a review in the order of doubt, with its share of spot checks.
    fn follow_queue(&self, review: &mut Review, wanted: usize) -> anyhow::Result<Vec<KnownLabel>> {
        let mut labels = Vec::new();
        for batch in 1..=BATCHES {
            review.decide(&labels);
            let mut open = Vec::from_iter(review.guesses().enumerate().filter(|(_, guess)| !guess.by_person));
            // The rows are in random order, so the last ones are a random sample.
            let size = wanted * batch / BATCHES - labels.len();
            let spot_checks =
                open.split_off(open.len().checked_sub((RANDOM * size as f64) as usize).context("no rows")?);
            open.sort_by(|(_, a), (_, b)| a.confidence.total_cmp(&b.confidence));
            labels.extend(spot_checks.iter().map(|(row, _)| self.label(*row, Origin::Random)));
            labels.extend(open[..size - spot_checks.len()].iter().map(|(row, _)| self.label(*row, Origin::Doubtful)));
        }
        Ok(labels)
    }
}
