//! Keys added after the first runs. A run that predates a key gets the key's legacy value, and its digest does not
//! change.
//!
//! A new key in a digested section needs an entry here with its legacy value: the one that gives the earlier behaviour,
//! which need not be its default.

use serde::{Serialize, Serializer};
use serde_json::Value as Json;
use toml::{Table, Value};

/// A dotted key and its legacy value, in TOML.
type Younger = (&'static str, &'static str);

/// Groups of keys that were added together. A group is omitted from the digest if all its keys have their legacy
/// values.
const YOUNGER: &[&[Younger]] = &[
    &[("run.mirror", "''")],
    &[("run.extended_from", "[]")],
    &[("cluster.tls_client_ca", "''"), ("cluster.tls_member_cert", "''"), ("cluster.tls_member_key", "''")],
    &[("checkpoint.texts_mb", "256")],
    &[("checkpoint.keep_every", "0"), ("checkpoint.keep_best", "false")],
    &[("data.min_pixels", "0")],
    &[("data.max_pixels", "0")],
    &[("learner.ranks", "1"), ("learner.reduction", "'fast'")],
    &[("learner.max_mismatch_nats", "1.0")],
    &[("learner.share_prefixes", "false")],
    &[
        ("cluster.relay_fanout", "4"),
        ("cluster.relay_seconds", "5.0"),
        ("cluster.weight_delta", "false"),
        ("cluster.broadcast_seconds", "20.0"),
    ],
    &[("cluster.tls_revoked", "''"), ("cluster.calls_per_second", "5000")],
    &[("cluster.stall_seconds", "600.0"), ("cluster.preempt_seconds", "90.0")],
    &[("cluster.check_memory", "true")],
    &[("rollout.repeats", "true")],
    &[("rollout.truncated", "'as_voted'")],
    &[("rollout.refill", "0")],
    &[("rollout.max_lag", "0")],
    &[("rollout.partial", "false")],
    &[("rollout.blind_share", "0.0")],
    &[("rollout.anchor_share", "0.0")],
    &[("rollout.reward_command", "''"), ("rollout.reward_seconds", "30.0")],
    &[("vote.min_answered", "0.0")],
    &[("vote.gate_all", "false")],
    &[("vote.soft_power", "1.0")],
    &[("vote.margin_share", "0.375"), ("vote.margin_lead", "0.125")],
    &[("vote.extract_command", "''")],
    &[("vote.rules", "1")],
    &[("vote.open_thought", "false")],
    &[("vote.extract.whole", "false")],
    &[
        ("judge.prompt", "''"),
        ("judge.samples", "3"),
        ("judge.points", "5"),
        ("judge.temperature", "0.7"),
        ("judge.max_new_tokens", "512"),
    ],
    &[("objective.kl_estimator", "'k3'")],
    &[("objective.ratio", "'token'")],
    &[("objective.baseline", "'mean'")],
    &[("objective.clip", "'ratio'")],
    &[("objective.teacher_rate", "0.0")],
    &[("objective.entropy_bonus", "0.0")],
    &[("objective.correction", "'none'"), ("objective.correction_cap", "2.0"), ("objective.correction_floor", "0.0")],
    &[("objective.label_smoothing", "0.0"), ("objective.sft_weight", "0.0")],
    &[("objective.negative_below", "0.0")],
    &[("objective.blind_weight", "1.0")],
    &[("view.ramp_steps", "0")],
    &[("data.paraphrases", "[]")],
    &[("rollout.overlong_buffer", "0")],
    &[("eval.max_new_tokens", "0")],
    &[("train.micro_batch_tokens", "0")],
    &[("run.epochs", "0.0")],
    &[
        ("teacher.samples", "0"),
        ("teacher.every", "0"),
        ("teacher.temperature", "0.7"),
        ("teacher.views", "1"),
        ("teacher.view_strength", "1.0"),
    ],
    &[("teacher.run", "''")],
    &[("teacher.rate", "1.0"), ("teacher.final_rate", "0.0")],
    &[("sentinel.on_trip", "'note'"), ("sentinel.patience", "5")],
    &[("data.answer_lists", "false")],
    &[("data.tiles", "true")],
    &[("data.rules", "1")],
    &[("cache.dir", "''"), ("cache.max_mb", "4096")],
    &[("data.choices", "[]")],
    &[("teacher.scores", "false")],
    &[("eval.scores", "false")],
    &[("pool.prior", "0.0"), ("pool.neighbours", "0"), ("pool.keep", "1.0")],
    &[("learner.backend", "'native'")],
    &[("cluster.colocate", "false")],
    &[("train.lora.projector_rank", "0"), ("train.lora.projector_alpha", "256.0")],
    &[
        ("teacher.voters", "[]"),
        ("teacher.weights", "[]"),
        ("teacher.caption", "'a photo of a {}.'"),
        ("teacher.requests", "4"),
    ],
    &[("pool.rules", "1")],
    &[("data.choice_ids", "[]")],
    &[("teacher.known_labels", "[]")],
    &[("model.int8", "false")],
    &[("teacher.timeout_seconds", "600.0"), ("teacher.extra_body", "''")],
    &[("data.schema", "''")],
    &[("data.max_tiles", "0")],
    &[("teacher.max_new_tokens", "0")],
    &[("replay.share", "0.0"), ("replay.sources", "['own', 'bundled']")],
    &[("forgetting.check", "true"), ("forgetting.questions", "''")],
    &[("data.locale", "''")],
    &[("data.pages", "''"), ("data.split_pages", "false"), ("data.max_pages", "100")],
    &[("view.crop", "true"), ("view.fixed", "false")],
    &[("cluster.hosts", "[]")],
    &[("run.report_to", "[]"), ("run.project", "''"), ("run.name", "''")],
    &[("rollout.reward_functions", "[]"), ("rollout.reward_kwargs", "''"), ("rollout.ground_truth", "'label'")],
    &[("optim.warmup_ratio", "0.0")],
    &[("view.rotate_options", "false")],
    &[("sentinel.drift", "false")],
    &[("data.render_on_demand", "false")],
];

/// Parses a legacy value.
fn before(text: &str) -> Option<Value> {
    format!("v = {text}").parse::<Table>().ok()?.remove("v")
}

/// Fills in the legacy value of every key that a resolved configuration lacks.
pub(super) fn complete(resolved: &mut Table) {
    for (key, text) in YOUNGER.iter().copied().flatten() {
        if let Some(value) = before(text) {
            insert(resolved, key, value);
        }
    }
}

fn insert(table: &mut Table, key: &str, value: Value) {
    match key.split_once('.') {
        None => drop(table.entry(key).or_insert(value)),
        Some((head, rest)) => {
            if let Value::Table(inner) = table.entry(head).or_insert_with(|| Value::Table(Table::new())) {
                insert(inner, rest, value);
            }
        }
    }
}

/// Serialises the configuration without the key groups that have their legacy values. The other keys stay in order.
pub(super) fn without(mut config: Json) -> String {
    for group in YOUNGER {
        if group.iter().all(|(key, text)| unchanged(&config, key, text)) {
            for (key, _) in *group {
                remove(&mut config, key);
            }
        }
    }
    serde_json::to_string(&Digested(&config)).unwrap_or_default()
}

/// Serialises floats as f32 where the sections do.
/// JSON values hold f64, whose shortest form can differ from that of f32 (`1e-6`, `0.000001`).
struct Digested<'a>(&'a Json);

impl Serialize for Digested<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Json::Object(map) => to.collect_map(map.iter().map(|(key, value)| (key, Digested(value)))),
            Json::Array(items) => to.collect_seq(items.iter().map(Digested)),
            Json::Number(n) => match n.as_f64().filter(|_| n.is_f64()) {
                Some(wide) if wide.to_string() == (wide as f32).to_string() => to.serialize_f32(wide as f32),
                _ => n.serialize(to),
            },
            other => other.serialize(to),
        }
    }
}

fn unchanged(config: &Json, key: &str, text: &str) -> bool {
    let now = key.split('.').try_fold(config, |at, part| at.get(part));
    let then = before(text).and_then(|value| serde_json::to_value(value).ok());
    // Numbers are compared as numbers: a float may be written without a fraction.
    now.is_some_and(|now| now.as_f64().zip(then.as_ref().and_then(Json::as_f64)).is_some_and(|(a, b)| a == b))
        || now == then.as_ref()
}

fn remove(config: &mut Json, key: &str) {
    match key.split_once('.') {
        Some((head, rest)) => {
            let Some(inner) = config.get_mut(head) else { return };
            remove(inner, rest);
            // Drop the section too if all its keys were added later.
            if inner.as_object().is_some_and(serde_json::Map::is_empty) {
                remove(config, head);
            }
        }
        None => drop(config.as_object_mut().and_then(|map| map.shift_remove(key))),
    }
}

#[cfg(test)]
mod tests {
    use super::super::{RunConfig, from_toml, to_toml};
    use super::*;

    #[test]
    fn every_key_exists_and_its_value_is_of_its_type() {
        let mut table: Table = to_toml(&RunConfig::default()).unwrap().parse().unwrap();
        let whole = table.clone();
        for (key, text) in YOUNGER.iter().copied().flatten() {
            let default = key.split('.').try_fold(&Value::Table(whole.clone()), |at, part| at.get(part)).cloned();
            assert!(default.is_some_and(|default| default.same_type(&before(text).unwrap())), "{key}");
        }
        complete(&mut table);
        assert_eq!(table, whole, "a key that stands is left alone");
    }

    #[test]
    fn an_older_resolved_configuration_reads_as_runs_did_then() {
        let mut older: Table = to_toml(&RunConfig::default()).unwrap().parse().unwrap();
        for (key, _) in YOUNGER.iter().copied().flatten() {
            let (section, name) = key.rsplit_once('.').unwrap();
            section
                .split('.')
                .try_fold(&mut older, |at, part| at.get_mut(part)?.as_table_mut())
                .and_then(|t| t.remove(name));
        }
        let read = from_toml(&older.to_string(), "resolved").unwrap();
        let mut expected: Table = older.clone();
        complete(&mut expected);
        assert_eq!(read, from_toml(&expected.to_string(), "resolved").unwrap());
    }
}
