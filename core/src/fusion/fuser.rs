//! Weighs the voters, looks for suspect ones, and fuses rows with both in mind.

use super::consistency::is_partial;
use super::majority::SIGHTED;
use super::suspects::{Coarse, Suspect, find_constant_answer};
use super::{Ballot, Ballots, Doubt, Evidence, VoterStatistics, Weighing, fuse};

/// The least weight and trust of a voter whose share was not set by hand, so that a row that only it answers has a
/// label.
const MIN_WEIGHT: f32 = 1e-12;
const MIN_TRUST: f32 = 0.01;

/// Fuses the rows of one question.
pub struct Fuser {
    pub weighing: Weighing,
    pub suspects: Vec<Suspect>,
    /// Whether nothing in the ballots shows which voter is better.
    pub is_undecided: bool,
    guards: Guards,
}

#[derive(Default)]
struct Guards {
    weights: Vec<f32>,
    /// For each voter, the most confidence that a row can have if no better voter answers it.
    trust: Vec<f32>,
    overruled: Vec<Coarse>,
}

impl Fuser {
    /// `fixed` has each voter's configured share, if any. Images are compared only if `one_question` is true.
    pub fn fit(rows: &[&Ballots], fixed: &[Option<f32>], one_question: bool, threads: usize) -> Self {
        let measured = VoterStatistics::new(rows, fixed.len(), one_question, threads);
        let mut fuser = Self {
            weighing: measured.weigh(fixed),
            suspects: Vec::new(),
            is_undecided: false,
            guards: Guards::default(),
        };
        let mut varying = Vec::new();
        for voter in (0..fixed.len()).filter(|&voter| fixed[voter] != Some(0.0)) {
            match find_constant_answer(rows, voter) {
                Some(_) if is_seconded_by_all(&measured, voter) => {}
                Some(answer) => fuser.suspects.push(Suspect::Constant { voter, answer }),
                None => varying.push(voter),
            }
            if fixed.len() > 1 && is_partial(fuser.weighing.answered[voter], rows.len()) {
                fuser.suspects.push(Suspect::Partial { voter });
            }
        }
        fuser.note_copies(&measured, &varying, fixed);
        let overruled = if one_question { fuser.note_coarse(&measured, &varying, fixed) } else { Vec::new() };
        let has_evidence = fuser.weighing.evidence == Evidence::Consistency && fuser.weighing.doubt.is_none();
        fuser.is_undecided = !has_evidence && overruled.is_empty();
        fuser.guards = Guards::new(&fuser.weighing, fixed, overruled);
        fuser
    }

    fn note_copies(&mut self, measured: &VoterStatistics, voters: &[usize], fixed: &[Option<f32>]) {
        for [first, second] in measured.pairs.find_copies(voters) {
            self.suspects.push(Suspect::Copies { first, second });
            if self.weighing.evidence == Evidence::Agreement && fixed[first].is_none() && fixed[second].is_none() {
                self.weighing.doubt = Some(Doubt::Copies);
            }
        }
    }

    /// Returns the coarse voters that a finer one overrules.
    fn note_coarse(&mut self, measured: &VoterStatistics, voters: &[usize], fixed: &[Option<f32>]) -> Vec<Coarse> {
        let mut trusted = voters.to_vec();
        trusted.sort_by(|&a, &b| self.weighing.weights[b].total_cmp(&self.weighing.weights[a]));
        let mut overruled = Vec::new();
        for &voter in voters {
            let found = trusted.iter().find_map(|&finer| Coarse::find(measured.rows, voter, finer));
            let Some(mut coarse) = found else { continue };
            let is_free = fixed[voter].is_none() && fixed[coarse.finer].is_none();
            coarse.overruled = is_free && measured.consistency.as_ref().is_some_and(|all| coarse.is_borne_out(all));
            self.suspects.push(coarse.to_suspect());
            if is_free && voter == trusted[0] {
                self.weighing.doubt = Some(Doubt::Coarse);
            }
            overruled.extend(coarse.overruled.then_some(coarse));
        }
        overruled
    }

    /// A row's answers with their shares of the vote, the likeliest first.
    pub fn fuse(&self, row: &Ballots) -> Vec<(usize, f32)> {
        self.guards.fuse(row)
    }
}

/// Whether there are other voters, and each gives this one's answer on most rows. A constant voter is then right.
fn is_seconded_by_all(measured: &VoterStatistics, voter: usize) -> bool {
    let least = measured.pairs.list_partners(voter).map(|pair| pair.observed).reduce(f64::min);
    least.is_some_and(|agreement| agreement > 0.5)
}

impl Guards {
    fn new(weighing: &Weighing, fixed: &[Option<f32>], overruled: Vec<Coarse>) -> Self {
        let consistency = weighing.consistency.as_ref().filter(|_| weighing.evidence == Evidence::Consistency);
        let merits = consistency.unwrap_or(&weighing.weights);
        let voting = (0..fixed.len()).filter(|&voter| weighing.weights[voter] > 0.0);
        let mut best = voting.map(|voter| merits[voter]).fold(f32::MIN_POSITIVE, f32::max);
        if consistency.is_none() {
            // These weights only break ties, so all voters but blind ones are trusted alike.
            best *= SIGHTED as f32;
        }
        let has_rest = fixed.iter().flatten().sum::<f32>() < 1.0;
        let mut guards = Self { weights: weighing.weights.clone(), trust: vec![1.0; fixed.len()], overruled };
        for voter in (0..fixed.len()).filter(|&voter| has_rest && fixed[voter].is_none()) {
            guards.weights[voter] = guards.weights[voter].max(MIN_WEIGHT);
            guards.trust[voter] = (merits[voter] / best).clamp(MIN_TRUST, 1.0);
        }
        guards
    }

    /// The weighted mean of the voters that answered.
    fn fuse(&self, row: &Ballots) -> Vec<(usize, f32)> {
        let mut ballots = Vec::from_iter(row.iter().map(|one| Ballot { answers: one.answers.clone(), features: None }));
        for coarse in &self.overruled {
            refine(&mut ballots[coarse.voter], &row[coarse.finer], coarse);
        }
        let voting = || (0..row.len()).filter(|&voter| row[voter].answer().is_some() && self.weights[voter] > 0.0);
        let total = voting().map(|voter| self.weights[voter]).sum::<f32>().max(f32::MIN_POSITIVE);
        let trust = voting().map(|voter| self.trust[voter]).fold(0.0, f32::max);
        let weights = Vec::from_iter(self.weights.iter().map(|weight| trust * weight / total));
        // Rounding must not lift a share above `vote.band_high`.
        fuse(&ballots, &weights).into_iter().map(|(answer, share)| (answer, share.min(1.0))).collect()
    }
}

/// Divides a coarse voter's vote between its own answer and those that it lacks, as the finer voter does.
fn refine(ballot: &mut Ballot, finer: &Ballot, coarse: &Coarse) {
    let Some(&(own, vote)) = ballot.answers.first() else { return };
    let parts = || finer.answers.iter().filter(|(answer, _)| *answer == own || coarse.lacking.contains(answer));
    let total: f32 = parts().map(|(_, p)| p).sum();
    if total > 0.0 {
        ballot.answers.splice(..1, parts().map(|&(answer, p)| (answer, vote * p / total)));
    }
}
