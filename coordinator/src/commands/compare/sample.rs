//! The rows sampled for one judge, and the judgements so far.
//! A judgement is saved to disk before it counts, and then counts in all of the run's comparisons.

use super::files::{entries, key};
use super::pairs::{Comparison, Pair};
use crate::runs::json::read_json;
use anyhow::Context;
use quorum_core::seed::Stream;
use quorum_labels::comparison::{JUDGEMENTS, Judgement, draw};
use quorum_store::rundir::journal::{read_lines, write_lines};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

const LINE: &str = "a judgement; correct or remove the line";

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
#[derive(Debug, Serialize, Deserialize)]
struct Plan {
    judgements: usize,
    seed: u64,
    /// Items whose place in the draw, from 0 to 1, does not follow from their content.
    /// Missing in a plan of an earlier release, which drew by position.
    places: Option<BTreeMap<String, f64>>,
}

impl Plan {
    /// The pairs in the order of the draw, which more rows leave alone.
    /// A plan that was drawn by position records its order first.
    fn drawn(&mut self, pairs: &[Pair]) -> Vec<Pair> {
        let all = pairs.len();
        let mut pairs = Vec::from_iter(draw(all, all, self.seed).into_iter().map(|at| pairs[at].clone()));
        let by_position =
            || pairs.iter().zip(0..).map(|(p, at)| (p.item.clone(), (f64::from(at) + 0.5) / all as f64)).collect();
        let places = self.places.get_or_insert_with(by_position);
        let by_content = |item: &str| Stream::named(item, &[self.seed]).uniform(0);
        // The bits of positive floats are in their order.
        pairs
            .sort_by_cached_key(|pair| places.get(&pair.item).map_or_else(|| by_content(&pair.item), |p| *p).to_bits());
        pairs
    }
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
    /// The comparison's folder, as in [`Comparison::folder`].
    pub folder: String,
    /// This judge's files in the run's other comparisons.
    other_files: Vec<PathBuf>,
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
        let dir = &comparison.dir;
        let name = judged.name();
        let all = comparison.pairs.len();
        let plan_name = format!("sample-{name}.json");
        let file_name = format!("judgements-{name}.jsonl");
        let by_labels = judged == Judged::Labels;
        let root = dir.ancestors().nth(2).unwrap_or(dir);
        let others = Vec::from_iter(entries(root).iter().flat_map(|data| entries(data)).filter(|other| other != dir));
        let same_models = others.iter().rev().filter(|other| other.file_name() == dir.file_name());
        let found = std::iter::once(dir).chain(same_models).find(|dir| dir.join(&plan_name).is_file());
        let fix = "remove the damaged file, and give --judgements and --seed again";
        let mut plan = match found {
            Some(found) => read_json(&found.join(&plan_name)).context(fix)?,
            None => Plan { judgements: if by_labels { all } else { JUDGEMENTS }, seed: 0, places: None },
        };
        // Labels are drawn by position, as `Tally::drawn` does.
        if !by_labels && (plan.places.is_none() && found != Some(dir) || seed.is_some_and(|seed| seed != plan.seed)) {
            plan.places = Some(BTreeMap::new());
        }
        plan.judgements = size.map_or(plan.judgements, |n| n as usize);
        plan.seed = seed.unwrap_or(plan.seed);
        let pairs = plan.drawn(&comparison.pairs);
        let seed = plan.seed;
        let other_files = others.iter().map(|other| other.join(&file_name)).filter(|file| !by_labels && file.is_file());
        let file = dir.join(&file_name);
        let folder = comparison.folder.clone();
        let lines = Default::default();
        let by_item = Default::default();
        let other_files = other_files.collect();
        let size = plan.judgements.min(all);
        let mut sample = Self { judged, seed, file, folder, other_files, pairs, size, lines, by_item };
        if by_labels {
            sample.record(comparison.pairs.iter().filter_map(|pair| Some((pair, pair.labelled?))))?;
        } else {
            write_lines(&dir.join(plan_name), [json!(plan)])?;
            sample.load()?;
        }
        Ok(sample)
    }

    /// Reads this comparison's judgements, and takes over those that others have of the same pairs.
    fn load(&mut self) -> anyhow::Result<()> {
        let mut lines = if self.file.is_file() { read_lines(&self.file, LINE)? } else { Vec::<Line>::new() };
        let renamed: HashMap<_, _> = self.pairs.iter().map(|p| (p.by_position(&self.folder).item, &p.item)).collect();
        for line in &mut lines {
            renamed.get(&line.item).into_iter().for_each(|item| line.item.clone_from(item));
        }
        let mut open: HashMap<_, _> = self.pairs.iter().map(|pair| (&pair.item, pair.record.row)).collect();
        lines.iter().for_each(|line| _ = open.remove(&line.item));
        for file in self.other_files.iter().rev() {
            let taken = |line: Line| Some(Line { row: open.remove(&line.item)?, ..line });
            lines.splice(..0, read_lines(file, LINE)?.into_iter().filter_map(taken));
        }
        if lines.is_empty() { Ok(()) } else { self.save(lines) }
    }

    /// Removes judgements from the other comparisons, from which they would otherwise come back.
    fn withdraw_elsewhere(&self, items: &[&String]) -> anyhow::Result<()> {
        for file in self.other_files.iter().filter(|_| !items.is_empty()) {
            let lines: Vec<Line> = read_lines(file, LINE)?;
            write_lines(file, lines.iter().filter(|line| !items.contains(&&line.item)).map(|line| json!(line)))?;
        }
        Ok(())
    }

    pub fn is_judged(&self, pair: &Pair) -> bool {
        self.by_item.contains_key(&pair.item)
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
        self.pairs().iter().filter(|pair| !self.is_judged(pair))
    }

    pub fn is_finished(&self) -> bool {
        self.open_pairs().next().is_none()
    }

    /// The judgements of the rows in the sample.
    pub fn judgements(&self) -> impl Iterator<Item = Judgement> {
        self.pairs().iter().filter_map(|pair| self.judgement(pair))
    }

    pub fn judgement(&self, pair: &Pair) -> Option<Judgement> {
        self.by_item.get(&pair.item).copied()
    }

    /// Saves judgements, replacing earlier ones for the same rows.
    pub fn record<'a>(&mut self, new: impl IntoIterator<Item = (&'a Pair, Judgement)>) -> anyhow::Result<()> {
        let line = |(pair, judgement): (&Pair, Judgement)| {
            let [start, candidate] = pair.answers.clone();
            Line { item: pair.item.clone(), row: pair.record.row, start, candidate, judgement }
        };
        let new: Vec<Line> = new.into_iter().map(line).collect();
        let changes = |line: &&Line| self.by_item.get(&line.item).is_some_and(|old| *old != line.judgement);
        self.withdraw_elsewhere(&Vec::from_iter(new.iter().filter(changes).map(|line| &line.item)))?;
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
            self.withdraw_elsewhere(&[&lines.remove(at).item])?;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::compare::pairs::Choice;
    use quorum_data::Record;

    fn comparison(root: &Path, data: &str, rows: u64) -> Comparison {
        let record = |row: u64| Record { row, question: row.to_string(), ..Record::default() };
        let pairs = (0..rows).map(|row| Pair::new(record(row), [None, Some("new".into())], None)).collect();
        let folder = format!("{data}/step-1");
        Comparison { dir: root.join(&folder), folder, pairs, ..Comparison::default() }
    }

    #[test]
    fn a_stored_sample_keeps_its_rows_and_judgements_when_rows_are_added() {
        let root = tempfile::tempdir().unwrap();
        let old = comparison(root.path(), "a", 300);
        let more = comparison(root.path(), "b", 303);
        let line = |at: usize| {
            let item = old.pairs[at].by_position(&old.folder).item;
            json!({"item": item, "row": at, "start": null, "candidate": "new", "start_right": false, "candidate_right": true})
        };
        write_lines(&old.dir.join("sample-person.json"), [json!({"judgements": 20, "seed": 4})]).unwrap();
        write_lines(&old.dir.join("judgements-person.jsonl"), draw(300, 20, 4).into_iter().map(line)).unwrap();
        let open = |of: &Comparison| Sample::open(of, Judged::Person, None, None).unwrap();
        assert!(open(&old).is_finished());
        let larger = open(&more);
        assert!(larger.pairs().len() == 20 && larger.open_pairs().all(|pair| pair.record.row >= 300));
    }

    #[test]
    fn a_judgement_that_is_undone_does_not_come_back_from_another_comparison() {
        let root = tempfile::tempdir().unwrap();
        let few = comparison(root.path(), "a", 2);
        let more = comparison(root.path(), "b", 3);
        let open = |of: &Comparison| Sample::open(of, Judged::Person, None, None).unwrap();
        open(&few).record(few.pairs.iter().map(|pair| (pair, pair.judgement(Choice::Both)))).unwrap();
        assert_eq!(open(&more).judgements().count(), 2);
        open(&more).undo().unwrap();
        assert_eq!([&few, &more].map(|of| open(of).judgements().count()), [1, 1]);
    }
}
