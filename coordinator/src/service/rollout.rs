//! The Rollout service, through which workers lease prompts and submit groups of responses.
//!
//! Submitted groups are validated and rewarded here, in a task for each call, so that many calls are handled at once.
//! The run's actor then only decides whether to accept the group, and stores it.

use super::names::Names;
use super::poll::Wait;
use super::{Shared, entry};
use crate::run::{Delivery, RunEnd, encode_rewarded_group, make_reply, status_of};
use futures::future::join_all;
use quorum_core::{Group, TaskKind};
use quorum_proto::SUBMISSIONS;
use quorum_proto::v1::rollout_server::Rollout;
use quorum_proto::v1::{self, SubmitOutcome};
use quorum_scheduler::{Grant, Refusal, Task, TopUp};
use quorum_votes::check::{self, Checked};
use quorum_votes::pool;
use quorum_votes::reward_program::{RewardDetails, RewardProgram};
use quorum_votes::sample_only::SampleOnly;
use std::sync::{Arc, Once};
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub(super) struct RolloutService {
    pub shared: Shared,
    pub names: Names,
    /// These warnings are shown only once in a run.
    pub blocked_warning: Arc<Once>,
    pub lowered_warning: Arc<Once>,
}

/// Why a submission cannot be recorded.
enum SubmissionError {
    /// The group does not match its lease.
    InvalidGroup(String),
    /// The user's answer extractor or reward program failed on the group.
    UserProgram(String),
    /// A call to the run's actor failed.
    Actor(Status),
}

fn invalid_group(reason: impl ToString) -> SubmissionError {
    SubmissionError::InvalidGroup(reason.to_string())
}

const LOWERED: &str = "warning: rewards of rollout.reward_command were lowered, because a response without an answer \
                       that Quorum can extract never gets more than 0; the metric rewards_lowered counts them in each \
                       step. To keep them, extract answers with vote.extract_command, or use --reward FILE.py:FUNCTION";

/// Maximum length of the image features; no decoder has a larger hidden size.
const MAX_FEATURES: usize = 1 << 15;

impl RolloutService {
    /// Adds to a lease everything that the worker needs to answer it: the prompt, the samples and their settings.
    fn encode_lease(&self, grant: Grant) -> Result<v1::LeaseGrant, Status> {
        let inputs = &self.shared.inputs;
        let Task { purpose: kind, step, slot: prompt_index } = grant.task;
        let prompt = inputs.prompt(grant.task).map_err(|e| Status::internal(e.to_string()))?;
        let scored = inputs.candidates(grant.task).map_err(|e| Status::internal(e.to_string()))?;
        // A question whose choices are scored has no sampled responses.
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

    /// Whether the worker should also return the images' features, by which similar images are found.
    fn wants_features(&self, kind: TaskKind) -> bool {
        let inputs = &self.shared.inputs;
        kind == TaskKind::Teach && inputs.config.pool.neighbours > 0
            || kind == TaskKind::EvalGreedy && inputs.sample_only.is_some_and(SampleOnly::votes)
    }

    /// Validates and rewards one submission, passes it to the actor, and returns the reply for the worker.
    async fn handle_submission(&self, mut submission: v1::SubmitRequest) -> Result<v1::SubmitReply, Status> {
        let run = &self.shared.run;
        let caller = entry::caller(submission.caller.take());
        let lease = submission.lease_id;
        let fence = submission.fence;
        let Some(task) = run.task_of(&caller, lease).await? else {
            return Ok(make_reply(SubmitOutcome::StaleFence, format!("lease {lease} is not known (any more)")));
        };

        let delivery = if submission.failure.is_empty() {
            self.prepare_delivery(&caller, task, submission).await
        } else {
            Ok(Delivery::Failure(entry::reason(&submission.failure)))
        };
        match delivery {
            Ok(delivery) => run.submit(caller, lease, fence, delivery).await,
            Err(SubmissionError::InvalidGroup(reason)) => {
                let reason = entry::reason(&reason);
                run.invalid(caller, lease, fence, reason.clone()).await?;
                Ok(make_reply(SubmitOutcome::Invalid, reason))
            }
            Err(SubmissionError::UserProgram(reason)) => {
                // The worker is not at fault. Its prompt is sampled again when the run is resumed.
                run.stop(RunEnd::Failed(reason.clone())).await;
                Err(status_of(Refusal::Failed(reason)))
            }
            Err(SubmissionError::Actor(status)) => Err(status),
        }
    }

    /// Does all of the work on a submitted group that does not need the actor: it validates and rewards the group, and
    /// encodes it for the ledger.
    async fn prepare_delivery(
        &self,
        caller: &v1::Caller,
        task: Task,
        submission: v1::SubmitRequest,
    ) -> Result<Delivery, SubmissionError> {
        let inputs = &self.shared.inputs;
        let Some(mut message) = submission.group else {
            return Err(invalid_group("neither a group nor a failure was submitted"));
        };
        if let Some(warning) = inputs.describe_blocked_tokens(&message.blocked_tokens) {
            self.blocked_warning.call_once(|| quorum_cluster::logging::notify(&format!("warning: {warning}")));
        }
        let scores = std::mem::take(&mut message.scores);
        let features = std::mem::take(&mut message.features);
        let group = Group::try_from(message).map_err(invalid_group)?;
        let version = group.version;

        let (mut checked, details) = match inputs.candidates(task).map_err(invalid_group)? {
            Some(candidates) => {
                let checked = check::read_scores(inputs, task, &candidates, group, &scores).map_err(invalid_group)?;
                (checked, RewardDetails::default())
            }
            None => self.validate_and_reward(caller, task, submission.lease_id, group).await?,
        };
        if self.wants_features(task.purpose) && !features.is_empty() {
            attach_features(&mut checked, &features)?;
        }

        let row = match &checked {
            Checked::Train(group) => {
                let instruction_set = self.shared.run.instruction_set(&caller.caller_id);
                let row = encode_rewarded_group(group, &caller.caller_id, &instruction_set, &details);
                Some(Box::new(row.map_err(invalid_group)?))
            }
            Checked::Eval(_) | Checked::Taught(..) => None,
        };
        let seconds = submission.generate_seconds;
        let generate_seconds = if seconds.is_finite() { seconds.max(0.0) } else { 0.0 };
        Ok(Delivery::Group { checked: Box::new(checked), row, version, generate_seconds })
    }

    /// Validates a sampled group, counts its vote and computes its rewards. The user may have given a program that
    /// extracts the answers, and one that computes the rewards.
    async fn validate_and_reward(
        &self,
        caller: &v1::Caller,
        task: Task,
        lease: u64,
        mut group: Group,
    ) -> Result<(Checked, RewardDetails), SubmissionError> {
        let inputs = &self.shared.inputs;
        // The group's own version is passed as the expected one. A group of another version is stale rather than
        // invalid, which the scheduler finds out later.
        let mut answers = check::validate(inputs, task, group.version, &group).map_err(invalid_group)?;

        let mut extractor = self.shared.reader.as_ref();
        let mut reward_program = self
            .shared
            .reward_program
            .as_ref()
            .filter(|_| task.purpose.trains() || RewardProgram::validates(inputs, task.purpose));
        if extractor.is_some() || reward_program.is_some() {
            // A program may take longer than the lease has left, so the lease is kept from expiring.
            let is_still_needed = self.shared.run.hold(caller, lease).await.map_err(SubmissionError::Actor)?;
            if !is_still_needed {
                extractor = None;
                reward_program = None;
            }
        }

        if let Some(extractor) = extractor {
            let question = inputs.record(task).map(|record| record.question.as_str()).unwrap_or_default();
            let extracted = extractor.answers(task, group.prompt, question, &group.completions).await;
            let extracted = extracted.map_err(SubmissionError::UserProgram)?;
            (group, answers) = check::vote_again(inputs, task, group, extracted);
        }
        let mut scores = None;
        if let Some(program) = reward_program.filter(|_| task.purpose.grades()) {
            scores = program.score(inputs, task.purpose, &group).await.map_err(SubmissionError::UserProgram)?;
        }
        let mut checked = check::reward_or_grade(inputs, task, group, answers).map_err(invalid_group)?;

        let mut details = RewardDetails::default();
        match (&mut checked, reward_program) {
            (Checked::Train(group), Some(program)) => {
                details = program.reward(inputs, group).await.map_err(SubmissionError::UserProgram)?;
            }
            (Checked::Eval(graded), _) => graded.rewards = scores,
            _ => {}
        }
        if details.lowered > 0 {
            self.lowered_warning.call_once(|| quorum_cluster::logging::notify(LOWERED));
        }
        Ok((checked, details))
    }
}

/// Stores the images' features with a teacher's answer or an evaluation's result.
fn attach_features(checked: &mut Checked, features: &[f32]) -> Result<(), SubmissionError> {
    let stored = match checked {
        Checked::Taught(answer, _) => &mut answer.features,
        Checked::Eval(graded) => &mut graded.features,
        Checked::Train(_) => return Ok(()),
    };
    let encoded = pool::encoded(features).filter(|_| features.len() <= MAX_FEATURES);
    *stored = Some(encoded.ok_or_else(|| invalid_group("its image features are too many, or not finite"))?);
    Ok(())
}

#[tonic::async_trait]
impl Rollout for RolloutService {
    async fn lease(&self, request: Request<v1::LeaseRequest>) -> Result<Response<v1::LeaseReply>, Status> {
        self.names.check(&request, &request.get_ref().caller)?;
        let request = request.into_inner();
        let caller = entry::caller(request.caller);
        let top_up = request.top_up.map(|version| TopUp { version, partial: request.partial });
        let mut wait = Wait::new(&self.shared.run, request.wait_seconds);
        let run = &self.shared.run;
        let colocated = self.shared.inputs.config.cluster.colocate;
        // Ask the actor again after each change in the run, until there is something to reply or the time is up.
        loop {
            let sleep = colocated && run.must_sleep(caller.clone(), request.asleep).await?;
            let capacity = if sleep { 0 } else { request.capacity };
            let (grants, run_complete) = run.lease(caller.clone(), capacity, top_up).await?;
            if sleep || run_complete || !grants.is_empty() || !wait.again().await? {
                let leases = grants.into_iter().map(|g| self.encode_lease(g)).collect::<Result<_, _>>()?;
                return Ok(Response::new(v1::LeaseReply { leases, run_complete, sleep }));
            }
        }
    }

    async fn submit_batch(
        &self,
        request: Request<v1::SubmitBatchRequest>,
    ) -> Result<Response<v1::SubmitBatchReply>, Status> {
        self.names.check(&request, request.get_ref().submissions.iter().flat_map(|s| &s.caller))?;
        let service = self.clone();
        let submissions = request.into_inner().submissions;
        if submissions.len() > SUBMISSIONS {
            let count = submissions.len();
            return Err(Status::invalid_argument(format!(
                "{count} submissions in one call; send {SUBMISSIONS} at most"
            )));
        }
        run_uncancellable(async move {
            let replies =
                join_all(submissions.into_iter().map(|submission| service.handle_submission(submission))).await;
            Ok(v1::SubmitBatchReply { replies: replies.into_iter().collect::<Result<_, _>>()? })
        })
        .await
    }
}

/// Runs `work` in a task of its own, so that a received group is not lost if the worker cancels its call.
async fn run_uncancellable<T: Send + 'static>(
    work: impl Future<Output = Result<T, Status>> + Send + 'static,
) -> Result<Response<T>, Status> {
    let result = tokio::spawn(work).await;
    result.map_err(|e| Status::internal(format!("a submission ended abnormally: {e}")))?.map(Response::new)
}
