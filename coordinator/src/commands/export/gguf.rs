//! `export --format gguf`: has llama.cpp's own converter convert an export, and writes a Modelfile for Ollama.

use super::prompt::Pieces;
use super::{Audience, Dtype, ExportOptions, Written, written};
use crate::commands::output;
use crate::commands::scratch::{read_json, unless_stopped};
use crate::show::card::{Facts, card};
use crate::show::print;
use anyhow::{Context, anyhow, ensure};
use clap::ValueEnum;
use quorum_cluster::logging::notify;
use quorum_cluster::process::ask;
use quorum_core::text::count;
use quorum_core::{RunConfig, durable, shell};
use quorum_model::Checkpoint;
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const SCRIPT: &str = "convert_hf_to_gguf.py";
const MODEL: &str = "model.gguf";
const VISION: &str = "mmproj.gguf";
/// For one file of a large model on a slow disk.
const TIMEOUT: Duration = Duration::from_secs(4 * 3600);

pub(super) fn export(options: &ExportOptions) -> anyhow::Result<()> {
    ensure!(!options.adapter, "--format gguf writes the merged model; remove --adapter");
    let converter = converter(options.converter.as_deref())?;
    let to = output::directory(&options.to).context("--to")?;
    // Beside the output, because the f32 model may not fit in the temporary directory.
    let parent = durable::parent(&to);
    let work = fs::create_dir_all(parent).and_then(|()| tempfile::Builder::new().prefix(".export-").tempdir_in(parent));
    let work = work.with_context(|| format!("cannot write to {}", parent.display()))?;
    let (own, dir) = (options.clone(), work.path().to_owned());
    let facts = unless_stopped(move || converted(&own, &converter, &dir))?;
    durable::rename(&work.path().join("gguf"), &to).with_context(|| format!("cannot write {}", to.display()))?;
    let (steps, to) = (count(facts.steps, "step"), shell::path(&options.to));
    print(&format!(
        "exported {steps} to {to} as GGUF ({}); README.md there is its model card. Serve it with one of:",
        facts.dtype
    ));
    facts.served.iter().flatten().for_each(|command| print(&format!("  cd {to} && {command}")));
    Ok(())
}

/// The script that was given, or else the first in the usual places.
fn converter(given: Option<&Path>) -> anyhow::Result<PathBuf> {
    if let Some(given) = given {
        let script = if given.is_dir() { given.join(SCRIPT) } else { given.to_owned() };
        ensure!(
            script.is_file(),
            "--converter: there is no {}; give llama.cpp's {SCRIPT}, or its folder",
            script.display()
        );
        return Ok(script);
    }
    let path = Vec::from_iter(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()));
    // A checkout has its server in build/bin.
    let servers = Vec::from_iter(path.iter().filter_map(|dir| dir.join("llama-server").canonicalize().ok()));
    let beside = servers.iter().flat_map(|server| server.ancestors().skip(1).take(3)).map(Path::to_owned);
    let checkouts = [Some(PathBuf::new()), std::env::home_dir()].into_iter().flatten().map(|dir| dir.join("llama.cpp"));
    let mut scripts = path.iter().cloned().chain(beside).chain(checkouts).map(|dir| dir.join(SCRIPT));
    scripts.find(|script| script.is_file()).with_context(|| {
        format!(
            "--format gguf needs llama.cpp's {SCRIPT}: run `git clone --depth 1 https://github.com/ggml-org/llama.cpp` here and `pip install \
             torch transformers sentencepiece`, or name it with --converter"
        )
    })
}

/// Writes the export to `work/hf`, and its conversion to `work/gguf`.
fn converted(options: &ExportOptions, converter: &Path, work: &Path) -> anyhow::Result<Facts> {
    let (source, out) = (work.join("hf"), work.join("gguf"));
    let exact = ExportOptions { to: source.clone(), dtype: Dtype::F32, ..options.clone() };
    let Written { facts, config, .. } = written(&exact, Audience::User)?;
    let model = Checkpoint::open(&source)?;
    let image_flags = carry_images_over(&source, &model)?;
    let pieces = Pieces::of(&model.processor, &quorum_data::prompt("", &config.data.suffix))?;
    let template = pieces.jinja();
    fs::write(source.join("chat_template.jinja"), &template)?;
    for name in ["tokenizer_config.json", "chat_template.json"] {
        edit(&source.join(name), |settings| settings["chat_template"] = template.as_str().into())?;
    }
    // The converter would take the card's base model, which has no form that it knows, for the model's name.
    fs::remove_file(source.join("README.md"))?;
    fs::create_dir(&out)?;
    let dtype = options.dtype.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default();
    let files = if facts.images { &[MODEL, VISION][..] } else { &[MODEL] };
    for &file in files {
        notify(&format!("{} writes {file} …", shell::path(converter)));
        let mut command = Command::new("python3");
        command.arg(converter).arg(&source).args(["--outtype", &dtype, "--outfile"]).arg(out.join(file));
        ask(command.args((file == VISION).then_some("--mmproj")), TIMEOUT).map_err(|why| {
            let cure = match why.contains("ModuleNotFoundError") || why.contains("ImportError") {
                true => {
                    "install its packages for the python3 on the PATH: pip install torch transformers sentencepiece"
                }
                false => "it needs python3, and a llama.cpp that knows this model",
            };
            anyhow!("python3 {} failed: {why}; {cure}", shell::path(converter))
        })?;
        let written = fs::File::open(out.join(file)).and_then(|written| written.sync_all());
        written.with_context(|| format!("{} wrote no {file}; use a newer llama.cpp", shell::path(converter)))?;
    }
    let vision = if facts.images { format!(" --mmproj {VISION}{image_flags}") } else { String::new() };
    let served =
        [format!("llama-server --model {MODEL}{vision} --temp 0"), "ollama create mine && ollama run mine".to_owned()];
    let facts = Facts { dtype, served: Some(served), ..facts };
    durable::write(&out.join("Modelfile"), modelfile(files, &pieces, &model, &config)?.as_bytes())?;
    durable::write(&out.join("README.md"), card(&config, &facts).as_bytes())?;
    Ok(facts)
}

/// Puts the run's tiling where the converter reads it. Returns the server's flags for image sizes.
fn carry_images_over(source: &Path, model: &Checkpoint) -> anyhow::Result<String> {
    let Some((images, vision)) = model.processor.image_processor().zip(model.config.vision.as_ref()) else {
        return Ok(Default::default());
    };
    Ok(match (images.splits(), model.config.family.model_type) {
        (Some(false), "idefics3" | "smolvlm") => {
            // llama.cpp ignores do_image_splitting. Without a longest edge it cuts no tiles.
            let no_edge = |settings: &mut Value| settings["size"] = json!({"longest_edge": 0});
            edit(&source.join("preprocessor_config.json"), no_edge)?;
            edit(&source.join("processor_config.json"), |all| {
                all.get_mut("image_processor").into_iter().for_each(no_edge)
            })?;
            // Newer builds always cut tiles, and the flag holds them to one.
            let tokens = vision.num_position_embeddings / vision.spatial_merge_size.pow(2);
            format!(" --image-max-tokens {tokens}")
        }
        (Some(false), "internvl") => {
            let one_tile = |c: &mut Value| (c["min_dynamic_patch"], c["max_dynamic_patch"]) = (1.into(), 1.into());
            edit(&source.join("config.json"), one_tile).map(|()| Default::default())?
        }
        (Some(_), _) => Default::default(),
        (None, _) => {
            let [least, most] = [images.min_pixels, images.max_pixels]
                .map(|pixels| (pixels / (images.patch_size * images.merge_size).pow(2)).max(1));
            format!(" --image-min-tokens {least} --image-max-tokens {most}")
        }
    })
}

/// Changes a file with a JSON object, if it is there.
fn edit(path: &Path, change: impl FnOnce(&mut Value)) -> anyhow::Result<()> {
    if path.is_file() {
        let mut settings = Value::Object(read_json(path)?);
        change(&mut settings);
        fs::write(path, settings.to_string()).with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}

fn modelfile(files: &[&str], pieces: &Pieces, model: &Checkpoint, config: &RunConfig) -> anyhow::Result<String> {
    let mut text = String::from_iter(files.iter().map(|file| format!("FROM ./{file}\n")));
    text += &format!("TEMPLATE \"\"\"{}\"\"\"\n", pieces.go());
    text += &format!(
        "PARAMETER temperature 0\nPARAMETER repeat_penalty 1\nPARAMETER num_predict {}\n",
        config.eval_tokens()
    );
    for &token in model.processor.stop_tokens() {
        text += &format!("PARAMETER stop \"{}\"\n", model.processor.decode(&[token], false)?);
    }
    Ok(text)
}
