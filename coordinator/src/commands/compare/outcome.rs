//! Puts the result of a comparison into words.

use super::pairs::Comparison;
use super::sample::JudgeKind;
use quorum_core::text::count;
use quorum_labels::comparison::Tally;
use quorum_labels::outcome::{Level, Outcome};

pub(super) fn describe_unfinished(judged: u64, sample_size: usize) -> Outcome {
    let progress = format!("{judged} of {sample_size} judgements are made");
    Outcome {
        level: Level::NotMeasured,
        line: format!("{progress}; the same command goes on"),
        finding: "the sample is not finished".into(),
        evidence: progress,
        next: "repeat the command to go on".into(),
        other_questions: String::new(),
    }
}

/// `look` counts this judge's results on these models, from 1. Each further one widens the interval.
pub(super) fn describe_finished(comparison: &Comparison, judge: &JudgeKind, tally: Tally, look: u32) -> Outcome {
    let compares_pseudo_labels = comparison.checkpoint.is_none();
    let gain = comparison.estimate_gain(judge, tally, look);
    let questions = count(tally.rows, if compares_pseudo_labels { "training question" } else { "held-out question" });
    let headline = match &comparison.checkpoint {
        Some(weights) => {
            let steps = count(weights.step, "step");
            format!("greedy accuracy changed by {gain} points in {steps}, on {questions}")
        }
        None => format!("the pseudo-labels' accuracy is {gain} points from the start model's, on {questions}"),
    };
    let evidence = list_evidence(comparison, judge, tally, look).join("; ");

    let mut outcome = Outcome::measured(gain, &questions, &tally.more(look));
    outcome.evidence = format!("{}; {evidence}", outcome.evidence);
    outcome.line = format!("{headline}; {evidence}");
    if outcome.level == Level::CannotTell {
        outcome.line += &format!("; {}", tally.advice(look));
    }
    if compares_pseudo_labels {
        outcome.finding.insert_str(0, "the pseudo-labels' ");
        match outcome.level {
            Level::Improved => outcome.next = "train on them with --set teacher.run=RUN_DIR".into(),
            Level::Worse => outcome.next = "correct them with quorum review RUN_DIR".into(),
            _ => {}
        }
    }
    if tally.differing == 0 {
        outcome.next = tally.advice(look);
    }
    outcome
}

/// The judgements, followed by the caveats that apply.
fn list_evidence(comparison: &Comparison, judge: &JudgeKind, tally: Tally, look: u32) -> Vec<String> {
    let mut evidence = vec![describe_judgements(judge, tally)];
    if comparison.trained_on > 0 {
        evidence.push(format!("the training data holds {} of the questions", comparison.trained_on));
    }
    if comparison.repeated > 0 {
        let repeated = count(comparison.repeated as u64, "repeated row");
        evidence.push(format!("identical rows count once, which leaves out {repeated}"));
    }
    if let Some(valid) = &comparison.valid {
        evidence.push(valid.describe());
    }
    if comparison.scores_lists(judge) {
        evidence.push("a list counts by the F1 of its cells, and the better one wins".to_owned());
    }
    if look > 1 {
        evidence.push(format!("the interval is widened, because this is look {look} at these models"));
    }
    evidence
}

fn describe_judgements(judge: &JudgeKind, tally: Tally) -> String {
    if tally.differing == 0 {
        return "no answer differs".to_owned();
    }
    let judge = match judge {
        JudgeKind::Person => "a person".to_owned(),
        JudgeKind::Labels => "labels".to_owned(),
        JudgeKind::Model(model) => {
            // Sanitise the name, because the line is inserted into Markdown unescaped.
            let name = model.replace(|c: char| !c.is_alphanumeric() && !"./:-".contains(c), "-");
            format!("{name} (model-labelled)")
        }
    };
    let wins = count(tally.wins, "win");
    let losses = count(tally.losses, "loss");
    format!("answers differ on {}, {} judged by {judge}: {wins}, {losses}", tally.differing, tally.judged)
}
