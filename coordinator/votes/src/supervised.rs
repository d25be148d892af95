//! Builds groups for runs without rollouts, where responses come from the data or the teacher.

use super::inputs::{NoSuchTask, RunInputs};
use super::teacher_answer::Response;
use quorum_core::group::Group;
use quorum_core::types::{Completion, Finish};
use quorum_core::{Task, TaskKind, vote};
use quorum_data::{Dataset, Record};
use quorum_model::Turns;
use quorum_proto::v1;

/// A record's prompt, with `text` as the user's turn.
pub fn make_turns<'a>(record: &'a Record, text: &'a str) -> Turns<'a> {
    Turns { system: record.system.as_deref(), text, prefill: record.prefill.as_deref(), ..Turns::default() }
}

/// The same with the record's responses and later questions.
pub fn make_chat<'a>(record: &'a Record, text: &'a str) -> Turns<'a> {
    Turns { response: record.response.as_deref(), later: &record.later_turns, ..make_turns(record, text) }
}

impl RunInputs {
    /// Rotates augmentations over prompts and steps, so that a record is seen both unchanged and augmented.
    pub(super) fn supervised_augmentation(&self, task: Task) -> u32 {
        let count = u64::from(self.config.view.count.max(1));
        ((task.step + u64::from(task.slot)) % count) as u32
    }

    /// The supervised group for a task, whose target responses have reward 1.
    ///
    /// # Errors
    /// The task, its response or the tokenizer is missing.
    pub fn supervised_group(&self, task: Task) -> Result<Group, NoSuchTask> {
        let record = self.record(task)?;
        if let Some(schema) = self.schema() {
            return self.make_object_group(schema, task, record);
        }
        if self.config.imitates() {
            return Ok(self.make_imitated_group(task, record.row));
        }
        self.make_chat_group(task, record, self.supervised_augmentation(task))
    }

    /// The held-out rows, in the form of a batch of this step.
    ///
    /// # Errors
    /// A row cannot be tokenised.
    pub fn list_held_out_items(&self, step: u64) -> Result<Vec<v1::BatchItem>, NoSuchTask> {
        let mut items = Vec::new();
        for (slot, record) in (0..).zip(self.held_out().map(Dataset::records).unwrap_or_default()) {
            let group = self.make_chat_group(Task { purpose: TaskKind::Train, step, slot }, record, 0)?;
            let group = v1::GroupMsg::try_from(&group).map_err(NoSuchTask::new)?;
            items.push(v1::BatchItem { prompt: Some(self.make_prompt(TaskKind::Train, record)), group: Some(group) });
        }
        Ok(items)
    }

    /// A group with each of the record's responses, as the chat template writes it.
    fn make_chat_group(&self, task: Task, record: &Record, view: u32) -> Result<Group, NoSuchTask> {
        let missing = |what: &str| NoSuchTask::new(format!("data.train, row {}: {what}", record.row));
        let first = record.response.as_ref().ok_or_else(|| missing("no response"))?;
        let processor = self.processor().ok_or_else(|| missing("no tokenizer to encode its response"))?;
        let question = quorum_data::prompt(&record.question, &self.config.data.suffix);
        let chat = make_chat(record, &question);

        let mut completions = Vec::new();
        for (sample, text) in (0..).zip([first].into_iter().chain(record.later_turns.iter().skip(1).step_by(2))) {
            let tokens = processor.tokenize_last_response(chat.cut_after(sample as usize));
            let tokens = tokens.map_err(|error| missing(&error.to_string()))?;
            let response = Response { sample, text: text.clone(), tokens, is_rewarded: true, cut: false };
            completions.push(Completion { view, ..self.make_completion(task, response) });
        }
        let answers = Vec::from_iter(completions.iter().map(|response| self.config.vote.answer(&response.text)));
        Ok(Group {
            step: task.step,
            slot: task.slot,
            prompt: record.row,
            version: task.step,
            rewards: vec![1.0; completions.len()],
            completions,
            vote: vote::vote(&answers, &self.config.vote),
        })
    }

    /// Tokens for a response that may come from another model. Reuses its tokens if they decode to the same text here.
    pub fn own_tokens(&self, response: &Response) -> Option<Vec<u32>> {
        let processor = self.processor()?;
        if processor.decode_response(&response.tokens).is_ok_and(|text| text == response.text) {
            return Some(response.tokens.clone());
        }
        self.tokenise_response(&response.text)
    }

    /// The tokens of a complete response with this text.
    pub(super) fn tokenise_response(&self, text: &str) -> Option<Vec<u32>> {
        let processor = self.processor()?;
        let mut tokens = processor.encode_response(text).ok()?;
        tokens.extend(processor.stop_tokens().first());
        Some(tokens)
    }

    /// The self-training group: the teacher's vote and response, with reward 1 if selected.
    /// Empty if there is no answer.
    fn make_imitated_group(&self, task: Task, row: u64) -> Group {
        let mut group = Group {
            step: task.step,
            slot: task.slot,
            prompt: row,
            version: task.step,
            completions: Vec::new(),
            vote: vote::vote(&[], &self.config.vote),
            rewards: Vec::new(),
        };
        let Some((version, teacher_answer)) = self.teacher.newest(task.step, row) else { return group };
        group.version = version;
        group.vote = teacher_answer.vote.clone();
        if let Some(response) = &teacher_answer.response {
            group.completions.push(self.make_completion(task, response.clone()));
            if response.is_rewarded {
                group.rewards.push(1.0);
            }
        }
        group
    }

    fn make_completion(&self, task: Task, response: Response) -> Completion {
        Completion {
            view: self.supervised_augmentation(task),
            logprobs: vec![0.0; response.tokens.len()],
            tokens: response.tokens,
            finish: if response.cut { Finish::Length } else { Finish::Stop },
            text: response.text,
            ..Completion::blank(response.sample)
        }
    }
}
