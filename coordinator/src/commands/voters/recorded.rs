//! Voters that have answered already: a file of answers from any tool, or an earlier run.

use anyhow::{Context, bail, ensure};
use quorum_cluster::logging::notify;
use quorum_core::fusion::voter::Voter;
use quorum_core::{RunConfig, TaskKind, config, shell};
use quorum_data::dataset::{Field, read_fields};
use quorum_data::{Record, without_images};
use quorum_labels::ballot::{Ballot, Ballots};
use quorum_labels::inputs::RunInputs;
use quorum_labels::teacher_answer::TeacherAnswer;
use quorum_preflight::prepare::file_of;
use quorum_store::ledger::Ledger;
use quorum_store::record::images::{joined, names};
use quorum_store::rundir::LEDGER;
use std::collections::HashMap;
use std::path::Path;

/// Candidate answer columns, with the one most likely to hold a model's output first.
const ANSWER: [&str; 4] = ["prediction", "label", "answer", "response"];

/// The pseudo-labels of a run on the same data.
pub(super) fn of_run(dir: &Path, inputs: &RunInputs) -> anyhow::Result<Ballots> {
    let history = Ledger::inspect(&dir.join(LEDGER))?;
    let instead = format!(
        "let its model answer with `coordinator answer {} --data … --to FILE`, and give that file",
        shell::path(dir)
    );
    ensure!(history.meta.get("data_shown") == Some(&inputs.shown_digest()), "that run had other questions; {instead}");
    let mut ballots = Ballots::new();
    // Rows are in generation order, so later pseudo-labels overwrite earlier ones.
    for row in history.teacher_answers() {
        let (teacher_answer, Some(record)) = (row.read::<TeacherAnswer>()?, inputs.training_record(row.row)) else {
            continue;
        };
        let scored = match teacher_answer.pseudo_label() {
            Some(label) => label.candidates.iter().map(|c| (c.answer.clone(), c.confidence)).collect(),
            None => {
                Vec::from_iter(teacher_answer.answer().map(|answer| (answer.to_owned(), teacher_answer.confidence())))
            }
        };
        ballots.insert(row.row, Ballot::of(inputs, record, scored));
    }
    ensure!(!ballots.is_empty(), "that run has no pseudo-labels; {instead}");
    Ok(ballots)
}

/// The run of `teacher.run`: its settings, and each of its voters' ballots.
pub(super) struct Earlier {
    pub config: RunConfig,
    ballots: Vec<(Voter, Ballots)>,
}

impl Earlier {
    /// `None` without `teacher.run`.
    pub fn of(inputs: &RunInputs) -> anyhow::Result<Option<Self>> {
        let dir = Path::new(&inputs.config.teacher.run);
        if dir.as_os_str().is_empty() {
            return Ok(None);
        }
        let history = Ledger::inspect(&dir.join(LEDGER))?;
        let config = config::from_toml(history.meta.get("config").context("it holds no run")?, "its ledger")?;
        ensure!(config.teacher.has_voters(), "it had no voters; to let its pseudo-labels vote, give it as --voter");
        ensure!(
            history.meta.get("data_shown") == Some(&inputs.shown_digest()),
            "its questions are not those of --data"
        );
        let voters = Voter::all(&config).map_err(anyhow::Error::msg)?;
        let mut ballots = Vec::from_iter(voters.into_iter().map(|voter| (voter, Ballots::new())));
        for row in history.evals.iter().filter(|row| row.purpose == TaskKind::Teach.name()) {
            for ((_, all), ballot) in ballots.iter_mut().zip(row.read::<TeacherAnswer>()?.ballots) {
                all.insert(row.row, ballot);
            }
        }
        Ok(Some(Self { config, ballots }))
    }

    /// Takes the ballots of the voter with this `source`; empty if the run had no such voter.
    pub fn take(&mut self, source: &str) -> Ballots {
        let found = self.ballots.iter_mut().find(|(voter, _)| voter.source == source);
        found.map(|(_, ballots)| std::mem::take(ballots)).unwrap_or_default()
    }
}

/// One line of a file.
type Line = [Field; 7];
const ID: usize = 0;
const IMAGE: usize = 1;
const QUESTION: usize = 2;
const ROW: usize = 3;
/// Index of the first answer field: the answer, then its confidence and the probabilities of all answers.
const ANSWER_FIELDS: usize = 4;

/// The answers of `FILE` or `FILE#COLUMN`.
pub(super) fn of_file(source: &str, inputs: &RunInputs) -> anyhow::Result<Ballots> {
    let file = file_of(source);
    let named = source.strip_prefix(file).and_then(|rest| rest.strip_prefix('#'));
    let answer = named.as_ref().map_or(&ANSWER[..], std::slice::from_ref);
    let image = ["image", "file_name", "filename", "file", "path", "image_path"];
    let columns =
        [&["id"][..], &image, &["question"], &["row"], answer, &["confidence", "probability"], &["probabilities"]];
    let table = read_fields(Path::new(file), columns)?;
    let has = table.columns.join(", ");
    let [.., Some(column), _, _] = &table.found else {
        bail!("it has no column {}, only {has}; name the one with the answers as FILE#COLUMN", answer.join(" or "));
    };
    let (by, lines) = matched(&table.rows, inputs)?;
    notify(&format!("{}: the column `{column}` votes, matched by {by}", shell::path(Path::new(file))));
    let ballot = |(record, line): (&Record, &Line)| {
        let [.., answer, confidence, probabilities] = line;
        let share = |text: &str| {
            let share = text.replace(',', ".").parse::<f32>().ok().filter(|p| (0.0..=1.0).contains(p));
            share.with_context(|| format!("the answer to row {} has the probability `{text}`; give 0 to 1", record.row))
        };
        // These fields describe the default answer column, so ignore them if another is named.
        let (confidence, all) =
            if named.is_some() { (None, &[][..]) } else { (confidence.text.as_deref(), &probabilities.entries[..]) };
        let scored = all.iter().map(|(name, p)| Ok((name.clone(), share(p)?))).collect::<anyhow::Result<Vec<_>>>()?;
        let ballot = match &answer.text {
            Some(text) if column.eq_ignore_ascii_case("response") => Ballot::of_response(inputs, record, text),
            Some(text) if scored.is_empty() => {
                Ballot::of(inputs, record, [(text.clone(), confidence.map_or(Ok(1.0), share)?)])
            }
            _ => Ballot::of(inputs, record, scored),
        };
        Ok((record.row, ballot))
    };
    lines.into_iter().map(ballot).collect()
}

fn base_name(path: &str) -> String {
    path.rsplit(['/', '\\']).next().unwrap_or(path).to_owned()
}

/// Matches records to lines by the first key that is unambiguous on both sides. Also returns the key's name.
fn matched<'a>(
    lines: &'a [Line],
    inputs: &'a RunInputs,
) -> anyhow::Result<(&'static str, Vec<(&'a Record, &'a Line)>)> {
    let data = inputs.train();
    let image = |record: &Record| joined(names(record, data.path()).into_iter().flatten());
    let text = |line: &Line, column: usize| line[column].text.clone();
    let with = |image: Option<String>, question: Option<String>| {
        Some(format!("{}\n{}", image.unwrap_or_default(), without_images(&question?)))
    };
    type Key<'k> = (&'static str, &'k dyn Fn(&Record) -> Option<String>, &'k dyn Fn(&Line) -> Option<String>);
    let keys: [Key; 5] = [
        ("image", &image, &|line| Some(text(line, IMAGE)?.replace('\\', "/"))),
        ("id", &|record| record.id.clone(), &|line| text(line, ID)),
        ("image and question", &|r| with(image(r), Some(r.question.clone())), &|line| {
            with(text(line, IMAGE), text(line, QUESTION))
        }),
        ("the image's file name", &|record| Some(base_name(&image(record)?)), &|line| {
            Some(base_name(&text(line, IMAGE)?))
        }),
        ("row", &|record| Some(record.row.to_string()), &|line| text(line, ROW)),
    ];
    let mut refusal = None;
    for (name, of_record, of_line) in keys {
        let mut by_key: HashMap<String, Vec<&Line>> = HashMap::new();
        for (key, line) in lines.iter().filter_map(|line| Some((of_line(line)?, line))) {
            by_key.entry(key).or_default().push(line);
        }
        let found =
            Vec::from_iter(data.records().iter().filter_map(|record| Some((record, by_key.get(&of_record(record)?)?))));
        let mut keys = HashMap::new();
        // Identical records may share a line, and lines with identical answers may share a record.
        let ambiguous = found.iter().find(|(record, same)| {
            let first = *keys.entry(of_record(record)).or_insert(*record);
            (&first.question, &first.images) != (&record.question, &record.images)
                || same.iter().any(|line| line[ANSWER_FIELDS..] != same[0][ANSWER_FIELDS..])
        });
        let contradicted = found.iter().find(|(record, same)| {
            let both = image(record).zip(text(same[0], IMAGE));
            both.is_some_and(|(ours, theirs)| base_name(&ours) != base_name(&theirs))
        });
        match (ambiguous, contradicted) {
            (None, None) if !found.is_empty() => {
                return Ok((name, found.into_iter().map(|(record, same)| (record, same[0])).collect()));
            }
            (Some((record, _)), _) => {
                refusal = refusal
                    .or(Some(format!("by {name}, its answer to row {} is ambiguous; give each row an id", record.row)))
            }
            (_, Some((record, _))) => {
                refusal =
                    refusal.or(Some(format!("by {name}, its answer to row {} is about another image", record.row)))
            }
            (None, None) => {}
        }
    }
    bail!(refusal.unwrap_or_else(|| "none of its lines is about a row of the data; it needs a column `image`, `id` or `row` with the data's values".into()))
}
