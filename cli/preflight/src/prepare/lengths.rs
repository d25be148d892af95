//! Computes prompt lengths from text and image sizes, to find records that the model cannot take before a run starts.

use quorum_core::config::RunConfig;
use quorum_data::decode::DecodeError;
use quorum_data::{Dataset, Limits, Record};
use quorum_model::{ModelError, Processor, PromptLength, Turns};
use quorum_votes::supervised::{make_chat, make_turns};

/// What a record's prompt is followed by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Followed {
    /// A response of up to `rollout.max_new_tokens`.
    Sampled,
    /// A response of an evaluation.
    Evaluated,
    /// Its own response. Of a chat, the last one counts.
    Given,
    /// The response of a teacher, or the one that a schema's labels make.
    Taught,
}

impl Followed {
    /// The response kind that the training objective uses.
    pub fn for_training(config: &RunConfig) -> Self {
        match config.objective.kind.samples() {
            true => Self::Sampled,
            false if config.learns_responses() => Self::Given,
            false => Self::Taught,
        }
    }

    /// A record's turns, with `text` as its first question.
    pub fn make_turns<'a>(self, record: &'a Record, text: &'a str) -> Turns<'a> {
        if self == Self::Given { make_chat(record, text) } else { make_turns(record, text) }
    }
}

/// Measures prompts under one configuration and model.
pub struct Ruler<'a> {
    config: &'a RunConfig,
    processor: &'a Processor,
    limits: Limits,
}

/// A measured record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Length {
    pub prompt: PromptLength,
    /// Tokens that follow it, at most.
    pub response: usize,
}

/// Why a record cannot be measured.
#[derive(Debug, thiserror::Error)]
pub enum Unmeasured {
    #[error(transparent)]
    Image(#[from] DecodeError),
    #[error(transparent)]
    Prompt(#[from] ModelError),
    #[error("measuring this part of the data ended abnormally")]
    Failed,
}

impl<'a> Ruler<'a> {
    pub fn new(config: &'a RunConfig, processor: &'a Processor) -> Self {
        let limits = Limits::from(&config.data);
        Self { config, processor, limits }
    }

    /// Length of one record's prompt and response.
    ///
    /// # Errors
    /// Why the record cannot be encoded.
    pub fn length(&self, record: &Record, followed: Followed) -> Result<Length, Unmeasured> {
        let sizes = self.list_image_sizes(record)?;
        let mut prompt = PromptLength::default();
        for text in self.list_wordings(record, followed) {
            let other = self.processor.measure_turns(followed.make_turns(record, &text), &sizes)?;
            prompt = if other.tokens > prompt.tokens { other } else { prompt };
        }
        Ok(Length { prompt, response: self.count_response(record, followed)? })
    }

    fn list_image_sizes(&self, record: &Record) -> Result<Vec<(u32, u32)>, DecodeError> {
        record.images.iter().map(|image| image.dimensions(&self.limits)).collect()
    }

    /// The user's turn, and the paraphrases of it that training uses.
    fn list_wordings(&self, record: &Record, followed: Followed) -> Vec<String> {
        let text = quorum_data::prompt(&record.question, &self.config.data.suffix);
        let paraphrases = &self.config.data.paraphrases;
        let last = if followed == Followed::Evaluated { 0 } else { paraphrases.len() as u32 };
        (0..=last).map(|augmentation| quorum_data::paraphrase(&text, augmentation, paraphrases).into()).collect()
    }

    fn count_response(&self, record: &Record, followed: Followed) -> Result<usize, ModelError> {
        Ok(match (followed, &record.response) {
            (Followed::Given, Some(_)) => {
                self.processor.tokenize_last_response(make_chat(record, &record.question))?.len()
            }
            (Followed::Taught, Some(text)) => self.processor.encode_response(text)?.len() + 1,
            (Followed::Evaluated, _) => self.config.eval_tokens() as usize,
            _ => self.config.rollout.max_new_tokens as usize,
        })
    }

    /// Why a record cannot be used, if so. Only one that comes near a limit is tokenised.
    fn find_fault(&self, record: &Record, followed: Followed) -> Option<String> {
        if self.is_far_from_limits(record, followed).unwrap_or(false) {
            return None;
        }
        match self.length(record, followed) {
            Ok(length) => self.too_long(&length),
            Err(error) => Some(error.to_string()),
        }
    }

    fn is_far_from_limits(&self, record: &Record, followed: Followed) -> Result<bool, Unmeasured> {
        let sizes = self.list_image_sizes(record)?;
        let limit = self.limit_prompt(self.count_response(record, followed)?);
        for text in self.list_wordings(record, followed) {
            if self.processor.bound_tokens(followed.make_turns(record, &text), &sizes)? > limit {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// For each of these records, why it cannot be used.
    pub(super) fn find_faults(&self, records: &[&Record], followed: Followed) -> Vec<Option<String>> {
        let failed = || Some(Unmeasured::Failed.to_string());
        quorum_core::parallel::each(records, |record| self.find_fault(record, followed), failed)
    }

    /// Why a record of this length cannot be used, if so.
    pub fn too_long(&self, length: &Length) -> Option<String> {
        let prompt = length.prompt.tokens;
        let response = length.response;
        let positions = self.processor.max_positions();
        let limit = self.config.rollout.max_prompt_tokens as usize;
        if limit > 0 && prompt > limit {
            let hint = self.suggest_smaller_images(length, limit);
            return Some(format!(
                "the prompt has {prompt} tokens, more than rollout.max_prompt_tokens = {limit}{hint}"
            ));
        }
        (prompt + response > positions).then(|| {
            let hint = self.suggest_smaller_images(length, positions.saturating_sub(response));
            format!(
                "the prompt has {prompt} tokens, the response up to {response}; together they exceed the model's \
                 {positions} positions (a lower rollout.max_new_tokens leaves more room){hint}"
            )
        })
    }

    /// Names the setting that shortens the images, if the prompt's text alone is within `limit`.
    fn suggest_smaller_images(&self, length: &Length, limit: usize) -> &'static str {
        let is_text_short = length.prompt.tokens - length.prompt.image_tokens < limit;
        match self.processor.image_processor().filter(|_| is_text_short).map(|images| images.splits()) {
            Some(None) if self.config.data.max_pixels > 0 => {
                "; lower data.max_pixels, or set it to 0 to have it derived"
            }
            Some(None) => "; set data.max_pixels to scale its images down",
            Some(Some(true)) => "; data.max_tiles limits the tiles of its images",
            Some(Some(false)) | None => "",
        }
    }

    /// The most tokens of a prompt that is followed by `response` tokens.
    pub(super) fn limit_prompt(&self, response: usize) -> usize {
        let room = self.processor.max_positions().saturating_sub(response);
        match self.config.rollout.max_prompt_tokens as usize {
            0 => room,
            limit => room.min(limit),
        }
    }

    /// Measures these records in parallel, preserving order.
    pub fn lengths(&self, records: &[&Record], followed: Followed) -> Vec<Result<Length, Unmeasured>> {
        quorum_core::parallel::each(records, |record| self.length(record, followed), || Err(Unmeasured::Failed))
    }

    /// Skips every record that cannot be encoded or is too long for the model.
    pub fn narrow(&self, data: &mut Dataset, followed: Followed) {
        self.narrow_unless(data, followed, |_| false);
    }

    /// The same without measuring the rows that are known to fit.
    pub fn narrow_unless(&self, data: &mut Dataset, followed: Followed, is_known_to_fit: impl Fn(u64) -> bool) {
        let unknown = Vec::from_iter(data.records().iter().filter(|record| !is_known_to_fit(record.row)));
        let mut faults = self.find_faults(&unknown, followed).into_iter();
        data.skip_where(|record| if is_known_to_fit(record.row) { None } else { faults.next()? });
    }
}
