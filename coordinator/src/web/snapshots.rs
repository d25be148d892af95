//! Bounds the load that clients put on a live run, however many there are and however often they poll. Concurrent
//! requests for a URI share one response, and responses are delayed once they exceed their time budget. No response is
//! older than its request.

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

/// Responses may take 1/`PARTS` of the wall time.
const PARTS: u32 = 40;
/// The budget of this much wall time may be spent in a burst, so that interactive use is not delayed.
const CREDIT: Duration = Duration::from_secs(10);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// The fixed cost charged for receiving a request and sending its response.
const SENDING: Duration = Duration::from_micros(200);

/// A serialised response.
struct Snapshot {
    begun: Instant,
    head: Parts,
    body: Bytes,
}

type SharedResponse = tokio::sync::Mutex<Option<Snapshot>>;

/// The pending responses by URI, and the time budget.
pub struct Snapshots {
    pending: Mutex<HashMap<Uri, Weak<SharedResponse>>>,
    /// When the time spent so far will be within the budget again.
    even: Mutex<Instant>,
}

impl Snapshots {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self { pending: Mutex::default(), even: Mutex::new(Instant::now()) })
    }

    /// Applies sharing and throttling to the routes already in `router`, whose responses must depend only on the URI.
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
        let requested_at = Instant::now();
        let entry = self.entry_for(uri);
        let mut latest = entry.lock().await;
        let pause = self.charge(SENDING);
        let snapshot = match latest.take().filter(|snapshot| snapshot.begun > requested_at) {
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

    fn entry_for(&self, uri: Uri) -> Arc<SharedResponse> {
        let mut entries = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        entries.retain(|_, entry| entry.strong_count() > 0);
        let entry = entries.get(&uri).and_then(Weak::upgrade).unwrap_or_default();
        entries.insert(uri, Arc::downgrade(&entry));
        entry
    }

    /// Charges `taken` to the budget, and returns how long the next response must wait.
    fn charge(&self, taken: Duration) -> Duration {
        let now = Instant::now();
        let mut even = self.even.lock().unwrap_or_else(PoisonError::into_inner);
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
        let snapshots = Snapshots::new();
        let start = Instant::now();
        let made = Cell::new(0);
        let make = async || {
            let now = start.elapsed().as_millis();
            made.set(made.get() + 1);
            tokio::time::sleep(Duration::from_millis(10)).await;
            now.to_string().into_response()
        };
        let client = async |_| {
            while start.elapsed().as_secs() < 100 {
                let requested_at = start.elapsed().as_millis();
                let answer = snapshots.answer(Uri::from_static("/run"), make()).await;
                let body = to_bytes(answer.into_body(), 99).await.unwrap();
                assert!(String::from_utf8_lossy(&body).parse::<u128>().unwrap() >= requested_at);
                assert!(start.elapsed().as_millis() < requested_at + 1100, "nobody waits in turn");
            }
        };
        futures::future::join_all((0..16).map(client)).await;
        assert!((150..=280).contains(&made.get()), "{} answers of 10 ms in 100 s", made.get());
    }
}
