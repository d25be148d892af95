//! Notices if the model wants to write tokens that are forbidden, because its responses are then not its own.
//! Quorum's own engine tells with each sample. A server answers one prompt once more, with nothing forbidden.

use crate::generator::Generator;
use crate::sampler::{SampleRequest, Sampler};
use quorum_engine::{Engine, Sample};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

/// Only so many of a worker's first responses are looked at.
const FIRST_RESPONSES: usize = 64;
/// The tokens are reported once they have changed one in so many responses.
const OFTEN: usize = 4;
/// The limit of a response that is sampled only to see them.
const TRIAL_TOKENS: u32 = 64;

#[derive(Default)]
pub(crate) struct BlockedTokens {
    by_response: Mutex<Vec<Option<u32>>>,
    has_begun_trial: AtomicBool,
}

impl BlockedTokens {
    fn count(&self, blocked: impl Iterator<Item = Option<u32>>) {
        let mut by_response = self.by_response.lock().unwrap_or_else(PoisonError::into_inner);
        let room = FIRST_RESPONSES - by_response.len();
        by_response.extend(blocked.take(room));
    }

    /// The same request with nothing forbidden, but only the first time.
    pub fn begin_trial<'a>(&self, usual: &SampleRequest<'a>) -> Option<SampleRequest<'a>> {
        if self.has_begun_trial.swap(true, Ordering::Relaxed) {
            return None;
        }
        let mut request = usual.request.clone();
        request.policy.forbidden.clear();
        request.sampling.max_new_tokens = request.sampling.max_new_tokens.min(TRIAL_TOKENS);
        Some(SampleRequest { request, images: usual.images })
    }

    pub fn count_trial(&self, samples: &[Sample], forbidden: &[u32]) {
        self.count(samples.iter().map(|sample| sample.tokens.iter().copied().find(|token| forbidden.contains(token))));
    }

    /// Empty unless they are blocked often.
    pub fn list_frequent(&self) -> Vec<u32> {
        let by_response = self.by_response.lock().unwrap_or_else(PoisonError::into_inner);
        let blocked = Vec::from_iter(by_response.iter().flatten().copied());
        if blocked.len() * OFTEN < by_response.len() {
            return Vec::new();
        }
        Vec::from_iter(BTreeSet::from_iter(blocked))
    }
}

impl<E: Engine> Generator<E> {
    pub(crate) fn count_blocked_tokens(&self, samples: &[Sample]) {
        if matches!(self.sampler, Sampler::Own(_)) {
            self.blocked.count(samples.iter().map(|sample| sample.blocked));
        }
    }
}
