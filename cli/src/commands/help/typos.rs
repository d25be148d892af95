//! Names the right form of an argument that other tools would take.

use crate::runs::stored::is_run;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use quorum_core::config::{alias, sections};
use quorum_core::shell;
use std::path::Path;

/// Other tools' flags, and what Quorum takes for them.
const OTHER_NAMES: [(&str, &str); 10] = [
    ("force overwrite", "--continue with `label` or `train`, or choose another name"),
    ("o output output_dir output_file out_dir", "--out DIR for a training run, and --to FILE for other results"),
    ("input images image_dir dataset data_dir folder", "--data PATH"),
    ("classes class_names candidate_labels", "--choices apple,pear"),
    ("lr learning_rate", "--learning-rate RATE with `train`"),
    ("num_train_epochs num_epochs total_epochs", "--epochs N with `train`"),
    ("max_steps num_steps", "--steps N with `train`"),
    ("prompt", "--question TEXT"),
    ("gpu gpus cuda", "--device cuda:0"),
    ("model_name model_name_or_path model_id model_path", "--model MODEL"),
];

/// Replaces the parser's guess at an unknown argument, if a better one is known.
pub(super) fn explain_usage_error(mut error: clap::Error) -> clap::Error {
    let Some(typed) = error.get(ContextKind::InvalidArg).map(ToString::to_string) else { return error };
    let similar = error.get(ContextKind::SuggestedArg).map(ToString::to_string).unwrap_or_default();
    let is_wrong_number = typed.trim_end_matches('s') == similar.trim_end_matches('s');
    if error.kind() != ErrorKind::UnknownArgument || is_wrong_number {
        return error;
    }

    let tip = if typed.starts_with('-') {
        suggest_flag(&typed)
    } else if is_run(typed.as_ref()) {
        Some("to compare two runs, use `quorum compare A B` or `quorum view A B`".to_owned())
    } else {
        suggest_repeating(&typed).or_else(|| suggest_folder(typed.as_ref()))
    };
    if let Some(tip) = tip {
        error.remove(ContextKind::SuggestedArg);
        error.remove(ContextKind::Usage);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

fn suggest_flag(typed: &str) -> Option<String> {
    let name = typed.trim_start_matches('-').replace(['-', '.'], "_");
    if let Some((_, own)) = OTHER_NAMES.iter().find(|(others, _)| others.split(' ').any(|other| other == name)) {
        return Some(format!("use {own}"));
    }

    let mut settings = Vec::new();
    for key in sections().iter().flat_map(|section| &section.keys) {
        let parts = Vec::from_iter(key.name.split('.'));
        if (0..parts.len()).any(|start| parts[start..].join("_") == name) {
            settings.push(format!("--set {}=VALUE", key.name));
        }
    }
    if settings.is_empty() {
        let other = alias(&name).next()?;
        let remark = if other.remark.is_empty() { String::new() } else { format!(" ({})", other.remark) };
        settings.push(format!("--set {}=VALUE{remark}", other.key));
    }
    Some(format!("use {}", settings.join(" or ")))
}

/// Recognises a second value of a repeatable flag, as in `--voter a.jsonl b.jsonl`.
fn suggest_repeating(typed: &str) -> Option<String> {
    let words = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
    let before: Vec<String> = words.take_while(|word| word != typed).collect();
    let [.., flag, first] = before.as_slice() else { return None };
    let is_repeatable = ["--voter", "--voter-weight", "--known-labels", "--set"].contains(&flag.as_str());
    is_repeatable
        .then(|| format!("repeat {flag} for each value: {flag} {} {flag} {}", shell::word(first), shell::word(typed)))
}

/// A shell turns a pattern such as `photos/*.jpg` into many arguments.
fn suggest_folder(typed: &Path) -> Option<String> {
    let folder = typed.parent().filter(|parent| *parent != Path::new("")).unwrap_or(Path::new("."));
    let table = "or a table whose column `image` lists the files";
    typed.exists().then(|| format!("give the data as one path: the folder {}, {table}", shell::path(folder)))
}
