//! The ranks of the torch backend. Their few messages go through PyTorch's process group, so the learner needs neither
//! MPI nor NCCL.

use super::process::Python;
use crate::collective::{Collective, CollectiveError, Timeout};
use crate::connection::Connection;
use crate::error::LearnerError;
use crate::options::Options;
use crate::transport::WorldRank;
use quorum_cluster::member::seconds;
use serde_json::json;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Instant;

/// Prefix of the file in the run directory through which the Python processes find each other.
const RENDEZVOUS_PREFIX: &str = ".ranks-";
/// How many heartbeats pass between the loss of a rank and the other ranks hearing of it.
const FENCING_HEARTBEATS: f64 = 7.0;

pub(crate) struct Ranks {
    pub python: Rc<Python>,
    world_rank: WorldRank,
    rendezvous_file: PathBuf,
}

impl Ranks {
    pub const TRANSPORT: &str = "torch";

    /// Returns a name for the rendezvous file that no earlier group has used.
    pub fn new_id() -> Vec<u8> {
        super::files::make_unique_name(RENDEZVOUS_PREFIX).into()
    }

    /// Starts this rank's Python process and connects it to the others.
    pub fn connect(
        id: &[u8],
        world_rank: WorldRank,
        connection: &Connection,
        options: &Options,
    ) -> Result<Self, LearnerError> {
        if options.member.fabric.is_some() {
            return Err(LearnerError::torch("it publishes weights as files, not by broadcast; remove --fabric"));
        }

        let name = String::from_utf8_lossy(id);
        let run_dir = Path::new(connection.session.reply.learner.as_ref().map_or("", |start| &start.run_dir));
        if !run_dir.is_dir() {
            return Err(LearnerError::torch(format!(
                "the run directory {} is not on this machine; mount it at that path",
                run_dir.display()
            )));
        }
        if world_rank.rank == 0 {
            super::files::remove_leftovers(run_dir, |file| file.starts_with(RENDEZVOUS_PREFIX) && file != name);
        }

        let config = &connection.session.config;
        let threads = options.threads(config);
        let step_seconds = config.step_seconds();
        let timeout = Timeout { deadline: seconds(step_seconds), interrupt: connection.interrupt() };
        let fencing_seconds =
            if world_rank.world > 1 { FENCING_HEARTBEATS * config.cluster.heartbeat_seconds } else { 0.0 };
        let outage = connection.watch_for_outage();
        let python = Python::start(options.device, threads, timeout, outage, seconds(fencing_seconds + 1.0))?;

        let rendezvous_file = run_dir.join(&*name);
        let group = json!({
            "rank": world_rank.rank,
            "world": world_rank.world,
            "file": rendezvous_file.to_string_lossy(),
            "seconds": options.group_seconds,
            "step_seconds": step_seconds,
            "insecure": options.member.insecure,
            "threads": threads,
        });
        python.call::<()>("connect", group)?;
        Ok(Self { python: python.into(), world_rank, rendezvous_file })
    }
}

impl Drop for Ranks {
    fn drop(&mut self) {
        self.python.kill();
        let _ = std::fs::remove_file(&self.rendezvous_file);
    }
}

fn refuse_tensor_operation(operation: &'static str) -> Result<(), CollectiveError> {
    Err(CollectiveError::Arguments { operation, reason: "FSDP moves the tensors of the torch backend".into() })
}

impl Collective for Ranks {
    fn transport(&self) -> &'static str {
        Self::TRANSPORT
    }

    fn rank(&self) -> usize {
        self.world_rank.rank as usize
    }

    fn world(&self) -> usize {
        self.world_rank.world as usize
    }

    fn reduce_scatter(&mut self, _: &[f32], _: &[Range<usize>], _: &mut [f32]) -> Result<(), CollectiveError> {
        refuse_tensor_operation("reduce_scatter")
    }

    fn all_gather(&mut self, _: &mut [f32], _: &[Range<usize>]) -> Result<(), CollectiveError> {
        refuse_tensor_operation("all_gather")
    }

    fn all_to_all(&mut self, _: &[&[f32]], _: &mut [&mut [f32]]) -> Result<(), CollectiveError> {
        refuse_tensor_operation("all_to_all")
    }

    fn all_gather_bytes(&mut self, mine: &[u8]) -> Result<Vec<Vec<u8>>, CollectiveError> {
        let start = Instant::now();
        let (lengths, concatenated): (Vec<usize>, _) = self
            .python
            .exchange("gather", &json!({}), mine)
            .map_err(|e| CollectiveError::failed("gather", start, e))?;
        let mut bytes = concatenated.into_iter();
        Ok(lengths.into_iter().map(|n| bytes.by_ref().take(n).collect()).collect())
    }

    fn barrier(&mut self, _: &str) -> Result<(), CollectiveError> {
        self.all_gather_bytes(&[]).map(drop)
    }

    fn abort(&mut self, _: &str) {
        self.python.kill();
    }

    fn can_form_again(&self) -> bool {
        true
    }
}
