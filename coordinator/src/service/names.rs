//! Binds a member's id to the certificate or secret it joined with, so that no other caller can leave, send heartbeats
//! or submit under that id.

use super::auth::counted;
use quorum_cluster::certificate::Holder;
use quorum_proto::v1;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tonic::{Request, Status};

/// Number of ids above which those of former members are dropped.
const MAX_NAMES: usize = 1 << 16;

/// Certificate keys by member id; cheap to clone. Empty if callers present no certificates.
#[derive(Clone, Default)]
pub(super) struct Names(Arc<Mutex<HashMap<String, blake3::Hash>>>);

impl Names {
    fn keys(&self) -> MutexGuard<'_, HashMap<String, blake3::Hash>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Binds `id` to a joining caller. A worker must wait while another certificate's member has the id; a learner need
    /// not, or a worker could lock it out.
    pub fn claim(&self, holder: &Holder, id: &str, is_member: impl Fn(&str) -> bool) -> Result<(), Status> {
        let Some(key) = holder.key else { return Ok(()) };
        let mut keys = self.keys();
        if !holder.roles.learner && keys.get(id).is_some_and(|owner| *owner != key) && is_member(id) {
            return Err(counted("forbidden", Status::unavailable(taken(id))));
        }
        if keys.len() > MAX_NAMES {
            keys.retain(|id, _| is_member(id));
        }
        keys.insert(id.to_owned(), key);
        Ok(())
    }

    /// Rejects a call that uses an id bound to another certificate.
    pub fn check<'a, T>(
        &self,
        call: &Request<T>,
        callers: impl IntoIterator<Item = &'a v1::Caller>,
    ) -> Result<(), Status> {
        let Some(key) = Holder::identify(call.extensions()).key else { return Ok(()) };
        let keys = self.keys();
        match callers.into_iter().find(|caller| keys.get(&caller.caller_id).is_some_and(|owner| *owner != key)) {
            Some(caller) => Err(counted("forbidden", Status::permission_denied(taken(&caller.caller_id)))),
            None => Ok(()),
        }
    }
}

fn taken(id: &str) -> String {
    format!("this secret or certificate may not speak as `{id}`, who joined with another one: use another --id")
}
