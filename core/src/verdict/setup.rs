//! Absolute rules: can the run learn at all as it is set up? They hold from the first step on; each names the likely cause and the key to change.
//! What changed since the start is `trend`'s business.

use super::advice::Advice;
use super::point::{Point, groups, largest, mean, share, sum};
use super::{ENOUGH, Level, Reasons, SPREAD, advice, level, percent};
use crate::config::RunConfig;

/// More than this share is "most".
const MOST: f64 = 0.5;
/// Share of groups that is as good as all.
const NEARLY_ALL: f64 = 0.95;
/// Tokens of a response that says nothing: little more than the one that ends it.
const NOTHING_SAID: f64 = 2.0;
/// Differences of log-probs that no rounding explains, nats.
pub const ANOTHER_MODEL: f64 = 10.0;

/// Adds what is wrong with the newest steps (`recent`) of all (`points`) of a run with configuration `c`.
pub(super) fn judge(points: &[Point], recent: &[Point], c: &RunConfig, found: &mut Reasons) {
    no_question(recent, found);
    set_aside(recent, found);
    missing(recent, c, found);
    cut_off(recent, found);
    dropped(points, recent, c, found);
    scattered(recent, c, found);
    same_answers(points, recent, found);
    nothing_learned(points, recent, c, found);
    noise(recent, found);
    mismatch(recent, found);
}

/// What was seen, with what to do.
fn told(seen: &str, (keys, advice): Advice) -> Advice {
    (keys, format!("{seen}: {advice}"))
}

/// Failing where a share is above a half by more than a standard error of these groups, watch where it is above.
fn most(recent: &[Point], share: f64) -> Option<Level> {
    let error = SPREAD / groups(recent).max(1.0).sqrt();
    level(Level::Failing, share - error > MOST, share > MOST)
}

fn no_question(recent: &[Point], found: &mut Reasons) {
    let Some(blank) = mean(recent, |p| p.blank) else { return };
    let text = format!(
        "{} of the prompts contain no question, so there is nothing to agree on; name the column with data.question_column, or ask in data.template",
        percent(blank)
    );
    let keys = &["data.question_column", "data.template"];
    found.add("no_question", level(Level::Failing, blank >= MOST, false), keys, text);
}

fn set_aside(recent: &[Point], found: &mut Reasons) {
    let Some(aside) = sum(recent, |p| p.quarantined) else { return };
    let of = aside / (aside + groups(recent)).max(1.0);
    let text = format!(
        "{} of the prompts could not be answered and were skipped; set-aside.jsonl says why, one line each",
        percent(of)
    );
    found.add("set_aside", level(Level::Failing, aside > 0.0 && of >= MOST, false), &["data.train"], text);
}

fn missing(recent: &[Point], c: &RunConfig, found: &mut Reasons) {
    let Some(missing) = mean(recent, |p| p.answered).map(|a| 1.0 - a) else { return };
    // What was there at the start and went is the trend's.
    if found.0.iter().any(|r| r.rule == "missing" && r.level == Level::Collapsing) {
        return;
    }
    let cut = mean(recent, |p| p.truncated).unwrap_or(0.0);
    let length = mean(recent, |p| p.length);
    let seen = format!("{} of the responses have no answer", percent(missing));
    let (keys, text): Advice = match length {
        _ if cut >= missing / 2.0 => (
            &["rollout.max_new_tokens"],
            format!("{seen}: {} are truncated first; raise rollout.max_new_tokens", percent(cut)),
        ),
        Some(length) if length <= NOTHING_SAID => (
            &["model.path", "template.system", "data.suffix"],
            format!(
                "{seen}: they end after {length:.1} tokens; does the checkpoint at model.path chat, with this template and data.suffix? If it answers in a word, pass --short-answers"
            ),
        ),
        _ => told(&seen, advice::unanswered(c)),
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

/// Groups that pay nobody. Those that too few answers explain are told as `missing`, those without two like answers as `scattered`; groups above
/// the band have agreed.
fn dropped(points: &[Point], recent: &[Point], c: &RunConfig, found: &mut Reasons) {
    let (dropped, [few, tie, below]) = unpaid(recent);
    if found.has("missing") && few >= dropped / 2.0 {
        return;
    }
    let seen = format!("{} of the groups are dropped without a reward", percent(dropped));
    let mut level = most(recent, dropped);
    let (keys, text): Advice = if few >= tie.max(below) {
        told(&seen, advice::too_few(c))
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

/// A band is there to drop groups, and those that it leaves teach: unless hardly any are left, or ever fewer.
fn leaves_enough(points: &[Point], recent: &[Point], dropped: f64) -> bool {
    let mut starts = (1..points.len()).filter_map(|n| points.get(..n));
    let start = starts.find(|start| groups(start) >= ENOUGH).unwrap_or(points);
    // A group is dropped or not: its deviation is a half at most.
    let error = 0.5 * (1.0 / groups(start).max(1.0) + 1.0 / groups(recent).max(1.0)).sqrt();
    dropped < 0.9 && dropped - unpaid(start).0 < 0.2f64.max(3.0 * error)
}

/// The share of the groups that pay nobody, and the shares with too few answers, with a tie, and below the band.
fn unpaid(steps: &[Point]) -> (f64, [f64; 3]) {
    let of = |get: fn(&Point) -> Option<f64>| share(steps, get).unwrap_or(0.0);
    let causes = [of(|p| p.no_majority), of(|p| p.tie), of(|p| p.below_band)];
    // Rewards that no vote decides drop nothing.
    let left_out = of(|p| Some(p.dropped? - p.quarantined.unwrap_or(0.0)));
    (causes.iter().sum::<f64>().min(left_out), causes)
}

/// Every response says something else.
fn scattered(recent: &[Point], c: &RunConfig, found: &mut Reasons) {
    let (Some(agreement), Some(size)) = (mean(recent, |p| p.agreement), mean(recent, Point::group_size)) else {
        return;
    };
    let answered = mean(recent, |p| p.answered).unwrap_or(0.0);
    // In a group of two, any two answers are scattered or unanimous; what is missing is no answer at all.
    if size < 3.0 || answered <= MOST {
        return;
    }
    let votes = agreement * size;
    let level = level(Level::Failing, votes <= 1.3 && groups(recent) >= ENOUGH, votes <= 1.6);
    if level.is_some() {
        found.0.retain(|r| r.rule != "dropped");
    }
    let seen = format!(
        "nearly every response in a group has a different answer (agreement {}, 1 of {size:.0} is {}), so no majority means anything",
        percent(agreement),
        percent(1.0 / size)
    );
    let (keys, text) = told(&seen, advice::scattered(c));
    found.add("scattered", level, keys, text);
}

/// Groups that vote alike from the first step on, each other or within themselves.
fn same_answers(points: &[Point], recent: &[Point], found: &mut Reasons) {
    // As many steps of the start as are looked at now.
    let start = points.get(..recent.len()).unwrap_or(points);
    let enough = groups(recent) >= ENOUGH;
    if let Some((then, now)) = mean(start, |p| p.common_answer).zip(mean(recent, |p| p.common_answer)) {
        let always = then >= 0.8 && now >= NEARLY_ALL;
        let text = format!(
            "{} of the groups vote for the same answer{}: it is rewarded whatever the question; are images and questions those you meant (data.question_column, data.image_column)?",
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
                "{} of the groups have been unanimous since the start: there is nothing to learn; raise rollout.temperature, or ask harder questions",
                percent(now)
            ),
            false => format!("{} of the groups are unanimous: there is little left to learn from", percent(now)),
        };
        let level = level(Level::Failing, now >= NEARLY_ALL && always, now >= NEARLY_ALL);
        found.add("unanimous", level, &["rollout.temperature", "data.train"], text);
    }
}

/// No group had different rewards, whatever the reason.
fn nothing_learned(points: &[Point], recent: &[Point], c: &RunConfig, found: &mut Reasons) {
    let explained = ["missing", "dropped", "scattered", "unanimous", "set_aside"].iter().any(|rule| found.has(rule));
    // Only where it matters is the whole run looked at: the sentinel asks after every step.
    if explained || groups(recent) < ENOUGH || sum(recent, |p| p.used) != Some(0.0) {
        return;
    }
    let ever = sum(points, |p| p.used).unwrap_or(0.0);
    let last = match recent.len() {
        1 => "last step".to_owned(),
        n => format!("last {n} steps"),
    };
    let seen = format!("no group of the {last} had different rewards, so nothing was learned");
    let (keys, text) = told(&seen, advice::unpaid(c));
    found.add("nothing_learned", level(Level::Failing, ever == 0.0, true), keys, text);
}

fn noise(recent: &[Point], found: &mut Reasons) {
    let Some(entropy) = mean(recent, |p| p.entropy) else { return };
    let text = format!(
        "the policy's tokens have {entropy:.1} nats of entropy, as random text has: are the weights at model.path intact, and rollout.temperature right?"
    );
    let level = level(Level::Failing, entropy > 5.0, entropy > 3.0);
    found.add("noise", level, &["model.path", "rollout.temperature"], text);
}

fn mismatch(recent: &[Point], found: &mut Reasons) {
    let Some(most) = largest(recent, |p| p.mismatch) else { return };
    let groups = sum(recent, |p| p.mismatched).unwrap_or(0.0);
    let text = format!(
        "rollout and learner differ by up to {most:.2} nats on one token ({groups:.0} groups are beyond learner.max_mismatch_nats): the learner's log names the worker; is it the same build, model and precision?"
    );
    let level = level(Level::Failing, most >= ANOTHER_MODEL, groups > 0.0);
    found.add("mismatch", level, &["learner.max_mismatch_nats", "train.precision"], text);
}
