//! Builds groups for runs without rollouts, where responses come from the data or the teacher.

use super::inputs::{NoSuchTask, RunInputs};
use super::teacher_answer::Response;
use quorum_core::group::Group;
use quorum_core::types::{Completion, Finish};
use quorum_core::{Task, vote};
use quorum_model::{ModelError, Processor};

/// The tokens of `text`, followed by the stop token.
fn encode_with_stop(processor: &Processor, text: &str) -> Result<Vec<u32>, ModelError> {
    let mut tokens = processor.encode_response(text)?;
    tokens.extend(processor.stop_tokens().first());
    Ok(tokens)
}

/// Data that was prepared for another trainer may spell the stop token after each response, where it is no text.
fn strip_stop<'a>(processor: &Processor, response: &'a str) -> &'a str {
    let spellings = processor.stop_tokens().iter().filter_map(|&token| processor.decode(&[token], false).ok());
    let mut stripped = spellings.filter_map(|spelling| response.trim_end().strip_suffix(&spelling));
    stripped.find(|rest| !rest.is_empty()).unwrap_or(response)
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
            return self.make_object_group(schema, task, record);
        }
        if self.config.imitates() {
            return Ok(self.make_imitated_group(task, record.row));
        }
        let missing = |what: &str| NoSuchTask::new(format!("data.train, row {}: {what}", record.row));
        let written = record.response.as_deref().ok_or_else(|| missing("no response"))?;
        let processor = self.processor().ok_or_else(|| missing("no tokenizer to encode its response"))?;
        let text = strip_stop(processor, written);
        let text = text.to_owned();
        let tokens = encode_with_stop(processor, &text).map_err(|e| missing(&e.to_string()))?;
        let answers = [self.config.vote.answer(&text)];
        let completion =
            self.make_completion(task, Response { sample: 0, text, tokens, is_rewarded: true, cut: false });
        Ok(Group {
            step: task.step,
            slot: task.slot,
            prompt: record.row,
            version: task.step,
            completions: vec![completion],
            vote: vote::vote(&answers, &self.config.vote),
            rewards: vec![1.0],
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
        encode_with_stop(self.processor()?, text).ok()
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
