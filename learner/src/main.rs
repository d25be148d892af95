//! `learner`: command line, logging, signals, exit status; joins again when fenced. The work is in the library.

// They panic where nothing can be written; a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]

use clap::Parser;
use quorum_cluster::member::{JoinOptions, RUN_FAILED, Session, set_ready, shutdown_signal};
use quorum_cluster::{listen, logging};
use quorum_learner::connection::Connection;
use quorum_learner::group::Group;
use quorum_learner::learner::Learner;
use quorum_learner::transport::{self, WorldRank};
use quorum_learner::{LearnerError, Options, check_torch, grpo_loop, metrics, node};
use quorum_proto::v1;
use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// Between being fenced and joining again.
const PAUSE: Duration = Duration::from_millis(300);

fn main() -> ExitCode {
    transport::die_with_mpirun();
    let mut options = Options::parse();
    match (options.ranks_per_node, node::local_rank()) {
        (Some(_), Some(local)) => options = options.of_local_rank(local),
        (Some(ranks), None) => {
            logging::init(&options.log, "learner", "info");
            return node::run(&options, ranks).unwrap_or_else(|error| {
                logging::fail(&format!("{error:#}"));
                ExitCode::FAILURE
            });
        }
        (None, _) => {}
    }
    if options.device.first() == quorum_engine::Device::CandleCpu {
        // SAFETY: no other thread exists yet.
        unsafe { quorum_engine::Device::hold_threads(options.threads.max(1)) };
    }
    quorum_engine::tune_allocator();
    match start(&options) {
        Ok(()) => {
            logging::flush();
            ExitCode::SUCCESS
        }
        Err(error) => {
            logging::fail(&error.to_string());
            match error.downcast_ref::<LearnerError>() {
                Some(error) if error.is_run_failed() => ExitCode::from(RUN_FAILED),
                // As a shell reports a command that got SIGKILL.
                Some(LearnerError::PythonKilled) => ExitCode::from(128 + 9),
                _ => ExitCode::FAILURE,
            }
        }
    }
}

fn start(options: &Options) -> anyhow::Result<()> {
    logging::init(&options.log, "learner", "info");
    listen::raise_file_limit();
    let mut found = options.device.describe();
    if options.uses_torch() {
        // Opening a GPU takes memory that a server may hold, so that waits for the run.
        found = check_torch(&if options.check_device {
            options.device.clone()
        } else {
            quorum_engine::Device::Cpu.into()
        })?;
    } else {
        options.device.check()?;
    }
    options.member.check_fabric(options.device_index())?;
    if options.check_device {
        return Ok(writeln!(std::io::stdout(), "{}", found.trim())?);
    }
    let world_rank = options.world_rank()?;
    if world_rank.world > 1 && !options.uses_torch() {
        // Fail early if this build has no transport to reach the other ranks.
        options.way()?;
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let stop = CancellationToken::new();
    let stop_on_signal = stop.clone();
    runtime.spawn(async move {
        shutdown_signal().await;
        tracing::info!("asked to stop; the open step will be learned again after a restart");
        stop_on_signal.cancel();
    });
    let result = serve(options, world_rank, runtime.handle(), &stop);
    if options.stay && (result.is_ok() || matches!(result, Err(LearnerError::Stopped(_)))) {
        runtime.block_on(stop.cancelled());
    }
    runtime.shutdown_background();
    match result {
        Err(LearnerError::Stopped(reason)) => {
            tracing::info!(reason, "learner leaves");
            Ok(())
        }
        other => Ok(other?),
    }
}

/// Joins, trains, and joins again after being fenced: a new epoch starts from the newest checkpoint.
fn serve(
    options: &Options,
    world_rank: WorldRank,
    runtime: &Handle,
    stop: &CancellationToken,
) -> Result<(), LearnerError> {
    let mut join = JoinOptions {
        link: options.member.link(),
        role: v1::Role::Learner,
        caller_id: options.caller_id(world_rank),
        run_id: options.member.run.clone(),
        config_digest: String::new(),
        instruction_set: if options.uses_torch() {
            format!("torch {}", options.device)
        } else {
            options.device.describe()
        },
        metrics_address: runtime.block_on(metrics::start(&options.member.page()))?,
        relay_address: String::new(),
        rank: world_rank.rank,
        world: world_rank.world,
        patience: options.member.join_timeout(),
    };
    loop {
        let connection = Connection::join(&join, options, runtime, stop)?;
        let session = connection.session.clone();
        join.run_id.clone_from(&session.reply.run_id);
        join.config_digest.clone_from(&session.reply.config_digest);
        join.patience = options.member.reconnect_timeout();
        let mut again = true;
        set_ready(true);
        let result = Group::form(&connection, options).and_then(|mut group| {
            again = group.can_form_again();
            let result = Learner::open(connection, &mut group, options).and_then(|mut l| grpo_loop::run(&mut l));
            if let Err(error) = &result {
                part(&mut group, error, &session, runtime);
            }
            result
        });
        match result {
            Err(error) if again && error.may_pass() => tracing::info!(%error, "joining again"),
            Err(LearnerError::Stopped(reason)) => {
                runtime.block_on(session.leave(&reason));
                return Err(LearnerError::Stopped(reason));
            }
            other => {
                let reason = other.as_ref().map_or_else(ToString::to_string, |()| "done".into());
                runtime.block_on(session.leave(&reason));
                return other;
            }
        }
        std::thread::sleep(PAUSE);
    }
}

/// A rank that cannot go on takes its group with it, so that no other waits for it.
/// Those that can join again do so, the others' processes end.
fn part(group: &mut Group, error: &LearnerError, session: &Session, runtime: &Handle) {
    if group.share().world == 1 {
        return;
    }
    if !(group.can_form_again() && error.may_pass()) {
        runtime.block_on(session.leave(&error.to_string()));
    }
    if !error.ends_all() {
        metrics::group_ended(error);
        group.abort(&error.to_string());
    }
}
