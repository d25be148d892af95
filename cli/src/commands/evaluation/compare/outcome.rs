//! Puts the result of a comparison into words.

use super::accuracy::JudgedRows;
use super::sample::JudgeKind;
use quorum_core::text::count;
use quorum_votes::comparison::Tally;
use quorum_votes::comparison::by_image::describe_shortfall;
use quorum_votes::outcome::{Level, Outcome};

pub(super) fn describe_unfinished(judged: u64, sample_size: usize) -> Outcome {
    let progress = format!("{judged} of {sample_size} judgements are made");
    Outcome {
        level: Level::NotMeasured,
        line: format!("{progress}; the same command goes on"),
        finding: "the sample is not finished".into(),
        evidence: progress,
        next: "repeat the command to go on".into(),
        ..Outcome::default()
    }
}

/// `look` counts this judge's results on these models, from 1. Each further one widens the interval.
pub(super) fn describe_finished(judged: &JudgedRows, look: u32) -> Outcome {
    let comparison = judged.comparison;
    let tally = judged.tally();
    let compares_pseudo_labels = comparison.checkpoint.is_none();
    let gain = judged.estimate_gain(look);
    let mut questions = count(tally.rows, if compares_pseudo_labels { "training row" } else { "held-out row" });
    let mut more = tally.more(look);
    let mut advice = tally.advice(look);
    if comparison.valid.is_some() {
        questions = format!("{} of {}", count(tally.rows, "value"), count(judged.count_images(), "held-out row"));
    }
    // With every row judged, only more rows help.
    let is_exhausted = tally.differing > 0 && tally.judged == tally.differing;
    if is_exhausted && (comparison.valid.is_some() || *judged.judge == JudgeKind::Labels) {
        more = describe_shortfall(judged.estimate_gain(look + 1), judged.count_images());
        advice = format!("about {more} would narrow this down");
    }
    let headline = match &comparison.checkpoint {
        Some(weights) => {
            let steps = count(weights.step, "step");
            format!("greedy accuracy changed by {gain} points in {steps}, on {questions}")
        }
        None => format!("the pseudo-labels' accuracy is {gain} points from the start model's, on {questions}"),
    };
    let evidence = list_evidence(judged, look).join("; ");

    let mut outcome = Outcome::measured(gain, &questions, &more);
    outcome.evidence = format!("{}; {evidence}", outcome.evidence);
    outcome.line = format!("{headline}; {evidence}");
    if outcome.level == Level::CannotTell {
        outcome.line += &format!("; {advice}");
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
        outcome.next = advice;
    }
    outcome
}

/// The judgements, followed by the caveats that apply.
fn list_evidence(judged: &JudgedRows, look: u32) -> Vec<String> {
    let comparison = judged.comparison;
    let mut evidence = vec![describe_judgements(judged.judge, judged.tally())];
    if comparison.trained_on > 0 {
        let rows = if comparison.valid.is_some() { "values" } else { "questions" };
        evidence.push(format!("the training data holds {} of the {rows}", comparison.trained_on));
    }
    if comparison.repeated > 0 {
        let repeated = count(comparison.repeated as u64, "repeated row");
        evidence.push(format!("identical rows count once, which leaves out {repeated}"));
    }
    if let Some(valid) = &comparison.valid {
        evidence.push(valid.describe());
        if let [Some(start), Some(trained)] = judged.estimate_accuracies()
            && valid.start_asked_by_field
        {
            evidence.push(format!(
                "that way it reads {:.1} % right, against {:.1} %",
                100.0 * start.mean,
                100.0 * trained.mean
            ));
        }
    }
    evidence.extend_from_slice(&comparison.field_caveats);
    if judged.scores_lists() {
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
