//! How a run's voters were weighed, as the ledger stores it and as people read it.

use quorum_core::fusion::{Doubt, Evidence, Suspect, Weighing};
use quorum_core::pool::MIN_ROWS;
use quorum_core::text::count;
use serde::{Deserialize, Serialize};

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
}

/// Voter weights for the rows of one question, or for all rows whose questions do not recur.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Weighed {
    pub question: Option<String>,
    /// With a schema: the field that the question asks for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
    pub rows: usize,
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
    /// The attribution for outputs that contain these labels.
    pub fn credit(&self) -> String {
        let known = Some(self.known_labels as u64).filter(|rows| *rows > 0);
        let noun = if self.questions.iter().any(|weighed| weighed.field.is_some()) { "cell" } else { "row" };
        let known = known.map(|rows| format!(", guided by a person's labels of {}", count(rows, noun)));
        format!("model-labelled by {}{}", self.voters.join(", "), known.unwrap_or_default())
    }

    /// The header and rows of the voter table for one question.
    pub fn table(&self, weighed: &Weighed) -> Vec<Vec<String>> {
        let w = &weighed.weighing;
        let voters = 0..self.voters.len();
        let head = ["voter", "weight", "consistency", "answered"].map(str::to_owned);
        let head = head.into_iter().chain(voters.clone().map(|v| format!("agrees with {}", v + 1)));
        let weights = weighed.known_weights.as_ref().unwrap_or(&w.weights);
        let row = |v: usize| {
            let own = [
                format!("{} {}", v + 1, self.voters[v]),
                format!("{:.2}{}", weights[v], if self.by_hand[v] { " (by hand)" } else { "" }),
                w.consistency.as_ref().map_or("–".into(), |all| format!("{:.2}", all[v])),
                w.answered[v].to_string(),
            ];
            let agrees = |other: usize| w.agreement[v][other].filter(|_| other != v);
            let agrees = voters
                .clone()
                .map(|other| agrees(other).map_or("–".into(), |share| format!("{:.0} %", 100.0 * share)));
            own.into_iter().chain(agrees).collect()
        };
        std::iter::once(head.collect()).chain(voters.clone().map(row)).collect()
    }

    /// A sentence on each voter that is constant, partial, coarse or like a copy.
    pub fn describe_suspects(&self, weighed: &Weighed) -> Vec<String> {
        let name = |voter: &usize| &self.voters[*voter];
        let describe = |suspect: &Suspect<String>| match suspect {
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
                "{} and {} agree far more with each other than with the other voters; if one is a copy of the other, \
                 or shares its errors, leave it out",
                name(first),
                name(second)
            ),
            Suspect::Coarse { voter, finer, merged, into, overruled } => format!(
                "{} looks coarse: it says `{into}` where {} says `{merged}`; {}",
                name(voter),
                name(finer),
                match overruled {
                    true => "similar images bear out the finer answers, so those decide",
                    false => "if the finer answers are right, leave it out",
                }
            ),
        };
        weighed.suspects.iter().map(describe).collect()
    }

    /// A warning with advice if the evidence does not show which voter to trust.
    pub fn doubt(&self, weighed: &Weighed) -> Option<String> {
        let leader = self.voters.get(weighed.weighing.leader())?;
        let why = match weighed.weighing.doubt? {
            Doubt::FewRows => format!("fewer than {MIN_ROWS} rows were answered, so the votes count equally"),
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
        let of = self.question.as_ref().map_or("whose questions do not recur".into(), |q| format!("that ask “{q}”"));
        let of = self.field.as_ref().map_or(of, |field| format!("for the field `{field}`"));
        let by = match self.weighing.evidence {
            Evidence::None if self.known_weights.is_some() => ", weighed by the known labels",
            _ if self.known_weights.is_some() => ", weighed by their answers and the known labels",
            Evidence::Consistency => ", weighed by their consistency on similar images",
            Evidence::Agreement => ", weighed by their agreement",
            Evidence::None => "",
        };
        format!("voters on {rows} {of}{by}")
    }

    /// How often the voters differ, and where.
    pub fn differences(&self) -> String {
        let example = |(row, answers): &(u64, Vec<Option<String>>)| {
            let answers = Vec::from_iter(answers.iter().map(|answer| answer.as_deref().unwrap_or("–")));
            format!("row {row} ({})", answers.join(" / "))
        };
        let such = Vec::from_iter(self.examples.iter().map(example)).join(", ");
        let such = if such.is_empty() { such } else { format!(", such as {such}") };
        format!("they differ on {}{such}", count(self.weighing.differing as u64, "row"))
    }
}
