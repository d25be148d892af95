//! `[teacher]`: the models that produce pseudo-labels for the policy.

use serde::{Deserialize, Serialize};

/// `[teacher]`: pseudo-labels from a fixed or slowly changing model, whose majority replaces each group's own vote.
/// With `objective.kind = "imitation"`, the policy is fine-tuned on a teacher response that gives the majority answer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TeacherSection {
    /// Teacher responses per question; 0 = no teacher, as in MM-UPT, unless it scores.
    /// The filters of `[vote]` apply to its votes.
    pub samples: u32,
    /// Score the choices of a question (`data.choices`, or the row's own options) instead of sampling.
    /// Questions without choices are still sampled, so they need `teacher.samples`.
    pub scores: bool,
    /// Start from the pseudo-labels of this other run, which must have the same training data.
    /// The policy labels any missing questions, and takes over after `teacher.every` steps.
    pub run: String,
    /// Other models that vote beside the start model (`--voter`): hub names or folders of contrastive models and VLMs,
    /// URL#MODEL of OpenAI-compatible endpoints, files of answers, or earlier runs (docs/labelling/voters.md).
    pub voters: Vec<String>,
    /// Shares of the vote that are set by hand, as "NAME=SHARE" (`--voter-weight`).
    /// NAME is `start` or a part of a voter's name. The other voters divide the rest as the evidence says.
    pub weights: Vec<String>,
    /// A person's labels for some rows (`--known-labels`): reviewed runs, files, columns of the data or folders of
    /// class sub-folders (docs/labelling/review.md). A run keeps the labels that it began with.
    pub known_labels: Vec<String>,
    /// What a contrastive voter compares an image with; {} stands for each answer.
    pub caption: String,
    /// Maximum response length of a local model among the voters, in tokens. 0 = `rollout.max_new_tokens`.
    pub max_new_tokens: u32,
    /// Requests that an endpoint among the voters gets at once.
    pub requests: u32,
    /// How long an endpoint among the voters may take for one reply.
    pub timeout_seconds: f64,
    /// A JSON object of fields to add to each request to an endpoint, such as `{"reasoning_effort": "low"}`.
    /// `max_tokens` sets the endpoint's token limit, and null removes a field.
    pub extra_body: String,
    /// Steps between relabelling by the current policy or its moving average; 0 = the initial model labels everything.
    pub every: u64,
    /// How far the teacher moves towards the policy after each step. Below 1, it is an exponential moving average.
    pub rate: f32,
    /// Final value of a cosine decay of `teacher.rate`; 0 = no decay.
    pub final_rate: f32,
    /// The teacher's sampling temperature, above 0.
    pub temperature: f32,
    /// Views that the teacher's responses cycle through; 1 = no augmentation.
    pub views: u32,
    /// Strength of the teacher's augmentation relative to `[view]`, 0 to 1.
    pub view_strength: f32,
}

impl Default for TeacherSection {
    fn default() -> Self {
        Self {
            samples: 0,
            scores: false,
            run: String::new(),
            voters: Vec::new(),
            weights: Vec::new(),
            known_labels: Vec::new(),
            caption: "a photo of a {}.".into(),
            max_new_tokens: 0,
            requests: 4,
            timeout_seconds: 600.0,
            extra_body: String::new(),
            every: 0,
            rate: 1.0,
            final_rate: 0.0,
            temperature: 0.7,
            views: 1,
            view_strength: 1.0,
        }
    }
}

impl TeacherSection {
    /// Whether the run has a teacher.
    pub fn votes(&self) -> bool {
        self.samples > 0 || self.scores || self.has_voters()
    }

    /// Whether other models vote.
    pub fn has_voters(&self) -> bool {
        !self.voters.is_empty()
    }

    /// Whether a person's labels take part.
    pub fn has_known_labels(&self) -> bool {
        !self.known_labels.is_empty()
    }

    /// Whether the teacher has its own weights, a moving average of the policy's.
    pub fn averages(&self) -> bool {
        self.votes() && self.rate < 1.0
    }
}
