//! The Learner service, which streams each step's batch to the learner, and receives its new weights and its commit.
//! This module only moves and checks bytes. The run's actor makes the decisions.

use super::poll::Wait;
use super::{Shared, entry};
use crate::run::{Head, status_of};
use crate::weights::{Published, Untaken, Upload};
use quorum_core::task::TaskKind;
use quorum_proto::v1::batch_part::Part;
use quorum_proto::v1::learner_server::Learner;
use quorum_proto::v1::{self, BatchState, GroupState};
use quorum_scheduler::{CommitOutcome, Formation, Meeting, PublishOutcome, Refusal, Task};
use quorum_votes::inputs::NoSuchTask;
use std::path::Path;
use std::pin::Pin;
use std::time::Duration;
use tokio_stream::Stream;
use tonic::{Request, Response, Status, Streaming};

/// An upload fails if it sends nothing for this long.
const UPLOAD_PAUSE: Duration = Duration::from_secs(30);
const NO_CHUNK: &str = "a message of the upload has no chunk";

#[derive(Clone)]
pub(super) struct LearnerService(pub(super) Shared);

impl LearnerService {
    async fn list_held_out_parts(&self, step: u64) -> Result<Vec<v1::BatchPart>, Status> {
        let inputs = self.0.inputs.clone();
        let items = quorum_cluster::network::blocking(move || inputs.list_held_out_items(step)).await;
        let items = items.map_err(to_internal)?.map_err(to_internal)?;
        Ok(split_into_parts(v1::BatchHead { state: BatchState::Ready.into(), step, ..Default::default() }, items))
    }

    async fn wait_for_parts(&self, request: v1::NextBatchRequest) -> Result<Vec<v1::BatchPart>, Status> {
        let run = &self.0.run;
        let caller = entry::caller(request.caller);
        let mut wait = Wait::new(run, request.wait_seconds);
        let mut batch = run.next_batch(caller.clone(), request.step).await?;
        while batch.head == Head::Pending && wait.again().await? {
            batch = run.next_batch(caller.clone(), request.step).await?;
        }
        let items = self.list_items(request.step, batch.groups).map_err(to_internal)?;
        Ok(split_into_parts(encode_head(batch.head, request.step), items))
    }

    /// Pairs each of a step's groups with its prompt, and adds the general questions of `[replay]` if the run has any.
    fn list_items(&self, step: u64, groups: Vec<v1::GroupMsg>) -> Result<Vec<v1::BatchItem>, NoSuchTask> {
        let inputs = &self.0.inputs;
        let mut items = Vec::new();
        for group in groups {
            let prompt = inputs.prompt(Task { purpose: TaskKind::Train, step, slot: group.slot })?;
            items.push(v1::BatchItem { prompt: Some(prompt), group: Some(group) });
        }
        inputs.mix_in_replay(step, items)
    }

    /// Receives one version of the weights and publishes it. The first message says whose weights they are, and whether
    /// they come in this stream, are already in the run directory or stay with the learner.
    async fn receive_weights(&self, stream: &mut Streaming<v1::PublishChunk>) -> Result<PublishOutcome, Status> {
        let Some(first) = receive_message(stream).await? else {
            return Ok(PublishOutcome::Refused("the upload is empty".into()));
        };
        let v1::PublishChunk { mut caller, chunk, teacher, in_files, withheld } = first;
        let Some(chunk) = chunk else { return Ok(PublishOutcome::Refused(NO_CHUNK.into())) };

        // Check before allocating, so that only the learner can use up memory, and only for an expected version.
        let outcome = self.judge_upload(entry::caller(caller.clone()), &chunk, teacher).await?;
        if matches!(outcome, PublishOutcome::Refused(_)) {
            return Ok(outcome);
        }

        let inputs = &self.0.inputs;
        let run_dir = Path::new(&inputs.config.run.dir);
        if in_files || withheld {
            let announced = match in_files {
                true => Published::in_files(run_dir, chunk.version, &chunk.weights_digest, inputs.weights_bytes()),
                false => Published::withheld(chunk.version, &chunk.weights_digest, inputs.weights_bytes()),
            };
            return match announced {
                Ok(published) => self.publish_upload(entry::caller(caller), published, teacher).await,
                Err(reason) => Ok(PublishOutcome::Refused(reason)),
            };
        }

        let mut upload = match self.begin_upload(chunk, run_dir, teacher) {
            Ok(upload) => upload,
            Err(why) => return self.reject_upload(why),
        };
        while let Some(message) = receive_message(stream).await? {
            caller = caller.or(message.caller);
            let Some(chunk) = message.chunk else { return Ok(PublishOutcome::Refused(NO_CHUNK.into())) };
            if let Err(why) = upload.add(&chunk) {
                count_checksum_failure(&why);
                return self.reject_upload(why);
            }
        }

        // Finishing may sync to disk, which must not block other calls.
        match quorum_cluster::network::blocking(move || upload.finish()).await {
            Ok(Ok(published)) => self.publish_upload(entry::caller(caller), published, teacher).await,
            Ok(Err(why)) => {
                count_checksum_failure(&why);
                self.reject_upload(why)
            }
            Err(error) => Err(Status::internal(format!("an upload ended abnormally: {error}"))),
        }
    }

    /// Asks the actor whether it would accept the upload that begins with this chunk.
    async fn judge_upload(
        &self,
        caller: v1::Caller,
        first: &v1::WeightChunk,
        teacher: bool,
    ) -> Result<PublishOutcome, Status> {
        let run = &self.0.run;
        if teacher {
            run.judge_teacher(caller, first.version).await
        } else {
            run.judge_publish(caller, first.version, entry::name(&first.weights_digest)).await
        }
    }

    /// Makes room for the weights and adds their first chunk.
    fn begin_upload(&self, first: v1::WeightChunk, run_dir: &Path, teacher: bool) -> Result<Upload, Untaken> {
        let inputs = &self.0.inputs;
        let keep_on_disk = inputs.samples_ahead() && !teacher;
        let hash = inputs.config.policy_hash();
        let mut upload = Upload::begin(&first, inputs.weights_bytes(), hash, run_dir, keep_on_disk)?;
        upload.add(&first).inspect_err(count_checksum_failure)?;
        Ok(upload)
    }

    /// Publishes a complete upload as the policy's weights or the teacher's.
    async fn publish_upload(
        &self,
        caller: v1::Caller,
        published: Published,
        teacher: bool,
    ) -> Result<PublishOutcome, Status> {
        let Shared { run, weights, .. } = &self.0;
        if !teacher {
            return run.publish(caller, published).await;
        }
        let outcome = run.judge_teacher(caller, published.version).await?;
        if outcome == PublishOutcome::Keep {
            weights.insert_teacher(published);
        }
        Ok(outcome)
    }

    /// Refuses an invalid upload. On a full disk it fails the call instead, so that the learner retries.
    fn reject_upload(&self, why: Untaken) -> Result<PublishOutcome, Status> {
        match why {
            Untaken::Wrong(reason) => Ok(PublishOutcome::Refused(reason)),
            Untaken::Full(reason) => {
                let Shared { inputs, weights, .. } = &self.0;
                let dir = &inputs.config.run.dir;
                let megabytes = inputs.weights_bytes() / 1_000_000;
                weights.report_disk_full(format!("the newest weights ({megabytes} MB, {dir})"));
                Err(status_of(Refusal::Later(reason)))
            }
        }
    }
}

/// Waits for the next message of an upload. Returns `None` at its end.
async fn receive_message(stream: &mut Streaming<v1::PublishChunk>) -> Result<Option<v1::PublishChunk>, Status> {
    match tokio::time::timeout(UPLOAD_PAUSE, stream.message()).await {
        Ok(message) => message,
        Err(_) => Err(Status::deadline_exceeded("the upload stopped in the middle")),
    }
}

fn to_internal(error: impl ToString) -> Status {
    Status::internal(error.to_string())
}

/// The messages of a batch's stream: first its head, and then one message for each group.
fn split_into_parts(head: v1::BatchHead, items: Vec<v1::BatchItem>) -> Vec<v1::BatchPart> {
    let head = Part::Head(v1::BatchHead { items: items.len() as u32, ..head });
    let parts = [head].into_iter().chain(items.into_iter().map(Part::Item));
    parts.map(|part| v1::BatchPart { part: Some(part) }).collect()
}

fn encode_head(head: Head, step: u64) -> v1::BatchHead {
    let common = v1::BatchHead { step, ..Default::default() };
    match head {
        Head::Pending => v1::BatchHead { state: BatchState::Pending.into(), ..common },
        Head::Save => v1::BatchHead { state: BatchState::Pending.into(), checkpoint: true, ..common },
        Head::Upload => v1::BatchHead { state: BatchState::Pending.into(), upload: true, ..common },
        Head::RunComplete => v1::BatchHead { state: BatchState::RunComplete.into(), ..common },
        Head::Ready { expected_digest, checkpoint, rollback_to, rollbacks, same_blind, doubted } => v1::BatchHead {
            state: BatchState::Ready.into(),
            expected_digest,
            checkpoint,
            rollback_to,
            rollbacks,
            same_blind,
            doubted,
            ..common
        },
    }
}

fn encode_formation(formation: Formation, generation: u64) -> v1::FormGroupReply {
    let common = v1::FormGroupReply { generation, ..Default::default() };
    match formation {
        Formation::Pending { missing } => v1::FormGroupReply { state: GroupState::Pending.into(), missing, ..common },
        Formation::Ready { collective_id, members } => {
            v1::FormGroupReply { state: GroupState::Ready.into(), collective_id, members, ..common }
        }
        Formation::Refused(reason) => v1::FormGroupReply { state: GroupState::Refused.into(), reason, ..common },
    }
}

#[tonic::async_trait]
impl Learner for LearnerService {
    async fn form_group(&self, request: Request<v1::FormGroupRequest>) -> Result<Response<v1::FormGroupReply>, Status> {
        let run = &self.0.run;
        let request = request.into_inner();
        let caller = entry::caller(request.caller);
        let meeting = Meeting {
            rank: request.rank,
            world: request.world,
            transport: entry::name(&request.transport),
            collective_id: request.collective_id,
        };
        let mut wait = Wait::new(run, request.wait_seconds);
        loop {
            let (generation, formation) = run.form_group(caller.clone(), meeting.clone()).await?;
            let ask_again = matches!(formation, Formation::Pending { .. }) && wait.again().await?;
            if !ask_again {
                return Ok(Response::new(encode_formation(formation, generation)));
            }
        }
    }

    type NextBatchStream = Pin<Box<dyn Stream<Item = Result<v1::BatchPart, Status>> + Send>>;

    async fn next_batch(
        &self,
        request: Request<v1::NextBatchRequest>,
    ) -> Result<Response<Self::NextBatchStream>, Status> {
        let request = request.into_inner();
        let parts = match request.held_out {
            true => self.list_held_out_parts(request.step).await?,
            false => self.wait_for_parts(request).await?,
        };
        Ok(Response::new(Box::pin(tokio_stream::iter(parts.into_iter().map(Ok)))))
    }

    async fn publish(
        &self,
        request: Request<Streaming<v1::PublishChunk>>,
    ) -> Result<Response<v1::PublishReply>, Status> {
        let mut stream = request.into_inner();
        let outcome = self.receive_weights(&mut stream).await?;
        Ok(Response::new(match outcome {
            PublishOutcome::Keep | PublishOutcome::Known => v1::PublishReply { accepted: true, reason: String::new() },
            PublishOutcome::Refused(reason) | PublishOutcome::Diverged(reason) => {
                v1::PublishReply { accepted: false, reason }
            }
        }))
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
