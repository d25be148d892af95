//! Per-question evaluation results and their aggregate metrics. Pure, except for reading result files.

use super::metric::Metric;
use anyhow::{Context, ensure};
use quorum_core::config::EvalSection;
use quorum_store::upgrade::rename_fields;
use quorum_votes::evaluate::average;
use quorum_votes::interval::{DIFFERENCE, SCORE, interval};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::path::Path;

/// One question: a line of `eval-before.jsonl`, and its category.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Answered {
    pub row: u64,
    pub greedy: bool,
    pub greedy_answer: Option<String>,
    /// Number of correct responses among `samples` at `eval.temperature`.
    pub correct: u32,
    /// The same at `eval.cool_temperature`.
    pub correct_cool: u32,
    pub samples: u32,
    pub vote: bool,
    pub vote_answer: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub category: Option<String>,
    /// Digest of the images and label. The text is excluded, because another evaluation may word it differently.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub question_digest: Option<String>,
    /// Digest of the settings that turn a question into a prompt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prompt_digest: Option<String>,
    /// End of the greedy response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub greedy_tail: Option<String>,
    /// Whether the judge found the greedy response correct. If `None`, the rule-based grade counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub judged: Option<bool>,
    /// The model that judged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub judge: Option<String>,
    /// Scores of the greedy answer by the requested metrics.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub metrics: BTreeMap<Metric, f64>,
    /// With a schema, an image has a line for each labelled field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
    /// With a schema: whether the image's greedy response is a JSON object with a fitting value for every field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub valid: Option<bool>,
    /// For a list, the F1 that counts in place of each of the [`BASE_METRICS`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub f1: BTreeMap<String, f64>,
}

impl Answered {
    /// Identifies the question within its evaluation.
    fn key(&self) -> (u64, Option<&str>) {
        (self.row, self.field.as_deref())
    }

    fn find_f1(&self, metric: &str) -> Option<f64> {
        self.f1.get(metric).copied()
    }

    fn score(&self, metric: Metric) -> f64 {
        self.metrics.get(&metric).copied().unwrap_or(0.0)
    }
}

/// Computes a metric's value for one question.
type MetricFn = fn(&Answered) -> f64;

/// A metric's name and its value for one question.
pub(crate) type NamedMetric = (&'static str, MetricFn);

pub(crate) const BASE_METRICS: [NamedMetric; 5] = [
    ("greedy", |a| a.find_f1("greedy").unwrap_or(f64::from(a.greedy))),
    ("mean", |a| a.find_f1("mean").unwrap_or(f64::from(a.correct) / f64::from(a.samples.max(1)))),
    ("mean_cool", |a| a.find_f1("mean_cool").unwrap_or(f64::from(a.correct_cool) / f64::from(a.samples.max(1)))),
    ("vote", |a| a.find_f1("vote").unwrap_or(f64::from(a.vote))),
    ("pass", |a| a.find_f1("pass").unwrap_or(f64::from(a.correct > 0))),
];

/// The additional metric when a judge is used.
const JUDGED: NamedMetric = ("judged", |a| f64::from(a.judged.unwrap_or(a.greedy)));

/// The additional metric with a schema.
const VALID: NamedMetric = ("valid", |a| f64::from(a.valid == Some(true)));

/// The additional metric for each `--metric`.
const BENCHMARK_METRICS: [(Metric, NamedMetric); 3] = [
    (Metric::Vqa, ("vqa", |a| a.score(Metric::Vqa))),
    (Metric::Anls, ("anls", |a| a.score(Metric::Anls))),
    (Metric::Relaxed, ("relaxed", |a| a.score(Metric::Relaxed))),
];

/// A mean over questions with its 95 % interval. Values are fractions, or differences of fractions.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub(crate) struct Mean {
    pub mean: f64,
    pub interval: [f64; 2],
}

/// The metrics of a subset of the questions, by name.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct SubsetMetrics {
    pub n: usize,
    pub figures: BTreeMap<&'static str, Mean>,
}

/// The result, as it is printed.
#[derive(Debug, Serialize)]
pub(crate) struct EvalSummary {
    pub model: String,
    pub test: String,
    /// Responses per question used for `mean`, `mean_cool`, `vote` and `pass`.
    pub samples: u32,
    pub temperature: f32,
    pub cool_temperature: f32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub judge: Option<String>,
    pub all: SubsetMetrics,
    pub categories: BTreeMap<String, SubsetMetrics>,
    /// Paired difference: this evaluation minus the `--against` one.
    pub change: Option<SubsetMetrics>,
    /// Why there is no change although `--against` was given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_comparable: Option<&'static str>,
    /// With a schema, the metrics of each field. All others are then means over each image's fields.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub fields: BTreeMap<String, SubsetMetrics>,
    /// The same for `change`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub field_changes: BTreeMap<String, SubsetMetrics>,
}

/// A mean with its interval.
pub(crate) fn estimate_mean(values: &[f64], range: [f64; 2]) -> Mean {
    Mean { mean: average(values), interval: interval(values, range) }
}

/// The metrics that these questions have values for.
fn list_metrics(questions: &[&Answered]) -> Vec<NamedMetric> {
    let mut metrics = BASE_METRICS.to_vec();
    if questions.iter().all(|question| question.judge.is_some()) {
        metrics.push(JUDGED);
    }
    if questions.iter().any(|question| question.valid.is_some()) {
        metrics.push(VALID);
    }
    for (metric, named) in BENCHMARK_METRICS {
        if questions.iter().any(|question| question.metrics.contains_key(&metric)) {
            metrics.push(named);
        }
    }
    metrics
}

/// For each metric, averages what `measure` gives for the questions. Its values lie within `range`.
fn summarize_with(
    questions: &[&Answered],
    range: [f64; 2],
    measure: impl Fn(&Answered, MetricFn) -> f64,
) -> SubsetMetrics {
    // The fields of one image are right or wrong together, so an image counts once in an interval.
    let rows = Vec::from_iter(questions.chunk_by(|a, b| a.row == b.row));
    let mut figures = BTreeMap::new();
    for (name, metric) in list_metrics(questions) {
        let mut row_means = Vec::with_capacity(rows.len());
        for fields in &rows {
            let values: Vec<f64> = fields.iter().map(|field| measure(field, metric)).collect();
            row_means.push(average(&values));
        }
        figures.insert(name, estimate_mean(&row_means, range));
    }
    SubsetMetrics { n: rows.len(), figures }
}

fn summarize(questions: &[&Answered]) -> SubsetMetrics {
    summarize_with(questions, SCORE, |question, metric| metric(question))
}

/// Summarises the answers that have a key, separately for each key.
fn summarize_by(answers: &[Answered], key: fn(&Answered) -> Option<&String>) -> BTreeMap<String, SubsetMetrics> {
    group_by(answers, key).into_iter().map(|(name, group)| (name, summarize(&group))).collect()
}

/// The answers that have a key, by that key.
fn group_by(answers: &[Answered], key: fn(&Answered) -> Option<&String>) -> BTreeMap<String, Vec<&Answered>> {
    let mut groups: BTreeMap<String, Vec<&Answered>> = BTreeMap::new();
    for answered in answers {
        if let Some(name) = key(answered) {
            groups.entry(name.clone()).or_default().push(answered);
        }
    }
    groups
}

impl EvalSummary {
    pub fn new(model: String, test: String, eval: &EvalSection, answers: &[Answered]) -> Self {
        Self {
            model,
            test,
            samples: eval.samples,
            temperature: eval.temperature,
            cool_temperature: eval.cool_temperature,
            judge: answers.first().and_then(|a| a.judge.clone()),
            all: summarize(&Vec::from_iter(answers)),
            categories: summarize_by(answers, |a| a.category.as_ref()),
            change: None,
            not_comparable: None,
            fields: summarize_by(answers, |a| a.field.as_ref()),
            field_changes: BTreeMap::new(),
        }
    }
}

/// `answers` minus those of another evaluation, question by question.
///
/// # Errors
/// Fails if the other evaluation has different questions.
pub(crate) fn compute_change(answers: &[Answered], other: &[Answered]) -> anyhow::Result<SubsetMetrics> {
    let before: HashMap<_, &Answered> = other.iter().map(|a| (a.key(), a)).collect();
    ensure!(
        before.len() == answers.len() && answers.iter().all(|a| before.contains_key(&a.key())),
        "--against has {} rows, this evaluation {}, and not the same ones: evaluate both on the same data",
        before.len(),
        answers.len()
    );

    let all: Vec<&Answered> = answers.iter().collect();
    let mut change = summarize_with(&all, DIFFERENCE, |question, metric| {
        let value_before = before.get(&question.key()).copied().map_or(0.0, metric);
        metric(question) - value_before
    });
    // Scores from different judges are not comparable: judges differ by more than most models do.
    if answers.iter().zip(other).any(|(a, b)| a.judge != b.judge) {
        let (name, _) = JUDGED;
        change.figures.remove(name);
    }
    Ok(change)
}

/// [`compute_change`] for each field of a schema whose questions are the same in both.
pub(crate) fn compute_changes_by_field(answers: &[Answered], other: &[Answered]) -> BTreeMap<String, SubsetMetrics> {
    let select_field = |all: &[Answered], name: &String| {
        Vec::from_iter(all.iter().filter(|a| a.field.as_ref() == Some(name)).cloned())
    };
    let mut changes = BTreeMap::new();
    for name in group_by(answers, |a| a.field.as_ref()).into_keys() {
        if let Ok(change) = compute_change(&select_field(answers, &name), &select_field(other, &name)) {
            changes.insert(name, change);
        }
    }
    changes
}

/// Reads a file that `quorum eval --to` wrote.
pub(crate) fn read(path: &Path) -> anyhow::Result<Vec<Answered>> {
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    let parse_line = |(at, line): (usize, &str)| {
        serde_json::from_str(&rename_fields(line))
            .with_context(|| format!("{}, line {}: this is not what `quorum eval --to` writes", path.display(), at + 1))
    };
    text.lines().enumerate().map(parse_line).collect()
}

pub(crate) fn to_json_lines(answers: &[Answered]) -> serde_json::Result<String> {
    answers.iter().map(|answer| Ok(serde_json::to_string(answer)? + "\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn make_answer(row: u64, greedy: bool, correct: u32, category: &str) -> Answered {
        Answered {
            row,
            greedy,
            greedy_answer: None,
            correct,
            correct_cool: 4,
            samples: 4,
            vote: correct > 2,
            vote_answer: Some("7".into()),
            category: Some(category.into()),
            greedy_tail: None,
            judged: None,
            question_digest: None,
            prompt_digest: None,
            judge: None,
            metrics: BTreeMap::new(),
            field: None,
            valid: None,
            f1: BTreeMap::new(),
        }
    }

    fn make_summary(answers: &[Answered]) -> EvalSummary {
        EvalSummary::new("m".into(), "t".into(), &EvalSection::default(), answers)
    }

    #[test]
    fn figures_are_means_over_questions_and_differences_are_paired() {
        let answers = [
            make_answer(0, true, 4, "a"),
            make_answer(1, false, 1, "a"),
            make_answer(2, false, 0, "b"),
            make_answer(5, true, 3, "b"),
        ];
        let all = make_summary(&answers);
        let means = |part: &SubsetMetrics| BASE_METRICS.map(|(name, _)| part.figures[name].mean);
        assert_eq!(means(&all.all), [0.5, 0.5, 1.0, 0.5, 0.75]);
        assert_eq!(means(&all.categories["b"]), [0.5, 0.375, 1.0, 0.5, 0.5]);
        assert!(all.all.figures["greedy"].interval[0] < 0.5);
        assert!(all.change.is_none());
        let worse = answers.clone().map(|a| Answered { greedy: false, ..a });
        let change = compute_change(&answers, &worse).unwrap();
        assert_eq!((change.n, means(&change)), (4, [0.5, 0.0, 0.0, 0.0, 0.0]));
        let fewer = compute_change(&answers, &worse[1..]).unwrap_err().to_string();
        assert!(fewer.contains("3 rows") && fewer.contains("same data"), "{fewer}");
    }

    #[test]
    fn what_is_written_is_read_again() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.jsonl");
        let answers = vec![make_answer(3, true, 2, "a"), Answered { category: None, ..make_answer(4, false, 0, "") }];
        std::fs::write(&path, to_json_lines(&answers).unwrap()).unwrap();
        assert_eq!(read(&path).unwrap(), answers);
        std::fs::write(&path, "{}\n").unwrap();
        assert!(format!("{:#}", read(&path).unwrap_err()).contains("line 1"));
    }
}
