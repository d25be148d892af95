//! Tests a server with the calls that a run makes, for `quorum doctor`. The server reloads the model that it was
//! started with.

use super::copies::Copies;
use super::dialect::{ServerError, Source, WeightUpdate};
use super::program::ProgramError;
use super::{Needs, Program, Server, ServerKind, vllm};
use crate::options::Options;
use std::path::Path;
use std::time::Duration;

/// Tolerance for log-probs from the same weights, in nats.
const TOLERANCE: f32 = 0.05;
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
    let server = Server::new(kind, url, program.as_ref(), false);
    wait_until_healthy(&server, program.as_ref(), url).await?;
    if needs.colocated && is_asleep(&server).await.map_err(during("sleep"))? {
        return Err(format!("it is asleep; if no run uses it, wake it with: curl -X POST {url}/wake_up"));
    }

    let copies = Copies::new(&options.engine_dir());
    let original = server.probe_logprobs(1.0, LABEL).await.map_err(during("sample"))?;
    let reloaded = reload(&server, &copies).await.map_err(during("reload"))?;
    if !are_close(&original, &reloaded) {
        return Err(CHANGED.into());
    }
    if !needs.colocated {
        return Ok("sampled and reloaded; only vLLM can sleep".into());
    }

    // As in a run, only a server that we launched discards its weights.
    let discard = program.is_some();
    sleep_and_wake(&server, discard).await?;
    let woken = if discard { reload(&server, &copies).await } else { server.probe_logprobs(1.0, LABEL).await };
    if !are_close(&original, &woken.map_err(during("wake"))?) {
        let reason = "wake: it answers differently after sleeping; do not use --colocate with this vLLM and model";
        return Err(reason.into());
    }
    let about = server.get_info("/version").await.unwrap_or_default();
    let version = about["version"].as_str().unwrap_or("of an unknown version");
    Ok(format!("vLLM {version} sampled, reloaded, slept and woke"))
}

/// Returns a function that prefixes an error with the stage in which it occurred.
fn during(stage: &'static str) -> impl Fn(ServerError) -> String {
    move |error| format!("{stage}: {}", error.into_reason())
}

fn are_close(before: &[f32], after: &[f32]) -> bool {
    before.len() == after.len() && before.iter().zip(after).all(|(a, b)| (a - b).abs() < TOLERANCE)
}

async fn wait_until_healthy(server: &Server, program: Option<&Program>, url: &str) -> Result<(), String> {
    while !server.is_healthy().await {
        let Some(program) = program else {
            return Err(format!("nothing answers at {url}; start the server, or give --engine-launch"));
        };
        match program.keep_running() {
            Ok(Some(time_left)) if !time_left.is_zero() => tokio::time::sleep(Duration::from_millis(500)).await,
            Ok(_) => return Err("it did not start".into()),
            Err(ProgramError::Ended(how)) => return Err(format!("{how}; run that command to see why")),
            Err(ProgramError::NotStarted(reason)) => return Err(reason),
        }
    }
    Ok(())
}

async fn is_asleep(server: &Server) -> Result<bool, ServerError> {
    let info = server.get_info("/is_sleeping").await?;
    Ok(info["is_sleeping"] == true)
}

/// Puts the server to sleep and wakes it, and checks that it reports both states.
async fn sleep_and_wake(server: &Server, discard: bool) -> Result<(), String> {
    vllm::sleep(&server.http, discard).await.map_err(during("sleep, which --colocate needs"))?;
    let slept = is_asleep(server).await;
    vllm::wake(&server.http).await.map_err(during("wake"))?;
    if slept != Ok(true) || is_asleep(server).await != Ok(false) {
        return Err("sleep: /is_sleeping does not follow /sleep and /wake_up; install vLLM 0.32 or newer".into());
    }
    Ok(())
}

/// Reloads the server's own model through `--engine-dir`, and returns its top log-probs afterwards.
async fn reload(server: &Server, copies: &Copies) -> Result<Vec<f32>, ServerError> {
    let models = server.get_info("/v1/models").await?;
    let root = models["data"][0]["root"].as_str().unwrap_or_default();
    let model = match Path::new(root).canonicalize() {
        Ok(path) => path,
        // The server may see a directory that this process cannot.
        Err(_) if root.starts_with('/') => root.into(),
        Err(_) => {
            return Err(ServerError::Unusable(format!(
                "its model `{root}` is no directory here; start it with the absolute path of a downloaded model"
            )));
        }
    };

    let copy = copies.get_or_write(LABEL, |dir| Ok(std::os::unix::fs::symlink(model, dir)?));
    let source = Source::Model(copy.map_err(|e| ServerError::Unusable(format!("{e:#}; give another --engine-dir")))?);
    server.load(&[WeightUpdate { label: LABEL.into(), before: None, fresh: true, midway: false, source }]).await?;
    server.probe_logprobs(1.0, LABEL).await
}
