//! Tests whether other answers fix more of the labelled rows than they break, by more than chance would.

/// A gain is clear at this many standard errors.
const CLEAR: f64 = 2.0;

#[derive(Default)]
pub(super) struct SignTest {
    fixed: f64,
    broken: f64,
}

impl SignTest {
    pub fn add(&mut self, was_right: bool, is_right: bool, weight: f64) {
        match (was_right, is_right) {
            (false, true) => self.fixed += weight,
            (true, false) => self.broken += weight,
            _ => {}
        }
    }

    /// The rows fixed, less the rows broken.
    pub fn count_gain(&self) -> f64 {
        self.fixed - self.broken
    }

    pub fn count_standard_errors(&self) -> f64 {
        self.count_gain() / f64::sqrt(self.fixed + self.broken)
    }

    pub fn is_clear_gain(&self) -> bool {
        self.count_gain() > CLEAR * f64::sqrt(self.fixed + self.broken)
    }
}
