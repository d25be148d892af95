//! Rows of an earlier run, whose labels serve new images.

use super::KnownLabel;
use crate::teacher_answer::Ballot;
use serde::{Deserialize, Serialize};

/// A row of an earlier run that the present data lacks. Its label weighs the voters and spreads to similar images.
/// Rows without a label show what a typical image looks like, which a small folder cannot.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct EarlierRow {
    /// Its `Record::content`, by which a later run sees that its data has the row again.
    pub item: String,
    /// The `Record::question` of the present rows that it serves.
    pub question: String,
    /// Its likeliest answers without any known label, as `TeacherAnswer::label_free` gave them.
    pub label_free: Vec<(String, f32)>,
    /// One for each voter of the present run, or a single one for a teacher without voters. A ballot has answers only
    /// if the same voter gave them, and features only if the same vision tower computed them.
    pub ballots: Vec<Ballot>,
    /// The last decision on it, unless that was a skip.
    pub label: Option<KnownLabel>,
}
