//! Digests of settings that stay the same from one release to the next, for the results that are stored under them.

use super::younger::YOUNGER;
use quorum_core::config::{OnTrip, RunConfig, keep_decisive_settings};
use serde::{Serialize, Serializer};
use serde_json::Value as Json;

/// A key that no longer exists, with the values under which a release may have put it into a digest.
struct DigestedKey {
    section: &'static str,
    name: &'static str,
    /// The key that it followed.
    neighbour: &'static str,
    /// In JSON. With any other value, it was left out.
    values: &'static [&'static str],
}

const DIGESTED: [DigestedKey; 5] = [
    DigestedKey { section: "data", name: "rules", neighbour: "max_record_bytes", values: &["2"] },
    DigestedKey { section: "vote", name: "rules", neighbour: "notation", values: &["2"] },
    DigestedKey { section: "pool", name: "rules", neighbour: "keep", values: &["2", "3", "4", "5", "6"] },
    DigestedKey { section: "rollout", name: "repeats", neighbour: "blind_share", values: &["false"] },
    DigestedKey { section: "learner", name: "share_prefixes", neighbour: "max_mismatch_nats", values: &["true"] },
];

impl DigestedKey {
    fn insert(&self, mut settings: Json, value: &str) -> Json {
        if let Some(keys) = settings[self.section].as_object_mut() {
            let before = keys.keys().take_while(|key| *key != self.neighbour).count();
            keys.shift_insert(before + 1, self.name.to_owned(), value.parse().unwrap_or_default());
        }
        settings
    }
}

/// The digest under which a result of these settings is stored: the first for which `is_used` holds, among those that
/// any release gave them, or else the one for a new result.
pub fn choose_digest(config: &RunConfig, is_used: impl Fn(&str) -> bool) -> String {
    let today = list_digested_settings(config);
    let mut variants = vec![today.clone()];
    for key in &DIGESTED {
        for settings in variants.clone() {
            variants.extend(key.values.iter().map(|value| key.insert(settings.clone(), value)));
        }
    }
    let used = variants.into_iter().map(hash_settings).find(|digest| is_used(digest));
    used.unwrap_or_else(|| hash_settings(today))
}

fn list_digested_settings(config: &RunConfig) -> Json {
    let mut decisive = keep_decisive_settings(config);
    // These keys have no effect on a result, but their defaults have changed.
    decisive.cluster.lease_seconds = 120.0;
    decisive.cluster.step_seconds = 1800.0;
    decisive.checkpoint.keep_best = false;
    decisive.sentinel.on_trip = OnTrip::Note;
    decisive.sentinel.drift = false;
    // The text keeps each f32 as short as it is.
    let text = serde_json::to_string(&decisive).unwrap_or_default();
    serde_json::from_str(&text).unwrap_or_default()
}

fn hash_settings(mut settings: Json) -> String {
    for group in YOUNGER {
        if group.iter().all(|(key, legacy)| has_value(&settings, key, legacy)) {
            group.iter().for_each(|(key, _)| remove_key(&mut settings, key));
        }
    }
    let text = serde_json::to_string(&NarrowFloats(&settings)).unwrap_or_default();
    blake3::hash(text.as_bytes()).to_hex().to_string()
}

/// Serialises floats as f32 where the sections do.
/// JSON values hold f64, whose shortest form can differ from that of f32 (`1e-6`, `0.000001`).
struct NarrowFloats<'a>(&'a Json);

impl Serialize for NarrowFloats<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Json::Object(map) => to.collect_map(map.iter().map(|(key, value)| (key, NarrowFloats(value)))),
            Json::Array(items) => to.collect_seq(items.iter().map(NarrowFloats)),
            Json::Number(n) => match n.as_f64().filter(|_| n.is_f64()) {
                Some(wide) if wide.to_string() == (wide as f32).to_string() => to.serialize_f32(wide as f32),
                _ => n.serialize(to),
            },
            other => other.serialize(to),
        }
    }
}

fn has_value(settings: &Json, key: &str, toml_text: &str) -> bool {
    let found = key.split('.').try_fold(settings, |section, part| section.get(part));
    let expected = toml_text.parse::<toml::Value>().ok().and_then(|value| serde_json::to_value(value).ok());
    found == expected.as_ref()
}

/// Removes a dotted key, and its section too if that has no other.
fn remove_key(settings: &mut Json, key: &str) {
    let Some(keys) = settings.as_object_mut() else { return };
    let Some((section, rest)) = key.split_once('.') else {
        keys.shift_remove(key);
        return;
    };
    let Some(inner) = keys.get_mut(section) else { return };
    remove_key(inner, rest);
    if inner.as_object().is_some_and(serde_json::Map::is_empty) {
        keys.shift_remove(section);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_configuration_keeps_its_digest() {
        let first = super::super::LOADER.parse_resolved(include_str!("first-defaults.toml"), "the first").unwrap();
        assert!(choose_digest(&first, |_| false).starts_with("2fdead8d6b41a2a0"));
    }

    /// If a default of the bundled runs changes, pin its old value in assets/recipes/digits-grpo.toml.
    #[test]
    fn settings_keep_the_digests_that_releases_gave_them() {
        for (settings, recorded) in [
            ("model.path=M data.train=D", "5b20479538ec8fd4"),
            (
                "preset=digits-grpo optim.learning_rate=1e-6 objective.epsilon_high=0.28 optim.beta2=0.95 \
                 vote.min_answered=0.3",
                "af384674fc8b6ece",
            ),
            (
                "preset=digits-grpo data.min_pixels=3136 data.max_pixels=262144 data.preset=geometry3k \
                 train.lora.rank=16",
                "35f3aeebf7ec7d5c",
            ),
            (
                "preset=digits-grpo learner.ranks=2 learner.max_mismatch_nats=0.5 run.epochs=2.5 \
                 run.mirror=s3://b/p",
                "3c4d7fa304456ff7",
            ),
            ("preset=digits-grpo", "64703e13bdaf73f1"),
            ("preset=digits", "8f6caa2b7337bc63"),
            ("preset=digits-mm-upt", "f3b996d5cf9ccf31"),
            ("model.path=M data.train=D recipe=adapt", "0e126cddb3409b7a"),
        ] {
            let settings = Vec::from_iter(settings.split_whitespace().map(str::to_owned));
            let config = quorum_core::config::load(None, &settings).unwrap();
            assert!(
                choose_digest(&config, |digest| digest.starts_with(recorded)).starts_with(recorded),
                "{settings:?}"
            );
        }
    }
}
