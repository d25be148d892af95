//! Absolute rules: can the run learn at all as configured? They apply from the first step on, and each names the likely
//! cause and the key to change. Changes since the start are handled by `trend`.

use super::advice::Remedy;
use super::point::{Point, groups, largest, mean, share, sum};
use super::{ENOUGH, Level, Reasons, SPREAD, advice, level, percent};
use crate::config::RunConfig;

/// More than this share is "most".
const MAX_SHARE: f64 = 0.5;
/// Share of groups that counts as all of them.
const NEARLY_ALL: f64 = 0.95;
/// Length in tokens up to which a response counts as empty: little more than the stop token.
const EMPTY_RESPONSE_TOKENS: f64 = 2.0;
/// A log-prob difference, in nats, that is too large to be a rounding error.
pub const ANOTHER_MODEL: f64 = 10.0;

/// Applies the absolute rules to `recent`, the newest of all steps in `points`, and adds those that fire to `found`.
pub(super) fn judge(points: &[Point], recent: &[Point], c: &RunConfig, found: &mut Reasons) {
    no_question(recent, found);
    skipped_prompts(recent, found);
    if c.rewards_by_program() {
        // The program reads the responses itself, so it does not matter whether Quorum finds answers in them.
        found.0.retain(|reason| !["missing", "falling_apart"].contains(&reason.rule));
    } else {
        missing(recent, c, found);
    }
    cut_off(recent, found);
    dropped(points, recent, c, found);
    scattered(recent, c, found);
    same_answers(points, recent, c, found);
    nothing_learned(points, recent, c, found);
    noise(recent, found);
    mismatch(recent, found);
}

/// Prefixes the advice with the observation `seen`.
fn with_observation(seen: &str, (keys, advice): Remedy) -> Remedy {
    (keys, format!("{seen}: {advice}"))
}

/// Returns `Failing` if `share` exceeds one half by more than a standard error, and `Watch` if it merely exceeds one
/// half.
fn most(recent: &[Point], share: f64) -> Option<Level> {
    let error = SPREAD / groups(recent).max(1.0).sqrt();
    level(Level::Failing, share - error > MAX_SHARE, share > MAX_SHARE)
}

fn no_question(recent: &[Point], found: &mut Reasons) {
    let Some(blank) = mean(recent, |p| p.blank) else { return };
    let text = format!(
        "{} of the prompts contain no question, so there is nothing to agree on; name the column with \
         data.question_column, or ask in data.template",
        percent(blank)
    );
    let keys = &["data.question_column", "data.template"];
    found.add("no_question", level(Level::Failing, blank >= MAX_SHARE, false), keys, text);
}

fn skipped_prompts(recent: &[Point], found: &mut Reasons) {
    let Some(skipped) = sum(recent, |p| p.quarantined) else { return };
    let of = skipped / (skipped + groups(recent)).max(1.0);
    let text = format!(
        "{} of the prompts could not be answered and were skipped; set-aside.jsonl says why, one line each",
        percent(of)
    );
    found.add("set_aside", level(Level::Failing, skipped > 0.0 && of >= MAX_SHARE, false), &["data.train"], text);
}

fn missing(recent: &[Point], c: &RunConfig, found: &mut Reasons) {
    let Some(missing) = mean(recent, |p| p.answered).map(|a| 1.0 - a) else { return };
    // Answers that were present at the start and then disappeared are reported by `trend`.
    if found.0.iter().any(|r| r.rule == "missing" && r.level == Level::Collapsing) {
        return;
    }
    let cut = mean(recent, |p| p.truncated).unwrap_or(0.0);
    let length = mean(recent, |p| p.length);
    let seen = format!("{} of the responses have no answer", percent(missing));
    let (keys, text): Remedy = match length {
        _ if cut >= missing / 2.0 => (
            &["rollout.max_new_tokens"],
            format!("{seen}: {} are truncated first; raise rollout.max_new_tokens", percent(cut)),
        ),
        Some(length) if length <= EMPTY_RESPONSE_TOKENS => (
            &["model.path", "template.system", "data.suffix"],
            format!(
                "{seen}: they end after {length:.1} tokens; does the checkpoint at model.path chat, with this \
                 template and data.suffix? If it answers in a word, pass --short-answers"
            ),
        ),
        _ => with_observation(&seen, advice::unanswered(c)),
    };
    let level = most(recent, missing);
    if level.is_some() {
        found.0.retain(|r| r.rule != "missing");
    }
    found.add("missing", level, keys, text);
}

fn cut_off(recent: &[Point], found: &mut Reasons) {
    let Some(cut) = mean(recent, |p| p.truncated) else { return };
    if found.0.iter().any(|r| r.rule == "missing" && r.keys.first() == Some(&"rollout.max_new_tokens")) {
        return;
    }
    let text = format!(
        "{} of the responses are truncated: they are graded on incomplete text; raise rollout.max_new_tokens",
        percent(cut)
    );
    found.add("cut_off", most(recent, cut), &["rollout.max_new_tokens"], text);
}

/// The rule for groups without a reward. Too few answers are reported as `missing`, and all-different answers as
/// `scattered`. Groups above the band do not count, since they agree.
fn dropped(points: &[Point], recent: &[Point], c: &RunConfig, found: &mut Reasons) {
    let (dropped, [few, tie, below]) = dropped_shares(recent);
    if found.has("missing") && few >= dropped / 2.0 {
        return;
    }
    let seen = format!("{} of the groups are dropped without a reward", percent(dropped));
    let mut level = most(recent, dropped);
    let (keys, text): Remedy = if few >= tie.max(below) {
        with_observation(&seen, advice::too_few(c))
    } else if tie > below {
        (
            &["rollout.group_size", "vote.tie"],
            format!("{seen}: their votes are tied; raise rollout.group_size, ask easier questions, or set vote.tie"),
        )
    } else {
        if level == Some(Level::Failing) && leaves_enough(points, recent, dropped) {
            level = Some(Level::Watch);
        }
        (
            &["vote.band_low", "rollout.group_size"],
            format!("{seen}: they agree less than vote.band_low; lower it, or ask easier questions"),
        )
    };
    found.add("dropped", level, keys, text);
}

/// Whether the band leaves enough groups to train on. It is meant to drop some, but not nearly all or a growing share.
fn leaves_enough(points: &[Point], recent: &[Point], dropped: f64) -> bool {
    let mut starts = (1..points.len()).filter_map(|n| points.get(..n));
    let start = starts.find(|start| groups(start) >= ENOUGH).unwrap_or(points);
    // Being dropped is a Bernoulli variable, so its standard deviation is at most 0.5.
    let error = 0.5 * (1.0 / groups(start).max(1.0) + 1.0 / groups(recent).max(1.0)).sqrt();
    dropped < 0.9 && dropped - dropped_shares(start).0 < 0.2f64.max(3.0 * error)
}

/// Returns the share of groups without a reward, and the shares with too few answers, with a tie, and below the band.
fn dropped_shares(steps: &[Point]) -> (f64, [f64; 3]) {
    let of = |get: fn(&Point) -> Option<f64>| share(steps, get).unwrap_or(0.0);
    let causes = [of(|p| p.no_majority), of(|p| p.tie), of(|p| p.below_band)];
    // Rewards that ignore the vote drop no groups, so cap the share at what the learner actually dropped.
    let left_out = of(|p| Some(p.dropped? - p.quarantined.unwrap_or(0.0)));
    (causes.iter().sum::<f64>().min(left_out), causes)
}

/// The rule for groups in which nearly every response has a different answer.
fn scattered(recent: &[Point], c: &RunConfig, found: &mut Reasons) {
    let (Some(agreement), Some(size)) = (mean(recent, |p| p.agreement), mean(recent, Point::group_size)) else {
        return;
    };
    let answered = mean(recent, |p| p.answered).unwrap_or(0.0);
    // Skip groups of two, which are always scattered or unanimous, and runs in which missing answers explain the low
    // agreement.
    if size < 3.0 || answered <= MAX_SHARE {
        return;
    }
    let votes = agreement * size;
    let level = level(Level::Failing, votes <= 1.3 && groups(recent) >= ENOUGH, votes <= 1.6);
    if level.is_some() {
        found.0.retain(|r| r.rule != "dropped");
    }
    let seen = format!(
        "nearly every response in a group has a different answer (agreement {}, 1 of {size:.0} is {}), so no majority \
         means anything",
        percent(agreement),
        percent(1.0 / size)
    );
    let (keys, text) = with_observation(&seen, advice::scattered(c));
    found.add("scattered", level, keys, text);
}

/// The rules for votes that are identical from the first step on, across groups or within them.
fn same_answers(points: &[Point], recent: &[Point], c: &RunConfig, found: &mut Reasons) {
    // Use equally long windows at the start and at the end.
    let start = points.get(..recent.len()).unwrap_or(points);
    let enough = groups(recent) >= ENOUGH;
    if let Some((then, now)) = mean(start, |p| p.common_answer).zip(mean(recent, |p| p.common_answer)) {
        // Pseudo-labels that are all made before training follow the data, in which one class may be nearly all.
        let always = then >= 0.8 && now >= NEARLY_ALL && !(c.pools() && c.teacher.every == 0);
        let text = format!(
            "{} of the groups vote for the same answer{}: it is rewarded whatever the question. Unless that class \
             really is so common, are images and questions those you meant (data.question_column, data.image_column)?",
            percent(now),
            if then >= 0.8 { " since the start" } else { "" }
        );
        let level = level(Level::Failing, enough && always, enough && now >= 0.8);
        if !found.has("one_answer") {
            found.add("one_answer", level, &["data.question_column", "data.image_column", "model.path"], text);
        }
    }
    if let Some((then, now)) = share(start, |p| p.unanimous).zip(share(recent, |p| p.unanimous)) {
        let always = then >= NEARLY_ALL && enough;
        let text = match always {
            true => format!(
                "{} of the groups have been unanimous since the start: there is nothing to learn; raise \
                 rollout.temperature, or ask harder questions",
                percent(now)
            ),
            false => format!("{} of the groups are unanimous: there is little left to learn from", percent(now)),
        };
        let level = level(Level::Failing, now >= NEARLY_ALL && always, now >= NEARLY_ALL);
        found.add("unanimous", level, &["rollout.temperature", "data.train"], text);
    }
}

/// The rule for steps in which no group had different rewards, if no other rule explains it.
fn nothing_learned(points: &[Point], recent: &[Point], c: &RunConfig, found: &mut Reasons) {
    // Return before scanning the whole run if possible, since the sentinel calls this after every step.
    if groups(recent) < ENOUGH || sum(recent, |p| p.used) != Some(0.0) {
        return;
    }
    let ever = sum(points, |p| p.used).unwrap_or(0.0);
    let level = if ever == 0.0 { Level::Failing } else { Level::Watch };
    let causes = ["missing", "dropped", "scattered", "unanimous", "set_aside"];
    if found.0.iter().any(|reason| causes.contains(&reason.rule) && reason.level >= level) {
        return;
    }
    let last = match recent.len() {
        1 => "last step".to_owned(),
        n => format!("last {n} steps"),
    };
    let seen = format!("no group of the {last} had different rewards, so nothing was learned");
    let (keys, text) = with_observation(&seen, advice::no_signal(c));
    found.add("nothing_learned", Some(level), keys, text);
}

fn noise(recent: &[Point], found: &mut Reasons) {
    let Some(entropy) = mean(recent, |p| p.entropy) else { return };
    let text = format!(
        "the policy's tokens have {entropy:.1} nats of entropy, as random text has: are the weights at model.path \
         intact, and rollout.temperature right?"
    );
    let level = level(Level::Failing, entropy > 5.0, entropy > 3.0);
    found.add("noise", level, &["model.path", "rollout.temperature"], text);
}

fn mismatch(recent: &[Point], found: &mut Reasons) {
    let Some(most) = largest(recent, |p| p.mismatch) else { return };
    let groups = sum(recent, |p| p.mismatched).unwrap_or(0.0);
    let text = format!(
        "rollout and learner differ by up to {most:.2} nats on one token ({groups:.0} groups are beyond \
         learner.max_mismatch_nats): the learner's log names the worker; is it the same build, model and precision?"
    );
    let level = level(Level::Failing, most >= ANOTHER_MODEL, groups > 0.0);
    found.add("mismatch", level, &["learner.max_mismatch_nats", "train.precision"], text);
}
