//! The Rollout service: grants leases and receives groups.
//! Groups are validated here, concurrently; the actor only admits and records them.

use super::names::Names;
use super::poll::Wait;
use super::{Shared, entry};
use crate::run::{Delivery, RunEnd, reply_of, rewarded_group_row, status_of};
use futures::future::join_all;
use quorum_core::{Group, TaskKind};
use quorum_labels::check::{self, Checked};
use quorum_labels::evaluate::Graded;
use quorum_labels::pool;
use quorum_labels::reward_program::RewardDetails;
use quorum_labels::sample_only::SampleOnly;
use quorum_labels::teacher_answer::TeacherAnswer;
use quorum_proto::SUBMISSIONS;
use quorum_proto::v1::rollout_server::Rollout;
use quorum_proto::v1::{self, SubmitOutcome};
use quorum_scheduler::{Grant, Refusal, Task, TopUp};
use std::sync::{Arc, Once};
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub(super) struct RolloutService {
    pub shared: Shared,
    pub names: Names,
    pub blocked_warning: Arc<Once>,
    pub lowered_warning: Arc<Once>,
}

/// Why a submission is rejected.
enum Unfit {
    /// The group does not match its lease.
    Group(String),
    /// The user's answer extraction or reward program failed on the group.
    Program(String),
    /// A call to the run actor failed.
    Call(Status),
}

impl Unfit {
    fn group(why: impl ToString) -> Self {
        Self::Group(why.to_string())
    }
}

const LOWERED: &str = "warning: rewards of rollout.reward_command were lowered, because a response without an answer \
                       that Quorum can extract never gets more than 0; the metric rewards_lowered counts them in each \
                       step. To keep them, extract answers with vote.extract_command, or use --reward FILE.py:FUNCTION";

/// Maximum length of the image features; no decoder has a larger hidden size.
const MOST_FEATURES: usize = 1 << 15;

impl RolloutService {
    fn grant(&self, grant: Grant) -> Result<v1::LeaseGrant, Status> {
        let inputs = &self.shared.material;
        let Task { purpose: kind, step, slot: prompt_index } = grant.task;
        let prompt = inputs.prompt(grant.task).map_err(|e| Status::internal(e.to_string()))?;
        let scored = inputs.candidates(grant.task).map_err(|e| Status::internal(e.to_string()))?;
        let samples = match scored {
            Some(_) => vec![(0, 0)],
            None => inputs.list_samples(grant.task).map_err(|e| Status::internal(e.to_string()))?,
        };
        let samples = samples.into_iter().map(|(sample, augmentation)| v1::SampleSpec { sample, view: augmentation });
        let candidates =
            scored.iter().flat_map(|all| &all.prefixes).map(|(tokens, _)| v1::Candidate { tokens: tokens.clone() });
        Ok(v1::LeaseGrant {
            lease_id: grant.lease,
            fence: grant.fence,
            purpose: v1::Purpose::from(kind).into(),
            step,
            slot: prompt_index,
            version: grant.version,
            seed: inputs.config.run.seed,
            prompt: Some(prompt),
            sampling: Some(kind.sampling(&inputs.config).into()),
            samples: samples.collect(),
            deadline_seconds: grant.seconds,
            candidates: candidates.collect(),
            features: self.wants_features(kind),
        })
    }

    fn wants_features(&self, kind: TaskKind) -> bool {
        let inputs = &self.shared.material;
        kind == TaskKind::Teach && inputs.config.pool.neighbours > 0
            || kind == TaskKind::EvalGreedy && inputs.sample_only.is_some_and(SampleOnly::votes)
    }

    /// Validates a sampled group and computes its rewards.
    async fn sampled(
        &self,
        caller: &v1::Caller,
        task: Task,
        lease: u64,
        mut group: Group,
    ) -> Result<(Checked, RewardDetails), Unfit> {
        let inputs = &self.shared.material;
        // The state machine checks the version: a stale group is not a malformed one.
        let mut answers = check::read(inputs, task, group.version, &group).map_err(Unfit::group)?;
        let question = inputs.record(task).map(|r| r.question.as_str()).unwrap_or_default();
        let reward_program = self.shared.payer.as_ref().filter(|_| task.purpose.trains());
        // A user program may outlast the lease, so hold it. The program is not run on a group that is no longer needed.
        let asks = (self.shared.reader.is_some() || reward_program.is_some())
            && self.shared.run.hold(caller, lease).await.map_err(Unfit::Call)?;
        if let Some(reader) = self.shared.reader.as_ref().filter(|_| asks) {
            let extracted =
                reader.answers(task, group.prompt, question, &group.completions).await.map_err(Unfit::Program)?;
            (group, answers) = check::voted(inputs, task, group, extracted);
        }
        let mut checked = check::settle(inputs, task, group, answers).map_err(Unfit::group)?;
        let mut details = RewardDetails::default();
        if let (Checked::Train(group), Some(reward_program)) = (&mut checked, reward_program.filter(|_| asks)) {
            details = reward_program.reward(inputs, group).await.map_err(Unfit::Program)?;
        }
        if details.lowered > 0 {
            self.lowered_warning.call_once(|| quorum_cluster::logging::notify(LOWERED));
        }
        Ok((checked, details))
    }

    /// Converts a submission's sampled or scored group into the form that is recorded.
    async fn answer(&self, caller: &v1::Caller, task: Task, submission: v1::SubmitRequest) -> Result<Delivery, Unfit> {
        let inputs = &self.shared.material;
        let mut message =
            submission.group.ok_or_else(|| Unfit::group("neither a group nor a failure was submitted"))?;
        if let Some(warning) = inputs.describe_blocked_tokens(&message.blocked_tokens) {
            self.blocked_warning.call_once(|| quorum_cluster::logging::notify(&format!("warning: {warning}")));
        }
        let scores = std::mem::take(&mut message.scores);
        let features = std::mem::take(&mut message.features);
        let group = Group::try_from(message).map_err(Unfit::group)?;
        let version = group.version;
        let (mut checked, details) = match inputs.candidates(task).map_err(Unfit::group)? {
            Some(candidates) => {
                let checked = check::scored(inputs, task, &candidates, group, &scores).map_err(Unfit::group)?;
                (checked, RewardDetails::default())
            }
            None => self.sampled(caller, task, submission.lease_id, group).await?,
        };
        if let Checked::Taught(TeacherAnswer { features: stored, .. }, _)
        | Checked::Eval(Graded { features: stored, .. }) = &mut checked
            && self.wants_features(task.purpose)
            && !features.is_empty()
        {
            let usable = pool::encoded(&features).filter(|_| features.len() <= MOST_FEATURES);
            *stored = Some(usable.ok_or_else(|| Unfit::group("its image features are too many, or not finite"))?);
        }
        let row = match &checked {
            Checked::Train(group) => {
                let set = self.shared.run.instruction_set(&caller.caller_id);
                let row = rewarded_group_row(group, &caller.caller_id, &set, &details).map_err(Unfit::group)?;
                Some(Box::new(row))
            }
            Checked::Eval(_) | Checked::Taught(..) => None,
        };
        let seconds = submission.generate_seconds;
        let generate_seconds = if seconds.is_finite() { seconds.max(0.0) } else { 0.0 };
        Ok(Delivery::Group { checked: Box::new(checked), row, version, generate_seconds })
    }

    /// Processes one submission.
    async fn take(&self, mut r: v1::SubmitRequest) -> Result<v1::SubmitReply, Status> {
        let caller = entry::caller(r.caller.take());
        let lease = r.lease_id;
        let fence = r.fence;
        let Some(task) = self.shared.run.task_of(&caller, lease).await? else {
            return Ok(reply_of(SubmitOutcome::StaleFence, format!("lease {lease} is not known (any more)")));
        };
        let answer = match r.failure.is_empty() {
            false => Ok(Delivery::Failure(entry::reason(&r.failure))),
            true => self.answer(&caller, task, r).await,
        };
        let answered = match answer {
            Ok(answer) => self.shared.run.submit(caller, lease, fence, answer).await?,
            Err(Unfit::Program(reason)) => {
                // The worker is not at fault. Its group is resampled when the run is resumed.
                self.shared.run.stop(RunEnd::Failed(reason.clone())).await;
                return Err(status_of(Refusal::Failed(reason)));
            }
            Err(Unfit::Call(status)) => return Err(status),
            Err(Unfit::Group(reason)) => {
                let reason = entry::reason(&reason);
                self.shared.run.invalid(caller, lease, fence, reason.clone()).await?;
                reply_of(SubmitOutcome::Invalid, reason)
            }
        };
        Ok(answered)
    }
}

#[tonic::async_trait]
impl Rollout for RolloutService {
    async fn lease(&self, request: Request<v1::LeaseRequest>) -> Result<Response<v1::LeaseReply>, Status> {
        self.names.check(&request, &request.get_ref().caller)?;
        let r = request.into_inner();
        let caller = entry::caller(r.caller);
        let capacity = r.capacity;
        let top_up = r.top_up.map(|version| TopUp { version, partial: r.partial });
        let mut wait = Wait::new(&self.shared.run, r.wait_seconds);
        let run = &self.shared.run;
        let colocated = self.shared.material.config.cluster.colocate;
        loop {
            let sleep = colocated && run.must_sleep(caller.clone(), r.asleep).await?;
            let (grants, run_complete) = run.lease(caller.clone(), if sleep { 0 } else { capacity }, top_up).await?;
            if sleep || run_complete || !grants.is_empty() || !wait.again().await? {
                let leases = grants.into_iter().map(|g| self.grant(g)).collect::<Result<_, _>>()?;
                return Ok(Response::new(v1::LeaseReply { leases, run_complete, sleep }));
            }
        }
    }

    async fn submit(&self, request: Request<v1::SubmitRequest>) -> Result<Response<v1::SubmitReply>, Status> {
        self.names.check(&request, &request.get_ref().caller)?;
        let service = self.clone();
        let request = request.into_inner();
        to_its_end(async move { service.take(request).await }).await
    }

    async fn submit_batch(
        &self,
        request: Request<v1::SubmitBatchRequest>,
    ) -> Result<Response<v1::SubmitBatchReply>, Status> {
        self.names.check(&request, request.get_ref().submissions.iter().flat_map(|s| &s.caller))?;
        let service = self.clone();
        let submissions = request.into_inner().submissions;
        if submissions.len() > SUBMISSIONS {
            let many = submissions.len();
            return Err(Status::invalid_argument(format!(
                "{many} submissions in one call; send {SUBMISSIONS} at most"
            )));
        }
        to_its_end(async move {
            let replies = join_all(submissions.into_iter().map(|submission| service.take(submission))).await;
            Ok(v1::SubmitBatchReply { replies: replies.into_iter().collect::<Result<_, _>>()? })
        })
        .await
    }
}

/// Runs `taking` in its own task, so that a received group is not lost if the caller cancels.
async fn to_its_end<T: Send + 'static>(
    taking: impl Future<Output = Result<T, Status>> + Send + 'static,
) -> Result<Response<T>, Status> {
    let taken = tokio::spawn(taking).await;
    taken.map_err(|e| Status::internal(format!("a submission ended abnormally: {e}")))?.map(Response::new)
}
