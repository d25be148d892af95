//! Repeats this process's command line, for a message that suggests a variant of it.

use quorum_core::shell;

/// The flags whose value goes with them if they are dropped.
const FLAGS_WITH_VALUE: [&str; 4] = ["--model", "--recipe", "--out", "--set"];

/// The command, quoted for a shell. `is_dropped` gets each flag, and for `--set` its key.
pub(crate) fn format_own_command(is_dropped: impl Fn(&str, Option<&str>) -> bool) -> String {
    let mut command = vec!["quorum".to_owned()];
    let mut words = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned());
    while let Some(word) = words.next() {
        if !word.starts_with("--") {
            // Another trainer's override needs no flag.
            let key = word.split_once('=').map(|(key, _)| key);
            if key.is_none() || !is_dropped("--set", key) {
                command.push(shell::word(&word).into_owned());
            }
            continue;
        }
        let (flag, value) = match word.split_once('=') {
            Some((flag, value)) => (flag, Some(value.to_owned())),
            None if FLAGS_WITH_VALUE.contains(&word.as_str()) => (word.as_str(), words.next()),
            None => (word.as_str(), None),
        };
        let key = value.as_deref().filter(|_| flag == "--set").and_then(|setting| setting.split('=').next());
        if is_dropped(flag, key) {
            continue;
        }
        command.push(match value {
            // `shell::word` would take it for a path.
            Some(value) if value.starts_with('-') => format!("{flag}{}", shell::word(&format!("={value}"))),
            Some(value) => format!("{flag} {}", shell::word(&value)),
            None => flag.to_owned(),
        });
    }
    command.join(" ")
}

/// Whether a key names the model, in Quorum or in another trainer.
pub(crate) fn is_model_key(key: &str) -> bool {
    ["model.path", "actor_rollout_ref.model.path", "worker.actor.model.model_path", "model_name_or_path"].contains(&key)
}
