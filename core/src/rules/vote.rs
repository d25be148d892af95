//! The versions of `vote.rules`: how answers are extracted and compared.

pub(crate) const NEWEST: u32 = 2;

/// What a version of `vote.rules` does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VoteRules {
    /// Unusual spellings of answer marks, such as `boxed{` without its backslash, are repaired.
    pub(crate) repairs_marks: bool,
    /// The last number of a response is a whole date or telephone number, if it ends one.
    pub(crate) keeps_dates_whole: bool,
    /// A JSON field or a named option gives the answer, as well as a phrase such as "the answer is".
    pub(crate) finds_unmarked_answers: bool,
    /// An option's letter in bold is the whole answer, whatever text follows it.
    pub(crate) ends_at_bold_letter: bool,
    /// An abbreviation's full stop does not end the answer's sentence.
    pub(crate) skips_abbreviations: bool,
    /// If the chat template opens a thought, only what follows its end is an answer.
    pub knows_open_thoughts: bool,
    /// Answers in words are compared by their form, and a number may have a unit.
    pub reads_prose: bool,
    /// Answers are matched with the question's choices.
    pub resolves_choices: bool,
}

impl VoteRules {
    pub(crate) fn new(version: u32) -> Self {
        Self {
            repairs_marks: version >= 2,
            keeps_dates_whole: version >= 2,
            finds_unmarked_answers: version >= 2,
            ends_at_bold_letter: version >= 2,
            skips_abbreviations: version >= 2,
            knows_open_thoughts: version >= 2,
            reads_prose: version >= 2,
            resolves_choices: version >= 2,
        }
    }
}

pub(crate) fn is_known(version: u32) -> bool {
    (1..=NEWEST).contains(&version)
}
