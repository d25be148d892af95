//! Fuses ballots into one scored teacher answer per row with [`quorum_core::fusion`], and summarises the result. Pure.

use super::ballot::{Ballot, question};
use super::inputs::{NoSuchTask, RunInputs};
use super::pool::{decoded, number, training_record};
use super::scores::Scores;
use super::teacher_answer::TeacherAnswer;
use quorum_core::RunConfig;
use quorum_core::fusion::voter::Voter;
use quorum_core::fusion::{self, Doubt, Evidence, Weighing};
use quorum_core::pool::MIN_ROWS;
use quorum_core::text::count;
use quorum_data::{Record, without_images};
use serde::{Deserialize, Serialize};
use std::borrow::Borrow;
use std::collections::{BTreeMap, HashMap};

/// Number of disagreeing rows that a summary lists per question.
const EXAMPLES: usize = 3;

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
    pub rows: usize,
    #[serde(flatten)]
    pub weighing: Weighing,
    /// The first rows on which the voters disagree, with each voter's answer.
    pub examples: Vec<(u64, Vec<Option<String>>)>,
    /// The weights that count if there are known labels. Those of `weighing` use no label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub known_weights: Option<Vec<f32>>,
}

/// Returns one fused teacher answer for each entry of `answered`, which must be in row order.
///
/// # Errors
/// A row is not in the data, or its ballots are not those of the configured voters.
pub(super) fn fused(
    inputs: &RunInputs,
    config: &RunConfig,
    answered: &[(u64, impl Borrow<TeacherAnswer>)],
    threads: usize,
) -> Result<(Vec<(u64, TeacherAnswer)>, Fusion), NoSuchTask> {
    let voters = Voter::all(config).map_err(NoSuchTask::new)?;
    let mut rows = Vec::new();
    for (row, teacher_answer) in answered {
        let (record, ballots) = (training_record(inputs, *row)?, &teacher_answer.borrow().ballots[..]);
        if ballots.len() != voters.len() {
            return Err(NoSuchTask::new(format!("row {row} was answered by other voters than teacher.voters names")));
        }
        rows.push((record, ballots));
    }
    let (pools, recurring) = pools(rows.iter().map(|(record, _)| *record));
    let (mut teacher_answers, mut questions) = (Vec::new(), Vec::new());
    for (i, pool) in pools.iter().enumerate() {
        let rows = Vec::from_iter(pool.iter().map(|&at| rows[at]));
        questions.push(of_pool(inputs, &voters, &rows, i < recurring, threads, &mut teacher_answers));
    }
    teacher_answers.sort_by_key(|(row, _)| *row);
    let by_hand = voters.iter().map(|voter| voter.weight.is_some()).collect();
    Ok((
        teacher_answers,
        Fusion { voters: voters.into_iter().map(|voter| voter.name).collect(), by_hand, questions, known_labels: 0 },
    ))
}

/// The indices of the records of each recurring question, most frequent first, then those of all others. Also returns how many recur.
pub(super) fn pools<'a>(records: impl Iterator<Item = &'a Record>) -> (Vec<Vec<usize>>, usize) {
    let (mut questions, mut members) = (HashMap::new(), BTreeMap::<_, Vec<_>>::new());
    for (at, record) in records.enumerate() {
        members.entry(number(&mut questions, question(record))).or_default().push(at);
    }
    let (mut pools, rare): (Vec<_>, Vec<_>) = members.into_values().partition(|rows| rows.len() >= MIN_ROWS);
    pools.sort_by_key(|rows| std::cmp::Reverse(rows.len()));
    let recurring = pools.len();
    pools.extend((!rare.is_empty()).then(|| rare.concat()));
    (pools, recurring)
}

/// The most trusted voter that has image features. Only features of one kind can be compared.
pub(super) fn seeing(weights: &[f32], has_features: impl Fn(usize) -> bool) -> Option<usize> {
    let mut trusted = Vec::from_iter(0..weights.len());
    trusted.sort_by(|&a, &b| weights[b].total_cmp(&weights[a]));
    trusted.into_iter().find(|&v| has_features(v))
}

/// Weighs the voters on one pool of rows and appends the fused teacher answers.
fn of_pool(
    inputs: &RunInputs,
    voters: &[Voter],
    rows: &[(&Record, &[Ballot])],
    one_question: bool,
    threads: usize,
    teacher_answers: &mut Vec<(u64, TeacherAnswer)>,
) -> Weighed {
    let (numbered, names) = numbered(inputs, rows);
    let fixed = Vec::from_iter(voters.iter().map(|voter| voter.weight));
    let weighing = fusion::weigh(&Vec::from_iter(numbered.iter().map(Vec::as_slice)), &fixed, one_question, threads);
    let seeing = seeing(&weighing.weights, |v| rows.iter().any(|(_, ballots)| ballots[v].features.is_some()));
    let mut examples = Vec::new();
    for ((record, ballots), numbered) in rows.iter().zip(numbered) {
        let named = |(answer, p): (usize, f32)| (names[answer].to_owned(), p);
        let answers = Vec::from_iter(fusion::fuse(&numbered, &weighing.weights).into_iter().map(named));
        let brief = |(ballot, numbered): (&Ballot, &fusion::Ballot)| Ballot {
            answers: numbered.answers.first().copied().map(named).into_iter().collect(),
            features: None,
            response: ballot.response.clone(),
            error: ballot.error.clone(),
        };
        let teacher_answer = TeacherAnswer {
            scores: (!answers.is_empty()).then_some(Scores { answers, coverage: 1.0 }),
            features: seeing.and_then(|v| ballots[v].features.clone()),
            ballots: ballots.iter().zip(&numbered).map(brief).collect(),
            ..TeacherAnswer::of(quorum_core::vote::vote(&[], &inputs.config.vote))
        };
        if examples.len() < EXAMPLES && fusion::differ(numbered.iter().filter_map(fusion::Ballot::answer)) {
            examples.push((record.row, teacher_answer.ballots.iter().map(|b| b.answer().map(str::to_owned)).collect()));
        }
        teacher_answers.push((record.row, teacher_answer));
    }
    let question = one_question.then(|| without_images(&rows[0].0.question));
    Weighed { question, rows: rows.len(), weighing, examples, known_weights: None }
}

/// Returns the ballots with answers replaced by ids, and the best-supported spelling of each id.
fn numbered<'a>(inputs: &RunInputs, rows: &[(&Record, &'a [Ballot])]) -> (Vec<Vec<fusion::Ballot>>, Vec<&'a str>) {
    let grader = inputs.grader(None);
    let (mut keys, mut spellings) = (HashMap::new(), BTreeMap::<&str, (usize, f64)>::new());
    let mut ballot = |ballot: &'a Ballot| {
        let answer = |(name, p): &'a (String, f32)| {
            let key = || grader.read(name).map_or_else(|| name.clone(), |read| read.key);
            let (answer, support) = spellings.entry(name).or_insert_with(|| (number(&mut keys, key()), 0.0));
            *support += f64::from(*p);
            (*answer, *p)
        };
        fusion::Ballot { answers: ballot.answers.iter().map(answer).collect(), features: decoded(&ballot.features) }
    };
    let numbered = rows.iter().map(|(_, ballots)| ballots.iter().map(&mut ballot).collect()).collect();
    let mut names = vec![("", -1.0); keys.len()];
    for (name, (answer, support)) in spellings {
        names[answer] = if support > names[answer].1 { (name, support) } else { names[answer] };
    }
    (numbered, names.into_iter().map(|(name, _)| name).collect())
}

impl Fusion {
    /// The attribution for outputs that contain these labels.
    pub fn credit(&self) -> String {
        let known = Some(self.known_labels as u64).filter(|rows| *rows > 0);
        let known = known.map(|rows| format!(", guided by a person's labels of {}", count(rows, "row")));
        format!("model-labelled by {}{}", self.voters.join(", "), known.unwrap_or_default())
    }

    /// The header and rows of the voter table for one question.
    pub fn table(&self, weighed: &Weighed) -> Vec<Vec<String>> {
        let (w, voters) = (&weighed.weighing, 0..self.voters.len());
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
            Doubt::Close => format!("{leader} is not clearly more consistent than another voter"),
            Doubt::OwnFeatures => format!("{leader} is the most consistent only by its own image features"),
        };
        Some(format!(
            "cannot tell which voter to trust: {why}. Label some rows with `coordinator review`, or set --voter-weight NAME=SHARE"
        ))
    }
}

impl Weighed {
    /// Describes the rows and the evidence behind their weights.
    pub fn heading(&self) -> String {
        let rows = count(self.rows as u64, "row");
        let of = self.question.as_ref().map_or("whose questions do not recur".into(), |q| format!("that ask “{q}”"));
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
