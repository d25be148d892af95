//! The ranks of one learner: meeting over the coordinator, agreeing on what happened, and leaving together.

use crate::backend::torch::{Python, Ranks};
use crate::collective::{Collective, OneRank, Timeout};
use crate::connection::Connection;
use crate::error::LearnerError;
use crate::options::Options;
use crate::share::Share;
use quorum_core::config::RunConfig;
use quorum_proto::v1;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::rc::Rc;

/// This rank and its way to the others.
pub struct Group {
    collective: Box<dyn Collective>,
    share: Share,
    /// With the torch backend, the process that connects this rank also computes for it.
    pub(crate) python: Option<Rc<Python>>,
}

/// Status byte that starts each rank's message to the others.
const WENT_WELL: u8 = 0;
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
        let meet = |transport: &str, id: &dyn Fn() -> Result<Vec<u8>, LearnerError>| {
            let reply = connection.form_group(&v1::FormGroupRequest {
                caller: Some(connection.session.caller("")),
                rank: world_rank.rank,
                world: world_rank.world,
                collective_id: if world_rank.rank == 0 { id()?.into() } else { bytes::Bytes::new() },
                transport: transport.to_owned(),
                wait_seconds: 0.0,
            })?;
            tracing::info!(rank = world_rank.rank, generation = reply.generation, members = ?reply.members, %transport, "group formed");
            Ok::<_, LearnerError>(reply.collective_id)
        };
        let lanes = config.learner.lanes as usize;
        let mut group = if config.learner.uses_torch() {
            let id = meet(Ranks::TRANSPORT, &|| Ok(Ranks::new_id()))?;
            let ranks = Ranks::connect(&id, world_rank, connection, options).map_err(|e| connection.cause(e))?;
            Self { python: Some(ranks.python.clone()), ..Self::new(Box::new(ranks), lanes) }
        } else if options.uses_torch() {
            return Err(LearnerError::torch(
                "the run has learner.backend = \"native\"; remove --backend, or start a run with --set \
                 learner.backend=torch",
            ));
        } else if world_rank.world == 1 {
            // With colocation, meeting also waits for the servers to sleep.
            config.cluster.colocate.then(|| meet("one", &|| Ok(Vec::new()))).transpose()?;
            Self::alone(&config)
        } else {
            let transport = options.way()?;
            let id = meet(&transport.to_string(), &|| transport.new_id())?;
            let timeout = Timeout { deadline: options.group_timeout(), interrupt: connection.interrupt() };
            Self::new(transport.connect(&id, world_rank, options.device_index(), timeout)?, lanes)
        };
        if let Err(error) = group.same("where to begin", &beginning(connection)) {
            group.abort(&error.to_string());
            return Err(error);
        }
        Ok(group)
    }

    /// This rank's position in the group.
    pub fn share(&self) -> Share {
        self.share
    }

    /// Whether this rank speaks to the coordinator for all.
    pub fn leads(&self) -> bool {
        self.share.rank == 0
    }

    /// The way to the other ranks.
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
            Ok(bytes) => [&[WENT_WELL], bytes.as_slice()].concat(),
            Err(error) => [&[FAILED], error.to_string().as_bytes()].concat(),
        };
        let messages = self.collective.all_gather_bytes(&message);
        mine?;
        let messages = messages.map_err(|source| LearnerError::Group { what, source })?;
        let open = |(rank, message): (usize, Vec<u8>)| match message.split_first() {
            Some((&WENT_WELL, bytes)) => Ok(bytes.to_vec()),
            Some((_, reason)) => {
                Err(LearnerError::Peer { rank, what, reason: String::from_utf8_lossy(reason).into_owned() })
            }
            None => Err(LearnerError::Peer { rank, what, reason: "it said nothing".into() }),
        };
        messages.into_iter().enumerate().map(open).collect()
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

    /// This rank's result, if `what` went well on all.
    pub(crate) fn all_did<T>(&mut self, what: &'static str, mine: Result<T, LearnerError>) -> Result<T, LearnerError> {
        let mut own_value = None;
        self.agree(what, mine.map(|value| own_value = Some(value)).map(|()| Vec::new()))?;
        own_value.ok_or(LearnerError::Peer { rank: self.share.rank, what, reason: "it said nothing".into() })
    }

    /// Whether it holds on any rank.
    pub(crate) fn any(&mut self, what: &'static str, mine: bool) -> Result<bool, LearnerError> {
        Ok(self.agree(what, Ok(vec![u8::from(mine)]))?.contains(&vec![1]))
    }

    /// Checks that all ranks have the same value.
    ///
    /// # Errors
    /// Names the first rank that disagrees, and both values.
    pub fn same(&mut self, what: &'static str, mine: &str) -> Result<(), LearnerError> {
        let all = self.agree(what, Ok(mine.as_bytes().to_vec()))?;
        match all.iter().enumerate().find(|(_, other)| other.as_slice() != mine.as_bytes()) {
            None => Ok(()),
            Some((rank, other)) => {
                let mine = mine.to_owned();
                let other = String::from_utf8_lossy(other).into_owned();
                Err(LearnerError::Apart { what, own: self.share.rank, mine, rank, other })
            }
        }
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

/// The parts of the join reply that must be identical on all ranks.
fn beginning(connection: &Connection) -> String {
    let start = connection.session.reply.learner.clone().unwrap_or_default();
    let older: Vec<String> = start.older.into_iter().map(|c| c.name).collect();
    format!(
        "checkpoint `{}` (older: {}), {} steps committed",
        start.checkpoint,
        older.join(", "),
        start.committed_steps
    )
}
