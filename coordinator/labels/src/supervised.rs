//! Builds groups for runs without rollouts, where responses come from the data or the teacher.

use super::inputs::{NoSuchTask, RunInputs};
use super::teacher_answer::{Response, TeacherAnswer};
use quorum_core::group::Group;
use quorum_core::types::{Completion, Finish};
use quorum_core::{Task, vote};
use quorum_model::{ModelError, Processor};

/// The tokens of `text`, followed by the stop token.
pub(super) fn ended(processor: &Processor, text: &str) -> Result<Vec<u32>, ModelError> {
    let mut tokens = processor.encode_text(text)?;
    tokens.extend(processor.stop_tokens().first());
    Ok(tokens)
}

impl RunInputs {
    /// Rotates augmentations over prompts and steps, so that a record is seen both unchanged and augmented.
    pub(super) fn supervised_augmentation(&self, task: Task) -> u32 {
        let count = u64::from(self.config.view.count.max(1));
        ((task.step + u64::from(task.slot)) % count) as u32
    }

    /// The supervised group for a task: one target response with reward 1.
    ///
    /// # Errors
    /// The task, its response or the tokenizer is missing.
    pub fn supervised_group(&self, task: Task) -> Result<Group, NoSuchTask> {
        let record = self.record(task)?;
        if let Some(schema) = self.schema() {
            return self.object_group(schema, task, record);
        }
        if self.config.imitates() {
            return Ok(self.imitated_group(task, record.row));
        }
        let missing = |what: &str| NoSuchTask::new(format!("data.train, row {}: {what}", record.row));
        let text = record.response.clone().ok_or_else(|| missing("no response"))?;
        let processor = self.processor().ok_or_else(|| missing("no tokenizer to encode its response"))?;
        let tokens = ended(processor, &text).map_err(|e| missing(&e.to_string()))?;
        let answers = [self.config.vote.answer(&text)];
        Ok(Group {
            step: task.step,
            slot: task.slot,
            prompt: record.row,
            version: task.step,
            completions: vec![Completion {
                sample: 0,
                view: self.supervised_augmentation(task),
                logprobs: vec![0.0; tokens.len()],
                tokens,
                finish: Finish::Stop,
                text,
                judged: None,
                spans: Vec::new(),
                masked: Vec::new(),
            }],
            vote: vote::vote(&answers, &self.config.vote),
            rewards: vec![1.0],
        })
    }

    /// Tokens for a response that may come from another model. Reuses its tokens if they decode to the same text here.
    pub fn own_tokens(&self, response: &Response) -> Option<Vec<u32>> {
        let processor = self.processor()?;
        if processor.decode(&response.tokens, true).is_ok_and(|text| text == response.text) {
            return Some(response.tokens.clone());
        }
        self.tokens_of(&response.text)
    }

    /// The tokens of a complete response with this text.
    pub(super) fn tokens_of(&self, text: &str) -> Option<Vec<u32>> {
        ended(self.processor()?, text).ok()
    }

    /// The self-training group: the teacher's vote and response, with reward 1 if selected.
    /// Empty if there is no answer.
    fn imitated_group(&self, task: Task, row: u64) -> Group {
        let (version, teacher_answer) = self.teacher.newest(task.step, row).unzip();
        let teacher_answer = teacher_answer.map_or_else(
            || TeacherAnswer::of(vote::vote(&[], &self.config.vote)),
            |teacher_answer| (*teacher_answer).clone(),
        );
        let completion = |response: Response| Completion {
            sample: response.sample,
            view: self.supervised_augmentation(task),
            logprobs: vec![0.0; response.tokens.len()],
            tokens: response.tokens,
            finish: if response.cut { Finish::Length } else { Finish::Stop },
            text: response.text,
            judged: None,
            spans: Vec::new(),
            masked: Vec::new(),
        };
        let rewarded = teacher_answer.response.as_ref().is_some_and(|response| response.paid);
        let completions: Vec<Completion> = teacher_answer.response.map(completion).into_iter().collect();
        Group {
            step: task.step,
            slot: task.slot,
            prompt: row,
            version: version.unwrap_or(task.step),
            completions,
            vote: teacher_answer.vote,
            rewards: vec![1.0; usize::from(rewarded)],
        }
    }
}
