//! Warns of valid settings that are probably unintended for the model and data. Each warning names the key to change.

mod option_orders;
mod origin;
mod pictures;
#[cfg(test)]
mod tests;

use super::sample::some;
use quorum_core::config::{self, AnswerForm, DataSection, GroundTruth, ObjectiveKind, RunConfig};
use quorum_core::objective::Correction;
use quorum_core::reward::RewardSource;
use quorum_data::Dataset;
use quorum_model::Processor;
use std::collections::HashSet;
use std::path::Path;

/// Records looked at, evenly spaced over the data.
const SAMPLE: usize = 64;
/// Tokens below which reasoning step by step is cut off.
const REASONING: u32 = 256;
/// Warn if the response limit exceeds the length of the data's responses by this factor.
const GENEROUS: usize = 8;
/// Answers of a list that are shown, and the number above which it counts as long.
const SHOWN_CHOICES: usize = 12;
const LONG_LIST: usize = 2000;
pub(super) const UNASKED_BOX: &str = "the prompts do not ask for the answer in \\boxed{}, and nothing else is read: unless \
    the model was trained to box its answers, they will be missing; pass --short-answers, or set data.suffix = \
    \"method\", or vote.extract.phrase = true and vote.extract.last_number = true";

/// The model and data that the checks inspect.
#[derive(Clone, Copy)]
pub struct Known<'a> {
    /// Parameters of the whole model.
    pub parameters: u64,
    pub processor: &'a Processor,
    pub train: &'a Dataset,
    pub test: Option<&'a Dataset>,
}

/// Returns one warning per unusual setting.
pub fn unusual(c: &RunConfig, known: &Known<'_>) -> Vec<String> {
    let mut found = Vec::new();
    if !c.objective.kind.needs_responses() {
        let format = two_formats(c, known.train).or_else(|| answer_form(c, known));
        found.extend(format.filter(|_| c.objective.kind.uses_rewards()));
        found.extend(response_limit(c, known));
        found.extend(learning_rate(c, known.parameters));
        found.extend(pictures::turned(c, known.train));
        found.extend(option_orders::check(c, known.train));
    }
    found.extend(without_effect(c));
    found.extend(seen_clearly(c, known));
    found.extend(blind_teacher(c, known));
    found.extend(nothing_to_blank(c, known));
    found.extend(overruled_system(c, known.train));
    if let Some(test) = known.test {
        found.extend(unasked_set(c, test));
        found.extend(origin::differs(known.train, test));
        found.extend(label_form(c, test));
    }
    found
}

/// Warns if a preset is used with a different model or data set.
pub fn misplaced(preset: &str, c: &RunConfig) -> Option<String> {
    let own = config::load(None, &[format!("preset={preset}")]).ok()?;
    let beside = |path| Path::new(path).parent().unwrap_or(Path::new(""));
    let model = Path::new(&c.model.path).ends_with(&own.model.path);
    // Other files in the preset's data directory count as its data.
    let data = beside(&c.data.train).ends_with(beside(&own.data.train));
    let foreign = if model { (!data).then_some(&c.data.train) } else { Some(&c.model.path) };
    foreign.map(|now| {
        format!(
            "preset {preset} is for its own small model and data, and its learning rate ({:e}), its limit of {} \
             tokens and the rest now apply to {now}: remove --preset, and use --recipe to choose a method",
            c.optim.learning_rate, c.rollout.max_new_tokens
        )
    })
}

/// Warns of settings that have no effect given the others.
pub fn without_effect(c: &RunConfig) -> Vec<String> {
    let found = unused_reward_command(c).into_iter().chain(idle(c)).chain(unread(c)).chain(undistilled(c));
    found.chain(uncorrected(c)).chain(ungated(c)).collect()
}

/// Gate and reward settings that never apply.
fn ungated(c: &RunConfig) -> Option<String> {
    let vote = &c.vote;
    let usual = RunConfig::default().vote;
    let reward = c.rollout.reward;
    let margins = (vote.margin_share, vote.margin_lead) != (usual.margin_share, usual.margin_lead);
    let below = c.objective.negative_below;
    let idle = [
        (
            vote.soft_power != usual.soft_power && reward != RewardSource::Soft,
            "vote.soft_power has no effect: it is for rollout.reward = \"soft\"",
        ),
        (
            margins && reward != RewardSource::Margin,
            "vote.margin_share and vote.margin_lead have no effect: they are for rollout.reward = \"margin\"",
        ),
        (
            !c.rollout.reward_functions.is_empty() && reward != RewardSource::Function,
            "rollout.reward_functions has no effect: it is for rollout.reward = \"function\"",
        ),
        (
            c.rollout.ground_truth != GroundTruth::Label
                && reward != RewardSource::Function
                && (reward, c.rollout.ground_truth) != (RewardSource::Majority, GroundTruth::Majority),
            "rollout.ground_truth has no effect: it is for reward functions (--reward)",
        ),
        (
            c.rollout.completion_form != config::CompletionForm::Auto && reward != RewardSource::Function,
            "rollout.completion_form has no effect: it is for reward functions (--reward)",
        ),
        (c.eval.loss && !c.objective.kind.needs_responses(), "eval.loss has no effect: it is for --recipe sft"),
        (
            c.rollout.refill > 0 && c.objective.skip_flat_groups,
            "rollout.refill does not replace flat groups; DAPO's dynamic sampling has no counterpart, so the batch shrinks",
        ),
        (
            below > 0.0 && below <= vote.band_low && c.gates(),
            "objective.negative_below has no effect: vote.band_low drops all groups below it",
        ),
    ];
    idle.into_iter().find_map(|(is, line)| is.then(|| line.to_owned()))
}

/// A system prompt that rows replace with their own.
fn overruled_system(c: &RunConfig, train: &Dataset) -> Option<String> {
    let rows = train
        .records()
        .iter()
        .filter_map(|record| record.system.as_ref())
        .filter(|&own| *own != c.template.system)
        .count();
    (rows > 0 && !c.template.system.is_empty()).then(|| {
        format!("template.system is not used for the {rows} of {} rows that have a system message", train.len())
    })
}

/// A test set that lies wholly beyond the limit on questions.
fn unasked_set(c: &RunConfig, test: &Dataset) -> Option<String> {
    let (asked, rest) = test.records().split_at_checked(c.eval.questions as usize).filter(|_| c.eval.questions > 0)?;
    let asked_sets = HashSet::<_>::from_iter(asked.iter().map(|record| &record.set));
    let set = rest.iter().find(|record| !asked_sets.contains(&record.set))?.set.as_ref()?;
    Some(format!(
        "warning: the test set {set} is not evaluated, because eval.questions = {} takes the first rows of all sets \
         together; set it to 0",
        c.eval.questions
    ))
}

/// Blind votes on data without images.
fn nothing_to_blank(c: &RunConfig, known: &Known<'_>) -> Option<String> {
    (c.rollout.blind_share > 0.0 && known.train.records().iter().all(|r| r.images.is_empty()))
        .then(|| "rollout.blind_share and objective.blind_weight have no effect: no question has an image".into())
}

/// Off-policy samples without importance correction.
fn uncorrected(c: &RunConfig) -> Option<String> {
    let lag = c.rollout.max_lag;
    let kind = c.objective.kind;
    let weighs = c.objective.correction != Correction::None && kind != ObjectiveKind::Dpo;
    (lag > 0 && kind.samples() && !weighs).then(|| {
        format!(
            "rollout.max_lag = {lag}: responses come from older weights, and nothing corrects for that \
             (objective.correction \"truncated\" does, with other objectives than \"dpo\")"
        )
    })
}

/// The account and notes of the training and test data, each prefixed with its key. A note shared by both appears once.
pub fn describe_data(train: Option<&Dataset>, test: Option<&Dataset>) -> Vec<String> {
    let notes = |data: Option<&Dataset>| data.map(|d| [&d.account(), d.notes()].concat()).unwrap_or_default();
    let train = notes(train);
    let test = notes(test);
    let own = test.iter().filter(|note| !train.contains(note)).map(|note| format!("data.test: {note}"));
    train.iter().map(|note| format!("data.train: {note}")).chain(own).collect()
}

/// The list of answers as it was read, and a warning if it is long.
pub fn describe_choices(data: &DataSection) -> Vec<String> {
    let shown = |(at, (names, taught)): (usize, (&Vec<String>, String))| {
        let id = data.choice_ids.get(at).map(|id| format!("id {id:.40}"));
        let asked = (taught != names[0]).then(|| format!("asked as \"{taught:.60}\""));
        let more = if names.len() > 2 { ", …" } else { "" };
        let synonyms = names.get(1).map(|synonym| format!("also {synonym:.60}{more}"));
        let details = id.into_iter().chain(asked).chain(synonyms).reduce(|all, detail| all + "; " + &detail);
        format!("{:.60}{}", names[0], details.map(|details| format!(" ({details})")).unwrap_or_default())
    };
    let all = data.choices.len();
    let first = data.choices.iter().zip(data.taught_names()).take(SHOWN_CHOICES);
    let Some(first) = first.enumerate().map(shown).reduce(|all, one| all + ", " + &one) else { return Vec::new() };
    let more = if all > SHOWN_CHOICES { format!(", and {} more", all - SHOWN_CHOICES) } else { String::new() };
    let long =
        "every answer is scored for every row, so a list this long is slow; list only the answers that may occur";
    let notes = [format!("{all} answers: {first}{more}")].into_iter().chain((all > LONG_LIST).then(|| long.to_owned()));
    notes.map(|note| format!("data.choices: {note}")).collect()
}

/// A reward command that is set but unused.
fn unused_reward_command(c: &RunConfig) -> Option<String> {
    let reward = c.rollout.reward;
    let command = &c.rollout.reward_command;
    (reward != RewardSource::Command && !command.trim().is_empty()).then(|| {
        format!(
            "rollout.reward_command has no effect: rollout.reward is \"{}\"; set it to \"command\"",
            reward.rule().name
        )
    })
}

/// Settings of rollouts in a run without any.
fn idle(c: &RunConfig) -> Option<String> {
    let set = &c.rollout;
    let usual = RunConfig::default().rollout;
    let idle = [
        ("rollout.temperature", c.imitates() && set.temperature != usual.temperature),
        ("rollout.top_p", set.top_p != usual.top_p),
        ("rollout.top_k", set.top_k != usual.top_k),
        ("rollout.train_size", set.train_size != usual.train_size),
        ("rollout.refill", set.refill != usual.refill),
        ("rollout.max_lag", set.max_lag != usual.max_lag),
        ("rollout.blind_share", set.blind_share != usual.blind_share),
        ("objective.entropy_bonus", c.objective.entropy_bonus > 0.0),
    ];
    let idle: Vec<&str> =
        idle.iter().filter(|(_, set)| *set && !c.objective.kind.samples()).map(|(key, _)| *key).collect();
    (!idle.is_empty()).then(|| {
        let instead = if c.imitates() { "only the teacher samples ([teacher])" } else { "nothing is sampled" };
        format!("without effect: {}; with this objective.kind {instead}", idle.join(", "))
    })
}

/// Paraphrases that no augmentation uses.
fn unread(c: &RunConfig) -> Option<String> {
    let augmentations = c.view.count.max(if c.teacher.votes() { c.teacher.views } else { 1 });
    (!c.data.paraphrases.is_empty() && augmentations == 1).then(|| {
        "data.paraphrases has no effect: there is one view, which reads questions as they are; set view.count, e.g. \
         to 4"
            .into()
    })
}

/// Settings that only apply to another objective, such as `objective.beta` with distillation.
fn undistilled(c: &RunConfig) -> Option<String> {
    let o = &c.objective;
    let usual = RunConfig::default().objective;
    if o.distils() {
        return (o.beta != usual.beta && o.beta > 0.0).then(|| {
            "objective.beta has no effect with objective.kind = \"distillation\": the teacher already regularises the \
             policy"
                .into()
        });
    }
    let prefers = o.kind == ObjectiveKind::Dpo;
    if prefers && o.entropy_bonus > 0.0 {
        return Some("objective.entropy_bonus has no effect with objective.kind = \"dpo\"".into());
    }
    let idle = [
        ("teacher_rate", o.teacher_rate > 0.0, "distillation"),
        ("label_smoothing", o.label_smoothing > 0.0 && !prefers, "dpo"),
        ("sft_weight", o.sft_weight > 0.0 && !prefers, "dpo"),
    ];
    let (key, _, kind) = idle.into_iter().find(|(_, set, _)| *set)?;
    Some(format!("objective.{key} has no effect: it is for objective.kind = \"{kind}\""))
}

/// Distillation in which the teacher sees the same input as the policy.
fn blind_teacher(c: &RunConfig, known: &Known<'_>) -> Option<String> {
    let images = some(known.train, SAMPLE).any(|r| !r.images.is_empty());
    (c.objective.distils() && !images && c.data.paraphrases.is_empty()).then(|| {
        "objective.kind = \"distillation\" learns from the difference between views, and text has none: set \
         data.paraphrases, or another objective.kind"
            .into()
    })
}

/// Self-training on original images while the teacher sees augmented ones.
fn seen_clearly(c: &RunConfig, known: &Known<'_>) -> Option<String> {
    let images = some(known.train, SAMPLE).any(|r| !r.images.is_empty());
    (c.imitates() && images && c.view.count == 1 && c.teacher.views > 1).then(|| {
        "the teacher sees augmented images, but training uses the originals: set view.count, e.g. to 8, to train on \
         augmented images too"
            .into()
    })
}

/// Checks that `data.suffix` asks for no other format than the system prompt or the questions do.
fn two_formats(c: &RunConfig, train: &Dataset) -> Option<String> {
    let find_mark = |text: &str| ["\\boxed", "<answer>", "####"].into_iter().find(|mark| text.contains(mark));
    let own = find_mark(&quorum_data::prompt("", &c.data.suffix))?;
    let other_in = |text: &str| find_mark(text).filter(|_| !text.contains(own));
    let in_rows = some(train, SAMPLE).filter_map(|r| other_in(&r.question).or_else(|| other_in(r.system.as_deref()?)));
    let in_rows = Vec::from_iter(in_rows);
    let in_most_rows = in_rows.first().copied().filter(|_| 2 * in_rows.len() > train.len().min(SAMPLE));
    let other = other_in(&c.template.system).or(in_most_rows)?;
    let extraction = if other == "####" && !c.vote.extract.phrase { " and vote.extract.phrase = true" } else { "" };
    Some(format!(
        "the prompt asks for two formats, {other} and, in data.suffix, {own}: set data.suffix = \"\"{extraction}"
    ))
}

/// Checks that the prompts request the answer format that is extracted.
fn answer_form(c: &RunConfig, known: &Known<'_>) -> Option<String> {
    let train = known.train;
    let asks = |text: &str| text.contains("\\boxed") || text.contains("<answer>");
    let suffix = quorum_data::prompt("", &c.data.suffix);
    let by_themselves =
        some(train, SAMPLE).filter(|r| asks(&r.question) || r.system.as_deref().is_some_and(asks)).count();
    let all = train.len().min(SAMPLE);
    let read = &c.vote.extract;
    // A system turn, of the user or of the template, may ask for it as well.
    let around = known.processor.render(&serde_json::json!([{"role": "user", "content": ""}])).unwrap_or_default();
    if asks(&around) || asks(&c.template.system) || c.vote.by_program() || c.rewards_by_program() {
        return None;
    }
    if asks(&suffix) && 2 * by_themselves > all {
        return Some(
            "the questions already say where the answer goes, and data.suffix says it again: set data.suffix = \"\""
                .into(),
        );
    }
    (!asks(&suffix) && 2 * by_themselves < all && !read.phrase && !read.last_number && !read.whole)
        .then(|| UNASKED_BOX.into())
}

/// Checks the response limit against the data's worked responses and the suffix's instructions.
fn response_limit(c: &RunConfig, known: &Known<'_>) -> Option<String> {
    let limit = c.rollout.max_new_tokens;
    let reasons = quorum_data::prompt("", &c.data.suffix).contains("step by step");
    let texts = some(known.train, SAMPLE).filter_map(|r| r.response.as_deref());
    let mut lengths: Vec<usize> = texts.filter_map(|t| Some(known.processor.encode_text(t).ok()?.len())).collect();
    lengths.sort_unstable();
    let usual = lengths.get(lengths.len() * 19 / 20).copied().unwrap_or(0);
    if usual > limit as usize {
        return Some(format!(
            "rollout.max_new_tokens = {limit} is less than the worked responses of the data have ({usual} tokens): \
             truncated responses have no answer; raise it"
        ));
    }
    if limit < REASONING && reasons {
        return Some(format!(
            "data.suffix asks for reasoning step by step, for which rollout.max_new_tokens = {limit} leaves little \
             room: truncated responses have no answer; raise it, or set a data.suffix that asks for the answer alone"
        ));
    }
    (!reasons && usual > 0 && limit >= 4 * REASONING && limit as usize > GENEROUS * usual).then(|| {
        format!(
            "rollout.max_new_tokens = {limit} is {} times what the worked responses of the data have ({usual} \
             tokens): a lower limit saves memory, and time where the model does not stop",
            limit as usize / usual
        )
    })
}

/// Labels that hold more than an answer, so that no response could ever equal them.
fn label_form(c: &RunConfig, test: &Dataset) -> Option<String> {
    if c.data.answer_form != AnswerForm::AsWritten {
        return None;
    }
    let forms = [("####", "after_hashes"), ("</answer>", "tagged"), ("\\boxed{", "boxed")];
    let holding = |mark: &str| {
        some(test, SAMPLE).filter(|r| r.answer.as_ref().is_some_and(|a| a.trim().find(mark) > Some(0))).count()
    };
    let (mark, form) = forms.into_iter().find(|(mark, _)| 2 * holding(mark) > test.len().min(SAMPLE))?;
    Some(format!(
        "the labels of data.test are worked solutions with the answer at `{mark}`: set data.answer_form = \"{form}\""
    ))
}

/// Checks the learning rate against the model's size, or the usual range for adapters.
fn learning_rate(c: &RunConfig, parameters: u64) -> Option<String> {
    let rate = c.optim.learning_rate;
    let size = quorum_store::record::text::millions(parameters);
    let (what, low, high, usual) = match parameters {
        _ if c.train.lora.rank > 0 => ("adapters".to_owned(), 5e-6, 1e-3, "1e-5 to 1e-4"),
        0..100_000_000 => (format!("a model of {size} parameters"), 5e-6, 1e-3, "1e-5 to 1e-4"),
        100_000_000..1_000_000_000 => (format!("a model of {size} parameters"), 5e-7, 5e-5, "1e-6 to 1e-5"),
        _ => (format!("a model of {size} parameters"), 1e-7, 1e-5, "1e-6"),
    };
    let wrong = match rate {
        r if r > 0.0 && r < low => "low",
        r if r > high => "high",
        _ => return None,
    };
    Some(format!("optim.learning_rate = {rate:e} is {wrong} for {what}; typical values are {usual}"))
}
