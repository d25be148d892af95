//! Matches a run's groups against a search text: by question, answers or record. Pure.

use quorum_core::vote::VoteRecord;
use quorum_data::Record;

/// A case-insensitive search text.
#[derive(Debug)]
pub struct Needle {
    text: String,
    /// The row number, if the text has the form `row 12`.
    row: Option<u64>,
}

impl Needle {
    /// Maximum length of the text, in bytes.
    pub(crate) const LONGEST: usize = 400;

    pub fn new(text: &str) -> Self {
        let text = text.trim().to_lowercase();
        let row = text.strip_prefix("row").and_then(|n| n.trim().parse().ok());
        Self { text, row }
    }

    /// Whether the group with this row and vote matches.
    pub fn is_in(&self, row: u64, vote: &VoteRecord, record: Option<&Record>) -> bool {
        if self.row == Some(row) {
            return true;
        }
        let holds = |text: &str| text.to_lowercase().contains(&self.text);
        let is_named = |path: &str| {
            let path = std::path::PathBuf::from(path.to_lowercase());
            path.ends_with(&self.text) || path.with_extension("").ends_with(&self.text)
        };
        record.is_some_and(|r| holds(&r.question) || r.id.as_deref().is_some_and(|id| id.to_lowercase() == self.text))
            || record.is_some_and(|r| r.images.iter().filter_map(|image| image.path.as_deref()).any(is_named))
            || vote.clusters.iter().any(|c| holds(&c.example) || holds(&c.key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::vote::{VoteRule, vote};

    #[test]
    fn questions_answers_ids_and_rows_are_found() {
        let vote = vote(&["12", "x=3", "12"].map(|a| Some(a.to_owned())), &VoteRule::default());
        let record = Record {
            row: 40,
            id: Some("Q-7".into()),
            question: "<image>Which Angle is it?".into(),
            images: vec![quorum_data::ImageBytes::new(Vec::new(), Some("photos/A13.png".into()))],
            ..Record::default()
        };
        let found = |text: &str| Needle::new(text).is_in(40, &vote, Some(&record));
        assert!(["angle", " ANGLE ", "q-7", "row 40", "row40", "a13.png", "12"].iter().all(|t| found(t)));
        assert!(!["triangle", "q-77", "row 4", "13"].iter().any(|t| found(t)));
        assert!(Needle::new("12").is_in(40, &vote, None));
        assert!(!Needle::new("angle").is_in(40, &vote, None));
    }
}
