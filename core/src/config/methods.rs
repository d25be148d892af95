//! Named methods (`--recipe NAME`): settings that apply to any model and data.
//! Each is a small file in assets/recipes/methods.

use super::error::ConfigError;
use super::overlay::Overlay;
use super::{ObjectiveKind, merge};
use std::sync::LazyLock;
use toml::Value;

struct Method {
    name: &'static str,
    /// The preset to use if no model or data is given.
    preset: &'static str,
    /// Its settings, as TOML.
    text: &'static str,
}

macro_rules! methods {
    ($($name:literal on $preset:literal),* $(,)?) => {
        [$(Method {
            name: $name,
            preset: $preset,
            text: include_str!(concat!("../../../assets/recipes/methods/", $name, ".toml")),
        }),*]
    };
}

const METHODS: [Method; 21] = methods![
    "mm_upt" on "digits-grpo",
    "mm_upt_lora" on "digits-grpo",
    "mm_upt_views" on "digits-grpo",
    "mm_upt_choices" on "digits-grpo",
    "adapt" on "digits",
    "ensemble" on "digits",
    "ensemble_replay" on "digits",
    "ensemble_fields" on "digits",
    "grpo" on "digits-grpo",
    "sft" on "digits",
    "rejection_sampling" on "digits",
    "lmsi" on "digits",
    "ttrl" on "digits-grpo",
    "scrl" on "digits-grpo",
    "evol_rl" on "digits-grpo",
    "co_rewarding" on "digits-grpo",
    "scpo" on "digits-grpo",
    "srlm" on "digits-grpo",
    "stic" on "digits-grpo",
    "genixer" on "digits",
    "distillation" on "digits-grpo",
];

/// Name and summary of every method.
pub fn methods() -> impl Iterator<Item = (&'static str, &'static str)> {
    static SUMMARIES: LazyLock<Vec<String>> =
        LazyLock::new(|| METHODS.iter().map(|method| read_summary(method.text)).collect());
    METHODS.iter().zip(&*SUMMARIES).map(|(method, summary)| (method.name, summary.as_str()))
}

/// A method's settings, as written after `--set`. It has none if there is no such method.
pub fn list_method_settings(name: &str) -> Vec<String> {
    let text = METHODS.iter().find(|method| method.name == name).map_or("", |method| method.text);
    let table = text.parse().unwrap_or_default();
    let mut keys = Vec::new();
    merge::flatten(&table, "", &mut keys);
    keys.iter().filter_map(|key| Some(format!("{key}={}", merge::at(&table, key)?))).collect()
}

/// The first paragraph of a recipe's opening comment, on one line.
fn read_summary(recipe: &str) -> String {
    let lines: Vec<&str> = recipe.lines().map_while(|line| line.strip_prefix("# ")).collect();
    lines.join(" ")
}

/// Inserts the settings of the last requested method (`recipe = NAME`) just below the source that requested it, and
/// returns its name and preset. If none is requested, voters imply one, at a lower priority than every source.
pub(super) fn apply(overlays: &mut Vec<Overlay>) -> Result<Option<(&'static str, &'static str)>, ConfigError> {
    let mut requested = None;
    for (at, overlay) in overlays.iter_mut().enumerate() {
        requested = overlay.table.remove("recipe").map(|name| (at, name)).or(requested);
    }
    let implied = find_implied(overlays).map(|name| (0, Value::from(name)));
    let Some((at, name)) = requested.or(implied) else { return Ok(None) };
    let name = if let Value::String(name) = name { name } else { name.to_string() };
    let wanted = name.replace('-', "_");
    let Some(Method { name, preset, text }) = METHODS.into_iter().find(|method| method.name == wanted) else {
        let names: Vec<&str> = METHODS.iter().map(|method| method.name).collect();
        let message = format!("there is no recipe `{name}`, only {}", names.join(", "));
        return Err(ConfigError::Value { key: "recipe".into(), message });
    };
    overlays.insert(at, Overlay::parse(text, format!("recipe {name}"))?);
    Ok(Some((name, preset)))
}

/// The method that voters imply. It has replay, unless the user chose an objective that cannot replay.
fn find_implied(overlays: &[Overlay]) -> Option<&'static str> {
    let find_last = |key| overlays.iter().rev().find_map(|overlay| merge::at(&overlay.table, key));
    find_last("teacher.voters")?.as_array().filter(|voters| !voters.is_empty())?;
    let objective = find_last("objective.kind").and_then(|kind| kind.clone().try_into::<ObjectiveKind>().ok());
    Some(if objective.is_some_and(ObjectiveKind::samples) { "ensemble" } else { "ensemble_replay" })
}

#[cfg(test)]
mod tests {
    use super::super::{RunConfig, load};
    use super::*;
    use crate::reward::RewardSource;

    fn with(set: &[&str]) -> RunConfig {
        load(None, &set.iter().map(|s| (*s).to_owned()).collect::<Vec<_>>()).unwrap()
    }

    #[test]
    fn every_method_is_a_run_on_ones_own_data_and_on_the_bundled() {
        assert_eq!(methods().count(), METHODS.len());
        for (name, summary) in methods() {
            let setting = format!("recipe={name}");
            let own = ["model.path=m", "data.train=d", "data.train_labels=l", &setting];
            let own = with(&own);
            let bundled = with(&["data.train_labels=l", &setting]);
            assert_eq!((own.objective.kind, own.rollout.reward), (bundled.objective.kind, bundled.rollout.reward));
            assert!(summary.contains(':'), "{name}: {summary}");
            assert_eq!(bundled.model.path, "assets/model", "{name}: {summary}");
        }
    }

    #[test]
    fn adapt_implies_short_answers_and_no_tiles() {
        let own = ["model.path=m", "data.train=d", "recipe=adapt"];
        assert_eq!(with(&own), with(&[&own[..], &super::super::SHORT_ANSWERS, &["data.tiles=false"]].concat()));
    }

    #[test]
    fn the_recipe_for_multiple_choice_has_the_settings_of_its_benchmark() {
        let own = ["model.path=m", "data.train=d"];
        let benchmark = [
            "recipe=mm_upt_views",
            "run.epochs=1",
            "objective.skip_flat_groups=true",
            "optim.learning_rate=2e-4",
            "teacher.samples=60",
            "teacher.temperature=0.7",
            "view.count=1",
            "view.rotate_options=true",
        ];
        let mut measured = with(&[&own[..], &benchmark].concat());
        let recipe = with(&[&own[..], &["recipe=mm_upt_choices"]].concat());
        // The image has only its original view, so these settings have no effect.
        measured.view.rotate = recipe.view.rotate;
        measured.view.crop = recipe.view.crop;
        measured.view.fixed = recipe.view.fixed;
        assert_eq!(recipe, measured);
    }

    #[test]
    fn what_stands_beside_a_method_is_stronger() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("own.toml");
        std::fs::write(
            &file,
            "recipe = \"ttrl\"\n[model]\npath = \"m\"\n[data]\ntrain = \"d\"\n[rollout]\ntrain_size = 8\n",
        )
        .unwrap();
        let ttrl = load(Some(&file), &[]).unwrap();
        assert_eq!((ttrl.rollout.group_size, ttrl.rollout.train_size), (64, 8));
        let other = load(Some(&file), &["recipe=lmsi".into(), "teacher.samples=5".into()]).unwrap();
        assert_eq!((other.objective.kind, other.teacher.samples), (ObjectiveKind::Imitation, 5));
        assert_eq!(
            (other.rollout.reward, other.rollout.group_size),
            (RewardSource::Majority, 10),
            "one method at a time"
        );
        let unknown = load(Some(&file), &["recipe=magic".into()]).unwrap_err().to_string();
        assert!(unknown.contains("`magic`") && unknown.contains("lmsi"), "{unknown}");
    }
}
