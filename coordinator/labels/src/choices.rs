//! Which questions of a run are scored instead of sampled, and with which tokens.

use super::inputs::{NoSuchTask, RunInputs};
use super::known::{AnswersInUse, ListedNames};
use super::speller::{Candidates, SPELLED, Speller};
use super::teacher_answer::Response;
use quorum_core::answer::Choices;
use quorum_core::config::DataSection;
use quorum_core::spelling::Fit;
use quorum_core::spelling::names::natural;
use quorum_core::task::TaskKind;
use quorum_core::{RunConfig, Task};
use quorum_data::schema::FieldQuestion;
use quorum_data::{Dataset, Record};
use quorum_model::{ModelError, Processor};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

/// How the reason ends if a run fails in a way that resuming cannot mend.
pub const START_AGAIN: &str = "and start again";

/// A run's state for scoring choices.
#[derive(Default)]
pub(super) struct Scoring {
    /// `data.choices`.
    listed: Choices,
    /// With a schema: the choices of each of its questions.
    by_field: Vec<Choices>,
    /// The questions sampled to infer the spelling, as (is held out, index in its data set).
    spelled: Vec<(bool, usize)>,
    /// Their responses, by prompt index.
    responses: Mutex<BTreeMap<u32, Response>>,
    /// One for each [`group`], built once all responses have arrived.
    spellers: Vec<OnceLock<Speller>>,
    /// Cached candidates for each group's list.
    candidates: Vec<OnceLock<Arc<Candidates>>>,
    /// `data.choices` as people write them.
    pub(super) names: OnceLock<ListedNames>,
    pub(super) in_use: OnceLock<AnswersInUse>,
}

/// Rows of one group share a list and a spelling. Each question of a schema is a group; without one, all rows are.
fn group(record: &Record) -> usize {
    record.field.as_ref().map_or(0, |question| question.index)
}

/// A field's choices in the form of `data.choices`.
pub fn field_list(question: &FieldQuestion) -> Vec<Vec<String>> {
    question.choices().into_iter().map(|name| vec![name]).collect()
}

/// The choices of a list, also by the names under which a model is asked for them.
fn with_spoken_names(list: &[Vec<String>], data: &DataSection) -> Choices {
    let mut lists = list.to_vec();
    for (names, mut spoken) in lists.iter_mut().zip(data.spoken(list)) {
        spoken.retain(|name| !names.contains(name));
        names.extend(spoken);
    }
    Choices::of_synonyms(&lists)
}

/// The options of the row itself, from a column or from the question's text.
fn own(record: &Record, data: &DataSection) -> Choices {
    match &record.choices[..] {
        _ if !data.schema.is_empty() => Choices::default(),
        [] => Choices::in_question(&record.question),
        all if data.speaks_choices() => Choices::lettered(all),
        all => Choices::lettered(&all[..all.len().min(26)]),
    }
}

/// The captions of these choices for a contrastive model, or their spellings.
/// `lettered`: each begins with an option's letter.
fn candidates(
    config: &RunConfig,
    (lists, lettered): (&[Vec<String>], bool),
    speller: Option<&Speller>,
    model: &Processor,
) -> Result<Candidates, ModelError> {
    let spoken = config.data.spoken(lists);
    let made = match speller {
        Some(speller) => speller.candidates(&spoken, model)?,
        None => {
            let is_caption = |name: &String| !config.data.speaks_choices() || natural(name) == *name;
            let captions = spoken.into_iter().map(|names| names.into_iter().filter(is_caption).collect());
            Candidates::of_captions(&Vec::from_iter(captions), lettered, &config.teacher.caption, model)?
        }
    };
    Ok(Candidates { names: lists.iter().map(|names| names[0].clone()).collect(), ..made })
}

/// The tokens of all captions that a contrastive model needs for `data`. Skips rows with an option that is too long.
pub fn caption_tokens(config: &RunConfig, data: &mut Dataset, model: &Processor) -> Result<BTreeSet<u32>, ModelError> {
    let mut tokens = BTreeSet::new();
    let mut add = |lists: &[Vec<String>], lettered| {
        let captions = candidates(config, (lists, lettered), None, model)?;
        tokens.extend(captions.prefixes.into_iter().flat_map(|(ids, _)| ids));
        Ok::<_, ModelError>(())
    };
    add(&config.data.choices, false)?;
    for question in data.schema().iter().flat_map(|schema| &schema.questions).filter(|q| q.is_enumeration()) {
        add(&field_list(question), false)?;
    }
    data.skip_where(|record| add(&own(record, &config.data).synonyms(), true).err().map(|error| error.to_string()));
    Ok(tokens)
}

impl Scoring {
    pub(super) fn new(config: &RunConfig, train: &Dataset, test: Option<&Dataset>, model: Option<&Processor>) -> Self {
        let listed = with_spoken_names(&config.data.choices, &config.data);
        let questions = train.schema().or(test.and_then(Dataset::schema)).map_or(&[][..], |schema| &schema.questions);
        let by_field = Vec::from_iter(questions.iter().map(|one| with_spoken_names(&field_list(one), &config.data)));
        let has_choices = |record: &Record| match &record.field {
            Some(question) => !question.field.is_open(),
            None => !listed.is_empty() || !own(record, &config.data).is_empty(),
        };
        let scored = |held_out: bool, data: Option<&Dataset>| {
            let records = data.map_or(&[][..], Dataset::records).iter().enumerate();
            Vec::from_iter(records.filter(|(_, record)| has_choices(record)).map(|(i, _)| (held_out, i)))
        };
        let mut all = scored(false, Some(train).filter(|_| config.teacher.scores));
        if all.is_empty() {
            all = scored(true, test.filter(|_| config.eval.scores));
        }
        if config.imitates() && (config.teacher.has_voters() || config.teacher.has_known_labels() && all.is_empty()) {
            // Any answer of a voter or a person may have to be spelled.
            all = (0..train.len()).map(|i| (false, i)).collect();
        }
        if train.schema().is_some() {
            // Only voters answer its cells, in runs of their own, and an object has one spelling.
            all.clear();
        }
        let groups = questions.len().max(1);
        let mut by_group = vec![Vec::new(); groups];
        for (held_out, i) in all {
            let record = if held_out { test.and_then(|test| test.get(i)) } else { train.get(i) };
            by_group[record.map_or(0, group)].push((held_out, i));
        }
        let mut spelled = Vec::new();
        for rows in by_group.iter().filter(|_| !model.is_some_and(Processor::is_contrastive)) {
            let count = SPELLED.min(rows.len());
            spelled.extend((0..count).map(|i| rows[i * rows.len() / count]));
        }
        let spellers = (0..groups).map(|_| OnceLock::new()).collect();
        let candidates = (0..groups).map(|_| OnceLock::new()).collect();
        Self { listed, by_field, spelled, spellers, candidates, ..Self::default() }
    }
}

impl RunInputs {
    /// The possible answers to a question. The single source of choices for votes and labels.
    pub fn choices(&self, record: &Record) -> Choices {
        if let Some(question) = &record.field {
            return self.scoring.by_field.get(question.index).cloned().unwrap_or_default();
        }
        Some(own(record, &self.config.data))
            .filter(|own| !own.is_empty())
            .unwrap_or_else(|| self.scoring.listed.clone())
    }

    /// Number of questions that the start model answers freely, to infer its spelling before scoring begins.
    pub fn spelled(&self) -> u32 {
        self.scoring.spelled.len() as u32
    }

    /// The spelling question at this index.
    pub(super) fn spelled_record(&self, index: usize) -> Option<&Record> {
        let &(held_out, i) = self.scoring.spelled.get(index)?;
        if held_out { self.test()?.get(i) } else { self.train().get(i) }
    }

    /// Records the response to a spelling question.
    pub fn add_spelled(&self, index: u32, response: Response) {
        self.scoring.responses.lock().unwrap_or_else(PoisonError::into_inner).insert(index, response);
    }

    /// How the model writes the first choice, if any question is scored.
    pub fn spelled_example(&self) -> Option<String> {
        let record = self.record(Task { purpose: TaskKind::Spell, step: 0, slot: 0 }).ok()?;
        Some(self.speller(group(record)).ok()?.0.text(self.choices(record).synonyms().first()?.first()?))
    }

    /// Whether the question has no options of its own, so that `data.choices` applies.
    pub fn uses_list(&self, record: &Record) -> bool {
        !self.scoring.listed.is_empty() && own(record, &self.config.data).is_empty()
    }

    /// Checks the choices against the model's free responses, once the spelling phase has finished.
    /// Returns a warning if they fit badly.
    ///
    /// # Errors
    /// Many responses deny a listed name. Scores would count them for that name.
    pub fn check_choices(&self) -> Result<Option<String>, String> {
        let scores = self.config.eval.scores || self.config.teacher.scores && !self.config.teacher.has_voters();
        let has_choices = |index| self.spelled_record(index).is_some_and(|record| !self.choices(record).is_empty());
        if !scores || !(0..self.scoring.spelled.len()).any(has_choices) || !self.config.data.speaks_choices() {
            return Ok(None);
        }
        let spelled = (0..self.scoring.spelled.len()).filter_map(|index| self.spelled_record(index));
        let mut warnings = Vec::new();
        for (group, record) in BTreeMap::from_iter(spelled.map(|record| (group(record), record))) {
            let Ok((speller, _)) = self.speller(group) else { return Ok(None) };
            let warning = verdict(&speller.fit, !self.scoring.listed.is_empty())?;
            let field = record.field.as_ref().map(|question| format!(" (field `{}`)", question.name()));
            warnings.extend(warning.map(|warning| warning + &field.unwrap_or_default()));
        }
        Ok((!warnings.is_empty()).then(|| warnings.join("\n")))
    }

    /// Must not be called before the spelling phase has finished.
    fn speller(&self, of_group: usize) -> Result<(&Speller, &Processor), NoSuchTask> {
        let processor = self.processor().ok_or_else(|| NoSuchTask::new("there is no tokenizer to spell choices"))?;
        let find = || {
            let responses = self.scoring.responses.lock().unwrap_or_else(PoisonError::into_inner);
            let named = responses.iter().filter_map(|(&index, response)| {
                let record = self.record(Task { purpose: TaskKind::Spell, step: 0, slot: index }).ok()?;
                let names = || self.config.data.spoken(&self.choices(record).synonyms()).concat();
                (group(record) == of_group).then(|| (response, names()))
            });
            Speller::by(&self.config.data, &Vec::from_iter(named), processor)
        };
        Ok((self.scoring.spellers[of_group].get_or_init(find), processor))
    }

    /// The candidates that workers score for a task, or `None` if they sample.
    ///
    /// # Errors
    /// There is no such task, or its choices cannot be tokenised.
    pub fn candidates(&self, task: Task) -> Result<Option<Arc<Candidates>>, NoSuchTask> {
        if !self.config.scores(task.purpose) {
            return Ok(None);
        }
        let record = self.record(task)?;
        let own = own(record, &self.config.data);
        let of = |lists: &[Vec<String>]| {
            let (speller, processor) = self.speller(group(record))?;
            let speller = Some(speller).filter(|_| !processor.is_contrastive());
            let made = candidates(&self.config, (lists, !own.is_empty()), speller, processor);
            made.map(Arc::new).map_err(NoSuchTask::new)
        };
        let cached = &self.scoring.candidates[group(record)];
        match cached.get() {
            _ if !own.is_empty() => of(&own.synonyms()).map(Some),
            _ if self.choices(record).is_empty() => Ok(None),
            Some(listed) => Ok(Some(listed.clone())),
            None => {
                let list = record.field.as_deref().map_or_else(|| self.config.data.choices.clone(), field_list);
                of(&list).map(|made| Some(cached.get_or_init(|| made).clone()))
            }
        }
    }

    /// The response that gives a choice, as the model spells it.
    ///
    /// # Errors
    /// The response cannot be tokenised.
    pub fn spelled_response(&self, name: &str) -> Result<Response, NoSuchTask> {
        let (speller, processor) = self.speller(0)?;
        speller.response(name, processor).map_err(NoSuchTask::new)
    }
}

/// A row's own options cannot be given synonyms, so only a run with a list is stopped.
fn verdict(fit: &Fit, has_list: bool) -> Result<Option<String>, String> {
    let Fit { responses, listed, negated, .. } = *fit;
    let denial = fit.usual_negated.as_ref().map(|usual| {
        format!(
            "{negated} of {responses} free responses deny a listed answer, such as {usual:?}, and would be scored as \
             that answer: add those words to the line of the answer that they mean, as a synonym"
        )
    });
    let unlisted = fit.usual_unlisted.as_ref().filter(|_| 2 * listed < responses).map(|usual| {
        format!(
            "only {listed} of {responses} free responses give a listed answer, so the scores may say little; the \
             model also says {usual:?}: add its words as answers or synonyms, or ask for the name only"
        )
    });
    match denial {
        Some(denial) if has_list && 4 * negated >= responses => Err(format!("{denial}, {START_AGAIN}")),
        denial => Ok(denial.or(unlisted).map(|text| format!("warning: {text}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn denials_stop_a_run_and_unlisted_responses_warn() {
        let fit = |listed, negated| Fit {
            responses: 16,
            listed,
            negated,
            usual_negated: (negated > 0).then(|| "No rust.".into()),
            usual_unlisted: Some("Pear.".into()),
        };
        assert_eq!(verdict(&fit(8, 0), true), Ok(None));
        assert!(verdict(&fit(7, 0), true).unwrap().unwrap().contains("only 7 of 16"));
        assert!(verdict(&fit(12, 3), true).unwrap().unwrap().contains("\"No rust.\""));
        assert!(verdict(&fit(12, 4), true).unwrap_err().contains("as a synonym"));
        assert!(verdict(&fit(12, 4), false).is_ok());
    }

    #[test]
    fn options_after_z_are_choices_unless_a_stored_run_lacked_them() {
        let record = Record { choices: (0..30).map(|i| format!("tree {}x", i + 1)).collect(), ..Record::default() };
        let of = |rules| own(&record, &DataSection { rules, ..DataSection::default() });
        assert_eq!([of(2).synonyms().len(), of(3).synonyms().len()], [26, 30]);
        let grader = RunConfig::default().vote.grader().with_choices(of(3));
        for answer in ["28", "(28)", "(28) tree 28x", "tree 28x"] {
            assert!(grader.label("28").unwrap().accepts_answer(&grader.read(answer).unwrap()), "{answer}");
            assert_eq!(grader.choice(answer).as_deref(), Some("28"));
        }
    }
}
