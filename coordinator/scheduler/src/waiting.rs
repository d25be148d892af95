//! Messages about a wait: what the run waits for, the time limit, and what the user can do.

use super::Waiting;
use quorum_core::text::duration;

impl Waiting {
    /// Describes the wait in one sentence.
    pub fn text(&self) -> String {
        // While the run's own processes load a model, the timeout would read like an estimate of how long that takes.
        if self.own && self.whom != Waiting::DISK_SPACE && self.seconds < self.limit / 2.0 {
            return format!("waiting for {}: {}", self.whom, duration(self.seconds));
        }
        format!("waiting for {}: {} of at most {}", self.whom, duration(self.seconds), duration(self.limit))
    }

    /// Advice on ending the wait; `url` is the coordinator's address.
    pub fn cure(&self, url: &str) -> String {
        if self.whom == Waiting::DISK_SPACE {
            return "free some space".into();
        }
        if self.own {
            return "it is starting or loading the model".into();
        }
        let programs = [("learner", "learner"), ("workers", "rollout-worker")];
        let named = programs.iter().filter(|(word, _)| self.whom.contains(word));
        let all: Vec<String> = named.map(|(_, program)| format!("{program} --coordinator {url}")).collect();
        format!("start {}, or rerun with --workers 1", all.join(" and "))
    }
}
