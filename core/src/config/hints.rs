//! What an unknown key or section most likely means. No hint is better than a wrong one.

use super::aliases::{Alias, alias};
use super::foreign;
use super::merge::flatten;
use super::overlay::MAX_KEY_BYTES;
use strsim::levenshtein as distance;
use toml::Table;

/// The end of the message about an unknown key. `root` holds all defaults.
pub(super) fn suggest_key(path: &str, root: &Table) -> String {
    if path.len() > MAX_KEY_BYTES {
        return String::new();
    }
    if let Some(known) = alias(path).next() {
        return format!("; {}", describe_alias(known));
    }
    if let Some(why) = foreign::explain_unmapped(path) {
        return format!("; {why}");
    }
    let mut keys = Vec::new();
    flatten(root, "", &mut keys);
    let leaf = path.rsplit('.').next().unwrap_or(path);
    let score = |key: &String| {
        let tail = key.rsplit('.').next().unwrap_or(key);
        distance(key, path).min(distance(tail, leaf) + 1)
    };
    match keys.iter().min_by_key(|k| score(k)) {
        Some(best) if score(best) <= 1 + leaf.len() / 2 => format!("; did you mean `{best}`?"),
        _ => format!("; sections are {}", root.keys().cloned().collect::<Vec<_>>().join(", ")),
    }
}

fn describe_alias(known: &Alias) -> String {
    let owner =
        if known.system.is_empty() { String::new() } else { format!("{}'s ", known.system.replace(", ", "'s and ")) };
    let remark = if known.remark.is_empty() { String::new() } else { format!(" ({})", known.remark) };
    format!("{owner}{} is `{}` here{remark}", known.name, known.key)
}

/// Suggests the intended section if `path` looks like a misspelling of one.
pub(super) fn suggest_section(path: &str, root: &Table) -> Option<String> {
    if foreign::is_foreign_section(path) || path.len() > MAX_KEY_BYTES {
        return None;
    }
    let mut keys = Vec::new();
    flatten(root, "", &mut keys);
    let sections = keys.iter().filter_map(|key| key.rsplit_once('.')).map(|(section, _)| section);
    let (off, best) = sections.map(|s| (distance(s, path), s)).min()?;
    (off <= (path.chars().count() / 4).max(1)).then(|| format!("; did you mean `[{best}]`?"))
}

#[cfg(test)]
mod tests {
    use crate::config::{RunConfig, load, to_table};

    #[test]
    fn a_hint_follows_the_whole_path_and_gives_the_conversion() {
        for (setting, hint) in [
            ("worker.rollout.temperature=1.0", "is `rollout.temperature` here"),
            ("worker.actor.global_batch_size=128", "gradient_batches = prompts_per_step / this size"),
            ("worker.rollout.val_override_config.n=16", "is `eval.samples` here"),
            ("worker.rollout.val_override_config.top_p=0.9", "no counterpart"),
            ("worker.actor.loss_type=gspo_token", "is `objective.ratio` here"),
            ("worker.reward.score_function=score.py:compute_score", "--reward"),
            ("worker.rollout.gpu_memory_utilization=0.5", "no effect on the result"),
            ("worker.actor.invented=1", "no counterpart"),
            ("eval.top_p=0.95", "no counterpart"),
            ("rollout.repetition_penalty=1.05", "no counterpart"),
            ("trainer.total_episodes=15", "is `run.epochs` here"),
            ("algorithm.disable_kl=True", "objective.beta = 0"),
            ("trainer.logger=wandb", "--report-to"),
            ("rollout.n=4", "is `rollout.group_size` here"),
            ("num_generations=4", "TRL's num_generations is `rollout.group_size` here"),
        ] {
            let (key, _) = setting.split_once('=').unwrap();
            let message = super::suggest_key(key, &to_table(&RunConfig::default()).unwrap());
            assert!(message.contains(hint), "{setting}: {message}");
        }
    }

    #[test]
    fn python_s_booleans_and_minus_one_are_read() {
        let config = load(None, &["train.checkpointing=True".to_owned(), "eval.every=-1".to_owned()]).unwrap();
        assert!(config.train.checkpointing);
        assert_eq!(config.eval.every, 0);
    }
}
