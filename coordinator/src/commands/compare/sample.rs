//! The rows sampled for one judge, and the judgements so far. A judgement is saved to disk before it counts.

use super::files::{key, read_lines, write_lines};
use super::pairs::{Comparison, Pair};
use crate::commands::scratch::read_json;
use anyhow::Context;
use quorum_labels::comparison::{JUDGEMENTS, Judgement, draw};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::HashMap;
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Judged {
    Person,
    Model(String),
    Labels,
}

impl Judged {
    /// The judge's name in file names and results. Judgements are stored separately per judge.
    pub fn name(&self) -> String {
        match self {
            Self::Person => "person".into(),
            Self::Model(model) => format!("model-{}", key(&json!(model))),
            Self::Labels => "labels".into(),
        }
    }
}

/// The sample size and seed, fixed before the first judgement.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Plan {
    judgements: usize,
    seed: u64,
}

/// A line of the file of judgements.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Line {
    item: String,
    row: u64,
    start: Option<String>,
    candidate: Option<String>,
    #[serde(flatten)]
    judgement: Judgement,
}

#[derive(Debug, Clone)]
pub(super) struct Sample {
    pub judged: Judged,
    pub seed: u64,
    pub file: PathBuf,
    /// All differing rows in the order of the draw, of which the first `size` are the sample.
    pairs: Vec<Pair>,
    size: usize,
    /// All saved judgements, oldest first, including those of other samples.
    lines: Vec<Line>,
    by_item: HashMap<String, Judgement>,
}

impl Sample {
    /// Opens a judge's sample. `size` and `seed` default to the values last used for this judge.
    pub fn open(comparison: &Comparison, judged: Judged, size: Option<u32>, seed: Option<u64>) -> anyhow::Result<Self> {
        let (dir, name, all) = (&comparison.dir, judged.name(), comparison.pairs.len());
        let (plan_file, file) = (dir.join(format!("sample-{name}.json")), dir.join(format!("judgements-{name}.jsonl")));
        let by_labels = judged == Judged::Labels;
        let last = match plan_file.is_file() {
            true => read_json(&plan_file).context("remove the damaged file, and give --judgements and --seed again")?,
            false => Plan { judgements: if by_labels { all } else { JUDGEMENTS }, seed: 0 },
        };
        let plan = Plan { judgements: size.map_or(last.judgements, |n| n as usize), seed: seed.unwrap_or(last.seed) };
        let pairs = draw(all, all, plan.seed).into_iter().map(|at| comparison.pairs[at].clone()).collect();
        let (lines, by_item) = Default::default();
        let mut sample = Self { judged, seed: plan.seed, file, pairs, size: plan.judgements.min(all), lines, by_item };
        if by_labels {
            sample.record(comparison.pairs.iter().filter_map(|pair| Some((pair, pair.labelled?))))?;
            return Ok(sample);
        }
        write_lines(&plan_file, [json!(plan)])?;
        if sample.file.is_file() {
            sample.adopt(read_lines(&sample.file, "a judgement; correct or remove the line")?);
        }
        Ok(sample)
    }

    pub fn dir(&self) -> &Path {
        self.file.parent().unwrap_or(&self.file)
    }

    /// The rows of the sample, in the order in which they are shown.
    pub fn pairs(&self) -> &[Pair] {
        &self.pairs[..self.size]
    }

    /// All differing rows, in the sample or not.
    pub fn differing(&self) -> &[Pair] {
        &self.pairs
    }

    /// The rows of the sample that are still to be judged.
    pub fn open_pairs(&self) -> impl Iterator<Item = &Pair> {
        self.pairs().iter().filter(|pair| !self.by_item.contains_key(&pair.item))
    }

    pub fn is_finished(&self) -> bool {
        self.open_pairs().next().is_none()
    }

    /// The judgements of the rows in the sample.
    pub fn judgements(&self) -> impl Iterator<Item = Judgement> {
        self.pairs().iter().filter_map(|pair| self.by_item.get(&pair.item).copied())
    }

    /// Saves judgements, replacing earlier ones for the same rows.
    pub fn record<'a>(&mut self, new: impl IntoIterator<Item = (&'a Pair, Judgement)>) -> anyhow::Result<()> {
        let line = |(pair, judgement): (&Pair, Judgement)| {
            let [start, candidate] = pair.answers.clone();
            Line { item: pair.item.clone(), row: pair.record.row, start, candidate, judgement }
        };
        let new: Vec<Line> = new.into_iter().map(line).collect();
        let retained = self.lines.iter().filter(|old| new.iter().all(|line| line.item != old.item));
        self.save(retained.chain(&new).cloned().collect())
    }

    /// Counts a row as a tie without saving that, so that the next command asks again.
    pub fn pass_over(&mut self, pair: &Pair) {
        self.by_item.insert(pair.item.clone(), Judgement { start_right: false, candidate_right: false });
    }

    /// Removes the sample's newest judgement, if any.
    pub fn undo(&mut self) -> anyhow::Result<()> {
        let mut lines = self.lines.clone();
        if let Some(at) = lines.iter().rposition(|line| self.pairs().iter().any(|pair| pair.item == line.item)) {
            lines.remove(at);
        }
        self.save(lines)
    }

    fn save(&mut self, lines: Vec<Line>) -> anyhow::Result<()> {
        write_lines(&self.file, lines.iter().map(|line| json!(line)))?;
        self.adopt(lines);
        Ok(())
    }

    fn adopt(&mut self, lines: Vec<Line>) {
        self.by_item = lines.iter().map(|line| (line.item.clone(), line.judgement)).collect();
        self.lines = lines;
    }
}
