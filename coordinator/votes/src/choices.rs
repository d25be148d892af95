//! Which questions of a run are scored instead of sampled, and with which tokens.

use super::inputs::{NoSuchTask, RunInputs};
pub use super::scoring::field_list;
use super::scoring::{ChoiceNames, own_options, spelling_group};
use super::speller::{Candidates, Speller};
use super::teacher_answer::Response;
use quorum_core::answer::Choices;
use quorum_core::spelling::Fit;
use quorum_core::spelling::names::spoken;
use quorum_core::{RunConfig, Task};
use quorum_data::{Dataset, Record};
use quorum_model::{ModelError, Processor};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How the reason ends if a run fails in a way that resuming cannot fix.
pub const START_AGAIN: &str = "and start again";

/// The tokens of all captions that a contrastive model needs for `data`. Skips rows with an option that is too long.
pub fn caption_tokens(config: &RunConfig, data: &mut Dataset, model: &Processor) -> Result<BTreeSet<u32>, ModelError> {
    let mut tokens = BTreeSet::new();
    let mut add_captions = |names: ChoiceNames| -> Result<(), ModelError> {
        for (caption, _) in names.to_captions(config, model)?.prefixes {
            tokens.extend(caption);
        }
        Ok(())
    };

    add_captions(ChoiceNames::from_list(config.data.choices.clone()))?;
    if let Some(schema) = data.schema() {
        for question in schema.questions.iter().filter(|question| question.is_enumeration()) {
            add_captions(ChoiceNames::from_list(field_list(question)))?;
        }
    }
    data.skip_where(|record| {
        let options = own_options(record, &config.data);
        let added = add_captions(ChoiceNames::from_options(&options));
        added.err().map(|error| error.to_string())
    });
    Ok(tokens)
}

impl RunInputs {
    /// The possible answers to a question. The single source of choices for votes and labels.
    pub fn choices(&self, record: &Record) -> Choices {
        if record.field.is_none() {
            let options = own_options(record, &self.config.data);
            if !options.is_empty() {
                return options;
            }
        }
        self.scoring.list_for(record).map(|list| list.choices.clone()).unwrap_or_default()
    }

    /// Number of questions that the start model answers freely, to infer its spelling before scoring begins.
    pub fn spelled(&self) -> u32 {
        self.scoring.spelling_rows.len() as u32
    }

    /// Records the response to a spelling question.
    pub fn add_spelled(&self, index: u32, response: Response) {
        self.scoring.lock_responses().insert(index, response);
    }

    /// How the model writes the first choice, if any question is scored.
    pub fn spelled_example(&self) -> Option<String> {
        let record = self.spelling_record(0)?;
        let speller = self.speller(spelling_group(record), self.processor()?);
        let choices = self.choices(record).synonyms();
        let name = choices.first()?.first()?;
        Some(speller.text(name))
    }

    /// Whether the question has no options of its own, so that `data.choices` applies.
    pub fn uses_list(&self, record: &Record) -> bool {
        !self.scoring.list.choices.is_empty() && own_options(record, &self.config.data).is_empty()
    }

    /// Checks the choices against the model's free responses, once the spelling phase has finished.
    /// Returns a warning if they fit badly.
    ///
    /// # Errors
    /// Many responses deny a listed name. Scores would count them for that name.
    pub fn check_choices(&self) -> Result<Option<String>, String> {
        let teacher_scores = self.config.teacher.scores && !self.config.teacher.has_voters();
        let is_scored = self.config.eval.scores || teacher_scores;
        if !is_scored {
            return Ok(self.warn_of_taught_sentence());
        }
        let records = Vec::from_iter((0..self.spelled()).filter_map(|slot| self.spelling_record(slot)));
        if records.iter().all(|record| self.choices(record).is_empty()) {
            return Ok(None);
        }
        let Some(processor) = self.processor() else { return Ok(None) };

        let has_list = !self.scoring.list.choices.is_empty();
        let one_per_group = BTreeMap::from_iter(records.into_iter().map(|record| (spelling_group(record), record)));
        let mut warnings = Vec::new();
        for (group, record) in one_per_group {
            let Some(mut warning) = check_fit(&self.speller(group, processor).fit, has_list)? else { continue };
            if let Some(question) = &record.field {
                warning += &format!(" (field `{}`)", question.name());
            }
            warnings.push(warning);
        }
        warnings.extend(self.warn_of_taught_sentence());
        Ok((!warnings.is_empty()).then(|| warnings.join("\n")))
    }

    /// A student is taught the start model's own wording, in which the run's rules may not find the answer.
    fn warn_of_taught_sentence(&self) -> Option<String> {
        let is_taught = self.sample_only.is_none() && self.config.imitates() && self.spelled() > 0;
        let processor = self.processor().filter(|_| is_taught)?;
        let record = self.spelling_record(0).filter(|record| self.uses_list(record))?;
        let name = self.config.data.choices.first()?.first()?;
        let taught = self.speller(0, processor).text(name);
        let answer = self.config.vote.answer(&taught)?;
        (!self.grader(Some(record)).same(&answer, name)).then(|| {
            format!(
                "warning: the model words {name:?} as {taught:?} and is taught so, but such a response is graded as \
                 wrong; ask for the name only, or add that wording as a synonym"
            )
        })
    }

    /// Must not be called before the spelling phase has finished.
    fn speller(&self, group: usize, processor: &Processor) -> &Speller {
        self.scoring.spellers[group].get_or_init(|| self.infer_speller(group, processor))
    }

    fn infer_speller(&self, group: usize, processor: &Processor) -> Speller {
        let responses = self.scoring.lock_responses();
        let mut examples = Vec::new();
        for (&slot, response) in responses.iter() {
            let Some(record) = self.spelling_record(slot) else { continue };
            if spelling_group(record) == group {
                let names = Vec::from_iter(self.choices(record).synonyms().iter().map(|listed| spoken(listed)));
                examples.push((response, names.concat()));
            }
        }
        Speller::infer(&examples, processor)
    }

    fn require_tokenizer(&self) -> Result<&Processor, NoSuchTask> {
        self.processor().ok_or_else(|| NoSuchTask::new("there is no tokenizer to spell choices"))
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
        let group = spelling_group(record);
        let options = own_options(record, &self.config.data);
        if !options.is_empty() {
            let names = ChoiceNames::from_options(&options);
            return self.make_candidates(&names, group).map(Some);
        }

        let Some(list) = self.scoring.list_for(record).filter(|list| !list.choices.is_empty()) else { return Ok(None) };
        let cache = &self.scoring.candidates[group];
        if let Some(candidates) = cache.get() {
            return Ok(Some(candidates.clone()));
        }
        let candidates = self.make_candidates(&list.names, group)?;
        Ok(Some(cache.get_or_init(|| candidates).clone()))
    }

    fn make_candidates(&self, names: &ChoiceNames, group: usize) -> Result<Arc<Candidates>, NoSuchTask> {
        let processor = self.require_tokenizer()?;
        let speller = self.speller(group, processor);
        let candidates = if processor.is_contrastive() {
            names.to_captions(&self.config, processor)
        } else {
            names.to_spellings(speller, processor)
        };
        candidates.map(Arc::new).map_err(NoSuchTask::new)
    }

    /// The response that gives a choice, as the model spells it.
    ///
    /// # Errors
    /// The response cannot be tokenised.
    pub fn spelled_response(&self, name: &str) -> Result<Response, NoSuchTask> {
        let processor = self.require_tokenizer()?;
        self.speller(0, processor).response(name, processor).map_err(NoSuchTask::new)
    }
}

/// Returns a warning if the free responses fit the choices badly, or an error that stops the run.
fn check_fit(fit: &Fit, has_list: bool) -> Result<Option<String>, String> {
    let Fit { responses, listed, negated, .. } = *fit;
    if let Some(usual) = &fit.usual_negated {
        let denial = format!(
            "{negated} of {responses} free responses deny a listed answer, such as {usual:?}, and would be scored as \
             that answer: add those words to the line of the answer that they mean, as a synonym"
        );
        // A row's own options cannot be given synonyms, so only a run with a list is stopped.
        if has_list && 4 * negated >= responses {
            return Err(format!("{denial}, {START_AGAIN}"));
        }
        return Ok(Some(format!("warning: {denial}")));
    }
    if let Some(usual) = &fit.usual_unlisted
        && 2 * listed < responses
    {
        return Ok(Some(format!(
            "warning: only {listed} of {responses} free responses give a listed answer, so the scores may say little; \
             the model also says {usual:?}: add its words as answers or synonyms, or ask for the name only"
        )));
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inputs::Model;
    use quorum_core::config::{DataSection, ObjectiveKind, SHORT_ANSWERS, load};
    use quorum_data::{Dataset, OpenOptions};
    use quorum_model::Checkpoint;

    /// The warning for a student whose start model writes `frame` before each name.
    fn check_student(frame: &str) -> Option<String> {
        let names = ["red", "green", "blue", "pink"];
        let mut config = load(None, &Vec::from_iter(SHORT_ANSWERS.iter().map(ToString::to_string))).unwrap();
        config.objective.kind = ObjectiveKind::Imitation;
        config.teacher.voters = vec!["votes.csv".into()];
        config.data.choices = names.map(|name| vec![name.to_owned()]).into();

        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("rows.jsonl");
        std::fs::write(&file, "{\"question\": \"Colour?\"}\n".repeat(names.len())).unwrap();
        let data = Dataset::open(&file, &OpenOptions::default()).unwrap();
        let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures/smolvlm");
        let model =
            Model { processor: Some(Checkpoint::open(fixture.as_ref()).unwrap().processor), ..Model::default() };

        let inputs = RunInputs::new(config, String::new(), data, None, model);
        for (slot, name) in (0..).zip(names) {
            let text = format!("{frame}{name}.");
            inputs.add_spelled(slot, Response { sample: 0, tokens: Vec::new(), text, is_rewarded: true, cut: false });
        }
        inputs.check_choices().unwrap()
    }

    #[test]
    fn a_taught_sentence_that_is_graded_as_wrong_is_reported() {
        assert_eq!(check_student(""), None);
        assert!(check_student("The colour is ").unwrap().contains("as \"The colour is red.\""));
    }

    #[test]
    fn denials_stop_a_run_and_unlisted_responses_warn() {
        let fit = |listed, negated| Fit {
            responses: 16,
            listed,
            negated,
            usual_negated: (negated > 0).then(|| "No rust.".into()),
            usual_unlisted: Some("Pear.".into()),
        };
        assert_eq!(check_fit(&fit(8, 0), true), Ok(None));
        assert!(check_fit(&fit(7, 0), true).unwrap().unwrap().contains("only 7 of 16"));
        assert!(check_fit(&fit(12, 3), true).unwrap().unwrap().contains("\"No rust.\""));
        assert!(check_fit(&fit(12, 4), true).unwrap_err().contains("as a synonym"));
        assert!(check_fit(&fit(12, 4), false).is_ok());
    }

    #[test]
    fn options_after_z_are_choices() {
        let record = Record { choices: (0..30).map(|i| format!("tree {}x", i + 1)).collect(), ..Record::default() };
        let options = own_options(&record, &DataSection::default());
        assert_eq!(options.synonyms().len(), 30);
        let grader = RunConfig::default().vote.grader().with_choices(options);
        for answer in ["28", "(28)", "(28) tree 28x", "tree 28x"] {
            assert!(grader.label("28").unwrap().accepts_answer(&grader.read(answer).unwrap()), "{answer}");
            assert_eq!(grader.choice(answer).as_deref(), Some("28"));
        }
    }
}
