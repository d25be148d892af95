//! The Learner service: serves batches, and receives weights and commits.

use super::poll::Wait;
use super::{Shared, entry};
use crate::run::{Batch, Head, status_of};
use crate::weights::{Published, Untaken, Upload};
use quorum_core::task::TaskKind;
use quorum_labels::inputs::NoSuchTask;
use quorum_proto::v1::batch_part::Part;
use quorum_proto::v1::learner_server::Learner;
use quorum_proto::v1::{self, BatchState, GroupState};
use quorum_scheduler::{CommitOutcome, Formation, Meeting, PublishOutcome, Refusal, Task};
use std::path::Path;
use std::pin::Pin;
use std::time::Duration;
use tokio_stream::Stream;
use tonic::{Request, Response, Status, Streaming};

/// Timeout between two messages of an upload.
const UPLOAD_PAUSE: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub(super) struct LearnerService(pub(super) Shared);

impl LearnerService {
    fn parts(&self, step: u64, batch: Batch) -> Result<Vec<v1::BatchPart>, Status> {
        let items = self.list_items(step, batch.groups).map_err(|e| Status::internal(e.to_string()))?;
        let count = items.len() as u32;
        let of = |state: BatchState| v1::BatchHead { state: state.into(), step, items: count, ..Default::default() };
        let head = match batch.head {
            Head::Pending => of(BatchState::Pending),
            Head::RunComplete => of(BatchState::RunComplete),
            Head::Ready { expected_digest, checkpoint, rollback_to, rollbacks, same_blind, doubted } => v1::BatchHead {
                expected_digest,
                checkpoint,
                rollback_to,
                rollbacks,
                same_blind,
                doubted,
                ..of(BatchState::Ready)
            },
        };
        let mut parts = vec![v1::BatchPart { part: Some(Part::Head(head)) }];
        parts.extend(items.into_iter().map(|item| v1::BatchPart { part: Some(Part::Item(item)) }));
        Ok(parts)
    }

    /// A step's groups with their prompts, and its replayed rows.
    fn list_items(&self, step: u64, groups: Vec<v1::GroupMsg>) -> Result<Vec<v1::BatchItem>, NoSuchTask> {
        let inputs = &self.0.material;
        let mut items = Vec::new();
        for group in groups {
            let prompt = inputs.prompt(Task { purpose: TaskKind::Train, step, slot: group.slot })?;
            items.push(v1::BatchItem { prompt: Some(prompt), group: Some(group) });
        }
        inputs.mix_in_replay(step, items)
    }

    /// The outcome that the upload starting with this chunk would have.
    async fn due(&self, caller: v1::Caller, first: &v1::WeightChunk, teacher: bool) -> Result<PublishOutcome, Status> {
        match teacher {
            true => self.0.run.judge_teacher(caller, first.version).await,
            false => self.0.run.judge_publish(caller, first.version, entry::name(&first.weights_digest)).await,
        }
    }

    /// Publishes a complete upload.
    async fn take(&self, caller: v1::Caller, published: Published, teacher: bool) -> Result<PublishOutcome, Status> {
        if !teacher {
            return self.0.run.publish(caller, published).await;
        }
        let outcome = self.0.run.judge_teacher(caller, published.version).await?;
        if outcome == PublishOutcome::Keep {
            self.0.weights.insert_teacher(published);
        }
        Ok(outcome)
    }

    /// The reply to an abandoned upload. On a full disk it makes the learner retry.
    fn untaken(&self, why: Untaken) -> Result<Response<v1::PublishReply>, Status> {
        match why {
            Untaken::Wrong(reason) => Ok(Response::new(v1::PublishReply { accepted: false, reason })),
            Untaken::Full(reason) => {
                let dir = &self.0.material.config.run.dir;
                self.0.weights.report_disk_full(format!(
                    "the newest weights ({} MB, {dir})",
                    self.0.material.weights_bytes() / 1_000_000
                ));
                Err(status_of(Refusal::Later(reason)))
            }
        }
    }
}

fn reply(outcome: PublishOutcome) -> Response<v1::PublishReply> {
    Response::new(match outcome {
        PublishOutcome::Keep | PublishOutcome::Known => v1::PublishReply { accepted: true, reason: String::new() },
        PublishOutcome::Refused(reason) | PublishOutcome::Diverged(reason) => {
            v1::PublishReply { accepted: false, reason }
        }
    })
}

#[tonic::async_trait]
impl Learner for LearnerService {
    async fn form_group(&self, request: Request<v1::FormGroupRequest>) -> Result<Response<v1::FormGroupReply>, Status> {
        let r = request.into_inner();
        let caller = entry::caller(r.caller);
        let meeting = Meeting {
            rank: r.rank,
            world: r.world,
            transport: entry::name(&r.transport),
            collective_id: r.collective_id,
        };
        let mut wait = Wait::new(&self.0.run, r.wait_seconds);
        let mut answer = self.0.run.form_group(caller.clone(), meeting.clone()).await?;
        while matches!(answer.1, Formation::Pending { .. }) && wait.again().await? {
            answer = self.0.run.form_group(caller.clone(), meeting.clone()).await?;
        }
        let (generation, formation) = answer;
        let reply = v1::FormGroupReply { generation, ..Default::default() };
        Ok(Response::new(match formation {
            Formation::Pending { missing } => {
                v1::FormGroupReply { state: GroupState::Pending.into(), missing, ..reply }
            }
            Formation::Ready { collective_id, members } => {
                v1::FormGroupReply { state: GroupState::Ready.into(), collective_id, members, ..reply }
            }
            Formation::Refused(reason) => v1::FormGroupReply { state: GroupState::Refused.into(), reason, ..reply },
        }))
    }

    type NextBatchStream = Pin<Box<dyn Stream<Item = Result<v1::BatchPart, Status>> + Send>>;

    async fn next_batch(
        &self,
        request: Request<v1::NextBatchRequest>,
    ) -> Result<Response<Self::NextBatchStream>, Status> {
        let r = request.into_inner();
        let caller = entry::caller(r.caller);
        let mut wait = Wait::new(&self.0.run, r.wait_seconds);
        let mut batch = self.0.run.next_batch(caller.clone(), r.step).await?;
        while batch.head == Head::Pending && wait.again().await? {
            batch = self.0.run.next_batch(caller.clone(), r.step).await?;
        }
        let parts = self.parts(r.step, batch)?;
        Ok(Response::new(Box::pin(tokio_stream::iter(parts.into_iter().map(Ok)))))
    }

    async fn publish(
        &self,
        request: Request<Streaming<v1::PublishChunk>>,
    ) -> Result<Response<v1::PublishReply>, Status> {
        let mut stream = request.into_inner();
        let no = |reason: String| Ok(Response::new(v1::PublishReply { accepted: false, reason }));
        let mut caller = None;
        let mut teacher = false;
        let mut upload: Option<Upload> = None;
        let dir = Path::new(&self.0.material.config.run.dir);
        loop {
            let message = tokio::time::timeout(UPLOAD_PAUSE, stream.message())
                .await
                .map_err(|_| Status::deadline_exceeded("the upload stopped in the middle"))??;
            let Some(message) = message else { break };
            caller = caller.or(message.caller);
            let Some(chunk) = message.chunk else { return no("a message of the upload has no chunk".into()) };
            if upload.is_none() {
                // Check before allocating, so that only the learner can use up memory, and only for an expected
                // version.
                teacher = message.teacher;
                let due = self.due(entry::caller(caller.clone()), &chunk, teacher).await?;
                if let PublishOutcome::Refused(reason) = due {
                    return no(reason);
                }
                if message.in_files {
                    return match Published::in_files(
                        dir,
                        chunk.version,
                        &chunk.weights_digest,
                        self.0.material.weights_bytes(),
                    ) {
                        Ok(published) => self.take(entry::caller(caller), published, teacher).await.map(reply),
                        Err(reason) => no(reason),
                    };
                }
                let keep = self.0.material.samples_ahead() && !teacher;
                match Upload::begin(&chunk, self.0.material.weights_bytes(), dir, keep) {
                    Ok(u) => upload = Some(u),
                    Err(why) => return self.untaken(why),
                }
            }
            if let Some(Err(why)) = upload.as_mut().map(|u| u.add(&chunk)) {
                count_checksum_failure(&why);
                return self.untaken(why);
            }
        }
        let Some(upload) = upload else { return no("the upload is empty".into()) };
        // Finishing may sync to disk, which must not block other calls.
        let finished = quorum_cluster::network::blocking(move || upload.finish()).await;
        let published = match finished.map_err(|e| Status::internal(format!("an upload ended abnormally: {e}")))? {
            Ok(published) => published,
            Err(why) => {
                count_checksum_failure(&why);
                return self.untaken(why);
            }
        };
        self.take(entry::caller(caller), published, teacher).await.map(reply)
    }

    async fn refuse(&self, request: Request<v1::RefuseRequest>) -> Result<Response<v1::RefuseReply>, Status> {
        self.0.run.refuse(entry::refuse(request.into_inner())).await?;
        Ok(Response::new(v1::RefuseReply {}))
    }

    async fn commit(&self, request: Request<v1::CommitRequest>) -> Result<Response<v1::CommitReply>, Status> {
        let request = match entry::commit(request.into_inner()) {
            Ok(request) => request,
            Err(reason) => return Ok(Response::new(v1::CommitReply { accepted: false, reason })),
        };
        let outcome = self.0.run.commit(request).await?;
        Ok(Response::new(match outcome {
            CommitOutcome::Fresh | CommitOutcome::Replayed => v1::CommitReply { accepted: true, reason: String::new() },
            CommitOutcome::Refused(reason) | CommitOutcome::Diverged(reason) => {
                v1::CommitReply { accepted: false, reason }
            }
        }))
    }
}

/// Counts a rejected upload, unless it only lacked room on the disk.
fn count_checksum_failure(why: &Untaken) {
    match why {
        Untaken::Wrong(_) => quorum_core::metric::WEIGHT_SYNC_FAILURES.with(["checksum"]).increment(1),
        Untaken::Full(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metrics_exporter_prometheus::PrometheusBuilder;

    #[test]
    fn a_full_disk_is_no_checksum_failure() {
        let recorder = PrometheusBuilder::new().build_recorder();
        let page_after = |why: Untaken| {
            metrics::with_local_recorder(&recorder, || count_checksum_failure(&why));
            recorder.handle().render()
        };
        let page = page_after(Untaken::Full("no room".into()));
        assert!(!page.contains("quorum_weight_sync_failures_total"), "{page}");
        let page = page_after(Untaken::Wrong("damaged".into()));
        assert!(page.contains(r#"quorum_weight_sync_failures_total{reason="checksum"} 1"#), "{page}");
    }
}
