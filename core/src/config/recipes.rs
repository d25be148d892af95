//! Complete bundled recipes (`--preset NAME`): a model, data and matching settings.
//! They never apply implicitly to another model or data set.

use super::error::ConfigError;
use super::overlay::Overlay;
use toml::Value;

/// Name of the recipe that runs if no model, data or file is given.
pub const BUNDLED: &str = "digits-mm-upt";

/// Each recipe's name and settings: model, data, and every key that differs from the method's defaults.
const RECIPES: [(&str, &str); 4] = [
    ("digits", include_str!("../../../assets/recipes/digits.toml")),
    (BUNDLED, include_str!("../../../assets/recipes/digits-mm-upt.toml")),
    ("digits-grpo", include_str!("../../../assets/recipes/digits-grpo.toml")),
    ("digits-taught", include_str!("../../../assets/recipes/digits-taught.toml")),
];

/// Removes `preset = NAME` from the overlays (lowest priority first) and returns the requested recipe. If none is
/// requested and no file, model or data is given, returns the method's preset `fitting`, or else the bundled recipe.
pub(super) fn chosen(
    overlays: &mut [Overlay],
    file: bool,
    fitting: Option<&'static str>,
) -> Result<Option<&'static str>, ConfigError> {
    let requested = overlays.iter_mut().filter_map(|o| o.table.remove("preset")).last();
    let is_set = |key: (&str, &str)| overlays.iter().any(|o| o.table.get(key.0).and_then(|t| t.get(key.1)).is_some());
    match requested {
        Some(Value::String(name)) => known(&name).map(Some),
        Some(other) => known(&other.to_string()).map(Some),
        None if file || is_set(("model", "path")) || is_set(("data", "train")) => Ok(None),
        None => Ok(fitting.or(Some(BUNDLED))),
    }
}

/// The recipe as the lowest-priority overlay.
pub(super) fn overlay(name: &str) -> Result<Overlay, ConfigError> {
    let text = RECIPES.iter().find(|(n, _)| *n == name).map_or("", |(_, text)| text);
    Overlay::parse(text, format!("preset {name}"))
}

/// The startup message of a run that uses this recipe.
pub fn preset_message(recipe: &str) -> String {
    match recipe {
        "digits" => {
            format!(
                "preset {recipe}: self-training on the bundled model and data; for MM-UPT, use --preset digits-mm-upt"
            )
        }
        other => format!("preset {other}"),
    }
}

fn known(name: &str) -> Result<&'static str, ConfigError> {
    if let Some((known, _)) = RECIPES.iter().find(|(n, _)| *n == name.replace('_', "-")) {
        return Ok(known);
    }
    let names: Vec<&str> = RECIPES.iter().map(|(n, _)| *n).collect();
    let layout = match super::preset_names().contains(&name) {
        true => format!("; `{name}` is a layout of data: --set data.preset={name}"),
        false if super::methods().any(|(method, _)| method == name.replace('-', "_")) => {
            format!("; `{name}` is a method: --recipe {name}")
        }
        false => String::new(),
    };
    let message = format!("there is no preset `{name}`, only {}{layout}", names.join(", "));
    Err(ConfigError::Value { key: "preset".into(), message })
}
