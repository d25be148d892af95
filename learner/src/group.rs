//! The ranks of one learner. They find each other through the coordinator, share the outcome of whatever can fail on
//! one of them, and stop together. Not to be confused with a group of responses to a prompt.

use crate::backend::torch::{Python, Ranks};
use crate::collective::{Collective, OneRank, Timeout};
use crate::connection::Connection;
use crate::error::LearnerError;
use crate::options::Options;
use crate::transport::WorldRank;
use bytes::Bytes;
use quorum_core::config::RunConfig;
use quorum_engine::Share;
use quorum_proto::v1;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::rc::Rc;

/// This rank and its connection to the others.
pub struct Group {
    collective: Box<dyn Collective>,
    share: Share,
    /// With the torch backend, the process that connects this rank also computes for it.
    pub(crate) python: Option<Rc<Python>>,
}

/// Status byte that starts each rank's message to the others.
const SUCCEEDED: u8 = 0;
const FAILED: u8 = 1;

impl Group {
    /// A group over ranks that are connected already.
    pub fn new(collective: Box<dyn Collective>, lanes: usize) -> Self {
        let share = Share { rank: collective.rank(), world: collective.world().max(1), lanes: lanes.max(1) };
        Self { collective, share, python: None }
    }

    /// The group of a learner of one rank.
    pub fn alone(config: &RunConfig) -> Self {
        Self::new(Box::new(OneRank), config.learner.lanes as usize)
    }

    /// Meets the other ranks of the run, if it has several.
    ///
    /// # Errors
    /// Ranks do not come in time (they are named), the run has another number of ranks, or this build has no transport
    /// between ranks.
    pub fn form(connection: &Connection, options: &Options) -> Result<Self, LearnerError> {
        let config = connection.session.config.clone();
        let world_rank = options.world_rank()?;
        if world_rank.world != config.learner.ranks {
            return Err(LearnerError::World { asked: world_rank.world, ranks: config.learner.ranks });
        }
        if let Some(reason) = config.uncolocated(true, options.device.is_cuda()) {
            return Err(LearnerError::Start { what: "this learner", source: std::io::Error::other(reason) });
        }

        let mut group = if config.learner.uses_torch() {
            Self::connect_torch(connection, options, world_rank)?
        } else {
            Self::connect_native(connection, options, world_rank)?
        };
        if let Err(error) = group.same("where to begin", &describe_start(connection)) {
            group.abort(&error.to_string());
            return Err(error);
        }
        Ok(group)
    }

    fn connect_torch(connection: &Connection, options: &Options, world_rank: WorldRank) -> Result<Self, LearnerError> {
        let id = rendezvous(connection, world_rank, Ranks::TRANSPORT, || Ok(Ranks::new_id()))?;
        let ranks = Ranks::connect(&id, world_rank, connection, options).map_err(|e| connection.cause(e))?;
        let python = Some(ranks.python.clone());
        let lanes = connection.session.config.learner.lanes as usize;
        Ok(Self { python, ..Self::new(Box::new(ranks), lanes) })
    }

    fn connect_native(connection: &Connection, options: &Options, world_rank: WorldRank) -> Result<Self, LearnerError> {
        if options.uses_torch() {
            return Err(LearnerError::torch(
                "the run has learner.backend = \"native\"; remove --backend, or start a run with --set \
                 learner.backend=torch",
            ));
        }
        let config = &connection.session.config;
        if world_rank.world == 1 {
            if config.cluster.colocate {
                // There is nobody to meet, but the call also waits until the inference servers have freed the GPUs.
                rendezvous(connection, world_rank, "one", || Ok(Vec::new()))?;
            }
            return Ok(Self::alone(config));
        }

        let transport = options.way()?;
        let id = rendezvous(connection, world_rank, &transport.to_string(), || transport.new_id())?;
        let timeout = Timeout { deadline: options.group_timeout(), interrupt: connection.interrupt() };
        let collective = transport.connect(&id, world_rank, options.device_index(), timeout)?;
        Ok(Self::new(collective, config.learner.lanes as usize))
    }

    /// This rank's position in the group.
    pub fn share(&self) -> Share {
        self.share
    }

    /// Whether this is rank 0, which publishes and commits for all ranks.
    pub fn leads(&self) -> bool {
        self.share.rank == 0
    }

    /// The collective operations between the ranks.
    pub fn ranks(&mut self) -> &mut dyn Collective {
        self.collective.as_mut()
    }

    /// Shares this rank's result of `what` with all ranks.
    /// If every rank succeeded, returns their payloads in rank order.
    ///
    /// # Errors
    /// Names the first rank that failed and its reason. All ranks that did not fail themselves get the same error.
    pub fn agree(
        &mut self,
        what: &'static str,
        mine: Result<Vec<u8>, LearnerError>,
    ) -> Result<Vec<Vec<u8>>, LearnerError> {
        if self.share.world == 1 {
            return mine.map(|bytes| vec![bytes]);
        }
        let message = match &mine {
            Ok(bytes) => [&[SUCCEEDED], bytes.as_slice()].concat(),
            Err(error) => [&[FAILED], error.to_string().as_bytes()].concat(),
        };
        let messages = self.collective.all_gather_bytes(&message);
        // This rank's own error comes first, but only after the others have been told of it.
        mine?;
        let messages = messages.map_err(|source| LearnerError::Group { what, source })?;

        let mut payloads = Vec::with_capacity(messages.len());
        for (rank, message) in messages.into_iter().enumerate() {
            payloads.push(parse_outcome(&message).map_err(|reason| LearnerError::Peer { rank, what, reason })?);
        }
        Ok(payloads)
    }

    /// As [`Self::agree`], with values instead of bytes.
    pub(crate) fn gather<T: Serialize + DeserializeOwned>(
        &mut self,
        what: &'static str,
        mine: Result<T, LearnerError>,
    ) -> Result<Vec<T>, LearnerError> {
        let messages = self.agree(what, mine.map(|value| serde_json::to_vec(&value).unwrap_or_default()))?;
        let read = |(rank, bytes): (usize, &Vec<u8>)| {
            serde_json::from_slice(bytes).map_err(|e| LearnerError::Peer { rank, what, reason: e.to_string() })
        };
        messages.iter().enumerate().map(read).collect()
    }

    /// Returns this rank's value if `what` succeeded on all ranks. The value itself is not sent.
    pub(crate) fn ensure_all_ok<T>(
        &mut self,
        what: &'static str,
        mine: Result<T, LearnerError>,
    ) -> Result<T, LearnerError> {
        let (value, outcome) = match mine {
            Ok(value) => (Some(value), Ok(Vec::new())),
            Err(error) => (None, Err(error)),
        };
        self.agree(what, outcome)?;
        // `agree` returns this rank's error, so there is a value here.
        value.ok_or(LearnerError::Peer { rank: self.share.rank, what, reason: "it said nothing".into() })
    }

    /// Returns whether `mine` is true on any rank.
    pub(crate) fn any(&mut self, what: &'static str, mine: bool) -> Result<bool, LearnerError> {
        let flags = self.agree(what, Ok(vec![u8::from(mine)]))?;
        Ok(flags.contains(&vec![1]))
    }

    /// Checks that all ranks have the same value.
    ///
    /// # Errors
    /// Names the first rank that disagrees, and both values.
    pub fn same(&mut self, what: &'static str, mine: &str) -> Result<(), LearnerError> {
        let values = self.agree(what, Ok(mine.as_bytes().to_vec()))?;
        for (rank, value) in values.iter().enumerate() {
            if value != mine.as_bytes() {
                let other = String::from_utf8_lossy(value).into_owned();
                return Err(LearnerError::Apart { what, own: self.share.rank, mine: mine.to_owned(), rank, other });
            }
        }
        Ok(())
    }

    /// Whether a new group can be formed in this process.
    pub fn can_form_again(&self) -> bool {
        self.collective.can_form_again()
    }

    /// Ends the group after an error, so that no rank waits for this one. With MPI it ends the process.
    pub fn abort(&mut self, why: &str) {
        self.collective.abort(why);
    }
}

/// Waits at the coordinator until all ranks have arrived. Returns the id to connect with, which rank 0 makes.
fn rendezvous(
    connection: &Connection,
    world_rank: WorldRank,
    transport: &str,
    new_id: impl FnOnce() -> Result<Vec<u8>, LearnerError>,
) -> Result<Bytes, LearnerError> {
    let WorldRank { rank, world } = world_rank;
    let reply = connection.form_group(&v1::FormGroupRequest {
        caller: Some(connection.session.caller("")),
        rank,
        world,
        collective_id: if rank == 0 { new_id()?.into() } else { Bytes::new() },
        transport: transport.to_owned(),
        wait_seconds: 0.0,
    })?;
    tracing::info!(rank, generation = reply.generation, members = ?reply.members, %transport, "group formed");
    Ok(reply.collective_id)
}

/// Returns the payload of a rank's message, or the reason why that rank failed.
fn parse_outcome(message: &[u8]) -> Result<Vec<u8>, String> {
    match message.split_first() {
        Some((&SUCCEEDED, payload)) => Ok(payload.to_vec()),
        Some((_, reason)) => Err(String::from_utf8_lossy(reason).into_owned()),
        None => Err("it said nothing".into()),
    }
}

/// The parts of the join reply that must be identical on all ranks.
fn describe_start(connection: &Connection) -> String {
    let start = connection.session.reply.learner.clone().unwrap_or_default();
    let older: Vec<String> = start.older.into_iter().map(|checkpoint| checkpoint.name).collect();
    format!(
        "checkpoint `{}` (older: {}), {} steps committed",
        start.checkpoint,
        older.join(", "),
        start.committed_steps
    )
}
