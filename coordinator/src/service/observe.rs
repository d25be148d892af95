//! Counts and times every gRPC call, whatever its outcome.

use super::methods::{Method, name_of};
use quorum_core::metric;
use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Instant;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, Response};
use tonic::server::NamedService;
use tonic::{Code, Status};

/// A gRPC service whose calls are counted.
#[derive(Clone)]
pub(super) struct MeteredService<S>(pub(super) S);

impl<S: NamedService> NamedService for MeteredService<S> {
    const NAME: &'static str = S::NAME;
}

type Answering<R> = Pin<Box<dyn Future<Output = Result<Response<R>, Infallible>> + Send>>;

impl<S, B, R> Service<Request<B>> for MeteredService<S>
where
    S: Service<Request<B>, Response = Response<R>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = Response<R>;
    type Error = Infallible;
    type Future = Answering<R>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        let began = Instant::now();
        let method = name_of(request.uri().path());
        request.extensions_mut().insert(Method(method));
        let answer = self.0.call(request);
        Box::pin(async move {
            let answer = answer.await?;
            // The headers only carry errors raised before the first message; the caller counts later errors of a
            // stream.
            let status = Status::from_header_map(answer.headers());
            let code = status.as_ref().map_or(Code::Ok, Status::code);
            let seconds = began.elapsed().as_secs_f64();
            metric::COORDINATOR_RPC_DURATION_SECONDS.with([method, label(code)]).record(seconds);
            if let Some(reason) = status.as_ref().and_then(rejection) {
                metric::COORDINATOR_RPC_REJECTED.with([reason]).increment(1);
            }
            Ok(answer)
        })
    }
}

/// Classifies the rejections that tonic makes before a handler runs.
/// Missing tokens and untrusted callers are counted where they are rejected.
fn rejection(status: &Status) -> Option<&'static str> {
    let mentions = |text: &str| status.message().contains(text);
    match status.code() {
        Code::OutOfRange if mentions("message length too large") => Some("too_large"),
        Code::Internal if mentions("failed to decode") => Some("malformed"),
        _ => None,
    }
}

fn label(code: Code) -> &'static str {
    match code {
        Code::Ok => "ok",
        Code::Cancelled => "cancelled",
        Code::InvalidArgument => "invalid_argument",
        Code::DeadlineExceeded => "deadline_exceeded",
        Code::NotFound => "not_found",
        Code::PermissionDenied => "permission_denied",
        Code::ResourceExhausted => "resource_exhausted",
        Code::FailedPrecondition => "failed_precondition",
        Code::Aborted => "aborted",
        Code::OutOfRange => "out_of_range",
        Code::Unimplemented => "unimplemented",
        Code::Internal => "internal",
        Code::Unavailable => "unavailable",
        Code::Unauthenticated => "unauthenticated",
        _ => "unknown",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_a_fixed_set() {
        assert_eq!(name_of("/quorum.v1.Rollout/Lease"), "Lease");
        assert_eq!(name_of("/quorum.v1.Rollout/Lease/../x"), "other");
        assert_eq!(name_of(""), "other");
        let too_large = Status::out_of_range("Error, decoded message length too large: found 9 bytes, the limit is: 4");
        assert_eq!(rejection(&too_large), Some("too_large"));
        assert_eq!(rejection(&Status::internal("a slot has no record")), None);
    }
}
