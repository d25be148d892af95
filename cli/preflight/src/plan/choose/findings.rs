//! What a trial on a few rows has found.

use super::prompt::{REASONING, choose_instruction};
use super::situation::Situation;
use crate::prepare::answering::Answering;
use quorum_votes::evaluate::Gain;

/// A smaller image may cost this share of the agreement with the samples for a larger one.
const TOLERATED_LOSS: f64 = 0.15;

#[derive(Debug, Clone, Default, PartialEq)]
pub struct TrialFindings {
    /// One for each instruction that was tried, or only that of the user's prompt.
    pub instructions: Vec<Answering>,
    /// Each size of the images beside the next larger one, up to the first that keeps the answers.
    pub sizes: Vec<SizeComparison>,
    pub vote: Option<VoteTrial>,
}

impl Answering {
    pub(crate) fn reasons(&self) -> bool {
        self.is_long() || (self.suffix == REASONING && self.boxes())
    }
}

impl TrialFindings {
    /// Whether the responses are reasoning. Before the trial, that is assumed if the prompt allows it.
    pub fn reasons(&self, situation: &Situation) -> bool {
        let config = &situation.config;
        match choose_instruction(situation, self) {
            Some(answering) => answering.reasons(),
            None => config.data.schema.is_empty() && !config.vote.extract.whole,
        }
    }
}

/// How much of an image the model sees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ImageSize {
    pub name: &'static str,
    /// `None` for the checkpoint's own size.
    pub setting: Option<&'static str>,
}

impl ImageSize {
    /// The sizes for a model that cuts tiles, and for one that scales its images, the smallest first.
    pub const LADDERS: [[Self; 3]; 2] = [
        [
            Self { name: "one tile", setting: Some("data.tiles=false") },
            Self { name: "four tiles", setting: Some("data.max_tiles=4") },
            Self { name: "all tiles", setting: None },
        ],
        [
            Self { name: "512 × 512 pixels", setting: Some("data.max_pixels=262144") },
            Self { name: "1024 × 1024 pixels", setting: Some("data.max_pixels=1048576") },
            Self { name: "all pixels", setting: None },
        ],
    ];

    pub fn to_settings(self) -> Vec<String> {
        self.setting.map(str::to_owned).into_iter().collect()
    }
}

/// The greedy answers of two sizes, judged by the samples for the larger one.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct SizeComparison {
    pub smaller: ImageSize,
    pub larger: ImageSize,
    pub rows: usize,
    /// The rows whose greedy answers differ.
    pub changed: usize,
    /// The share of the samples that give the larger size's answer.
    pub with_own: f64,
    /// How much smaller the share is that gives the other size's.
    pub loss: Gain,
}

impl SizeComparison {
    /// A larger size takes several times as long, so it needs a loss that is both large and beyond chance.
    pub fn keeps_answers(&self) -> bool {
        self.loss.change <= TOLERATED_LOSS * self.with_own || self.loss.interval[0] <= 0.0
    }

    pub fn choose(&self) -> ImageSize {
        if self.keeps_answers() { self.smaller } else { self.larger }
    }
}

/// The start model's votes, counted in rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct VoteTrial {
    pub rows: usize,
    /// Most samples give one answer.
    pub clear: usize,
    /// The greedy response reaches the token limit.
    pub cut_off: usize,
    /// The rows that were also voted on across views. In some, a vote without or with them is not the greedy answer.
    pub rows_with_views: usize,
    pub changed_by_sampling: usize,
    pub changed_by_views: usize,
}

impl VoteTrial {
    pub(super) fn do_views_matter(&self) -> bool {
        self.changed_by_views > self.changed_by_sampling
    }
}
