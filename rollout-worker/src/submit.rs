//! Sends finished groups to the coordinator, and reports the prompts that could not be answered. A call is repeated
//! until the coordinator replies or the leases expire, which is safe because the coordinator ignores duplicates.

use prost::Message;
use quorum_cluster::member::{ClientError, Session};
use quorum_proto::SUBMISSIONS;
use quorum_proto::v1::{SubmitBatchRequest, SubmitOutcome, SubmitReply, SubmitRequest};
use std::time::Duration;
use tokio::time::Instant;

/// Submissions share a call up to this many bytes. At this size, the overhead of another call is negligible.
const MAX_CALL_BYTES: usize = 1 << 18;
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// A submission is retried for at least this long. Even an expired lease is worth a try, because its prompt may still
/// be unanswered.
const MIN_RETRY_TIME: Duration = Duration::from_secs(2);

/// Delivers `submissions` before `deadline` and logs each outcome. Failures never end the worker.
pub async fn submit(session: &Session, submissions: Vec<SubmitRequest>, deadline: Instant) {
    let timeout = deadline.saturating_duration_since(Instant::now()).max(MIN_RETRY_TIME);
    let max_bytes = MAX_CALL_BYTES.min(session.config.cluster.max_message_bytes / 2);
    let calls = pack_into_calls(submissions, max_bytes);
    futures::future::join_all(calls.iter().map(|call| deliver(session, call, timeout))).await;
}

/// Packs submissions into calls of at most `max_bytes`. A larger submission gets its own call.
fn pack_into_calls(submissions: Vec<SubmitRequest>, max_bytes: usize) -> Vec<SubmitBatchRequest> {
    let mut calls = Vec::<SubmitBatchRequest>::new();
    let mut used = 0;
    for submission in submissions {
        let size = submission.encoded_len();
        used += size;
        if let Some(call) = calls.last_mut()
            && used <= max_bytes
            && call.submissions.len() < SUBMISSIONS
        {
            call.submissions.push(submission);
        } else {
            calls.push(SubmitBatchRequest { submissions: vec![submission] });
            used = size;
        }
    }
    calls
}

async fn deliver(session: &Session, call: &SubmitBatchRequest, timeout: Duration) {
    let link = &session.link;
    let groups = call.submissions.len();
    let attempt = || async { link.call("SubmitBatch", CALL_TIMEOUT, link.rollout().submit_batch(call.clone())).await };
    match session.retry("SubmitBatch", timeout, attempt).await {
        Ok(batch) => {
            for (submission, reply) in call.submissions.iter().zip(&batch.replies) {
                log_outcome(submission, reply);
            }
        }
        Err(ClientError::Fenced { reason, .. }) => {
            tracing::info!(groups, reason, "groups dropped: their leases belong to an earlier epoch")
        }
        Err(error) => tracing::warn!(groups, %error, "groups lost; their prompts will be given to another worker"),
    }
}

fn log_outcome(submission: &SubmitRequest, reply: &SubmitReply) {
    let SubmitRequest { lease_id: lease, fence, failure, .. } = submission;
    let reason = &reply.reason;
    match reply.outcome() {
        SubmitOutcome::Accepted if !failure.is_empty() => {
            tracing::warn!(lease, failure, "prompt reported as unanswerable")
        }
        SubmitOutcome::Accepted => tracing::debug!(lease, fence, "group accepted"),
        SubmitOutcome::Duplicate => tracing::debug!(lease, fence, "group known already"),
        SubmitOutcome::StaleFence | SubmitOutcome::StaleVersion => {
            tracing::info!(lease, fence, reason, "group dropped: stale")
        }
        SubmitOutcome::Invalid | SubmitOutcome::Unspecified => {
            tracing::warn!(
                lease,
                reason,
                "the coordinator refused a group; do the worker and the coordinator run the same release of Quorum?"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_bounded_in_bytes_and_in_number() {
        let shares = |sizes: &[usize], max_bytes| {
            // Two bytes go to the field's tag and length.
            let sized = |size: &usize| SubmitRequest { failure: "x".repeat(size - 2), ..Default::default() };
            pack_into_calls(sizes.iter().map(sized).collect(), max_bytes)
                .iter()
                .map(|c| c.submissions.len())
                .collect::<Vec<_>>()
        };
        assert_eq!(shares(&[40, 60, 10, 120, 50, 50, 3], 100), [2, 1, 1, 2, 1]);
        assert_eq!(shares(&[3; 600], MAX_CALL_BYTES), [256, 256, 88]);
        assert!(shares(&[], MAX_CALL_BYTES).is_empty());
    }
}
