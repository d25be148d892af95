//! A run's state for scoring choices: its lists of answers, and the questions that show how the model spells them.

use crate::speller::{Candidates, SPELLED, Speller};
use crate::teacher_answer::Response;
use quorum_core::RunConfig;
use quorum_core::answer::Choices;
use quorum_core::config::DataSection;
use quorum_core::spelling::names;
use quorum_data::schema::FieldQuestion;
use quorum_data::{Dataset, Record};
use quorum_model::{ModelError, Processor};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

pub(crate) struct Scoring {
    /// `data.choices`.
    pub list: SharedList,
    /// With a schema: the choices of each of its questions.
    field_lists: Vec<SharedList>,
    /// The questions that the start model answers freely, to show its spelling.
    pub spelling_rows: Vec<RowIndex>,
    /// Their responses, by prompt index.
    responses: Mutex<BTreeMap<u32, Response>>,
    /// One for each [`spelling_group`], built once all responses have arrived.
    pub spellers: Vec<OnceLock<Speller>>,
    /// The cached candidates of each group's list.
    pub candidates: Vec<OnceLock<Arc<Candidates>>>,
}

impl Scoring {
    pub fn new(config: &RunConfig, train: &Dataset, test: Option<&Dataset>, model: Option<&Processor>) -> Self {
        let list = SharedList::new(config.data.choices.clone());
        let mut field_lists = Vec::new();
        if let Some(schema) = train.schema().or(test.and_then(Dataset::schema)) {
            for question in &schema.questions {
                field_lists.push(SharedList::new(field_list(question)));
            }
        }

        let groups = field_lists.len().max(1);
        let mut rows_by_group = vec![Vec::new(); groups];
        // A contrastive model writes nothing, so it has no spelling.
        if !model.is_some_and(Processor::is_contrastive) {
            for row in find_rows_to_spell(config, train, test, !list.choices.is_empty()) {
                let group = row.look_up(train, test).map_or(0, spelling_group);
                rows_by_group[group].push(row);
            }
        }

        Self {
            list,
            field_lists,
            spelling_rows: rows_by_group.iter().flat_map(|rows| pick_evenly(rows)).collect(),
            responses: Mutex::default(),
            spellers: (0..groups).map(|_| OnceLock::new()).collect(),
            candidates: (0..groups).map(|_| OnceLock::new()).collect(),
        }
    }

    /// The list that applies to a row without options of its own. It may be empty.
    pub fn list_for(&self, record: &Record) -> Option<&SharedList> {
        match &record.field {
            Some(question) => self.field_lists.get(question.index),
            None => Some(&self.list),
        }
    }

    pub fn lock_responses(&self) -> MutexGuard<'_, BTreeMap<u32, Response>> {
        self.responses.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A row's index in one of the run's data sets.
#[derive(Clone, Copy)]
pub(crate) enum RowIndex {
    Train(usize),
    Test(usize),
}

impl RowIndex {
    pub fn look_up<'a>(self, train: &'a Dataset, test: Option<&'a Dataset>) -> Option<&'a Record> {
        match self {
            Self::Train(index) => train.get(index),
            Self::Test(index) => test?.get(index),
        }
    }
}

/// The rows whose answers the run will have to spell. Held-out rows count only if no training row does.
fn find_rows_to_spell(config: &RunConfig, train: &Dataset, test: Option<&Dataset>, has_list: bool) -> Vec<RowIndex> {
    if train.schema().is_some() {
        // Only voters answer its cells, in runs of their own, and an object has one spelling.
        return Vec::new();
    }
    let has_choices = |record: &Record| match &record.field {
        Some(question) => !question.field.is_open(),
        None => has_list || !own_options(record, &config.data).is_empty(),
    };

    let mut scored = Vec::new();
    if config.teacher.scores {
        scored.extend(find_indices(train, has_choices).map(RowIndex::Train));
    }
    if scored.is_empty()
        && config.eval.scores
        && let Some(test) = test
    {
        scored.extend(find_indices(test, has_choices).map(RowIndex::Test));
    }

    let has_unscored_labels = config.teacher.has_known_labels() && scored.is_empty();
    if config.imitates() && (config.teacher.has_voters() || has_unscored_labels) {
        // Any answer of a voter or a person may have to be spelled.
        return (0..train.len()).map(RowIndex::Train).collect();
    }
    scored
}

fn find_indices(data: &Dataset, is_wanted: impl Fn(&Record) -> bool) -> impl Iterator<Item = usize> {
    let records = data.records();
    (0..records.len()).filter(move |&index| is_wanted(&records[index]))
}

/// Up to [`SPELLED`] of the rows, at equal distances.
fn pick_evenly(rows: &[RowIndex]) -> impl Iterator<Item = RowIndex> {
    let count = SPELLED.min(rows.len());
    (0..count).map(move |i| rows[i * rows.len() / count])
}

/// Rows of one group share a list and a spelling. Each question of a schema is a group; without one, all rows are.
pub(crate) fn spelling_group(record: &Record) -> usize {
    record.field.as_ref().map_or(0, |question| question.index)
}

/// A field's choices in the form of `data.choices`.
pub fn field_list(question: &FieldQuestion) -> Vec<Vec<String>> {
    question.choices().into_iter().map(|name| vec![name]).collect()
}

/// The options of the row itself, from a column or from the question's text.
pub fn own_options(record: &Record, data: &DataSection) -> Choices {
    let options = &record.choices;
    if !data.schema.is_empty() {
        Choices::default()
    } else if options.is_empty() {
        Choices::in_question(&record.question)
    } else {
        Choices::lettered(options)
    }
}

/// A list of answers that many rows share.
pub(crate) struct SharedList {
    pub names: ChoiceNames,
    /// Recognises each answer by its listed and its spoken names.
    pub choices: Choices,
}

impl SharedList {
    fn new(list: Vec<Vec<String>>) -> Self {
        let names = ChoiceNames::from_list(list);
        let mut synonyms = Vec::new();
        for (listed, spoken) in names.listed.iter().zip(&names.spoken) {
            let mut all = listed.clone();
            all.extend(spoken.iter().filter(|name| !listed.contains(name)).cloned());
            synonyms.push(all);
        }
        Self { names, choices: Choices::from_synonyms(&synonyms) }
    }
}

/// The names of each choice of a question.
pub(crate) struct ChoiceNames {
    /// As the user gave them.
    listed: Vec<Vec<String>>,
    /// As a model is asked for them.
    spoken: Vec<Vec<String>>,
    /// Whether each choice's first name is an option's letter.
    is_lettered: bool,
}

impl ChoiceNames {
    pub fn from_list(listed: Vec<Vec<String>>) -> Self {
        Self { spoken: listed.iter().map(|listed| names::spoken(listed)).collect(), listed, is_lettered: false }
    }

    pub fn from_options(options: &Choices) -> Self {
        Self { is_lettered: true, ..Self::from_list(options.synonyms()) }
    }

    /// The candidates for a model that writes its answers.
    pub fn to_spellings(&self, speller: &Speller, model: &Processor) -> Result<Candidates, ModelError> {
        let candidates = speller.candidates(&self.spoken, model)?;
        Ok(self.name_as_listed(candidates))
    }

    /// The candidates for a contrastive model. Of `red apple` and `red_apple`, only the first gets a caption.
    pub fn to_captions(&self, config: &RunConfig, model: &Processor) -> Result<Candidates, ModelError> {
        let mut captioned = self.spoken.clone();
        for names in &mut captioned {
            names.retain(|name| names::natural(name) == *name);
        }
        let candidates = Candidates::from_captions(&captioned, self.is_lettered, &config.teacher.caption, model)?;
        Ok(self.name_as_listed(candidates))
    }

    fn name_as_listed(&self, candidates: Candidates) -> Candidates {
        Candidates { names: self.listed.iter().map(|names| names[0].clone()).collect(), ..candidates }
    }
}
