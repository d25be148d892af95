//! How the voters were weighed, as lines for a terminal: each warning once, and a table with a line for each field.

use quorum_cluster::foreign::printable;
use quorum_core::fusion::{Evidence, Suspect};
use quorum_core::text::{align_columns, count};
use quorum_votes::fusion::{Fusion, LONE_VOTER, Weighed};

/// Maximum number of questions in the table. The dashboard shows all, and the table all fields of a schema.
const SHOWN: usize = 10;
/// Maximum number of further fields that a warning names.
const NAMED: usize = 3;
/// Maximum lengths in characters.
const WIDEST: usize = 500;
const LONGEST_SUBJECT: usize = 40;
/// Voters whose names take more room together are numbered.
const ROOM_FOR_VOTERS: usize = 60;

pub fn lines(fusion: &Fusion) -> Vec<String> {
    [list_warnings(fusion), format_table(fusion)].concat()
}

/// What was assumed in reading the voters' values, and any reasons not to trust their vote.
pub fn list_warnings(fusion: &Fusion) -> Vec<String> {
    let mut warnings = Vec::<VoteWarning>::new();
    for weighed in &fusion.questions {
        for found in find_warnings(fusion, weighed) {
            match warnings.iter_mut().find(|known| known.cause == found.cause) {
                Some(known) => {
                    known.details_differ |= known.text != found.text;
                    known.subjects.extend(found.subjects);
                }
                None => warnings.push(found),
            }
        }
    }
    let subjects = group_by_field(fusion).count();
    let warnings = warnings.into_iter().map(|warning| warning.describe(subjects));
    fusion.assumptions.iter().cloned().chain(warnings).map(|line| printable(&line, WIDEST)).collect()
}

struct VoteWarning {
    /// The same for all fields of which the same is to be said.
    cause: String,
    /// As it reads for the first of them.
    text: String,
    /// Whether it has another answer or number for any of the others.
    details_differ: bool,
    subjects: Vec<String>,
}

fn find_warnings(fusion: &Fusion, weighed: &Weighed) -> Vec<VoteWarning> {
    let warn = |cause: String, text: String| VoteWarning {
        cause,
        text,
        details_differ: false,
        subjects: vec![name_subject(weighed)],
    };
    let mut warnings = Vec::new();
    for (suspect, sentence) in weighed.suspects.iter().zip(fusion.describe_suspects(weighed)) {
        let cause = match suspect {
            Suspect::Constant { voter, .. } => format!("constant {voter}"),
            Suspect::Partial { voter } => format!("partial {voter}"),
            Suspect::Copies { first, second } => format!("copies {first} {second}"),
            Suspect::Coarse { voter, .. } => format!("coarse {voter}"),
        };
        warnings.push(warn(cause, format!("warning: {sentence}")));
    }
    if let Some(doubt) = fusion.doubt(weighed) {
        warnings.push(warn(format!("{:?}", weighed.weighing.doubt), doubt));
    }
    if weighed.has_lone_voter {
        warnings.push(warn("lone".into(), format!("warning: {LONE_VOTER}")));
    }
    warnings
}

impl VoteWarning {
    /// `all` is the number of fields or questions that the run has.
    fn describe(mut self, all: usize) -> String {
        self.subjects.dedup();
        let mut lead = "for".to_owned();
        if self.details_differ && self.subjects.len() > 1 {
            lead = format!("for `{}`, and similarly for", self.subjects.remove(0));
        } else if self.subjects.len() == all {
            return self.text;
        }
        let more = self.subjects.len().saturating_sub(NAMED);
        let named = self.subjects[..self.subjects.len() - more].join("`, `");
        let rest = if more > 0 { format!(" and {more} more") } else { String::new() };
        format!("{} ({lead} `{named}`{rest})", self.text)
    }
}

/// A field's name without a tag, or else the question.
fn name_subject(weighed: &Weighed) -> String {
    let name = find_field(weighed).or(weighed.question.as_deref());
    printable(name.unwrap_or("other questions"), LONGEST_SUBJECT)
}

fn find_field(weighed: &Weighed) -> Option<&str> {
    let name = weighed.field.as_deref()?;
    Some(weighed.tag.as_ref().and_then(|tag| name.strip_suffix(&format!(": {tag}"))).unwrap_or(name))
}

/// The tags of a list are one field.
fn group_by_field(fusion: &Fusion) -> impl Iterator<Item = &[Weighed]> {
    fusion.questions.chunk_by(|a, b| a.field.is_some() && find_field(a) == find_field(b))
}

/// For each field or question: the share of its cells on which the voters agree, the number of the others, and the
/// voters' weights. One voter gets no table.
pub fn format_table(fusion: &Fusion) -> Vec<String> {
    if fusion.voters.len() < 2 {
        return Vec::new();
    }
    let has_schema = fusion.questions.iter().any(|weighed| weighed.field.is_some());
    let (voters, legend) = name_voter_columns(&fusion.voters);
    let subject = if has_schema { "field" } else { "question" };
    let header = [subject, "agreement", "in dispute", "weighed by"].map(str::to_owned);
    let mut rows = vec![[&header[..], &voters].concat()];
    let shown = if has_schema { usize::MAX } else { SHOWN };
    rows.extend(group_by_field(fusion).take(shown).map(|cells| format_row(fusion, cells)));

    let hidden = group_by_field(fusion).skip(shown).count() as u64;
    let mut lines = [legend, align_columns(&rows)].concat();
    lines.extend((hidden > 0).then(|| format!("and {}", count(hidden, "more question"))));
    lines
}

/// The headings of the voters' columns and, if those are numbers, a line that explains each.
pub fn name_voter_columns(voters: &[String]) -> (Vec<String>, Vec<String>) {
    let names = Vec::from_iter(voters.iter().map(|name| printable(name, WIDEST)));
    if names.iter().map(|name| name.chars().count()).sum::<usize>() <= ROOM_FOR_VOTERS {
        return (names, Vec::new());
    }
    (1..).zip(names).map(|(number, name)| (format!("voter {number}"), format!("voter {number}: {name}"))).unzip()
}

/// `cells` has one item, or one for each tag.
fn format_row(fusion: &Fusion, cells: &[Weighed]) -> Vec<String> {
    let compared: usize = cells.iter().map(|weighed| weighed.compared).sum();
    let disputed: usize = cells.iter().map(|weighed| weighed.weighing.differing).sum();
    let agreement = match (100 * compared.saturating_sub(disputed)).checked_div(compared) {
        Some(percent) => format!("{percent} %"),
        None => "–".to_owned(),
    };
    let is_all = fusion.questions.len() == 1 && cells[0].field.is_none() && cells[0].question.is_none();
    let subject = if is_all { "all rows".to_owned() } else { name_subject(&cells[0]) };
    let mut row = vec![subject, agreement, disputed.to_string(), name_evidence(fusion, cells).into()];
    for voter in 0..fusion.voters.len() {
        let weigh = |weighed: &Weighed| weighed.known_weights.as_ref().unwrap_or(&weighed.weighing.weights)[voter];
        row.push(format!("{:.2}", cells.iter().map(weigh).sum::<f32>() / cells.len() as f32));
    }
    row
}

fn name_evidence(fusion: &Fusion, cells: &[Weighed]) -> &'static str {
    let has_set_share = |voter: usize| fusion.by_hand[voter] && cells[0].weighing.weights[voter] > 0.0;
    match cells[0].weighing.evidence {
        _ if cells.iter().any(|weighed| weighed.known_weights.is_some()) => "known labels",
        _ if (0..fusion.voters.len()).any(has_set_share) => "your shares",
        Evidence::Consistency => "consistency",
        Evidence::Agreement => "agreement",
        Evidence::None => "–",
    }
}
