//! A worker's speed in tokens per second. A worker rests while the learner trains, so the speed is averaged over the
//! previous step and the current one.

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct TokenCount {
    /// The time since the worker joined.
    pub seconds: f64,
    /// The version of the weights that the worker holds.
    pub version: u64,
    /// All tokens that it has generated.
    pub tokens: u64,
}

/// The counts at which the worker was first seen with its previous version, and with its current one.
pub(super) struct TokenRate {
    previous: TokenCount,
    current: TokenCount,
}

impl TokenRate {
    pub fn new(start: TokenCount) -> Self {
        Self { previous: start, current: start }
    }

    /// Takes the newest count, and returns the speed.
    pub fn update(&mut self, now: TokenCount) -> f64 {
        if now.version != self.current.version {
            self.previous = std::mem::replace(&mut self.current, now);
        }
        now.tokens.saturating_sub(self.previous.tokens) as f64 / (now.seconds - self.previous.seconds).max(1e-3)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rest_is_averaged_in_and_older_steps_are_forgotten() {
        let mut rate = TokenRate::new(TokenCount::default());
        let mut update = |seconds, version, tokens| rate.update(TokenCount { seconds, version, tokens });
        assert_eq!(update(2.0, 0, 100), 50.0);
        assert_eq!(update(4.0, 0, 100), 25.0);
        assert_eq!(update(10.0, 1, 100), 10.0);
        assert_eq!(update(20.0, 2, 400), 30.0);
    }
}
