//! The model card of an exported model: its origin, data, training method and results, and the source of any gain.

mod client;
mod facts;
pub(crate) mod fields;
mod forgetting;
pub(crate) mod licence;
pub(crate) mod lineage;
mod method;
mod pages;
mod recipe;
mod results;
pub(crate) mod text;
mod usage;
mod voters;

pub use facts::{Facts, RowText};
pub use results::sharpening;
pub(crate) use results::{ENOUGH_RETAINED, describe_rounding_loss};

use crate::show::card::lineage::{LABEL_FREE, LineageRun};
use method::describe_method;
use quorum_core::config::{ObjectiveKind, RunConfig};
use quorum_core::text::count;
use quorum_store::record::escape::markdown;
use std::fmt::Write;
use text::{display_name, quote};

/// Renders the card as a README.md with front matter.
pub fn card(config: &RunConfig, facts: &Facts) -> String {
    // Writing to a String cannot fail, so the sections ignore the result of `writeln!`.
    let mut out = String::new();
    let base = name_base(config, facts);
    write_front_matter(&mut out, &base, config, facts);
    write_introduction(&mut out, &base, config, facts);
    write_lineage(&mut out, &base, facts);
    usage::write_section(&mut out, config, facts);
    client::write_section(&mut out, config, facts);
    write_data(&mut out, config, facts);
    if let Some(fusion) = &facts.fusion {
        voters::write_section(&mut out, fusion);
    }
    if let Some(known) = &facts.known_labels {
        voters::write_known_labels(&mut out, known);
    }
    if facts.is_start_model {
        return out;
    }
    results::write_section(&mut out, config, facts);
    if let Some(result) = &facts.forgetting {
        forgetting::write_section(&mut out, result);
    }
    recipe::write_section(&mut out, config, facts);
    write_provenance(&mut out, config, facts);
    write_limits(&mut out, config);
    out
}

/// The model that the first run began with.
fn name_base(config: &RunConfig, facts: &Facts) -> String {
    let known = Some(facts.lineage.base_model.clone()).filter(|name| !name.is_empty());
    known.unwrap_or_else(|| display_name(&config.model.path))
}

fn write_front_matter(out: &mut String, base: &str, config: &RunConfig, facts: &Facts) {
    let task = if facts.images { "image-text-to-text" } else { "text-generation" };
    let library = if facts.adapter {
        "peft"
    } else if facts.served.is_some() {
        "gguf"
    } else {
        "transformers"
    };
    let _ = writeln!(out, "---\nlibrary_name: {library}\npipeline_tag: {task}");
    // The adapter of a later run does not fit the base model.
    if !facts.adapter || facts.lineage.runs.len() < 2 {
        let relation = if facts.adapter { "adapter" } else { "finetune" };
        let _ = writeln!(out, "base_model: {}\nbase_model_relation: {relation}", quote(base).replace('<', "\\u003c"));
    }
    for (key, value) in &facts.licence {
        let _ = writeln!(out, "{key}: {}", quote(value).replace('<', "\\u003c"));
    }
    let _ = writeln!(out, "tags:\n- quorum");
    let has_used_labels = facts.lineage.runs.iter().any(LineageRun::may_have_used_labels);
    let applies = |tag: &&str| !(facts.is_start_model || has_used_labels && *tag == LABEL_FREE);
    for tag in list_method_tags(config).into_iter().filter(applies) {
        let _ = writeln!(out, "- {tag}");
    }
    let _ = writeln!(out, "---\n");
}

pub(crate) fn list_method_tags(config: &RunConfig) -> Vec<&'static str> {
    let kind = config.objective.kind;
    let reward = config.rollout.reward.rule();
    let tags: &[&str] = match kind {
        ObjectiveKind::Sft => &["sft"],
        ObjectiveKind::Imitation if reward.needs_labels => &["sft"],
        ObjectiveKind::Imitation if config.teacher.has_voters() => &["sft", "model-labelled", "label-free"],
        ObjectiveKind::Imitation => &["sft", "self-training", "label-free"],
        ObjectiveKind::Distillation => &["on-policy-distillation", "label-free"],
        ObjectiveKind::Dpo => &["dpo", "label-free"],
        ObjectiveKind::Grpo => &["grpo", "label-free"],
    };
    // Rewards that are not based on a vote may have used labels.
    let is_label_free =
        (reward.by_vote || config.gives_function(quorum_core::config::GroundTruth::Majority) || !kind.uses_rewards())
            && !config.teacher.has_known_labels();
    tags.iter().copied().filter(|tag| *tag != LABEL_FREE || is_label_free).collect()
}

fn write_introduction(out: &mut String, base: &str, config: &RunConfig, facts: &Facts) {
    let base = markdown(base);
    let outcome = &facts.outcome;
    let prompt = if outcome.prompt.is_empty() { String::new() } else { format!("Prompt: {}.\n\n", outcome.prompt) };
    if facts.is_start_model {
        let weights = match facts.lineage.runs.len() {
            0 => "the base model's weights, **untrained**",
            _ => "the weights of the runs below, **not trained any further**",
        };
        let _ = write!(out, "# {base}, with a prompt from Quorum\n\nThese are {weights}.\n\n{prompt}");
        return;
    }
    let _ = writeln!(out, "# {base}, trained with Quorum\n");
    let _ = writeln!(
        out,
        "Result: **{}**: {}.\n\n{prompt}{}\n",
        outcome.heading(),
        outcome.in_brief(),
        describe_method(config, facts.pool_steps)
    );
    if facts.has_open_columns {
        *out += "The reward functions could read further columns of the data, which **may have held labels**.\n\n";
    }
    if facts.lineage.runs.iter().rev().skip(1).any(LineageRun::may_have_used_labels) {
        let _ =
            writeln!(out, "That describes the last run. **An earlier one may have used labels**, as listed below.\n");
    }
    if facts.is_chosen_by_test {
        let _ = writeln!(
            out,
            "**This step was chosen for its accuracy on these same test rows**, so the result is partly luck. Confirm \
             it on other questions.\n"
        );
    }
    if let Some(check) = facts.drift.as_ref().and_then(|drift| drift.find_drift_near(facts.steps)) {
        let _ = writeln!(out, "**Its run drifted:** {}.\n", check.describe());
    }
    let unknown = if facts.licence.is_empty() { " The files of that model did not name its licence." } else { "" };
    let _ = writeln!(
        out,
        "**Licence: the same as the base model's.** This is a derivative of {base}; its licence and terms of use \
         hold, and those of the data below. No further rights are granted.{unknown}\n"
    );
}

/// Lists the runs of a model that more than this run has trained.
fn write_lineage(out: &mut String, base: &str, facts: &Facts) {
    let runs = &facts.lineage.runs;
    if runs.len() <= usize::from(!facts.is_start_model) {
        return;
    }
    let _ = writeln!(
        out,
        "## Runs\n\nThe first of these runs began with {}, and each other with the model of the run before it. Each \
         result is against that run's own start model.\n\n| run | id | data | steps | method | result |\n\
         |---|---|---|---|---|---|",
        markdown(base)
    );
    for run in runs {
        let cells = [&run.name, &run.run_id, &run.data, &run.steps.to_string(), &run.tags.join(", "), &run.outcome];
        let _ = writeln!(out, "| {} |", cells.map(|cell| markdown(cell)).join(" | "));
    }
    if facts.adapter {
        let _ = writeln!(
            out,
            "\n**This adapter does not fit the base model.** `BASE_MODEL` below is the model that the last run began with."
        );
    }
    let _ = writeln!(out);
}

fn write_data(out: &mut String, config: &RunConfig, facts: &Facts) {
    let _ = writeln!(out, "## Data\n\n| | file | rows used | BLAKE3 of the records |\n|---|---|---|---|");
    let train = markdown(&display_name(&config.data.train));
    let _ = writeln!(
        out,
        "| training | {train} | {} | `{}` |",
        or_unknown(&facts.train_rows),
        or_unknown(&facts.data_train)
    );
    if !facts.data_test.is_empty() {
        let test = markdown(&display_name(&config.data.test));
        let _ = writeln!(
            out,
            "| {} | {test} | {} | `{}` |",
            if facts.trained_test_rows == 0 { "held out" } else { "test" },
            or_unknown(&facts.test_rows),
            or_unknown(&facts.data_test)
        );
    }
    if facts.skipped > 0 {
        let _ = writeln!(out, "\nSkipped as unreadable or too long: {}.", count(facts.skipped, "further row"));
    }
    let _ = writeln!(out);
}

fn write_provenance(out: &mut String, config: &RunConfig, facts: &Facts) {
    let _ = writeln!(out, "## Provenance\n\n| | |\n|---|---|");
    let mut steps = format!("{} of {}", facts.steps, config.run.steps);
    for step in &config.run.extended_from {
        steps += &format!(", extended after step {step}");
    }
    for rollback in &facts.rollbacks {
        let step = rollback.steps.start + 1;
        steps += &format!(", step {step} rolled back to step {} and halved the learning rate", rollback.to);
    }

    let rows = [
        ("weights_sha256 of what was trained, before it was saved", &facts.weights_sha256),
        ("saved as", &facts.dtype),
        ("the same before training", &facts.start_sha256),
        ("start model, BLAKE3 of its files", &facts.model_files),
        ("configuration digest", &facts.config_digest),
        ("steps", &steps),
        ("run", &facts.run_id),
        ("Quorum", &facts.quorum_version),
    ];
    for (name, value) in rows {
        let _ = writeln!(out, "| {name} | `{}` |", or_unknown(value));
    }
    let _ = writeln!(
        out,
        "\nWith Quorum's own engine, the same base model, data, configuration and seed give the same `weights_sha256` \
         on CPUs of one instruction set, with any number of workers.\n"
    );
}

fn write_limits(out: &mut String, config: &RunConfig) {
    let _ = writeln!(out, "## Limits\n");
    if config.teacher.has_voters() {
        let _ = writeln!(
            out,
            "The training signal was the voters' answers, not correctness: the model learns their errors, too, and \
             their licences and terms of use may apply to it. Check it on questions of your own before use."
        );
    } else if config.imitates() && config.rollout.reward.rule().by_vote {
        let _ = writeln!(
            out,
            "The training signal was the model's own pseudo-labels, not correctness: where they are wrong, training \
             reinforces the error. Check it on questions of your own before use."
        );
    } else if config.objective.kind.uses_rewards() && config.rollout.reward.rule().by_vote {
        let _ = writeln!(
            out,
            "The training signal was agreement, not correctness: where the base model's majority is wrong, training \
             reinforces the error, and long training can end in one constant answer. Check it on questions of your own \
             before use."
        );
    }
    let _ = writeln!(
        out,
        "Everything the base model's card says about bias, safety and intended use still holds; nothing was done \
         about either."
    );
}

fn or_unknown(value: &str) -> &str {
    if value.is_empty() { "unknown" } else { value }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_votes::evaluate::{Gain, Gains};

    fn gains(greedy: [f64; 3], mean: f64) -> Gains {
        let gain = |change, low, high| Gain { change, interval: [low, high] };
        let greedy = gain(greedy[0], greedy[1], greedy[2]);
        let sampled = gain(mean, mean - 0.01, mean + 0.01);
        Gains {
            greedy,
            mean: sampled,
            mean_cool: sampled,
            vote: sampled,
            valid: None,
            where_valid: None,
            reward: None,
            in_form: 0.0,
            obstacle: None,
        }
    }

    #[test]
    fn the_card_says_what_was_learned_and_what_was_sharpened() {
        let text = sharpening(&gains([0.02, 0.005, 0.033], 0.25));
        assert!(
            text.contains("25.0 points") && text.contains("23.0 are *sharpening*") && text.contains("learned"),
            "{text}"
        );
        let text = sharpening(&gains([0.005, -0.01, 0.02], 0.1));
        assert!(text.contains("best answer, changed by +0.5 points, which is within noise"), "{text}");
        for mean in [-0.1, 0.005] {
            assert!(sharpening(&gains([0.0, 0.0, 0.0], mean)).contains("no gain to explain"));
        }
    }

    #[test]
    fn names_and_prompts_are_not_markup() {
        use pulldown_cmark::{Event, Parser, Tag};
        let mut config = RunConfig::default();
        let odd = "a`\n```\n<img src=x> [b](c) TOKENS \x1b";
        let data = &mut config.data;
        for text in [&mut config.model.path, &mut data.train, &mut data.suffix, &mut config.template.system] {
            *text = odd.into();
        }
        let text = card(&config, &Facts { row_prefill: RowText::Shared(odd.into()), ..Facts::default() });
        let markup = |event| matches!(event, Event::Html(_) | Event::InlineHtml(_) | Event::Start(Tag::Link { .. }));
        assert!(!Parser::new(text.split_once("\n---\n").unwrap().1).any(markup), "{text}");
        assert!(!text.contains('\x1b') && text.contains("<img src=x> [b](c) TOKENS"), "{text}");
    }

    #[test]
    fn a_card_has_front_matter_recipe_and_digests_and_no_directories() {
        let set = [
            "run.steps=7",
            "optim.weight_decay=0.3",
            "model.path=/srv/secret/tiny-vl",
            "data.train=/srv/secret/train.parquet",
        ];
        let set: Vec<String> = set.iter().map(|s| s.to_string()).collect();
        let config = quorum_core::config::load(None, &set).unwrap();
        let facts = Facts { steps: 7, weights_sha256: "abc".into(), images: true, ..Facts::default() };
        let text = card(&config, &facts);
        for word in [
            "---\nlibrary_name: transformers",
            "base_model: \"tiny-vl\"",
            "image-text-to-text",
            "no label of the training data was used",
            "same as the base model's",
            "No held-out evaluation",
            "`abc`",
            "weight_decay = 0.3\n",
            "| training | train.parquet | unknown |",
            "AutoModelForImageTextToText.from_pretrained(path",
            "vllm serve THIS_DIRECTORY --limit-mm",
            "The chat template adds the run's prompt",
            "7 steps, 0 sampled responses",
        ] {
            assert!(text.contains(word), "{word}:\n{text}");
        }
        let mut templated = config.clone();
        templated.data.template = "Which {{fruit}}?".into();
        assert!(text.contains(r#""QUESTION""#));
        assert!(card(&templated, &facts).contains(r#""IMAGE.png", "Which {fruit}?""#));
        let adapter = card(&config, &Facts { adapter: true, ..facts.clone() });
        assert!(adapter.contains("PeftModel.from_pretrained") && !adapter.contains("vllm"), "{adapter}");
        assert!(adapter.contains("For vLLM, export the whole model"));
        let in_f32 = |has_delta_net| card(&config, &Facts { dtype: "float32".into(), has_delta_net, ..facts.clone() });
        assert!(in_f32(false).contains("--dtype float32 --override-generation-config '{\"temperature\": 0}'"));
        assert!(!in_f32(true).contains("--dtype float32") && in_f32(true).contains("only in 16 bits"));
        let plain = card(&config, &Facts { images: false, ..facts.clone() });
        assert!(plain.contains("AutoTokenizer.from_pretrained") && !plain.contains("AutoProcessor"), "{plain}");
        let code = plain.split("```").nth(1).unwrap();
        assert!(code.contains(&format!("max_new_tokens={},", config.eval_tokens())), "{code}");
        assert!(!code.contains("SUFFIX") && !code.contains("TOKENS"), "{code}");
        assert!(adapter.contains("library_name: peft") && adapter.contains("base_model_relation: adapter"));
        assert!(!text.contains("secret") && !text.contains("[cluster]"), "{text}");
        assert!(!text.contains("[judge]") && !text.contains("group_size"), "defaults are left out: {text}");
        let labelled = ["rollout.reward=ground_truth".to_owned(), "data.train_labels=x".to_owned()];
        let config = quorum_core::config::load(None, &labelled).unwrap();
        let text = card(&config, &facts);
        assert!(text.contains("**used labels**") && !text.contains("label-free"), "{text}");
    }
}
