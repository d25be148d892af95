//! How a run's voters were weighed, as the ledger stores it and as people read it.

use quorum_core::fusion::{Doubt, Evidence, Suspect, Weighing};
use quorum_core::pool::MIN_ROWS;
use quorum_core::text::count;
use serde::{Deserialize, Serialize};

/// What `label` and the review say of a voter that cannot show a doubt.
pub const LONE_VOTER: &str = "a lone voter without scores or samples has no doubt to show: even its wrong labels get a \
                              confidence of 1; add a second --voter to find them";

/// The voters and their weights. Stored in the ledger with the pseudo-labels.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Fusion {
    /// Voter names, in ballot order.
    pub voters: Vec<String>,
    /// Whether each voter's weight was set manually.
    pub by_hand: Vec<bool>,
    /// The weights for each question, most frequent question first.
    pub questions: Vec<Weighed>,
    /// Number of rows that a person labelled.
    #[serde(default)]
    pub known_labels: usize,
    /// With a schema: what was assumed in reading the voters' numbers and dates, as lines for a person.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub assumptions: Vec<String>,
}

/// Voter weights for the rows of one question, or for all rows whose questions do not recur.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Weighed {
    pub question: Option<String>,
    /// With a schema: the field that the question asks for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
    /// The tag that `field` ends in, if it is one of a list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tag: Option<String>,
    pub rows: usize,
    /// The rows that several voters answered.
    #[serde(default)]
    pub compared: usize,
    /// Whether one voter decided every row, with neither scores nor samples that could show a doubt.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_lone_voter: bool,
    #[serde(flatten)]
    pub weighing: Weighing,
    /// The first rows on which the voters disagree, with each voter's answer.
    pub examples: Vec<(u64, Vec<Option<String>>)>,
    /// The weights that count if there are known labels. Those of `weighing` use no label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub known_weights: Option<Vec<f32>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub suspects: Vec<Suspect<String>>,
}

impl Fusion {
    /// Adds the questions of other rows that the same voters answered.
    pub(crate) fn append(&mut self, other: Self) {
        self.questions.extend(other.questions);
        self.assumptions.extend(other.assumptions);
    }

    /// The attribution for outputs that contain these labels.
    pub fn credit(&self) -> String {
        let mut credit = format!("model-labelled by {}", self.voters.join(", "));
        if self.known_labels > 0 {
            let has_schema = self.questions.iter().any(|weighed| weighed.field.is_some());
            let noun = if has_schema { "cell" } else { "row" };
            credit += &format!(", guided by a person's labels of {}", count(self.known_labels as u64, noun));
        }
        credit
    }

    /// The header and rows of the voter table for one question.
    pub fn table(&self, weighed: &Weighed) -> Vec<Vec<String>> {
        let mut header = Vec::from(["voter", "weight", "consistency", "answered"].map(str::to_owned));
        header.extend((1..=self.voters.len()).map(|number| format!("agrees with {number}")));
        let mut table = vec![header];
        table.extend((0..self.voters.len()).map(|voter| self.make_table_row(weighed, voter)));
        table
    }

    fn make_table_row(&self, weighed: &Weighed, voter: usize) -> Vec<String> {
        let weighing = &weighed.weighing;
        let weights = weighed.known_weights.as_ref().unwrap_or(&weighing.weights);
        let remark = if self.by_hand[voter] { " (by hand)" } else { "" };
        let consistency = match &weighing.consistency {
            Some(by_voter) => format!("{:.2}", by_voter[voter]),
            None => "–".into(),
        };

        let mut cells = vec![
            format!("{} {}", voter + 1, self.voters[voter]),
            format!("{:.2}{remark}", weights[voter]),
            consistency,
            weighing.answered[voter].to_string(),
        ];
        for other in 0..self.voters.len() {
            cells.push(match weighing.agreement[voter][other] {
                Some(share) if other != voter => format!("{:.0} %", 100.0 * share),
                _ => "–".into(),
            });
        }
        cells
    }

    /// A sentence on each voter that is constant, partial, coarse or like a copy.
    pub fn describe_suspects(&self, weighed: &Weighed) -> Vec<String> {
        weighed.suspects.iter().map(|suspect| self.describe_suspect(weighed, suspect)).collect()
    }

    fn describe_suspect(&self, weighed: &Weighed, suspect: &Suspect<String>) -> String {
        let name = |voter: &usize| &self.voters[*voter];
        match suspect {
            Suspect::Constant { voter, answer } => format!(
                "{} gave every row the same answer, `{answer}`; unless that is right, check that it sees the images",
                name(voter)
            ),
            Suspect::Partial { voter } => format!(
                "{} is a partial voter: it answered only {} of {}, and has no say in the others",
                name(voter),
                weighed.weighing.answered[*voter],
                count(weighed.rows as u64, "row")
            ),
            Suspect::Copies { first, second } => format!(
                "{} and {} agree far more with each other than with the other voters, which may just be weaker; if one \
                 of the two is a copy of the other, leave it out",
                name(first),
                name(second)
            ),
            Suspect::Coarse { voter, finer, merged, into, overruled } => {
                let advice = if *overruled {
                    "similar images bear out the finer answers, so those decide"
                } else {
                    "if the finer answers are right, leave it out"
                };
                format!(
                    "{} looks coarse: it says `{into}` where {} says `{merged}`; {advice}",
                    name(voter),
                    name(finer)
                )
            }
        }
    }

    /// A warning with advice if the evidence does not show which voter to trust.
    pub fn doubt(&self, weighed: &Weighed) -> Option<String> {
        let leader = self.voters.get(weighed.weighing.leader())?;
        let why = match weighed.weighing.doubt? {
            Doubt::FewRows => format!("fewer than {MIN_ROWS} rows were answered, so the votes count equally"),
            Doubt::NoEvidence if weighed.weighing.consistency.is_none() => {
                "that takes three voters that agree beyond chance".into()
            }
            Doubt::NoEvidence => {
                "similar images do not show who is consistent, and agreement needs three voters".into()
            }
            Doubt::Unconfirmed => {
                format!("{leader} is the most consistent, but no other voter agrees with it beyond chance")
            }
            Doubt::Copies => "two of them may share their errors".into(),
            Doubt::Coarse => "one tells answers apart that another does not".into(),
            Doubt::Close => format!("{leader} is not clearly more consistent than another voter"),
            Doubt::OwnFeatures => format!("{leader} is the most consistent only by its own image features"),
        };
        Some(format!(
            "cannot tell which voter to trust: {why}. Label some rows with quorum review, or set --voter-weight \
             NAME=SHARE"
        ))
    }
}

impl Weighed {
    /// Describes the rows and the evidence behind their weights.
    pub fn heading(&self) -> String {
        let rows = count(self.rows as u64, "row");
        let which = match (&self.field, &self.question) {
            (Some(field), _) => format!("for the field `{field}`"),
            (None, Some(question)) => format!("that ask “{question}”"),
            (None, None) => {
                format!("that share their question with fewer than {} others", quorum_core::pool::MIN_ROWS - 1)
            }
        };
        let evidence = match self.weighing.evidence {
            Evidence::None if self.known_weights.is_some() => ", weighed by the known labels",
            _ if self.known_weights.is_some() => ", weighed by their answers and the known labels",
            Evidence::Consistency => ", weighed by their consistency on similar images",
            Evidence::Agreement => ", weighed by their agreement",
            Evidence::None => "",
        };
        format!("voters on {rows} {which}{evidence}")
    }

    /// How often the voters differ, and where.
    pub fn differences(&self) -> String {
        let mut examples = Vec::new();
        for (row, answers) in &self.examples {
            let answers = Vec::from_iter(answers.iter().map(|answer| answer.as_deref().unwrap_or("–")));
            examples.push(format!("row {row} ({})", answers.join(" / ")));
        }

        let mut text = format!("they differ on {}", count(self.weighing.differing as u64, "row"));
        if !examples.is_empty() {
            text += &format!(", such as {}", examples.join(", "));
        }
        text
    }
}
