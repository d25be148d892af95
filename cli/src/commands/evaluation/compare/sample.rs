//! The rows sampled for one judge, and the judgements so far.
//! A judgement is saved to disk before it counts, and then counts in all of the run's comparisons.

use super::files::list_oldest_first;
use super::pairs::{Comparison, Pair};
use crate::runs::digest::digest_json;
use crate::runs::json::read_json;
use anyhow::Context;
use quorum_core::seed::Stream;
use quorum_store::rundir::journal::{read_lines, write_lines};
use quorum_votes::comparison::{JUDGEMENTS, Judgement, draw};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

const LINE_FORMAT: &str = "a judgement; correct or remove the line";

/// Who judges the pairs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum JudgeKind {
    Person,
    Model(String),
    Labels,
}

impl JudgeKind {
    /// The judge's name in file names and results. Judgements are stored separately per judge.
    pub fn name(&self) -> String {
        match self {
            Self::Person => "person".into(),
            Self::Model(model) => format!("model-{}", digest_json(&json!(model))),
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
    /// Missing in a plan that was drawn by position.
    places: Option<BTreeMap<String, f64>>,
}

impl Plan {
    /// Reads the plan in the file `name` of the comparison in `dir`, or else that of the newest of the `others` that
    /// compares the same models. Also returns whether the plan is the comparison's own.
    fn find(dir: &Path, others: &[PathBuf], name: &str) -> anyhow::Result<Option<(Self, bool)>> {
        let same_models =
            others.iter().rev().map(PathBuf::as_path).filter(|other| other.file_name() == dir.file_name());
        for folder in std::iter::once(dir).chain(same_models) {
            let file = folder.join(name);
            if file.is_file() {
                let plan =
                    read_json(&file).context("remove the damaged file, and give --judgements and --seed again")?;
                return Ok(Some((plan, folder == dir)));
            }
        }
        Ok(None)
    }

    /// Puts the pairs in the order of the draw. Adding rows to the data does not reorder the existing ones.
    /// A plan that was drawn by position records its order first.
    fn draw_pairs(&mut self, pairs: &[Pair]) -> Vec<Pair> {
        let total = pairs.len();
        let order = draw(total, total, self.seed);
        let mut pairs: Vec<Pair> = order.into_iter().map(|at| pairs[at].clone()).collect();
        let places = self.places.get_or_insert_with(|| place_evenly(&pairs));
        pairs.sort_by_cached_key(|pair| {
            let place = match places.get(&pair.item) {
                Some(place) => *place,
                None => Stream::named(&pair.item, &[self.seed]).uniform(0),
            };
            // Positive floats sort as their bits do.
            place.to_bits()
        });
        pairs
    }
}

/// Spreads the pairs' items between 0 and 1, in their order.
fn place_evenly(pairs: &[Pair]) -> BTreeMap<String, f64> {
    let total = pairs.len() as f64;
    pairs.iter().enumerate().map(|(at, pair)| (pair.item.clone(), (at as f64 + 0.5) / total)).collect()
}

/// The directories of the run's comparisons other than `dir`, oldest first. Each is `ROOT/QUESTIONS/CANDIDATE`.
fn list_other_comparisons(dir: &Path) -> Vec<PathBuf> {
    let root = dir.ancestors().nth(2).unwrap_or(dir);
    let mut others = Vec::new();
    for questions in list_oldest_first(root) {
        others.extend(list_oldest_first(&questions));
    }
    others.retain(|other| other != dir);
    others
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
    pub judge: JudgeKind,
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
    pub fn open(
        comparison: &Comparison,
        judge: JudgeKind,
        size: Option<u32>,
        seed: Option<u64>,
    ) -> anyhow::Result<Self> {
        let dir = &comparison.dir;
        let differing = comparison.pairs.len();
        let by_labels = judge == JudgeKind::Labels;
        let others = list_other_comparisons(dir);

        let plan_name = format!("sample-{}.json", judge.name());
        let default_plan = Plan { judgements: if by_labels { differing } else { JUDGEMENTS }, seed: 0, places: None };
        let (mut plan, is_own_plan) = Plan::find(dir, &others, &plan_name)?.unwrap_or((default_plan, false));
        let has_order = is_own_plan || plan.places.is_some();
        let has_new_seed = seed.is_some_and(|seed| seed != plan.seed);
        // A new draw goes by content. Labels are drawn by position, as `Tally::drawn` does.
        if !by_labels && (!has_order || has_new_seed) {
            plan.places = Some(BTreeMap::new());
        }
        plan.judgements = size.map_or(plan.judgements, |n| n as usize);
        plan.seed = seed.unwrap_or(plan.seed);

        let file_name = format!("judgements-{}.jsonl", judge.name());
        let mut sample = Self {
            judge,
            seed: plan.seed,
            file: dir.join(&file_name),
            folder: comparison.folder.clone(),
            other_files: Vec::new(),
            pairs: plan.draw_pairs(&comparison.pairs),
            size: plan.judgements.min(differing),
            lines: Vec::new(),
            by_item: HashMap::new(),
        };
        if by_labels {
            sample.record(comparison.pairs.iter().filter_map(|pair| Some((pair, pair.labelled?))))?;
        } else {
            let other_files = others.iter().map(|other| other.join(&file_name));
            sample.other_files = other_files.filter(|file| file.is_file()).collect();
            write_lines(&dir.join(plan_name), [json!(plan)])?;
            sample.load()?;
        }
        Ok(sample)
    }

    /// Reads this comparison's judgements, and takes over those that others have of the same pairs.
    fn load(&mut self) -> anyhow::Result<()> {
        let mut lines = if self.file.is_file() { read_lines(&self.file, LINE_FORMAT)? } else { Vec::<Line>::new() };

        // A stored line may name its pair by position.
        let current_ids: HashMap<_, _> =
            self.pairs.iter().map(|pair| (pair.with_positional_id(&self.folder).item, &pair.item)).collect();
        for line in &mut lines {
            if let Some(item) = current_ids.get(&line.item) {
                line.item.clone_from(item);
            }
        }

        let mut unjudged_rows: HashMap<_, _> = self.pairs.iter().map(|pair| (&pair.item, pair.record.row)).collect();
        for line in &lines {
            unjudged_rows.remove(&line.item);
        }
        // The newest judgement of a pair wins, and older files' lines go first.
        for file in self.other_files.iter().rev() {
            let mut taken = Vec::new();
            for line in read_lines::<Line>(file, LINE_FORMAT)? {
                if let Some(row) = unjudged_rows.remove(&line.item) {
                    taken.push(Line { row, ..line });
                }
            }
            lines.splice(..0, taken);
        }
        if lines.is_empty() { Ok(()) } else { self.save(lines) }
    }

    /// Removes judgements from the other comparisons, from which they would otherwise come back.
    fn withdraw_elsewhere(&self, items: &[&String]) -> anyhow::Result<()> {
        if items.is_empty() {
            return Ok(());
        }
        for file in &self.other_files {
            let mut lines: Vec<Line> = read_lines(file, LINE_FORMAT)?;
            lines.retain(|line| !items.contains(&&line.item));
            write_lines(file, lines.iter().map(|line| json!(line)))?;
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
        let mut new_lines = Vec::new();
        let mut changed_items = Vec::new();
        for (pair, judgement) in new {
            if self.judgement(pair).is_some_and(|old| old != judgement) {
                changed_items.push(&pair.item);
            }
            let [start, candidate] = pair.answers.clone();
            new_lines.push(Line { item: pair.item.clone(), row: pair.record.row, start, candidate, judgement });
        }
        self.withdraw_elsewhere(&changed_items)?;

        let mut lines = self.lines.clone();
        lines.retain(|old| new_lines.iter().all(|line| line.item != old.item));
        lines.extend(new_lines);
        self.save(lines)
    }

    /// Counts a row as a tie without saving that, so that the next command asks again.
    pub fn count_as_tie(&mut self, pair: &Pair) {
        self.by_item.insert(pair.item.clone(), Judgement { start_right: false, candidate_right: false });
    }

    /// Removes the sample's newest judgement, if any.
    pub fn undo(&mut self) -> anyhow::Result<()> {
        let mut lines = self.lines.clone();
        let is_in_sample = |line: &Line| self.pairs().iter().any(|pair| pair.item == line.item);
        if let Some(at) = lines.iter().rposition(is_in_sample) {
            let newest = lines.remove(at);
            self.withdraw_elsewhere(&[&newest.item])?;
        }
        self.save(lines)
    }

    fn save(&mut self, lines: Vec<Line>) -> anyhow::Result<()> {
        write_lines(&self.file, lines.iter().map(|line| json!(line)))?;
        self.by_item = lines.iter().map(|line| (line.item.clone(), line.judgement)).collect();
        self.lines = lines;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::evaluation::compare::pairs::Choice;
    use quorum_data::Record;

    fn make_comparison(root: &Path, data: &str, rows: u64) -> Comparison {
        let record = |row: u64| Record { row, question: row.to_string(), ..Record::default() };
        let pairs = (0..rows).map(|row| Pair::new(record(row), [None, Some("new".into())], None)).collect();
        let folder = format!("{data}/step-1");
        Comparison { dir: root.join(&folder), folder, pairs, ..Comparison::default() }
    }

    #[test]
    fn a_stored_sample_keeps_its_rows_and_judgements_when_rows_are_added() {
        let root = tempfile::tempdir().unwrap();
        let old = make_comparison(root.path(), "a", 300);
        let more = make_comparison(root.path(), "b", 303);
        let line = |at: usize| {
            let item = old.pairs[at].with_positional_id(&old.folder).item;
            json!({
                "item": item, "row": at, "start": null, "candidate": "new",
                "start_right": false, "candidate_right": true,
            })
        };
        write_lines(&old.dir.join("sample-person.json"), [json!({"judgements": 20, "seed": 4})]).unwrap();
        write_lines(&old.dir.join("judgements-person.jsonl"), draw(300, 20, 4).into_iter().map(line)).unwrap();
        let open = |comparison: &Comparison| Sample::open(comparison, JudgeKind::Person, None, None).unwrap();
        assert!(open(&old).is_finished());
        assert_eq!(open(&old).judgements().count(), 20);
        let larger = open(&more);
        assert_eq!(larger.pairs().len(), 20);
        assert!(larger.open_pairs().all(|pair| pair.record.row >= 300));
    }

    #[test]
    fn a_judgement_that_is_undone_does_not_come_back_from_another_comparison() {
        let root = tempfile::tempdir().unwrap();
        let few = make_comparison(root.path(), "a", 2);
        let more = make_comparison(root.path(), "b", 3);
        let open = |comparison: &Comparison| Sample::open(comparison, JudgeKind::Person, None, None).unwrap();
        open(&few).record(few.pairs.iter().map(|pair| (pair, pair.judgement(Choice::Both)))).unwrap();
        assert_eq!(open(&more).judgements().count(), 2);
        open(&more).undo().unwrap();
        assert_eq!([&few, &more].map(|comparison| open(comparison).judgements().count()), [1, 1]);
    }
}
