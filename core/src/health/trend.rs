//! Relative rules: has the run got worse since its start? `setup` checks whether it could learn in the first place.

use super::point::{Point, Probe, groups, mean, sum};
use super::{Level, Reasons, SPREAD, level, percent};
use crate::text::count;

/// The keys to change first when training is too aggressive.
pub(super) const SLOWER: &[&str] = &["optim.learning_rate", "objective.beta"];
/// The same, when responses may also be running out of tokens.
const LONGER_OR_SLOWER: &[&str] = &["rollout.max_new_tokens", "optim.learning_rate", "objective.beta"];
/// KL from the start model, in nats per token, above which the policy has collapsed.
pub(super) const FAR: f64 = 10.0;

/// The values at which a rule reports `Watch` and `Collapsing`.
struct Thresholds {
    watch: f64,
    collapse: f64,
}

/// A metric at the start of the run and now.
#[derive(Clone, Copy)]
struct Trend {
    start: f64,
    now: f64,
}

impl Trend {
    fn measure(head: &[Point], tail: &[Point], get: impl Fn(&Point) -> Option<f64> + Copy) -> Option<Self> {
        let (start, now) = pair(head, tail, get)?;
        Some(Self { start, now })
    }

    fn rise(self) -> f64 {
        self.now - self.start
    }

    fn fall(self) -> f64 {
        self.start - self.now
    }

    /// Whether the rise reaches both `threshold` and `noise`, the change that chance explains.
    fn rose_by(self, threshold: f64, noise: f64) -> bool {
        self.rise() >= threshold.max(noise)
    }

    fn fell_by(self, threshold: f64, noise: f64) -> bool {
        self.fall() >= threshold.max(noise)
    }
}

/// Compares the newest steps (`tail`) with the first (`head`), and adds the rules that fire to `found`.
pub(super) fn judge(head: &[Point], tail: &[Point], probes: &[Probe], found: &mut Reasons) {
    check_any_answer_is_right(probes, found);
    check_accuracy(probes, found);
    check_common_answer(head, tail, found);
    check_agreement(head, tail, found);
    check_missing_answers(head, tail, found);
    check_variety(head, tail, found);
    check_length(head, tail, found);
    check_truncation(head, tail, found);
    check_entropy(head, tail, found);
    check_kl(tail, found);
    check_gradients(tail, found);
}

/// Means of a metric over `head` and over `tail`.
pub(super) fn pair(head: &[Point], tail: &[Point], get: impl Fn(&Point) -> Option<f64> + Copy) -> Option<(f64, f64)> {
    mean(head, get).zip(mean(tail, get))
}

/// The difference between the two windows' means that chance explains: two standard errors.
fn estimate_noise(head: &[Point], tail: &[Point]) -> f64 {
    2.0 * SPREAD * (1.0 / groups(head).max(1.0) + 1.0 / groups(tail).max(1.0)).sqrt()
}

fn check_any_answer_is_right(probes: &[Probe], found: &mut Reasons) {
    const MIN_HELD_OUT_ROWS: f64 = 50.0;

    let Some(last) = probes.last() else { return };
    let is_never_right = probes.iter().all(|probe| probe.greedy == 0.0 && probe.mean == 0.0);
    let is_suspect = last.n >= MIN_HELD_OUT_ROWS && is_never_right;
    let text = format!(
        "not one answer to {:.0} held-out rows is right: are answers found (vote.extract), and do labels have \
         their form (data.answer_column, data.answer_form)?",
        last.n
    );
    let keys = &["vote.extract", "data.answer_column", "data.answer_form"];
    found.add("accuracy", is_suspect.then_some(Level::Watch), keys, text);
}

fn check_accuracy(probes: &[Probe], found: &mut Reasons) {
    const FALL: Thresholds = Thresholds { watch: 0.01, collapse: 0.02 };

    let [first, .., last] = probes else { return };
    let greedy = Trend { start: first.greedy, now: last.greedy };
    let sampled = Trend { start: first.mean, now: last.mean };
    for (name, accuracy) in [("greedy", greedy), ("mean", sampled)] {
        let Trend { start, now } = accuracy;
        let variance = start * (1.0 - start) + now * (1.0 - now);
        let standard_error = (variance / last.n.max(1.0)).sqrt();
        let is_collapsing = accuracy.fall() > FALL.collapse && accuracy.fall() > 2.0 * standard_error;
        let is_suspect = accuracy.fall() > FALL.watch && accuracy.fall() > standard_error;
        let text = format!("held-out {name} accuracy fell from {:.1} % to {:.1} %", 100.0 * start, 100.0 * now);
        found.add("accuracy", level(Level::Collapsing, is_collapsing, is_suspect), SLOWER, text);
    }
}

fn check_common_answer(head: &[Point], tail: &[Point], found: &mut Reasons) {
    const SHARE: Thresholds = Thresholds { watch: 0.3, collapse: 0.5 };
    const RISE: Thresholds = Thresholds { watch: 0.15, collapse: 0.3 };
    /// A group has the commonest answer or not, so in a few groups its share varies more than other metrics do.
    const YES_OR_NO_SPREAD: f64 = 0.5;

    let Some(common) = Trend::measure(head, tail, |point| point.common_answer) else { return };
    let noise = estimate_noise(head, tail);
    let widest_noise = noise * YES_OR_NO_SPREAD / SPREAD;
    let mut is_collapsing = common.now >= SHARE.collapse && common.rose_by(RISE.collapse, widest_noise);
    let is_suspect = common.now >= SHARE.watch && common.rose_by(RISE.watch, noise);
    let mut text = format!(
        "{} of the groups vote for the same answer ({} at the start)",
        percent(common.now),
        percent(common.start)
    );
    if let Some(agreement) = Trend::measure(head, tail, |point| point.agreement)
        && ignores_questions(common, agreement, noise)
    {
        is_collapsing = true;
        text +=
            &format!(", and agreement went from {} to {} with it", percent(agreement.start), percent(agreement.now));
    }
    found.add("one_answer", level(Level::Collapsing, is_collapsing, is_suspect), SLOWER, text);
}

/// If agreement becomes nearly total while one answer spreads, the policy gives that answer whatever the question.
fn ignores_questions(common_answer: Trend, agreement: Trend, noise: f64) -> bool {
    const NEARLY_TOTAL: f64 = 0.9;
    const AGREEMENT_RISE: f64 = 0.2;
    const COMMON_ANSWER_RISE: f64 = 0.1;

    agreement.now >= NEARLY_TOTAL
        && agreement.rose_by(AGREEMENT_RISE, noise)
        && common_answer.rose_by(COMMON_ANSWER_RISE, noise)
}

fn check_agreement(head: &[Point], tail: &[Point], found: &mut Reasons) {
    const FALL: Thresholds = Thresholds { watch: 0.1, collapse: 0.2 };
    const ENTROPY_RISE_NATS: f64 = 0.4;

    let Some(agreement) = Trend::measure(head, tail, |point| point.agreement) else { return };
    let noise = estimate_noise(head, tail);
    let vote_entropy = Trend::measure(head, tail, |point| point.vote_entropy);
    let votes_scatter = vote_entropy.is_some_and(|entropy| entropy.rise() >= ENTROPY_RISE_NATS);
    let is_collapsing = agreement.fell_by(FALL.collapse, noise) && votes_scatter;
    let is_suspect = agreement.fell_by(FALL.watch, noise);
    let text =
        format!("votes fall apart: agreement went from {} to {}", percent(agreement.start), percent(agreement.now));
    found.add("falling_apart", level(Level::Collapsing, is_collapsing, is_suspect), SLOWER, text);
}

fn check_missing_answers(head: &[Point], tail: &[Point], found: &mut Reasons) {
    const COLLAPSE_SHARE: f64 = 0.5;
    const RISE: Thresholds = Thresholds { watch: 0.1, collapse: 0.3 };

    let Some(answered) = Trend::measure(head, tail, |point| point.answered) else { return };
    let missing = Trend { start: 1.0 - answered.start, now: 1.0 - answered.now };
    let noise = estimate_noise(head, tail);
    let is_collapsing = missing.now >= COLLAPSE_SHARE && missing.rose_by(RISE.collapse, noise);
    let is_suspect = missing.rose_by(RISE.watch, noise);
    let text =
        format!("{} of the responses have no answer ({} at the start)", percent(missing.now), percent(missing.start));
    found.add("missing", level(Level::Collapsing, is_collapsing, is_suspect), LONGER_OR_SLOWER, text);
}

/// The rule for a policy that starts to ignore the images.
/// `blind_share` is the share of groups that are also sampled without them.
pub(super) fn blind(head: &[Point], tail: &[Point], blind_share: f64, found: &mut Reasons) {
    const COLLAPSE_SHARE: f64 = 0.5;
    const RISE: Thresholds = Thresholds { watch: 0.15, collapse: 0.3 };

    let Some(unchanged) = Trend::measure(head, tail, |point| point.blind) else { return };
    let noise = estimate_noise(head, tail) / blind_share.sqrt();
    let is_collapsing = unchanged.now >= COLLAPSE_SHARE && unchanged.rose_by(RISE.collapse, noise);
    let is_suspect = unchanged.rose_by(RISE.watch, noise);
    let text = format!(
        "{} of the majorities are the same without the images ({} at the start): the policy is starting to ignore them",
        percent(unchanged.now),
        percent(unchanged.start)
    );
    let keys = &["optim.learning_rate", "objective.beta", "objective.blind_weight"];
    found.add("blind", level(Level::Collapsing, is_collapsing, is_suspect), keys, text);
}

/// The rule for fewer distinct answers. Never worse than `Watch`, since learning to spell each choice one way has the
/// same effect.
fn check_variety(head: &[Point], tail: &[Point], found: &mut Reasons) {
    let Some((start, now)) = pair(head, tail, |point| point.majorities) else { return };
    // The standard deviation of a count is at most its square root.
    let noise = 2.0 * ((start + now) / tail.len() as f64).sqrt();
    let has_halved = now < start / 2.0 && start - now > noise;
    let text = format!("the number of different answers that win a step's votes fell from {start:.0} to {now:.0}");
    found.add("variety", has_halved.then_some(Level::Watch), SLOWER, text);
}

fn check_length(head: &[Point], tail: &[Point], found: &mut Reasons) {
    const TIMES_SHORTER: Thresholds = Thresholds { watch: 2.0, collapse: 3.0 };

    let Some((start, now)) = pair(head, tail, |point| point.length) else { return };
    let is_collapsing = now < start / TIMES_SHORTER.collapse;
    let is_suspect = now < start / TIMES_SHORTER.watch;
    let text = format!("responses shrank from {start:.0} to {now:.0} tokens");
    found.add("length", level(Level::Collapsing, is_collapsing, is_suspect), SLOWER, text);
}

fn check_truncation(head: &[Point], tail: &[Point], found: &mut Reasons) {
    const RISE: Thresholds = Thresholds { watch: 0.1, collapse: 0.3 };

    let Some(truncated) = Trend::measure(head, tail, |point| point.truncated) else { return };
    let noise = estimate_noise(head, tail);
    let is_collapsing = truncated.rose_by(RISE.collapse, noise);
    let is_suspect = truncated.rose_by(RISE.watch, noise);
    let text = format!(
        "{} of the responses are truncated ({} at the start): raise rollout.max_new_tokens, or lower the learning rate",
        percent(truncated.now),
        percent(truncated.start)
    );
    found.add("length", level(Level::Collapsing, is_collapsing, is_suspect), LONGER_OR_SLOWER, text);
}

fn check_entropy(head: &[Point], tail: &[Point], found: &mut Reasons) {
    const NEGLIGIBLE_NATS: f64 = 0.01;
    const TIMES_LOWER: f64 = 10.0;

    let Some((start, now)) = pair(head, tail, |point| point.entropy) else { return };
    let is_suspect = start > NEGLIGIBLE_NATS && now < start / TIMES_LOWER;
    let text = format!("the policy's entropy fell from {start:.3} to {now:.3} nats");
    found.add("entropy", is_suspect.then_some(Level::Watch), SLOWER, text);
}

fn check_kl(tail: &[Point], found: &mut Reasons) {
    const NATS: Thresholds = Thresholds { watch: 1.0, collapse: FAR };

    let Some(kl) = mean(tail, |point| point.kl) else { return };
    let text = format!("the policy is {kl:.1} nats per token away from the initial model");
    found.add("kl", level(Level::Collapsing, kl > NATS.collapse, kl > NATS.watch), SLOWER, text);
}

fn check_gradients(tail: &[Point], found: &mut Reasons) {
    let skipped = sum(tail, |point| point.nonfinite).unwrap_or(0.0);
    if skipped > 0.0 {
        let text = format!("non-finite values in {} of the last steps", count(skipped as u64, "gradient batch"));
        found.add("finite", Some(Level::Collapsing), &["optim.learning_rate", "model.path"], text);
    }
}
