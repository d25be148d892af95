//! Turns what the user asked for into a configuration whose paths hold in any working directory.

use super::PrepareError;
use super::decisions::Decision;
use super::file_of;
use super::known::find_reviewed_run;
use super::{export_task, resume, teacher_run};
use chrono::{DateTime, Utc};
use quorum_core::config::{self, ClusterSection, ReplaySection, RunConfig, sources};
use quorum_core::fusion::voter::endpoint;
use quorum_core::reward::RewardFunction;
use quorum_hub::{self as hub, bundled};
use quorum_store::rundir::{CONFIG, RunDir, follow_start_model};
use quorum_store::settings::{self, LOADER};
use std::net::ToSocketAddrs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// Time for a person to log in to the other machines and paste the join lines.
const SECONDS_TO_JOIN_BY_HAND: f64 = 1800.0;

/// What the user asked for.
#[derive(Debug, Clone, Default)]
pub struct RunRequest {
    pub config: Option<PathBuf>,
    /// `key=value` overrides. Later ones win.
    pub set: Vec<String>,
    pub resume: Option<PathBuf>,
    pub insecure: bool,
    /// Whether the template is the text of `--question`, which is meant to replace the data's questions.
    pub has_fixed_question: bool,
    /// What Quorum chose for a new run, which stores it. `set` has the resulting settings.
    pub decisions: Vec<Decision>,
}

/// Loads the resumed run's configuration, or the defaults and the file, then applies `--set`.
///
/// # Errors
/// The configuration is invalid.
pub fn configuration(request: &RunRequest) -> Result<RunConfig, PrepareError> {
    let stored = request.resume.as_ref().map(|dir| dir.join(CONFIG));
    if let (Some(dir), Some(file)) = (&request.resume, &stored) {
        RunDir::check(dir)?;
        // A power cut can leave an empty file.
        if !std::fs::metadata(file).is_ok_and(|m| m.is_file() && m.len() > 0) {
            resume::restore_configuration(dir)?;
        }
    }
    let mut config = match (&request.config, &stored) {
        (None, Some(stored)) => LOADER.load_resolved(stored, &request.set)?,
        (file, Some(stored)) => {
            let set = [list_kept_settings(stored, request), export_task::list_resets(request), request.set.clone()];
            LOADER.load(file.as_deref(), &set.concat())?
        }
        (file, None) => {
            LOADER.load(file.as_deref(), &[export_task::list_resets(request), request.set.clone()].concat())?
        }
    };
    if let Some(stored) = &stored
        && hub::needs_fetching(&mut config)
    {
        hub::keep(&mut config, LOADER.load_resolved(stored, &[])?);
    }
    let mut config = with_resolved_paths(config, request);
    teacher_run::include_review(&mut config)?;
    Ok(config)
}

/// The values that a run began with, of the keys whose defaults may differ now.
fn list_kept_settings(stored: &Path, request: &RunRequest) -> Vec<String> {
    let Ok(then) = LOADER.load_resolved(stored, &[]) else { return Vec::new() };
    let given = config::list_given_keys(request.config.as_deref(), &request.set);
    let now = LOADER.examine(request.config.as_deref(), &request.set).config;
    settings::list_kept_settings(&then, &now, &given)
}

/// Fills in the run directory and makes paths absolute. Hub names are unchanged.
pub fn with_resolved_paths(config: RunConfig, request: &RunRequest) -> RunConfig {
    let is_given = |path: &str| request.config.is_some() || request.set.iter().any(|set| set.contains(path));
    bundled::warn_of_substitutes(&config, is_given);
    let mut config = bundled::located(config);
    config.run.dir = sources::expand_home(&config.run.dir);
    if let Some(dir) = &request.resume {
        config.run.dir = dir.display().to_string();
        follow_start_model(dir, &mut config.model.path);
    }
    if config.run.dir.is_empty() {
        config.run.dir = find_unused_dir(Path::new("runs"), SystemTime::now(), config.run.seed).display().to_string();
    }
    config.cluster.insecure |= request.insecure;
    open_to_other_hosts(&mut config.cluster, request);
    quorum_data::pages::use_cache(&config.cache);
    make_paths_absolute(&mut config);
    config
}

/// Applies what `--host` implies, to the settings that the user has left alone.
fn open_to_other_hosts(cluster: &mut ClusterSection, request: &RunRequest) {
    let is_given = |key: &str| request.set.iter().any(|setting| setting.split('=').next().map(str::trim) == Some(key));
    if !cluster.uses_secrets() || !is_given("cluster.hosts") {
        return;
    }
    let defaults = ClusterSection::default();
    let has_ipv6 = cluster.hosts.iter().any(|host| needs_ipv6(host));
    let widen = |address: &str| address.replace("127.0.0.1", if has_ipv6 { "[::]" } else { "0.0.0.0" });
    if cluster.listen == defaults.listen && !is_given("cluster.listen") {
        cluster.listen = widen(&cluster.listen);
    }
    if cluster.http == defaults.http && !is_given("cluster.http") {
        cluster.http = widen(&cluster.http);
    }
    if cluster.join_seconds == defaults.join_seconds && !is_given("cluster.join_seconds") {
        cluster.join_seconds = SECONDS_TO_JOIN_BY_HAND;
    }
}

/// Whether a host is an IPv6 address, or a name that has only those.
fn needs_ipv6(host: &str) -> bool {
    host.contains(':') || (host, 0).to_socket_addrs().is_ok_and(|mut found| found.all(|address| address.is_ipv6()))
}

/// Names a new run `<time>-<seed>`. If that name is taken, the next free second keeps the runs sorted by their start.
fn find_unused_dir(parent: &Path, mut time: SystemTime, seed: u64) -> PathBuf {
    loop {
        let dir = parent.join(format!("{}-{seed}", DateTime::<Utc>::from(time).format("%Y%m%d-%H%M%S")));
        if !dir.exists() {
            return dir;
        }
        time += Duration::from_secs(1);
    }
}

/// Lets the run be resumed from another working directory.
pub fn make_paths_absolute(config: &mut RunConfig) {
    sources::edit(&mut config.data.train, make_absolute);
    sources::edit(&mut config.data.train_labels, make_absolute);
    sources::edit(&mut config.data.test, make_absolute);
    make_absolute(&mut config.data.image_root);
    if !hub::is_model_name(&config.model.path) {
        make_absolute(&mut config.model.path);
    }
    make_absolute(&mut config.teacher.run);
    make_absolute(&mut config.forgetting.questions);

    for spec in &mut config.rollout.reward_functions {
        if let Ok(mut function) = spec.parse::<RewardFunction>() {
            make_absolute(&mut function.file);
            *spec = function.to_string();
        }
    }
    for voter in &mut config.teacher.voters {
        if endpoint(voter).is_none() && !hub::is_model_name(file_of(voter)) {
            make_absolute(voter);
        }
    }
    for source in &mut config.teacher.known_labels {
        // Any other source names a column of the data.
        if Path::new(file_of(source)).exists() || find_reviewed_run(source).is_some() {
            make_absolute(source);
        }
    }
    for source in &mut config.replay.sources {
        if ReplaySection::is_path(source) {
            make_absolute(source);
        }
    }
}

fn make_absolute(path: &mut String) {
    if path.is_empty() || hub::is_name(path) {
        return;
    }
    if let Ok(absolute) = std::path::absolute(sources::expand_home(path)) {
        *path = absolute.display().to_string();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::UNIX_EPOCH;

    #[test]
    fn runs_that_start_within_a_second_get_their_own_directories() {
        let runs = tempfile::tempdir().unwrap();
        let time = UNIX_EPOCH + Duration::from_secs(59);
        for name in ["19700101-000059-7", "19700101-000100-7", "19700101-000101-7"] {
            let dir = find_unused_dir(runs.path(), time, 7);
            assert_eq!(dir, runs.path().join(name));
            std::fs::create_dir(dir).unwrap();
        }
        assert_eq!(find_unused_dir(runs.path(), time, 8), runs.path().join("19700101-000059-8"));
    }
}
