//! Which questions of a run are scored instead of sampled, and with which tokens.

use super::inputs::{NoSuchTask, RunInputs};
use super::speller::{Candidates, SPELLED, Speller};
use super::teacher_answer::Response;
use quorum_core::answer::Choices;
use quorum_core::task::TaskKind;
use quorum_core::{RunConfig, Task};
use quorum_data::{Dataset, Record};
use quorum_model::{ModelError, Processor};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

/// A run's state for scoring choices.
pub(super) struct Scoring {
    /// `data.choices`.
    listed: Choices,
    /// The questions sampled to infer the spelling, as (is held out, index in its data set).
    spelled: Vec<(bool, usize)>,
    /// Their responses, by prompt index.
    responses: Mutex<BTreeMap<u32, Response>>,
    /// Built once all responses have arrived.
    speller: OnceLock<Speller>,
    /// Cached candidates for `listed`.
    candidates: OnceLock<Arc<Candidates>>,
}

/// The options of the row itself, from a column or from the question's text.
fn own(record: &Record) -> Choices {
    if record.choices.is_empty() { Choices::in_question(&record.question) } else { Choices::lettered(&record.choices) }
}

/// The tokens of all captions that a contrastive model needs for `data`. Skips rows with an option that is too long.
pub fn caption_tokens(config: &RunConfig, data: &mut Dataset, model: &Processor) -> Result<BTreeSet<u32>, ModelError> {
    let mut tokens = BTreeSet::new();
    let mut add = |lists: &[Vec<String>], lettered| {
        let captions = Candidates::of_captions(lists, lettered, &config.teacher.caption, model)?;
        tokens.extend(captions.prefixes.into_iter().flat_map(|(ids, _)| ids));
        Ok::<_, ModelError>(())
    };
    add(&config.data.choices, false)?;
    data.skip_where(|record| add(&own(record).synonyms(), true).err().map(|error| error.to_string()));
    Ok(tokens)
}

impl Scoring {
    pub(super) fn new(config: &RunConfig, train: &Dataset, test: Option<&Dataset>, model: Option<&Processor>) -> Self {
        let listed = Choices::of_synonyms(&config.data.choices);
        let scored = |held_out: bool, data: Option<&Dataset>| {
            let records = data.map_or(&[][..], Dataset::records).iter().enumerate();
            Vec::from_iter(
                records.filter(|(_, r)| !listed.is_empty() || !own(r).is_empty()).map(|(i, _)| (held_out, i)),
            )
        };
        let mut all = scored(false, Some(train).filter(|_| config.teacher.scores));
        if all.is_empty() {
            all = scored(true, test.filter(|_| config.eval.scores));
        }
        if config.teacher.has_voters() && config.imitates() {
            // Any of the voters' answers may have to be spelled.
            all = (0..train.len()).map(|i| (false, i)).collect();
        }
        let count = if model.is_some_and(Processor::is_contrastive) { 0 } else { SPELLED.min(all.len()) };
        let spelled = (0..count).map(|i| all[i * all.len() / count]).collect();
        let (responses, speller, candidates) = Default::default();
        Self { listed, spelled, responses, speller, candidates }
    }
}

impl RunInputs {
    /// The possible answers to a question. The single source of choices for votes and labels.
    pub fn choices(&self, record: &Record) -> Choices {
        Some(own(record)).filter(|own| !own.is_empty()).unwrap_or_else(|| self.scoring.listed.clone())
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
        Some(self.speller().ok()?.0.text(self.choices(record).synonyms().first()?.first()?))
    }

    /// Must not be called before the spelling phase has finished.
    fn speller(&self) -> Result<(&Speller, &Processor), NoSuchTask> {
        let processor = self.processor().ok_or_else(|| NoSuchTask::new("there is no tokenizer to spell choices"))?;
        let find = || {
            let responses = self.scoring.responses.lock().unwrap_or_else(PoisonError::into_inner);
            let named = responses.iter().filter_map(|(&index, response)| {
                let record = self.record(Task { purpose: TaskKind::Spell, step: 0, slot: index }).ok()?;
                Some((response, self.choices(record).synonyms().concat()))
            });
            Speller::of(&Vec::from_iter(named), processor)
        };
        Ok((self.scoring.speller.get_or_init(find), processor))
    }

    /// The candidates that workers score for a task, or `None` if they sample.
    ///
    /// # Errors
    /// There is no such task, or its choices cannot be tokenised.
    pub fn candidates(&self, task: Task) -> Result<Option<Arc<Candidates>>, NoSuchTask> {
        if !self.config.scores(task.purpose) {
            return Ok(None);
        }
        let own = own(self.record(task)?);
        let of = |lists: &[Vec<String>]| {
            let (speller, processor) = self.speller()?;
            let made = match processor.is_contrastive() {
                true => Candidates::of_captions(lists, !own.is_empty(), &self.config.teacher.caption, processor),
                false => speller.candidates(lists, processor),
            };
            made.map(Arc::new).map_err(NoSuchTask::new)
        };
        match self.scoring.candidates.get() {
            _ if !own.is_empty() => of(&own.synonyms()).map(Some),
            _ if self.scoring.listed.is_empty() => Ok(None),
            Some(listed) => Ok(Some(listed.clone())),
            None => {
                of(&self.config.data.choices).map(|made| Some(self.scoring.candidates.get_or_init(|| made).clone()))
            }
        }
    }

    /// The response that gives a choice, as the model spells it.
    ///
    /// # Errors
    /// The response cannot be tokenised.
    pub fn spelled_response(&self, name: &str) -> Result<Response, NoSuchTask> {
        let (speller, processor) = self.speller()?;
        speller.response(name, processor).map_err(NoSuchTask::new)
    }
}
