//! What a path that is no model directory probably is, and what to do about it. Only names are looked at; the messages end in a remedy.

use std::path::Path;

use quorum_core::shell;

/// Names listed of a directory at most; a model has some dozens of files.
const MOST: usize = 10_000;

/// Names in a directory, sorted; none where it cannot be read.
pub(crate) fn names(dir: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten().take(MOST);
    let mut names: Vec<String> = entries.map(|e| e.file_name().to_string_lossy().into_owned()).collect();
    names.sort_unstable();
    names
}

/// Of a path that is no directory: what it is, and the remedy.
pub(crate) fn no_directory(path: &Path) -> String {
    let extension = path.extension().map(|e| e.to_string_lossy().to_lowercase()).unwrap_or_default();
    let whole = "give a directory with config.json, tokenizer.json and *.safetensors";
    if path.exists() {
        let remedy = match extension.as_str() {
            "gguf" => format!("make a model directory of it with `coordinator import {} --to DIR`", shell::path(path)),
            "safetensors" | "json" => "give the directory it lies in".to_owned(),
            "zip" | "gz" | "tgz" | "tar" | "xz" | "zst" => "unpack it and give the directory".to_owned(),
            _ => whole.to_owned(),
        };
        return format!("it is not a directory; {remedy}");
    }
    match hub_name(path) {
        Some(name) => format!(
            "it does not exist; {whole} (for the model of that name on the Hugging Face hub, give hf://{name}, or DIR after `hf download {name} --local-dir DIR`)"
        ),
        None => format!("it does not exist; {whole}"),
    }
}

/// `ORGANISATION/NAME`, if a path that does not exist may have been meant as that: nor does the directory above it.
fn hub_name(path: &Path) -> Option<String> {
    let name = path.file_name()?.to_str()?;
    let above = path.parent()?;
    let organisation = above.file_name()?.to_str()?;
    let plain = |part: &str| {
        part.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
            && part.chars().any(|c| c.is_ascii_alphanumeric())
    };
    (!above.exists() && plain(name) && plain(organisation)).then(|| format!("{organisation}/{name}"))
}

/// The remedy for a directory without config.json.
pub(crate) fn without_config(dir: &Path) -> String {
    let names = names(dir);
    let has = |name: &str| names.iter().any(|n| n == name);
    let ends = |end: &str| names.iter().find(|n| n.ends_with(end));
    if let Some(snapshot) = self::names(&dir.join("snapshots")).first() {
        return format!(
            "it is a cache of the Hugging Face hub; give {}",
            dir.join("snapshots").join(snapshot).display()
        );
    }
    if has("config.resolved.toml") {
        return format!(
            "it is a run of Quorum; make a model of it with `coordinator export {} --to DIR`",
            shell::path(dir)
        );
    }
    if let Some(file) = ends(".gguf") {
        let file = dir.join(file);
        return format!(
            "make a model directory of the GGUF file with `coordinator import {} --to DIR`",
            shell::path(&file)
        );
    }
    if has("params.json") || ends(".pth").is_some() {
        return "it holds weights in their maker's own format; take the model in Hugging Face's layout".to_owned();
    }
    if names.iter().any(|n| n.starts_with("model_world_size_") || n.starts_with("global_step")) {
        return "it holds a trainer's sharded checkpoint; merge it into Hugging Face's layout first (for verl: python -m verl.model_merger merge)".to_owned();
    }
    match names.iter().find(|n| dir.join(n).join("config.json").is_file()) {
        Some(inner) => format!("give the directory inside it that has one: {}", dir.join(inner).display()),
        None => "give a model directory in Hugging Face's layout".to_owned(),
    }
}

/// The remedy for a directory without `model.safetensors` and index.
pub(crate) fn without_weights(dir: &Path) -> String {
    let names = names(dir);
    let any = |test: &dyn Fn(&str) -> bool| names.iter().find(|n| test(n)).cloned();
    if let Some(shard) = any(&|n| n.ends_with(".safetensors") && n.contains("-of-")) {
        return format!("it holds {shard}, but no model.safetensors.index.json; copy the index and all shards");
    }
    let pickled = [".bin", ".pt", ".pth", ".h5", ".msgpack", ".ckpt"];
    if let Some(file) = any(&|n| pickled.iter().any(|end| n.ends_with(end)) && n != "training_args.bin") {
        return format!(
            "only safetensors are read, so convert {file} first: in Python, from_pretrained(DIR).save_pretrained(NEW_DIR) writes them"
        );
    }
    if let Some(other) = any(&|n| n.ends_with(".safetensors") && !n.starts_with("adapter")) {
        return format!("it holds {other}; if that is the whole model, name it model.safetensors");
    }
    if let Some(file) = any(&|n| n.ends_with(".gguf")) {
        return format!(
            "make a model directory of the GGUF file with `coordinator import {} --to DIR`",
            dir.join(file).display()
        );
    }
    "give a directory with model.safetensors, or with model.safetensors.index.json and its shards".to_owned()
}

/// What to do with an adapter of the PEFT package that was given as a model; `None` if `dir` is none.
pub(crate) fn adapter(dir: &Path) -> Option<String> {
    let bytes = std::fs::read(dir.join("adapter_config.json")).ok()?;
    let base = serde_json::from_slice::<serde_json::Value>(&bytes).ok();
    let base = base.as_ref().and_then(|j| j.get("base_model_name_or_path")).and_then(|v| v.as_str());
    let of = base.map(|b| format!(" of {b}")).unwrap_or_default();
    let start = base.unwrap_or("BASE_MODEL");
    let merge = format!(
        "merge it into its base model in Python: PeftModel.from_pretrained(MODEL.from_pretrained({start:?}), DIR).merge_and_unload().save_pretrained(NEW_DIR), \
         copy tokenizer and processor files there, and give NEW_DIR"
    );
    let whole = dir.join("config.json").is_file()
        && names(dir).iter().any(|n| n.starts_with("model") && n.ends_with(".safetensors"));
    let also =
        if whole { "; if its model.safetensors already is the merged model, remove adapter_config.json" } else { "" };
    Some(format!("it is an adapter{of}, not a whole model; {merge}{also}"))
}
