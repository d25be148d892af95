//! Gives more weight to a voter that the known labels clearly show to be better than the vote.
//!
//! The regression in `reliability` changes a weight by little, which is enough to overrule a majority of voters that
//! give one answer each. It is not enough if the better voter spreads its scores evenly and the others are confident.

use super::disputes::Dispute;
use super::sign_test::SignTest;
use super::sources::Sources;

/// What may be added to that voter's share. The label-free weights of all voters sum to 1.
const EXTRA_SHARES: [f64; 8] = [0.25, 0.5, 1.0, 2.0, 4.0, 8.0, 16.0, 32.0];

/// Returns the `fitted` shares of a pool, with the smallest extra share for that voter that gets the most `disputes`
/// right. They stay as they are if there is no such voter, or if no extra share helps.
pub(super) fn favour_better_voter(sources: &Sources, disputes: &[&Dispute], fitted: Vec<f64>) -> Vec<f64> {
    let Some(voter) = find_better_voter(sources, disputes) else { return fitted };
    let mut best = fitted.clone();
    let mut most_right = count_right(sources, disputes, &fitted);
    for extra in EXTRA_SHARES {
        let mut shares = fitted.clone();
        // The voter has one share for giving a value, and one for saying that the field is absent.
        shares[voter] += extra;
        shares[voter + sources.voters()] += extra;
        let right = count_right(sources, disputes, &shares);
        if right > most_right {
            most_right = right;
            best = shares;
        }
    }
    best
}

/// Finds the source that beats the label-free vote most clearly, if any clearly does.
fn find_better_voter(sources: &Sources, disputes: &[&Dispute]) -> Option<usize> {
    let compare_with_vote = |voter: usize| {
        let mut test = SignTest::default();
        for dispute in disputes {
            let Some(answer) = sources.leaders[voter][dispute.row] else { continue };
            let was_right = sources.label_free(dispute.row) == Some(dispute.label);
            test.add(was_right, answer == dispute.label, dispute.weight);
        }
        (voter, test)
    };
    let winners = (1..=sources.voters()).map(compare_with_vote).filter(|(_, test)| test.is_clear_gain());
    let (voter, _) =
        winners.max_by(|(_, a), (_, b)| a.count_standard_errors().total_cmp(&b.count_standard_errors()))?;
    Some(voter)
}

/// Sums the weights of the disputes that these shares get right.
fn count_right(sources: &Sources, disputes: &[&Dispute], shares: &[f64]) -> f64 {
    let right = disputes.iter().filter(|dispute| sources.find_likeliest(dispute.row, shares) == Some(dispute.label));
    right.map(|dispute| dispute.weight).sum()
}
