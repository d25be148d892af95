//! The model card of an exported model: its origin, data, training method and results, and the source of any gain.

mod facts;
pub(crate) mod fields;
mod forgetting;
mod method;
mod recipe;
pub(crate) mod text;
mod usage;
mod voters;

pub use facts::Facts;

use super::measures::{MEASURES, cell};
use method::method;
use quorum_core::config::{ObjectiveKind, Precision, RunConfig};
use quorum_core::health::rollback::Rollback;
use quorum_core::text::count;
use quorum_labels::evaluate::Gains;
use quorum_store::record::escape::markdown;
use std::fmt::Write;
use text::{display_name, quote};
use usage::usage;

/// README.md with front matter. Writing to a String cannot fail.
pub fn card(config: &RunConfig, facts: &Facts) -> String {
    let mut out = String::new();
    let base = display_name(&config.model.path);
    front_matter(&mut out, &base, config, facts);
    let base = markdown(&base);
    let _ = writeln!(out, "# {base}, trained with Quorum\n");
    let outcome = facts.outcome();
    let _ = writeln!(
        out,
        "Result: **{}**: {}.\n\n{}\n",
        outcome.level,
        outcome.in_brief(),
        method(config, facts.pool_steps)
    );
    let _ = writeln!(
        out,
        "**Licence: the same as the base model's.** This is a derivative of {base}; its licence and terms of use \
         hold, and those of the data below. No further rights are granted.\n"
    );
    usage(&mut out, config, facts);
    fields::section(&mut out, config, facts.served.is_some());
    data(&mut out, config, facts);
    facts.fusion.iter().for_each(|fusion| voters::section(&mut out, fusion));
    facts.known_labels.iter().for_each(|known| voters::known_labels(&mut out, known));
    results(&mut out, config, facts);
    if let Some(result) = &facts.forgetting {
        forgetting::section(&mut out, result);
    }
    recipe::section(&mut out, config, facts);
    provenance(&mut out, config, facts);
    limits(&mut out, config);
    out
}

/// A warning with advice, if rounding to bf16 loses more than a tenth of the update.
pub(crate) fn describe_rounding_loss(config: &RunConfig, facts: &Facts) -> Option<String> {
    let percent = 100.0 * facts.update_kept.filter(|retained| *retained < 0.9)?;
    let advice = match (config.train.lora.rank, config.train.precision) {
        (0, Precision::Bf16) => {
            "as in the run's own evaluations; to keep all of it for further training, export with --dtype f32"
        }
        (0, _) => "so this model may score differently than in the run; export with --dtype f32",
        _ => "so this model may score differently than in the run; export with --dtype f32 or --adapter",
    };
    Some(format!("only {percent:.0} % of the update survives rounding to bf16, {advice}"))
}

fn front_matter(out: &mut String, base: &str, config: &RunConfig, facts: &Facts) {
    let task = if facts.images { "image-text-to-text" } else { "text-generation" };
    let library = match (facts.adapter, &facts.served) {
        (true, _) => "peft",
        (_, Some(_)) => "gguf",
        _ => "transformers",
    };
    let _ = writeln!(
        out,
        "---\nlibrary_name: {library}\npipeline_tag: {task}\nbase_model: {}",
        quote(base).replace('<', "\\u003c")
    );
    let relation = if facts.adapter { "adapter" } else { "finetune" };
    let _ = writeln!(out, "base_model_relation: {relation}\ntags:\n- quorum");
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
    let is_label_free = (reward.by_vote || !kind.uses_rewards()) && !config.teacher.has_known_labels();
    let tags = tags.iter().filter(|tag| **tag != "label-free" || is_label_free);
    tags.for_each(|tag| out.push_str(&format!("- {tag}\n")));
    let _ = writeln!(out, "---\n");
}

fn data(out: &mut String, config: &RunConfig, facts: &Facts) {
    let _ = writeln!(out, "## Data\n\n| | file | rows used | BLAKE3 of the records |\n|---|---|---|---|");
    let train = markdown(&display_name(&config.data.train));
    let _ = writeln!(out, "| training | {train} | {} | `{}` |", known(&facts.train_rows), known(&facts.data_train));
    if !facts.data_test.is_empty() {
        let test = markdown(&display_name(&config.data.test));
        let _ = writeln!(out, "| held out | {test} | {} | `{}` |", known(&facts.test_rows), known(&facts.data_test));
    }
    if facts.set_aside > 0 {
        let _ = writeln!(out, "\nSkipped as unreadable or too long: {}.", count(facts.set_aside, "further record"));
    }
    let _ = writeln!(out);
}

fn results(out: &mut String, config: &RunConfig, facts: &Facts) {
    let _ = writeln!(out, "## Results\n");
    if let Some(loss) = describe_rounding_loss(config, facts) {
        let _ = writeln!(out, "**Warning:** {loss}.\n");
    }
    for outcome in &facts.compared {
        let _ = writeln!(out, "Compared with the base model: **{}**: {}.\n", outcome.level, outcome.in_brief());
    }
    let (Some(before), Some(after)) = (&facts.before, &facts.after) else {
        if facts.compared.is_empty() {
            let _ = writeln!(out, "No held-out evaluation of these weights was made; nothing is claimed.\n");
        }
        return;
    };
    let _ = writeln!(
        out,
        "Accuracy in % on {}, with 95 % intervals over questions, paired for the change. One run with seed {}; other \
         seeds differ.\n",
        count(after.n, "held-out question"),
        config.run.seed
    );
    let _ = writeln!(out, "| | base | this model | change |\n|---|---|---|---|");
    for (name, get, gain) in MEASURES {
        let difference = facts.gain.as_ref().map_or_else(|| "–".to_owned(), |g| gain(g).to_string());
        let _ = writeln!(out, "| {name} | {} | {} | {difference} |", cell(before, get).trim(), cell(after, get).trim());
    }
    for row in fields::rows_by_field(before, after) {
        let _ = writeln!(out, "{}", row.to_markdown());
    }
    let samples = config.eval.samples;
    let t = config.eval.temperature;
    let cool = config.eval.cool_temperature;
    let _ = writeln!(
        out,
        "\n`mean of samples` is the mean of {samples} responses at temperature {t}, `low temperature` at {cool}, \
         `vote` their majority at {t} (a tie is wrong).\n"
    );
    if let Some(gains) = &facts.gain {
        let _ = writeln!(out, "{}\n", sharpening(gains));
    }
    let _ = writeln!(
        out,
        "{:.1} % of the sampled responses hit the length limit ({:.1} % before).\n",
        100.0 * after.truncated,
        100.0 * before.truncated
    );
}

/// Explains how much of the gain is sharpening: sampling more often the answers that the model already preferred.
pub fn sharpening(gains: &Gains) -> String {
    let greedy = 100.0 * gains.greedy.change;
    let mean = 100.0 * gains.mean.change;
    let significant = gains.greedy.interval[0] > 0.0;
    if gains.mean.interval[0] <= 0.0 {
        return format!(
            "**Source of the gain.** The mean of samples changed by {mean:+.1} points, which is within noise: there \
             is no gain to explain."
        );
    }
    let part = (mean - greedy.max(0.0)).max(0.0);
    let learned = match (significant, greedy > 0.0) {
        (true, _) => format!(
            "Greedy decoding, the model's single best answer, gained {greedy:.1} points, which is statistically \
             significant: that part was learned."
        ),
        (false, true) => format!(
            "Greedy decoding, the model's single best answer, changed by {greedy:+.1} points, which is within noise."
        ),
        (false, false) => format!("Greedy decoding, the model's single best answer, changed by {greedy:+.1} points."),
    };
    format!(
        "**Source of the gain.** Of the {mean:.1} points that the mean of samples gained, {part:.1} are *sharpening*: \
         the model samples its less likely answers less often. {learned}"
    )
}

fn provenance(out: &mut String, config: &RunConfig, facts: &Facts) {
    let _ = writeln!(out, "## Provenance\n\n| | |\n|---|---|");
    let extended: String = config.run.extended_from.iter().map(|n| format!(", extended after step {n}")).collect();
    let back = |r: &Rollback| {
        format!(", step {} rolled back to step {} and halved the learning rate", r.steps.start + 1, r.to)
    };
    let back: String = facts.rollbacks.iter().map(back).collect();
    let steps = format!("{} of {}{extended}{back}", facts.steps, config.run.steps);
    let rows = [
        ("weights_sha256 of what was trained, before it was saved", &facts.weights_sha256),
        ("saved as", &facts.dtype),
        ("the same before training", &facts.start_sha256),
        ("base model, BLAKE3 of its files", &facts.model_files),
        ("configuration digest", &facts.config_digest),
        ("steps", &steps),
        ("run", &facts.run_id),
        ("Quorum", &facts.quorum_version),
    ];
    for (name, value) in rows {
        let _ = writeln!(out, "| {name} | `{}` |", known(value));
    }
    let _ = writeln!(
        out,
        "\nWith Quorum's own engine, the same base model, data, configuration and seed give the same `weights_sha256` \
         on CPUs of one instruction set, with any number of workers.\n"
    );
}

fn limits(out: &mut String, config: &RunConfig) {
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

fn known(value: &str) -> &str {
    if value.is_empty() { "unknown" } else { value }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_labels::evaluate::Gain;

    fn gains(greedy: [f64; 3], mean: f64) -> Gains {
        let of = |change, low, high| Gain { change, interval: [low, high] };
        let g = of(greedy[0], greedy[1], greedy[2]);
        let m = of(mean, mean - 0.01, mean + 0.01);
        Gains { greedy: g, mean: m, mean_cool: m, vote: m, valid: None, where_valid: None }
    }

    #[test]
    fn the_card_says_what_was_learned_and_what_was_sharpened() {
        let text = sharpening(&gains([0.02, 0.005, 0.033], 0.25));
        assert!(
            text.contains("25.0 points") && text.contains("23.0 are *sharpening*") && text.contains("learned"),
            "{text}"
        );
        let text = sharpening(&gains([0.005, -0.01, 0.02], 0.1));
        assert!(text.contains("within noise"), "{text}");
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
        let text = card(&config, &Facts { row_system: odd.into(), ..Facts::default() });
        let markup = |event| matches!(event, Event::Html(_) | Event::InlineHtml(_) | Event::Start(Tag::Link { .. }));
        assert!(!Parser::new(text.split_once("\n---\n").unwrap().1).any(markup), "{text}");
        assert!(!text.contains('\x1b') && text.contains(&format!("system = {}", quote(odd))), "{text}");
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
            "rules = ",
            "weight_decay = 0.3\n",
            "| training | train.parquet | unknown |",
            "AutoModelForImageTextToText.from_pretrained(path",
            "vllm serve THIS_DIRECTORY --limit-mm",
            "the results below do not hold",
            "7 steps, 0 sampled responses",
        ] {
            assert!(text.contains(word), "{word}:\n{text}");
        }
        let mut templated = config.clone();
        templated.data.template = "Which {{fruit}}?".into();
        assert!(
            text.contains(r#""QUESTION""#) && card(&templated, &facts).contains(r#""IMAGE.png", "Which {fruit}?""#)
        );
        let adapter = card(&config, &Facts { adapter: true, ..facts.clone() });
        assert!(adapter.contains("PeftModel.from_pretrained") && !adapter.contains("vllm"), "{adapter}");
        let plain = card(&config, &Facts { images: false, ..facts.clone() });
        assert!(plain.contains("AutoTokenizer.from_pretrained") && !plain.contains("AutoProcessor"), "{plain}");
        let code = plain.split("```").nth(1).unwrap();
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
