//! A member's name belongs to the certificate that it joined with: nobody else says goodbye for it, keeps it alive, or submits in its name.

use super::auth::counted;
use quorum_cluster::certificate::Holder;
use quorum_proto::v1;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tonic::{Request, Status};

/// Names that are kept before those of former members are forgotten.
const KEPT: usize = 1 << 16;

/// Keys by name; cheap to clone. Empty where callers show no certificates.
#[derive(Clone, Default)]
pub(super) struct Names(Arc<Mutex<HashMap<String, blake3::Hash>>>);

impl Names {
    fn keys(&self) -> MutexGuard<'_, HashMap<String, blake3::Hash>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Gives `id` to one who joins. A worker with another certificate waits until that member is gone; a learner does not, or a worker could keep it out.
    pub fn claim(&self, holder: &Holder, id: &str, is_member: impl Fn(&str) -> bool) -> Result<(), Status> {
        let (Some(key), mut keys) = (holder.key, self.keys()) else { return Ok(()) };
        if !holder.roles.learner && keys.get(id).is_some_and(|owner| *owner != key) && is_member(id) {
            return Err(counted("forbidden", Status::unavailable(taken(id))));
        }
        if keys.len() > KEPT {
            keys.retain(|id, _| is_member(id));
        }
        keys.insert(id.to_owned(), key);
        Ok(())
    }

    /// Refuses a call in the name of another.
    pub fn check<'a, T>(
        &self,
        call: &Request<T>,
        callers: impl IntoIterator<Item = &'a v1::Caller>,
    ) -> Result<(), Status> {
        let Some(key) = Holder::of(call.extensions()).key else { return Ok(()) };
        let keys = self.keys();
        match callers.into_iter().find(|caller| keys.get(&caller.caller_id).is_some_and(|owner| *owner != key)) {
            Some(caller) => Err(counted("forbidden", Status::permission_denied(taken(&caller.caller_id)))),
            None => Ok(()),
        }
    }
}

fn taken(id: &str) -> String {
    format!("this certificate may not speak as `{id}`, who joined with another one: give the process another --id")
}
