//! Finds every error that would stop a run from starting. Checks are independent, so one error does not hide another.

use super::{LoadedInputs, Model, Plan, Setting};
use crate::prepare::fit::{fit_positions, lacking, unevaluated};
use crate::prepare::unusual::describe_data;
use crate::prepare::{self, RunRequest};
use quorum_cluster::certificate::Revoked;
use quorum_cluster::token::Token;
use quorum_coordinator::launcher;
use quorum_coordinator::service::addresses;
use quorum_core::config::{self, Examined, RunConfig};
use quorum_hub::{self as hub, Backends, Part};
use quorum_model::{Arithmetic, Checkpoint, ModelConfig};
use quorum_store::mirror;
use quorum_store::settings::LOADER;
use std::path::Path;

/// Bytes of weights sampled for non-finite values. A real run checks them all.
const SAMPLED: u64 = 4 << 30;

/// Checks configuration, files and addresses, and fills `plan.mistakes` and `plan.notes`.
pub(super) fn find(request: &RunRequest, setting: Setting, plan: &mut Plan) -> LoadedInputs {
    let Examined { config, recipe, mistakes, notes, .. } = LOADER.examine(request.config.as_deref(), &request.set);
    plan.mistakes.extend(mistakes);
    plan.notes.extend(recipe.map(config::preset_message));
    plan.notes.extend(notes);
    let config = prepare::with_resolved_paths(config, request);
    plan.notes.extend(prepare::notes::describe_reward_functions(&config));
    plan.mistakes.extend(prepare::user_files::check_reward_files(&config).err());
    let absent = lacking(&config);
    let name = config.model.path.clone();
    let (config, reached) = match hub::fetched(config.clone(), Part::Shapes) {
        Ok(config) => (config, true),
        Err(e) => {
            plan.mistakes.push(e.to_string());
            (config, false)
        }
    };
    let misplaced = recipe.and_then(|preset| prepare::unusual::misplaced(preset, &config));
    let bundled = recipe.is_some() && misplaced.is_none();
    plan.notes.extend(misplaced);
    let mut found = LoadedInputs { config, model: None, processor: None, train: None, test: None, bundled };
    match absent {
        Some(line) => plan.mistakes.push(line),
        None => plan.notes.extend(unevaluated(&found.config)),
    }
    if reached && !found.config.model.path.is_empty() {
        model(&mut found, hub::is_model_name(&name), plan);
        let c = &found.config;
        let backends = Backends::new(!c.learner.uses_torch(), !setting.served && !c.cluster.colocate);
        plan.mistakes.extend(backends.refusal(c.model.path.as_ref(), &name));
        if found
            .model
            .take_if(|m| m.config.family.arithmetic == Arithmetic::Library && m.config.listed.is_none())
            .is_some()
        {
            plan.notes.push(
                "model.path: memory is not estimated, because this family's sizes are read from its weights; download \
                 them first"
                    .to_owned(),
            );
        }
    }
    if reached && !found.config.data.train.is_empty() {
        data(&mut found, plan);
    }
    if let Some(train) = &found.train {
        plan.mistakes.extend(prepare::prompts::check_template(request, &found.config, train).err());
    }
    check_environment(&found.config, setting, plan);
    if crate::prepare::is_biased(&found.config) {
        plan.notes.push(crate::prepare::BIASED.to_owned());
    }
    found
}

/// Loads the model's shapes and the data, and leaves the weights alone. `None` if a run would stop at a mistake in
/// them.
pub(super) fn load_shapes(config: &RunConfig) -> Option<LoadedInputs> {
    let config = hub::fetched(config.clone(), Part::Shapes).ok()?;
    let mut found = LoadedInputs { config, model: None, processor: None, train: None, test: None, bundled: false };
    let mut plan = Plan::default();
    open_model(&mut found, &mut plan);
    if !found.config.data.train.is_empty() {
        data(&mut found, &mut plan);
    }
    plan.mistakes.is_empty().then_some(found)
}

/// `of_hub` is true if a run would download the weights.
fn model(found: &mut LoadedInputs, of_hub: bool, plan: &mut Plan) {
    let Some(checkpoint) = open_model(found, plan) else { return };
    let dir = Path::new(&found.config.model.path);
    // Shapes and tokenizer are enough for a plan; weights of another form are a mistake.
    if holds_weights(dir) {
        weights(&checkpoint, plan);
    } else if of_hub {
        plan.notes.push("model.path: the weights are fetched when a run begins".to_owned());
    } else {
        plan.notes.push(format!(
            "model.path: {} holds no *.safetensors: it can be planned, but a run needs the weights",
            dir.display()
        ));
    }
}

/// Reads the model's shapes and processor into `found`. Returns `None` if at most the shapes can be read.
fn open_model(found: &mut LoadedInputs, plan: &mut Plan) -> Option<Checkpoint> {
    let dir = Path::new(&found.config.model.path);
    let checkpoint = match Checkpoint::open(dir).and_then(|checkpoint| checkpoint.configured(&found.config)) {
        Ok(checkpoint) => checkpoint,
        Err(e) => {
            // The shapes alone are enough for a plan.
            let json = std::fs::read(dir.join("config.json")).ok();
            found.model =
                json.and_then(|j| ModelConfig::from_json(&j).ok().map(|config| Model::new(config, declares_bf16(&j))));
            let described = found.model.is_some() && !dir.join("tokenizer.json").exists() && !holds_weights(dir);
            match described {
                true => plan.notes.push(format!(
                    "model.path: {} holds neither tokenizer.json nor weights: its shapes can be planned, but a run \
                     needs both",
                    dir.display()
                )),
                false => plan.mistakes.push(format!("model.path: {e}")),
            }
            return None;
        }
    };
    plan.notes.extend(checkpoint.notes().iter().map(|note| format!("model.path: {note}")));
    let bf16 = checkpoint.side_files().get("config.json").is_some_and(|c| declares_bf16(c));
    found.model = Some(Model::new(checkpoint.config.clone(), bf16));
    let (config, notes) = fit_positions(found.config.clone(), checkpoint.processor.max_positions());
    plan.notes.extend(notes);
    found.config = config;
    found.processor = Some(checkpoint.processor.clone());
    Some(checkpoint)
}

/// Whether there are weights, in whatever form.
fn holds_weights(dir: &Path) -> bool {
    let forms = [".safetensors", ".safetensors.index.json", ".gguf", ".bin", ".pt", ".pth", ".h5", ".msgpack", ".ckpt"];
    let names =
        std::fs::read_dir(dir).into_iter().flatten().flatten().map(|e| e.file_name().to_string_lossy().into_owned());
    names.filter(|n| n != "training_args.bin").any(|n| forms.iter().any(|form| n.ends_with(form)))
}

/// Checks every tensor header against the shapes in config.json, and up to [`SAMPLED`] bytes of values.
fn weights(checkpoint: &Checkpoint, plan: &mut Plan) {
    let looked = checkpoint.stored().and_then(|stored| {
        plan.notes.extend(stored.notes().iter().map(|note| format!("model.path: {note}")));
        stored.sample(&checkpoint.layout, SAMPLED)
    });
    if let Err(e) = looked {
        plan.mistakes.push(format!("model.path: {e}"));
    }
}

/// Whether a config.json declares bf16 weights.
pub(super) fn declares_bf16(config: &[u8]) -> bool {
    let json = quorum_model::parse_json(config).unwrap_or_default();
    ["torch_dtype", "dtype"].iter().any(|key| json.get(key).and_then(serde_json::Value::as_str) == Some("bfloat16"))
}

fn data(found: &mut LoadedInputs, plan: &mut Plan) {
    match prepare::training_data(&found.config) {
        Ok(train) => found.train = Some(train.into_input_rows()),
        Err(e) => plan.mistakes.push(e.to_string()),
    }
    prepare::held_out::fit_test(&mut found.config);
    if found.config.eval.enabled && !found.config.data.test.is_empty() {
        match prepare::test_data(&found.config) {
            Ok(test) => found.test = Some(test),
            Err(e) => plan.mistakes.push(e.to_string()),
        }
    }
    if let Some((train, processor)) = found.train.as_mut().zip(found.processor.as_ref()) {
        match prepare::held_out::leave_out(&found.config, train, processor) {
            Ok(note) => plan.notes.extend(note),
            Err(e) => plan.mistakes.push(e.to_string()),
        }
    }
    plan.notes.extend(describe_data(found.train.as_ref(), found.test.as_ref()));
    plan.notes.extend(prepare::unusual::describe_choices(&found.config.data));
}

/// Checks addresses, secrets, executables and the run directory.
fn check_environment(config: &RunConfig, setting: Setting, plan: &mut Plan) {
    let cluster = &config.cluster;
    plan.mistakes.extend(addresses(cluster).err().into_iter().flatten().map(|e| e.to_string()));
    let files = [
        ("tls_cert", &cluster.tls_cert),
        ("tls_key", &cluster.tls_key),
        ("tls_ca", &cluster.tls_ca),
        ("tls_client_ca", &cluster.tls_client_ca),
        ("tls_member_cert", &cluster.tls_member_cert),
        ("tls_member_key", &cluster.tls_member_key),
    ];
    for (key, path) in files {
        if let Some(e) = (!path.is_empty()).then(|| std::fs::File::open(path).err()).flatten() {
            plan.mistakes.push(format!("cluster.{key} {path}: {e}"));
        }
    }
    if !cluster.token_file.is_empty() {
        let token = Token::read("cluster.token_file", Path::new(&cluster.token_file));
        plan.mistakes.extend(token.err().map(|e| e.to_string()));
    }
    if !cluster.tls_revoked.is_empty() {
        plan.mistakes.extend(Revoked::read(Path::new(&cluster.tls_revoked)).err().map(|e| e.to_string()));
    }
    if setting.launched {
        let workers = setting.workers.try_into().unwrap_or(u32::MAX);
        let checked = launcher::check_run(workers, config, setting.devices);
        plan.mistakes.extend(checked.err().map(|e| e.to_string()));
    }
    plan.mistakes.extend(mirror::configured_bucket(&config.run.mirror).err().map(|e| format!("run.mirror: {e}")));
    let dir = Path::new(&config.run.dir);
    if dir.join(quorum_store::rundir::LEDGER).exists() {
        plan.mistakes.push(quorum_store::rundir::RunDirError::Taken(dir.to_path_buf()).to_string());
    }
}
