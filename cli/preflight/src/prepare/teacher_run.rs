//! `teacher.run`: imports another run's teacher answers, so that a model of another seed, size or family can teach.

use super::PrepareError;
use super::known::{find_reviewed_run, implies_teacher_run, labels_to_keep};
use super::labelled_run::Reopened;
use super::labels_file::LabelsFile;
use super::model::Hashes;
use super::stored_run::StoredRun;
use quorum_core::task::TaskKind;
use quorum_core::{RunConfig, Task, vote};
use quorum_store::ledger::{History, Ledger, SAMPLE_ONLY, Write};
use quorum_store::rundir::{CONFIG, LEDGER, RunDir};
use quorum_store::settings::LOADER;
use quorum_votes::inputs::RunInputs;
use quorum_votes::reward::{Due, answers, blanks, teacher_rewards};
use quorum_votes::scores::{MAX_STORED_CHOICES, Scores};
use quorum_votes::teacher_answer::{Response, TeacherAnswer};
use std::collections::{BTreeMap, HashMap};
use std::path::Path;

/// Puts `teacher.run` first among the known labels, if a person has corrected that run.
///
/// # Errors
/// Its review cannot be read.
pub(super) fn include_review(config: &mut RunConfig) -> Result<(), PrepareError> {
    let teacher = &config.teacher;
    if teacher.run.is_empty() || !teacher.votes() {
        return Ok(());
    }
    let Some(dir) = find_reviewed_run(&teacher.run) else { return Ok(()) };
    if teacher.known_labels.iter().any(|source| find_reviewed_run(source).as_ref() == Some(&dir)) {
        return Ok(());
    }
    // A run that has begun keeps the labels that it began with.
    let own_dir = Path::new(&config.run.dir);
    let is_included = match LOADER.load_resolved(&own_dir.join(CONFIG), &[]) {
        Ok(stored) if own_dir.join(LEDGER).is_file() => stored.teacher.known_labels.contains(&teacher.run),
        _ => labels_to_keep(&dir)?.is_some() || has_edited_file(&dir)?,
    };
    if is_included {
        config.teacher.known_labels.insert(0, config.teacher.run.clone());
    }
    Ok(())
}

/// Whether the output of `label` has corrections that no review has read yet.
fn has_edited_file(dir: &Path) -> Result<bool, PrepareError> {
    let history = Ledger::inspect(&dir.join(LEDGER))?;
    if !history.meta.contains_key(SAMPLE_ONLY) {
        return Ok(false);
    }
    let config = LOADER.load_resolved(&dir.join(CONFIG), &[])?;
    // Importing its answers says what is wrong with a run that does not open.
    let Ok(opened) = Reopened::open_on_any_data(dir, history, config) else { return Ok(false) };
    let Some(file) = LabelsFile::open(&opened.run)? else { return Ok(false) };
    let edits = file.edits(&opened.inputs, &opened.rows, &[]);
    edits.check().map(|()| !edits.labels.is_empty())
}

/// Returns ledger writes for the imported answers, and a note. Questions without an answer are sampled as usual.
///
/// # Errors
/// There is no such run, or none of its answers can be used.
pub(super) fn import_answers(
    inputs: &RunInputs,
    hashes: &Hashes,
) -> Result<(Vec<Write>, Option<String>), PrepareError> {
    try_import(inputs, hashes).or_else(|error| {
        let note = super::known::answers_again(&inputs.config, &error.to_string()).ok_or(error)?;
        // Voters say so themselves.
        Ok((Vec::new(), Some(note).filter(|_| !inputs.config.teacher.has_voters())))
    })
}

fn try_import(inputs: &RunInputs, hashes: &Hashes) -> Result<(Vec<Write>, Option<String>), PrepareError> {
    let config = &inputs.config;
    if config.teacher.run.is_empty() {
        return Ok((Vec::new(), None));
    }
    let unfit = |why: String| PrepareError::Unfit(format!("teacher.run = \"{}\": {why}", config.teacher.run));
    let path = Path::new(&config.teacher.run);
    RunDir::check(path)?;
    if !path.join(LEDGER).is_file() {
        return Err(unfit(format!("it holds no run ({LEDGER} is missing)")));
    }
    let run = StoredRun::open(path, inputs)?;
    let shared = shared_rows(&run, inputs, hashes).map_err(|why| unfit(why.into()))?;
    if config.teacher.has_voters() {
        // Ballots are imported later, when each voter runs.
        return Ok((Vec::new(), None));
    }
    let listed = |c: &RunConfig| (c.data.choices.clone(), c.data.taught_names());
    let same_list = listed(&run.config) == listed(config);
    let answered = newest(&run.history).map_err(|e| unfit(format!("its answers cannot be read: {e}")))?;
    let questions = inputs.questions_by_teacher().get(&0).copied().unwrap_or(0);
    let mut writes = Vec::new();
    let mut pseudo_labelled = 0;
    for index in 0..questions {
        let task = Task { purpose: TaskKind::Teach, step: 0, slot: index };
        let row = inputs.record(task).map_err(|e| unfit(e.to_string()))?.row;
        let Some(teacher_answer) = shared.get(&row).and_then(|then| answered.get(then)) else { continue };
        let features = teacher_answer.features.clone();
        let teacher_answer = match &teacher_answer.scores {
            Some(scores) if !same_list || !is_scored_alike(inputs, row, scores) => {
                return Err(unfit("it scored other choices than this run does; give both the same --choices".into()));
            }
            Some(_) => teacher_answer.clone(),
            None if config.teacher.scores
                && inputs.training_record(row).is_some_and(|r| !inputs.choices(r).is_empty()) =>
            {
                return Err(unfit("it voted where this run scores choices; set teacher.scores=false".into()));
            }
            None => own(inputs, row, teacher_answer).ok_or_else(|| {
                unfit("it kept no responses to imitate; its own objective.kind must be \"imitation\", too".into())
            })?,
        };
        let teacher_answer = TeacherAnswer { features, ..teacher_answer };
        pseudo_labelled += u32::from(teacher_answer.is_trained_on());
        let outcome = serde_json::to_string(&teacher_answer).map_err(|e| unfit(e.to_string()))?;
        writes.push(Write::Eval { version: 0, purpose: TaskKind::Teach.name(), slot: index, row, outcome });
    }
    if writes.is_empty() {
        return Err(unfit("its teacher has answered none of the rows of this run (teacher.samples)".into()));
    }
    let mut note = format!("the teacher of {} answered {} of {questions} rows", path.display(), writes.len());
    if !config.pools() {
        note += &format!("; {pseudo_labelled} of them have a pseudo-label");
    }
    Ok((writes, Some(note)))
}

/// The other run's number of each row that both have, or why its answers are of no use.
fn shared_rows(run: &StoredRun, inputs: &RunInputs, hashes: &Hashes) -> Result<BTreeMap<u64, u64>, &'static str> {
    let config = &inputs.config;
    let shared = run.shared_rows(inputs.train());
    if shared.is_empty() || !run.is_exact {
        return Err("its questions are not those of this run; both need the same data.train");
    }
    if run.config.teacher.has_voters() != config.teacher.has_voters() {
        return Err("only one of the two runs has voters; to let its pseudo-labels vote, give it as --voter");
    }
    let has_other_files =
        hashes.iter().any(|(key, now)| *key == "model_files" && run.history.meta.get(*key) != Some(now));
    if has_other_files && run.config.model.path == config.model.path && implies_teacher_run(config) {
        return Err("the model's files have changed since");
    }
    Ok(shared)
}

/// Whether this run would score the row, and with these choices.
fn is_scored_alike(inputs: &RunInputs, row: u64, scores: &Scores) -> bool {
    let lists = inputs.training_record(row).map(|record| inputs.choices(record).synonyms()).unwrap_or_default();
    let known = scores.answers.iter().all(|(name, _)| lists.iter().any(|names| names[0] == *name));
    inputs.config.teacher.scores && known && scores.answers.len() == lists.len().min(MAX_STORED_CHOICES)
}

/// A run's newest teacher answer for each row.
fn newest(history: &History) -> Result<HashMap<u64, TeacherAnswer>, quorum_store::ledger::Contradiction> {
    let teacher_rows = history.evals.iter().filter(|e| TaskKind::named(&e.purpose) == Some(TaskKind::Teach));
    let mut rows: Vec<_> = teacher_rows.collect();
    rows.sort_by_key(|e| e.version);
    rows.into_iter().map(|e| Ok((e.row, e.read()?))).collect()
}

/// Converts a teacher answer to this run's vote rules and tokenizer. `None` if a response is needed but missing.
fn own(inputs: &RunInputs, row: u64, teacher_answer: &TeacherAnswer) -> Option<TeacherAnswer> {
    let config = &inputs.config;
    let grader = inputs.grader(inputs.training_record(row));
    let mut vote = vote::vote_with(&answers(&teacher_answer.vote), &config.vote, &grader);
    // A cluster's example may lack the unit that its other answers had.
    for cluster in vote.clusters.iter_mut().filter(|cluster| cluster.unit.is_empty()) {
        cluster
            .unit
            .extend(teacher_answer.vote.clusters.iter().find(|c| c.key == cluster.key).map(|c| c.unit.as_str()));
    }
    if !config.imitates() {
        return Some(TeacherAnswer::from_vote(vote));
    }
    let Some(response) = &teacher_answer.response else {
        return (vote.pool() == 0).then(|| TeacherAnswer::from_vote(vote));
    };
    let label = inputs.training_record(row).and_then(|record| Some(grader.resolve_label(record.answer.as_ref()?)));
    let label = label.as_deref();
    let responses = blanks(config, TaskKind::Teach, vote.pool());
    let amounts = teacher_rewards(
        config,
        &Due { source: None, step: 0, row, responses: &responses, vote: &vote, taught: None, label },
    );
    let most = amounts.iter().copied().fold(0.0, f32::max);
    let best = most > 0.0 && amounts.get(response.sample as usize) == Some(&most);
    let tokens = inputs.own_tokens(response)?;
    let fits = tokens.len() <= config.rollout.max_new_tokens as usize;
    let response = Response { tokens, is_rewarded: best && fits && !response.cut, ..response.clone() };
    Some(TeacherAnswer { response: Some(response), ..TeacherAnswer::from_vote(vote) })
}
