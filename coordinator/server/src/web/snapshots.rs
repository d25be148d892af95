//! Keeps what watchers cost a live run small, however many they are and however often they ask. All who wait for the same answer share one, and
//! answers are spaced out once they take more than their part of the time. None is older than its question.

use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::Request;
use axum::http::response::Parts;
use axum::http::{Method, StatusCode, Uri};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// Answers may take one part in so many of the time.
const PARTS: u32 = 40;
/// The part of so much time may be used at once: a person who clicks is not kept waiting.
const CREDIT: Duration = Duration::from_secs(10);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// What taking a request and sending its answer count as.
const SENDING: Duration = Duration::from_micros(200);

/// An answer, serialised.
struct Snapshot {
    begun: Instant,
    head: Parts,
    body: Bytes,
}

type Slot = tokio::sync::Mutex<Option<Snapshot>>;

/// The answers that are waited for, and the time that answers have taken.
pub struct Snapshots {
    slots: Mutex<HashMap<Uri, Weak<Slot>>>,
    /// When the time taken so far will be no more than its part.
    even: Mutex<Instant>,
}

impl Snapshots {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self { slots: Mutex::default(), even: Mutex::new(Instant::now()) })
    }

    /// Serves the routes that `router` has by now, whose answers must depend on their address alone.
    pub fn share<S: Clone + Send + Sync + 'static>(self: &Arc<Self>, router: Router<S>) -> Router<S> {
        let snapshots = self.clone();
        router.route_layer(from_fn(move |request: Request, next: Next| {
            let snapshots = snapshots.clone();
            async move {
                match *request.method() {
                    Method::GET => snapshots.answer(request.uri().clone(), next.run(request)).await,
                    _ => next.run(request).await,
                }
            }
        }))
    }

    async fn answer(&self, uri: Uri, make: impl Future<Output = Response>) -> Response {
        let (asked, slot) = (Instant::now(), self.slot(uri));
        let mut latest = slot.lock().await;
        let pause = self.charge(SENDING);
        let snapshot = match latest.take().filter(|snapshot| snapshot.begun > asked) {
            Some(snapshot) => snapshot,
            None => {
                tokio::time::sleep(pause).await;
                let begun = Instant::now();
                let (head, body) = make.await.into_parts();
                let body = to_bytes(body, usize::MAX).await;
                self.charge(begun.elapsed());
                let Ok(body) = body else { return StatusCode::INTERNAL_SERVER_ERROR.into_response() };
                Snapshot { begun, head, body }
            }
        };
        let Snapshot { head, body, .. } = latest.insert(snapshot);
        Response::from_parts(head.clone(), Body::from(body.clone()))
    }

    fn slot(&self, uri: Uri) -> Arc<Slot> {
        let mut slots = self.slots.lock().unwrap_or_else(PoisonError::into_inner);
        slots.retain(|_, slot| slot.strong_count() > 0);
        let slot = slots.get(&uri).and_then(Weak::upgrade).unwrap_or_default();
        slots.insert(uri, Arc::downgrade(&slot));
        slot
    }

    /// Books time that was taken; how long the next answer has to wait.
    fn charge(&self, taken: Duration) -> Duration {
        let (now, mut even) = (Instant::now(), self.even.lock().unwrap_or_else(PoisonError::into_inner));
        *even = ((*even).max(now) + taken * PARTS).min(now + CREDIT + LONGEST_PAUSE);
        even.saturating_duration_since(now + CREDIT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[tokio::test(start_paused = true)]
    async fn sixteen_who_ask_without_pause_take_a_fortieth_of_the_time_and_get_nothing_stale() {
        let (snapshots, start, made) = (Snapshots::new(), Instant::now(), Cell::new(0));
        let make = async || {
            let now = start.elapsed().as_millis();
            made.set(made.get() + 1);
            tokio::time::sleep(Duration::from_millis(10)).await;
            now.to_string().into_response()
        };
        let client = async |_| {
            while start.elapsed().as_secs() < 100 {
                let asked = start.elapsed().as_millis();
                let answer = snapshots.answer(Uri::from_static("/run"), make()).await;
                let body = to_bytes(answer.into_body(), 99).await.unwrap();
                assert!(String::from_utf8_lossy(&body).parse::<u128>().unwrap() >= asked);
                assert!(start.elapsed().as_millis() < asked + 1100, "nobody waits in turn");
            }
        };
        futures::future::join_all((0..16).map(client)).await;
        assert!((150..=280).contains(&made.get()), "{} answers of 10 ms in 100 s", made.get());
    }
}
