//! Tests a server with the calls that a run makes, for `quorum doctor`. The server reloads the model that it was
//! started with.

use super::copies::Copies;
use super::dialect::{Source, Version, Wrong};
use super::{Needs, Program, Server, ServerKind, vllm};
use crate::options::Options;
use std::path::Path;
use std::time::Duration;

/// Tolerance for log-probs from the same weights, in nats.
const ALIKE: f32 = 0.05;
const LABEL: &str = "doctor";
const CHANGED: &str = "reload: it answers differently after reloading its own model; restart it, and if that happens \
                       again, do not train with this server and model";

/// Tests the first server of `options` and returns a summary of what worked.
/// Waits for a launched server as long as a run would.
///
/// # Errors
/// The first failure, and how to fix it.
pub async fn try_server(options: &Options) -> Result<String, String> {
    let kind = options.server_kind();
    let url = options.engine_url.first().ok_or("give --engine-url")?;
    let needs = Needs { colocated: kind == ServerKind::Vllm, ..Needs::default() };
    let program = match options.engine_command(0) {
        Some(command) => Some(Program::start(kind, command, 0, url, &needs).await.map_err(|e| e.to_string())?),
        None => None,
    };
    let key = program.as_ref().map(|program| program.key().to_owned()).or_else(Program::given_key);
    let server = Server::new(kind, url, key.as_deref(), false);
    while !server.is_well().await {
        let Some(program) = &program else {
            return Err(format!("nothing answers at {url}; start the server, or give --engine-launch"));
        };
        let left =
            program.tend().map_err(|reason| reason.replace("the log above says why", "run that command to see why"))?;
        left.filter(|left| !left.is_zero()).ok_or("it did not start")?;
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    let during = |what: &'static str| move |wrong: Wrong| format!("{what}: {}", wrong.reason());
    let is_asleep = async || Ok::<_, Wrong>(server.about("/is_sleeping").await?["is_sleeping"] == true);
    if needs.colocated && is_asleep().await.map_err(during("sleep"))? {
        return Err(format!("it is asleep; if no run uses it, wake it with: curl -X POST {url}/wake_up"));
    }
    let copies = Copies::new(&options.engine_dir());
    let before = server.likeliest(1.0, LABEL).await.map_err(during("sample"))?;
    let unchanged =
        |after: Vec<f32>| before.len() == after.len() && before.iter().zip(&after).all(|(a, b)| (a - b).abs() < ALIKE);
    if !unchanged(reload(&server, &copies).await.map_err(during("reload"))?) {
        return Err(CHANGED.into());
    }
    if !needs.colocated {
        return Ok("sampled and reloaded; only vLLM can sleep".into());
    }
    // As in a run, only a server that we launched discards its weights.
    vllm::sleep(&server.http, program.is_some()).await.map_err(during("sleep, which --colocate needs"))?;
    let slept = is_asleep().await;
    vllm::wake(&server.http).await.map_err(during("wake"))?;
    if slept != Ok(true) || is_asleep().await != Ok(false) {
        return Err("sleep: /is_sleeping does not follow /sleep and /wake_up; install vLLM 0.32 or newer".into());
    }
    let after = if program.is_some() { reload(&server, &copies).await } else { server.likeliest(1.0, LABEL).await };
    match unchanged(after.map_err(during("wake"))?) {
        true => Ok("sampled, reloaded, slept and woke".into()),
        false => {
            Err("wake: it answers differently after sleeping; do not use --colocate with this vLLM and model".into())
        }
    }
}

/// Reloads the server's own model through `--engine-dir`, and returns its top log-probs afterwards.
async fn reload(server: &Server, copies: &Copies) -> Result<Vec<f32>, Wrong> {
    let models = server.about("/v1/models").await?;
    let root = models["data"][0]["root"].as_str().unwrap_or_default();
    let unseen = || {
        Wrong::Server(format!(
            "its model `{root}` is no directory here; start it with the absolute path of a downloaded model"
        ))
    };
    let model = Path::new(root)
        .canonicalize()
        .ok()
        .or_else(|| root.starts_with('/').then(|| root.into()))
        .ok_or_else(unseen)?;
    let copy = copies.of(LABEL, |dir| Ok(std::os::unix::fs::symlink(model, dir)?));
    let source = Source::Model(copy.map_err(|e| Wrong::Server(format!("{e:#}; give another --engine-dir")))?);
    server.load(&[Version { label: LABEL.into(), before: None, fresh: true, midway: false, source }]).await?;
    server.likeliest(1.0, LABEL).await
}
