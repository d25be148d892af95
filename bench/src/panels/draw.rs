//! Draws a panel: some rows with their true answers, and what a few simulated voters answer.

use quorum_core::seed::Stream;

const MIN_ROWS: usize = 10;
pub const MAX_ROWS: usize = 2000;
const VOTERS: [usize; 5] = [2, 3, 3, 4, 5];
/// The number of open values.
const OPEN: u64 = 1 << 30;
/// The width of the image features.
const WIDTH: usize = 8;
/// A model spreads its score over at most this many answers.
const SCORED: u64 = 5;

/// What the rows' true answers are like. Answers are numbers, and 0 stands for "no" or "absent".
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum AnswerKind {
    Two,
    Fifty,
    Open,
    /// Of two answers, one is true of 1 to 12 % of the rows.
    Rare,
    /// Open values, in as few rows.
    MostlyAbsent,
}

/// What is wrong with the voters. Unless they are equal, each is right on 55 to 97 % of the rows.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum VoterKind {
    Equal,
    Unequal,
    /// Some answer only a part of the rows.
    Partial,
    /// Some are constant, or answer without regard to the row.
    Blind,
    /// One repeats all or most of another's answers.
    Copied,
    /// Every row has the same answer, and most voters always give it.
    RightlyConstant,
    /// Some give confidences, each on its own scale, which are a little higher when it is right.
    WithConfidences,
    /// One has image features, in which rows with one answer are alike.
    Seeing,
    /// Models that are little better than chance, or far better, spread their scores over several answers, some more
    /// evenly than others. In half of the panels, one has image features.
    Scoring,
    /// The same, beside some blind voters that are always certain.
    ScoringBesideBlind,
}

impl AnswerKind {
    pub const ALL: [Self; 5] = [Self::Two, Self::Fifty, Self::Open, Self::Rare, Self::MostlyAbsent];

    fn count(self) -> u64 {
        match self {
            Self::Two | Self::Rare => 2,
            Self::Fifty => 50,
            Self::Open | Self::MostlyAbsent => OPEN,
        }
    }

    fn is_uneven(self) -> bool {
        matches!(self, Self::Rare | Self::MostlyAbsent)
    }
}

impl VoterKind {
    pub const ALL: [Self; 10] = [
        Self::Equal,
        Self::Unequal,
        Self::Partial,
        Self::Blind,
        Self::Copied,
        Self::RightlyConstant,
        Self::WithConfidences,
        Self::Seeing,
        Self::Scoring,
        Self::ScoringBesideBlind,
    ];

    fn has_scores(self) -> bool {
        matches!(self, Self::Scoring | Self::ScoringBesideBlind)
    }
}

/// Random numbers, one after another.
pub struct Dice {
    stream: Stream,
    thrown: u64,
}

impl Dice {
    pub fn new(name: &str, numbers: &[u64]) -> Self {
        Self { stream: Stream::named(name, numbers), thrown: 0 }
    }

    pub fn draw_between(&mut self, low: f64, high: f64) -> f64 {
        self.thrown += 1;
        low + (high - low) * self.stream.uniform(self.thrown)
    }

    pub fn happens(&mut self, chance: f64) -> bool {
        self.draw_between(0.0, 1.0) < chance
    }

    pub fn draw_below(&mut self, end: u64) -> u64 {
        self.draw_between(0.0, end as f64) as u64
    }

    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.draw_below(last as u64 + 1) as usize);
        }
    }
}

pub struct Panel {
    pub truth: Vec<u64>,
    /// By voter and row.
    pub votes: Vec<Vec<Option<u64>>>,
    /// By voter and row; empty for a voter that gives none.
    confidences: Vec<Vec<f32>>,
    /// By voter and row, the answers that share the rest of the score; empty for a voter that scores none.
    runners_up: Vec<Vec<Vec<u64>>>,
    /// The first voter's image features, by row; empty if it has none.
    pub features: Vec<Vec<f32>>,
}

/// The rows of a panel, for which voters are drawn.
struct DrawnRows {
    kind: AnswerKind,
    truth: Vec<u64>,
    /// The wrong answer that each row suggests, and the share of a voter's errors that are this one.
    decoys: Vec<u64>,
    shared_errors: f64,
}

impl Panel {
    /// Without a `size`, the number of voters is drawn too.
    pub fn draw(answers: AnswerKind, voters: VoterKind, size: Option<usize>, dice: &mut Dice) -> Self {
        let rows = DrawnRows::draw(answers, voters == VoterKind::RightlyConstant, dice);
        let size = size.unwrap_or_else(|| VOTERS[dice.draw_below(VOTERS.len() as u64) as usize]);
        let common_skill = dice.draw_between(0.65, 0.92);
        let least_skill = if voters.has_scores() && answers.count() > 2 { 0.25 } else { 0.55 };
        let mut votes = Vec::new();
        for _ in 0..size {
            let skill = if voters == VoterKind::Equal { common_skill } else { dice.draw_between(least_skill, 0.97) };
            votes.push(Vec::from_iter((0..rows.truth.len()).map(|row| Some(rows.draw_vote(row, skill, dice)))));
        }

        let minority = 1 + dice.draw_below(size as u64 / 2) as usize;
        match voters {
            VoterKind::Equal | VoterKind::Unequal | VoterKind::WithConfidences | VoterKind::Seeing => {}
            VoterKind::Scoring => return rows.add_scores(votes, size, dice),
            VoterKind::ScoringBesideBlind => {
                votes[size - minority..].fill_with(|| rows.draw_blind_votes(dice));
                return rows.add_scores(votes, size - minority, dice);
            }
            VoterKind::Partial => votes[..minority].iter_mut().for_each(|voter| leave_gaps(voter, dice)),
            VoterKind::Blind => votes[..minority].fill_with(|| rows.draw_blind_votes(dice)),
            VoterKind::Copied => copy_second_voter(&mut votes, dice),
            VoterKind::RightlyConstant => votes[minority..].fill(vec![Some(0); rows.truth.len()]),
        }
        dice.shuffle(&mut votes);
        let features = if voters == VoterKind::Seeing { draw_features(&rows.truth, dice) } else { Vec::new() };
        let mut confidences = vec![Vec::new(); size];
        if voters == VoterKind::WithConfidences {
            for (confidences, votes) in confidences.iter_mut().zip(&votes).skip(1) {
                *confidences = draw_confidences(votes, &rows.truth, dice);
            }
        }
        Self { truth: rows.truth, votes, confidences, runners_up: vec![Vec::new(); size], features }
    }

    /// A voter's answers to a row with their scores, its own answer first.
    pub fn list_scores(&self, voter: usize, row: usize) -> Vec<(u64, f32)> {
        let confidence = self.confidences[voter].get(row).copied().unwrap_or(1.0);
        let mut scores = Vec::from_iter(self.votes[voter][row].map(|answer| (answer, confidence)));
        if let Some(others) = self.runners_up[voter].get(row) {
            scores.extend(others.iter().map(|&answer| (answer, (1.0 - confidence) / others.len() as f32)));
        }
        scores
    }

    /// The chance that a plain majority is right about a row, if it breaks ties at random.
    pub fn grade_majority(&self, row: usize) -> f64 {
        let answers = Vec::from_iter(self.votes.iter().filter_map(|voter| voter[row]));
        let count = |answer: &u64| answers.iter().filter(|other| *other == answer).count();
        let most = answers.iter().map(count).max().unwrap_or(0);
        let leading = Vec::from_iter(answers.iter().filter(|answer| count(answer) == most));
        let right = leading.iter().filter(|answer| ***answer == self.truth[row]).count();
        right as f64 / leading.len().max(1) as f64
    }
}

impl DrawnRows {
    fn draw(kind: AnswerKind, is_constant: bool, dice: &mut Dice) -> Self {
        let rows = dice.draw_between((MIN_ROWS as f64).ln(), (MAX_ROWS as f64).ln()).exp().round() as usize;
        let rare_share = dice.draw_between(0.01, 0.12);
        let mut truth = vec![0; rows];
        for answer in truth.iter_mut().filter(|_| !is_constant) {
            if !kind.is_uneven() {
                *answer = dice.draw_below(kind.count());
            } else if dice.happens(rare_share) {
                *answer = draw_other(kind, 0, dice);
            }
        }
        let decoys = truth.iter().map(|&right| draw_other(kind, right, dice)).collect();
        Self { kind, truth, decoys, shared_errors: if dice.happens(0.5) { 0.5 } else { 0.0 } }
    }

    fn draw_vote(&self, row: usize, skill: f64, dice: &mut Dice) -> u64 {
        let right = self.truth[row];
        // A voter raises a false alarm less often than it misses a rare answer.
        let is_usual = self.kind.is_uneven() && right == 0;
        if !dice.happens((1.0 - skill).powi(if is_usual { 2 } else { 1 })) {
            right
        } else if self.kind.is_uneven() && !is_usual && dice.happens(0.6) {
            0
        } else if dice.happens(self.shared_errors) {
            self.decoys[row]
        } else {
            draw_other(self.kind, right, dice)
        }
    }

    /// Makes a panel in which the first `models` voters score several answers.
    fn add_scores(self, votes: Vec<Vec<Option<u64>>>, models: usize, dice: &mut Dice) -> Panel {
        let scored = self.kind.count().min(SCORED);
        let even = 1.0 / scored as f32;
        let mut confidences = vec![Vec::new(); votes.len()];
        let mut runners_up = vec![Vec::new(); votes.len()];
        for voter in 0..models {
            let sharpness = dice.draw_between(0.1, 1.0) as f32;
            let leads = draw_confidences(&votes[voter], &self.truth, dice);
            confidences[voter] = leads.iter().map(|lead| even + (1.0 - even) * sharpness * lead).collect();
            for &answer in votes[voter].iter().flatten() {
                let mut answers = vec![answer];
                while answers.len() < scored as usize {
                    let other = draw_other(self.kind, answer, dice);
                    if !answers.contains(&other) {
                        answers.push(other);
                    }
                }
                runners_up[voter].push(answers.split_off(1));
            }
        }
        let features = if dice.happens(0.5) { draw_features(&self.truth, dice) } else { Vec::new() };
        Panel { truth: self.truth, votes, confidences, runners_up, features }
    }

    /// One answer for all rows, the true answers in another order, or any answers.
    fn draw_blind_votes(&self, dice: &mut Dice) -> Vec<Option<u64>> {
        let mut answers = self.truth.clone();
        match dice.draw_below(4) {
            constant @ (0 | 1) => answers.fill(constant),
            2 => dice.shuffle(&mut answers),
            _ => answers.fill_with(|| dice.draw_below(self.kind.count())),
        }
        answers.into_iter().map(Some).collect()
    }
}

fn draw_other(kind: AnswerKind, answer: u64, dice: &mut Dice) -> u64 {
    (answer + 1 + dice.draw_below(kind.count() - 1)) % kind.count()
}

fn leave_gaps(votes: &mut [Option<u64>], dice: &mut Dice) {
    let answered = dice.draw_between(0.1, 0.7);
    for vote in votes {
        *vote = vote.filter(|_| dice.happens(answered));
    }
}

fn copy_second_voter(votes: &mut [Vec<Option<u64>>], dice: &mut Dice) {
    let copied = if dice.happens(0.5) { 1.0 } else { 0.9 };
    for row in 0..votes[0].len() {
        if dice.happens(copied) {
            votes[0][row] = votes[1][row];
        }
    }
}

fn draw_confidences(votes: &[Option<u64>], truth: &[u64], dice: &mut Dice) -> Vec<f32> {
    let scale = dice.draw_between(0.4, 1.0);
    let draw = |(vote, right): (&Option<u64>, &u64)| {
        let lowest = if *vote == Some(*right) { 0.6 } else { 0.4 };
        (scale * dice.draw_between(lowest, 1.0)) as f32
    };
    votes.iter().zip(truth).map(draw).collect()
}

/// Each answer has a centre, and the rows lie around it, closely in some panels and at random in others.
fn draw_features(truth: &[u64], dice: &mut Dice) -> Vec<Vec<f32>> {
    let apart = dice.draw_between(0.0, 3.0);
    let draw_row = |&answer: &u64| {
        let mut centre = Dice::new("centre", &[answer]);
        (0..WIDTH).map(|_| (centre.draw_between(0.0, apart) + dice.draw_between(0.0, 1.0)) as f32).collect()
    };
    truth.iter().map(draw_row).collect()
}
