//! What is measured on one draw. The simulated person is always right.

use super::Measures;
use super::draws::{Draw, Stored};
use anyhow::Context;
use quorum_votes::known::{EarlierRow, KnownLabel, Origin, Review};
use quorum_votes::pool::{Labelled, pooled_and_fused};
use quorum_votes::teacher_answer::TeacherAnswer;

/// The labels that a person gives.
const LABELS: usize = 50;
/// The share of random rows in a review, as in the command.
const RANDOM: f64 = 0.25;
/// A rare class has at most this share of a pool's rows, or a single row.
const RARE: f64 = 0.03;
/// A draw that loses more points than this needs a warning.
const LOSS: f64 = 2.0;
/// The unlabelled rows that a run takes from an earlier one.
const UNLABELLED: usize = 512;

fn points(rows: f64, of: usize) -> f64 {
    100.0 * rows / of as f64
}

impl Stored {
    fn is_right(&self, row: u64, answer: Option<&str>) -> bool {
        answer == Some(&self.truth[&row])
    }

    fn find_errors(&self, labelled: &Labelled) -> Vec<u64> {
        let wrong = labelled.labels.iter().filter(|(row, label)| !self.is_right(*row, label.answer()));
        wrong.map(|(row, _)| *row).collect()
    }

    fn count_errors(&self, review: &Review) -> f64 {
        review.guesses().filter(|guess| !self.is_right(guess.row, guess.answer)).count() as f64
    }

    fn count_voter_errors(&self, draw: &Draw, voter: usize) -> f64 {
        draw.answered.iter().filter(|(row, all)| !self.is_right(*row, all.ballots[voter].answer())).count() as f64
    }

    fn label_row(&self, row: u64, origin: Origin) -> anyhow::Result<KnownLabel> {
        let record = self.inputs.training_record(row).context("the data lacks a row")?;
        Ok(KnownLabel::new(record, Some(self.truth[&row].clone()), origin))
    }

    fn label_rows<'a>(&self, rows: impl Iterator<Item = &'a u64>) -> anyhow::Result<Vec<KnownLabel>> {
        rows.map(|row| self.label_row(*row, Origin::Given)).collect()
    }

    fn open_review(&self, draw: &Draw) -> anyhow::Result<(Labelled, Review)> {
        let labelled = pooled_and_fused(&self.inputs, &draw.config, &draw.answered)?;
        let fusion = labelled.fusion.as_ref();
        let review = Review::new(&self.inputs, &draw.config, &draw.answered, &labelled.labels, fusion)?;
        Ok((labelled, review))
    }

    fn follow_queue(&self, draw: &Draw, review: &mut Review) -> anyhow::Result<()> {
        let mut labels = Vec::new();
        review.shuffle(draw.seed);
        review.decide(&labels);
        while let Some((row, origin)) = review.next(RANDOM).filter(|_| labels.len() < LABELS) {
            labels.push(self.label_row(row, origin)?);
            review.decide(&labels);
        }
        Ok(())
    }
}

/// The labels beside the best voter's answers, and what corrections do to the other rows.
pub fn label(stored: &mut Stored, draw: &Draw, measures: &mut Measures) -> anyhow::Result<()> {
    let rows = draw.answered.len();
    let (labelled, mut review) = stored.open_review(draw)?;
    let errors = stored.find_errors(&labelled);
    let voters = 0..draw.config.teacher.voters.len();
    let fewest = voters.map(|voter| stored.count_voter_errors(draw, voter)).fold(f64::INFINITY, f64::min);
    let gain = points(fewest - errors.len() as f64, rows);
    let warns = labelled.fusion.iter().flat_map(|fusion| &fusion.questions).any(|one| one.weighing.doubt.is_some());
    measures.add("best voter", 100.0 - points(fewest, rows));
    measures.add("gain", gain);
    measures.add("silent loss", points(f64::from(gain < -LOSS && !warns), 1));

    for (name, part) in [("others after correcting a quarter", 4), ("others after correcting half", 2)] {
        let wrong = draw.shuffled.iter().filter(|row| errors.contains(row));
        let corrections = stored.label_rows(wrong.take(errors.len() / part))?;
        review.decide(&corrections);
        let left = (errors.len() - corrections.len()) as f64;
        measures.add(name, points(left - stored.count_errors(&review), rows - corrections.len()));
    }

    for (name, given) in [("others after one label", 1), ("others after three labels", 3)] {
        let labelled_rows = &draw.shuffled[..given];
        review.decide(&stored.label_rows(labelled_rows.iter())?);
        let left = errors.iter().filter(|row| !labelled_rows.contains(row)).count() as f64;
        measures.add(name, points(left - stored.count_errors(&review), rows - given));
    }

    let classes = Vec::from_iter(draw.answered.iter().map(|(row, _)| &stored.truth[row]));
    for ((row, answer), class) in draw.answered.iter().zip(&classes) {
        if classes.iter().filter(|other| *other == class).count() as f64 <= (RARE * rows as f64).max(1.0) {
            let before = stored.is_right(*row, answer.ballots[0].answer());
            measures.add("gain on rare rows", points(f64::from(!errors.contains(row)) - f64::from(before), 1));
        }
    }
    Ok(())
}

/// The errors before and after a review.
pub fn review(stored: &mut Stored, draw: &Draw, measures: &mut Measures) -> anyhow::Result<()> {
    let (_, mut review) = stored.open_review(draw)?;
    measures.add("errors before", stored.count_errors(&review));
    stored.follow_queue(draw, &mut review)?;
    measures.add("errors after", stored.count_errors(&review));
    Ok(())
}

/// Whether known labels overrule a voter that is consistently wrong.
pub fn overrule(stored: &mut Stored, draw: &Draw, measures: &mut Measures) -> anyhow::Result<()> {
    let (_, mut review) = stored.open_review(draw)?;
    measures.add("errors of the good voter", stored.count_voter_errors(draw, 0));
    measures.add("errors before", stored.count_errors(&review));
    review.decide(&stored.label_rows(draw.shuffled.iter().take(LABELS))?);
    measures.add("errors after random labels", stored.count_errors(&review));
    stored.follow_queue(draw, &mut review)?;
    measures.add("errors after a review", stored.count_errors(&review));
    Ok(())
}

/// Labels a fifth of the draw with and without corrections of the rest.
pub fn carry_over(stored: &mut Stored, draw: &Draw, measures: &mut Measures) -> anyhow::Result<()> {
    let (new_rows, old_rows) = draw.shuffled.split_at(draw.shuffled.len() / 5);
    let (new, old): (Vec<(u64, TeacherAnswer)>, Vec<_>) =
        draw.answered.iter().cloned().partition(|(row, _)| new_rows.contains(row));
    let labelled = pooled_and_fused(&stored.inputs, &draw.config, &old)?;
    let errors = stored.find_errors(&labelled);
    let corrections = stored.label_rows(old_rows.iter().filter(|row| errors.contains(row)).take(LABELS))?;
    let before = stored.find_errors(&pooled_and_fused(&stored.inputs, &draw.config, &new)?).len() as f64;

    for ((row, answer), (_, pooled)) in old.into_iter().zip(&labelled.labels) {
        let record = stored.inputs.training_record(row).context("the data lacks a row")?;
        let earlier = EarlierRow {
            item: record.content(),
            question: record.question.clone(),
            label_free: pooled.label_free().into_iter().map(|(name, p)| (name.to_owned(), p)).collect(),
            ballots: answer.ballots,
            label: corrections.iter().find(|label| label.row == row).cloned(),
        };
        if earlier.label.is_some() || old_rows[..UNLABELLED].contains(&row) {
            stored.inputs.earlier_rows.push(earlier);
        }
    }
    let after = stored.find_errors(&pooled_and_fused(&stored.inputs, &draw.config, &new)?).len() as f64;
    stored.inputs.earlier_rows.clear();
    measures.add("corrections", corrections.len() as f64);
    measures.add("errors before", before);
    measures.add("errors after", after);
    measures.add("gain", points(before - after, new.len()));
    Ok(())
}
