//! `[teacher]`: who votes on what the policy is paid for.

use serde::{Deserialize, Serialize};

/// `[teacher]`: a vote that does not follow the policy. Before training the model answers every question that the run will ask, and the majority of those
/// answers pays the policy from then on, in place of each group's own. With `objective.kind = "imitation"` nobody else answers: the response that stands for that
/// majority is what the policy learns to give. Not part of the method, whose groups vote on themselves.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TeacherSection {
    /// Answers of the teacher to a question: the votes; 0 = no teacher, as in the method. More are surer. `[vote]` says which votes count: with
    /// `vote.band_low` = 0.6 nobody is paid for questions on which the teacher agrees with itself less.
    pub samples: u32,
    /// Directory of another run: what its teacher answered is taken over at the start, so that a model of another seed, size or family teaches. Both need the
    /// same training data. `teacher.every` and questions that it did not answer are the policy's own business. Empty = none.
    pub run: String,
    /// Steps after which the questions to come are answered anew, by the policy as it is then, or its average (`teacher.rate`); 0 = never: the start model is the teacher of the whole run.
    pub every: u64,
    /// Share of the way that the teacher moves towards the policy after each step. Below 1 it is a moving average, which follows the policy's errors more
    /// slowly; 1 = it is the policy. It answers every `teacher.every` steps.
    pub rate: f32,
    /// What `teacher.rate` falls to, along half a cosine over the run; 0 = it stays as it is.
    pub final_rate: f32,
    /// Sampling temperature of its answers. Above 0.
    pub temperature: f32,
    /// Views of the images that it answers from: answer i sees view i modulo this; 1 = the images as they are.
    pub views: u32,
    /// How strong its views are, as a multiple of `[view]`; 0 to 1 lets it see more clearly than the policy that learns from it.
    pub view_strength: f32,
}

impl Default for TeacherSection {
    fn default() -> Self {
        Self {
            samples: 0,
            run: String::new(),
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
    /// Whether there is one.
    pub fn votes(&self) -> bool {
        self.samples > 0
    }

    /// Whether it has weights of its own: a moving average of the policy's.
    pub fn averages(&self) -> bool {
        self.votes() && self.rate < 1.0
    }
}
