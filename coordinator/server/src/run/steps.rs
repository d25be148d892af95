//! The actor's learner-facing half: the starting point, batches, published versions, commits, and the files written
//! after a commit.

use super::actor::Actor;
use super::command::{Batch, Committing, Head, RunEnd};
use super::counts;
use super::error::{RunError, Unreadable};
use super::tally::StepRecord;
use super::teacher_answers::imitated_row;
use super::unseen::Unseen;
use super::unusable::Stored;
use crate::weights::{Published, stored};
use prost::Message;
use quorum_core::group::Group;
use quorum_core::task::TaskKind;
use quorum_labels::audit;
use quorum_labels::evaluate::metrics_by_version;
use quorum_labels::reward_program::measure_user_rewards;
use quorum_proto::v1;
use quorum_scheduler::{CommitOutcome, Phase, PublishOutcome, Refusal, Task};
use quorum_store::ledger::{CheckpointRow, Damaged, Write};
use quorum_store::record::Repeat;
use quorum_store::rundir::checkpoints;
use std::collections::BTreeMap;
use std::ops::Range;

/// Encoded groups from the ledger, by prompt index; `None` if a group's tokens were pruned.
type Rows = BTreeMap<u32, Result<Option<Vec<u8>>, Damaged>>;

impl Actor {
    /// Where a learner starts: the newest checkpoint in the ledger and on disk from which it can reproduce every
    /// version still sampled from.
    pub(super) fn learner_start(&self) -> v1::LearnerStart {
        let lacking = self.state.lacking().unwrap_or(u64::MAX);
        let mut there = self.there().filter(|c| c.steps <= lacking);
        let newest = there.next();
        v1::LearnerStart {
            model_dir: absolute(&self.inputs.config.model.path),
            run_dir: absolute(self.dir.path()),
            checkpoint: newest.map(|c| c.name.clone()).unwrap_or_default(),
            checkpoint_step: newest.map_or(0, |c| c.steps),
            checkpoint_manifest: newest.map(|c| c.manifest.clone()).unwrap_or_default(),
            older: there.map(reference).collect(),
            committed_steps: self.state.committed(),
            weight_files: self.inputs.weight_files().to_vec(),
            probe_file: String::new(),
            may_carry_on: true,
        }
    }

    /// Handles a verified upload.
    pub(super) async fn publish(
        &mut self,
        caller: &v1::Caller,
        published: Published,
    ) -> Result<PublishOutcome, Refusal> {
        self.first_speaks(caller)?;
        if let Err(error) = self.rewind_for(&caller.caller_id, &published).await {
            return self.unwritten(error).await.map(PublishOutcome::Refused);
        }
        let outcome = self.state.judge_publish(published.version, &published.digest);
        match &outcome {
            PublishOutcome::Keep => {
                let version = published.version;
                let digest = published.digest.clone();
                if version == 0 && self.state.digest(0).is_none() {
                    let write = Write::Meta { key: "start_weights", value: digest.clone() };
                    if let Err(e) = self.ledger.commit(vec![write]).await {
                        return self.unwritten(RunError::Uncommitted(e)).await.map(PublishOutcome::Refused);
                    }
                }
                if self.inputs.samples_ahead()
                    && published.body.shards().is_none()
                    && let Err(e) = stored::keep(self.dir.path(), version)
                {
                    // A later learner then has to replay from an earlier checkpoint.
                    tracing::warn!("version {version} of the weights is not kept: {e}");
                }
                let bytes = published.body.size();
                self.weights.insert(published);
                self.state.published(self.epoch.now(), version, &digest);
                self.observed.published(version, bytes);
                self.wake();
            }
            PublishOutcome::Known => self.state.learner_lives(self.epoch.now()),
            PublishOutcome::Refused(_) => {}
            PublishOutcome::Diverged(reason) => self.fail(reason.clone()).await,
        }
        Ok(outcome)
    }

    /// On a full disk, asks the learner to retry.
    /// Any other error fails the run and is returned as the reason for refusing.
    async fn unwritten(&mut self, error: RunError) -> Result<String, Refusal> {
        if error.is_full() {
            return Err(Refusal::Later(error.to_string()));
        }
        self.fail(error.to_string()).await;
        Ok(error.to_string())
    }

    /// The batch of `step`, if it is complete.
    pub(super) async fn next_batch(&mut self, caller: &v1::Caller, step: u64) -> Result<Batch, Refusal> {
        self.known(caller)?;
        self.state.touch_learner(self.epoch.now(), &caller.caller_id, step)?;
        let committed = self.state.committed();
        let nothing = |head| Ok(Batch { head, groups: Vec::new() });
        if self.state.phase() == Phase::Complete || step.min(committed) >= self.state.terms().steps {
            return nothing(Head::RunComplete);
        }
        if self.ended() || self.inputs.lacks_replay() || !self.state.learner_may_compute(self.epoch.now()) {
            return nothing(Head::Pending);
        }
        if self.should_save(step) {
            return nothing(Head::Save);
        }
        let replay = step < committed;
        if replay {
            self.observed.repeat(self.epoch.now(), Some(Repeat { step: step + 1, last: committed }));
        }
        if !replay && self.state.phase() != (Phase::Train { step }) {
            return nothing(Head::Pending);
        }
        let (groups, unseen) = match self.complete(step).await {
            Ok(Some(complete)) => complete,
            Ok(None) => return nothing(Head::Pending),
            Err(error) => {
                self.fail(error.to_string()).await;
                return Err(Refusal::Forbidden(error.to_string()));
            }
        };
        let expected_digest = self.state.digest(step + 1).filter(|_| replay).unwrap_or_default().to_owned();
        let checkpoint = !replay && self.preempt.checkpoint(step, self.checkpoint_due(step));
        let named = |steps| self.checkpoints.iter().find(|c| c.steps == steps).map(reference).unwrap_or_default();
        let rollback_to = self.rollback_to(step).map(named);
        let rollbacks = self.rollbacks_before(step);
        let same_blind = unseen.indices();
        let doubted = self.doubted(step, &groups);
        Ok(Batch {
            head: Head::Ready { expected_digest, checkpoint, rollback_to, rollbacks, same_blind, doubted },
            groups,
        })
    }

    /// A step's groups and their comparison with the blind votes; `None` if some groups must be resampled.
    async fn complete(&mut self, step: u64) -> Result<Option<(Vec<v1::GroupMsg>, Unseen)>, RunError> {
        let Some(groups) = self.usable(step).await? else { return Ok(None) };
        let unseen = self.unseen(step, &groups).await?;
        Ok(Some((groups, unseen)))
    }

    /// Loads every group of a step, including refills: from the ledger, or from the data set in supervised training.
    pub(super) async fn stored(&self, step: u64) -> Result<Stored, RunError> {
        let prompt_count = self.inputs.config.rollout.prompts_per_step;
        if self.inputs.supervised() {
            let group = |prompt_index| {
                let group =
                    self.inputs.supervised_group(Task { purpose: TaskKind::Train, step, slot: prompt_index })?;
                Ok((prompt_index, v1::GroupMsg::try_from(&group).map_err(Unreadable::from)))
            };
            return (0..prompt_count).map(group).collect();
        }
        let mut rows: Rows = self.ledger.groups(step).await?.into_iter().collect();
        let mut stored = self.decoded(step, 0..prompt_count, &mut rows)?;
        let further = self.further(&stored);
        stored.extend(self.decoded(step, further, &mut rows)?);
        Ok(stored)
    }

    /// Decodes the groups of a step at the given prompt indices.
    fn decoded(&self, step: u64, indices: Range<u32>, rows: &mut Rows) -> Result<Stored, RunError> {
        let decode = |prompt_index| {
            let group = match rows.remove(&prompt_index) {
                None => Err(Unreadable::Missing),
                Some(Ok(None)) => {
                    let each = checkpoints::none_usable(self.dir.path(), step, &self.retained());
                    return Err(RunError::NoCheckpoint(each));
                }
                Some(Ok(Some(body))) => v1::GroupMsg::decode(body.as_slice()).map_err(Unreadable::from),
                Some(Err(damage)) => Err(damage.into()),
            };
            Ok((prompt_index, group))
        };
        indices.map(decode).collect()
    }

    fn checkpoint_due(&self, step: u64) -> bool {
        let is_last = step + 1 == self.state.terms().steps || self.interrupted_at.is_some();
        let settings = &self.inputs.config.checkpoint;
        // Whether a step is the best is known only after it has been saved.
        let may_be_best = settings.keep_best && self.state.terms().evaluates(step + 1);
        is_last || may_be_best || (step + 1).is_multiple_of(settings.every)
    }

    /// The commit point of a step.
    pub(super) async fn commit(&mut self, mut request: Committing) -> Result<CommitOutcome, Refusal> {
        let caller = request.caller.clone().unwrap_or_default();
        self.first_speaks(&caller)?;
        let mut outcome = self.state.judge_commit(request.step, request.version, &request.weights_digest);
        if matches!(outcome, CommitOutcome::Fresh | CommitOutcome::Replayed) && self.names_removed_checkpoint(&request)
        {
            let name = &request.checkpoint;
            outcome = CommitOutcome::Refused(format!("checkpoints/{name} was removed when the run was resumed"));
        }
        if outcome == CommitOutcome::Fresh {
            outcome = self.book_rollback(&mut request);
        }
        match &outcome {
            CommitOutcome::Replayed => {
                self.state.learner_lives(self.epoch.now());
                if request.version == self.state.committed() {
                    self.observed.repeat(self.epoch.now(), None);
                }
                if let Some(row) = checkpoint_of(&request)
                    && let Err(error) = self.name_checkpoint(row).await
                {
                    return self.unwritten(error).await.map(CommitOutcome::Refused);
                }
            }
            CommitOutcome::Refused(_) => {}
            CommitOutcome::Diverged(reason) => self.fail(reason.clone()).await,
            CommitOutcome::Fresh => {
                match self.commit_fresh(&request).await {
                    // A successful commit shows that the learner's disk has space again.
                    Ok(()) => {
                        self.pause.hear(&caller.caller_id, String::new());
                        self.check_disk_space().await;
                    }
                    Err(error) => return self.unwritten(error).await.map(CommitOutcome::Refused),
                }
                self.end_if_lost().await;
                if !request.checkpoint.is_empty() && self.preempt.requested() {
                    self.finish(RunEnd::Preempted).await;
                }
            }
        }
        self.stop_if_interrupted().await;
        Ok(outcome)
    }

    /// Whether a learner that has outlasted a coordinator wrote this checkpoint before the next one cleaned up.
    fn names_removed_checkpoint(&self, request: &Committing) -> bool {
        self.state.has_inherited_learner()
            && !request.checkpoint.is_empty()
            && !self.dir.checkpoint(&request.checkpoint).is_dir()
    }

    async fn commit_fresh(&mut self, request: &Committing) -> Result<(), RunError> {
        let step = request.step;
        let (groups, unseen) = self.complete(step).await?.ok_or(RunError::Corrupt { step })?;
        let mut measured = measure_user_rewards(&groups, &self.inputs.config);
        let groups = groups.into_iter().map(Group::try_from).collect::<Result<Vec<_>, _>>()?;
        measured.extend(audit::measure_accuracy(&self.inputs, &groups));
        measured.extend(unseen.share().map(|same| ("blind_agreement_ratio".into(), same)));
        let anchors = self.anchor_retention(step).await?;
        if let Some(ratio) = anchors.share() {
            measured.extend([("anchor_kept_ratio".into(), ratio), ("anchor_groups".into(), anchors.clear.into())]);
        }
        let checks = self.inputs.drift.lock_log().list_checks();
        if let Some(check) = checks.iter().find(|check| check.step == step) {
            measured.extend([("drift_lost_ratio".into(), check.lost_share())]);
        }
        let record = self.observed.tally.record(&self.epoch, &self.inputs, &groups, measured, request);
        let checkpoint = checkpoint_of(request);
        let mut writes = self.writes(request, &record);
        if self.inputs.config.imitates() {
            // No worker submitted these groups, but they must be browsable like any others.
            // Some may remain from a commit that was undone.
            let indices = groups.iter().map(|group| group.slot).collect();
            writes.insert(0, Write::Forget { step, slots: indices });
            writes.extend(groups.iter().map(imitated_row).collect::<Result<Vec<_>, _>>()?);
        }
        self.ledger.commit(writes).await.map_err(RunError::Uncommitted)?;
        checkpoint.iter().for_each(|row| self.add_checkpoint(row));
        self.state.commit(self.epoch.now(), step, &request.weights_digest);
        // After a rewind to the newest checkpoint, the following steps are sampled from versions before it, so those
        // are retained.
        let config = &self.inputs.config;
        let newest = self.checkpoints.first().map_or(0, |c| c.steps);
        let spared = config.sampled_by(newest + 1)..newest;
        stored::forget_before(self.dir.path(), config.sampled_by(request.version), spared);
        if config.imitates() {
            counts::record_pseudo_labels(&groups);
        }
        self.follow(step, &record.parsed_metrics);
        self.observed.write(self.epoch.now(), request.version, &record, &self.dir)?;
        checkpoint.into_iter().for_each(|row| self.announce_checkpoint(row));
        self.observed.step(request, &record, self.state.terms());
        Ok(())
    }

    /// The writes that commit a step, in one transaction.
    fn writes(&self, request: &Committing, record: &StepRecord) -> Vec<Write> {
        let mut writes = vec![
            Write::Commit {
                step: request.step,
                version: request.version,
                digest: request.weights_digest.clone(),
                metrics: record.metrics.clone(),
                timings: record.timings.clone(),
                checkpoint: request.checkpoint.clone(),
                manifest: request.checkpoint_manifest.clone(),
            },
            Write::Seconds { epoch: self.epoch.number, seconds: self.epoch.now() },
        ];
        writes.extend(self.prune_texts().filter(|_| !request.checkpoint.is_empty()));
        writes
    }

    /// Reports the metrics of a finished evaluation and writes its per-question file.
    pub(super) fn announce_evaluation(&mut self, version: u64) {
        let Some(evaluation) = self.evaluations.get(&version) else { return };
        let Some(metrics) = evaluation.metrics(self.state.terms().questions) else { return };
        let all = metrics_by_version(&self.evaluations, self.state.terms().questions);
        let written = self.dir.write_evaluation(version, self.state.terms().steps, evaluation);
        if let Err(e) = written.and_then(|()| self.dir.rewrite_evaluation_metrics(&all)) {
            tracing::warn!("{e}");
        }
        self.observed.evaluated(version, metrics, &self.dir);
    }
}

fn checkpoint_of(request: &Committing) -> Option<CheckpointRow> {
    let name = request.checkpoint.clone();
    let manifest = request.checkpoint_manifest.clone();
    (!name.is_empty()).then_some(CheckpointRow { name, steps: request.version, manifest })
}

fn reference(checkpoint: &CheckpointRow) -> v1::CheckpointRef {
    v1::CheckpointRef { name: checkpoint.name.clone(), step: checkpoint.steps, manifest: checkpoint.manifest.clone() }
}

fn absolute(path: impl AsRef<std::path::Path>) -> String {
    let path = path.as_ref();
    std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf()).display().to_string()
}
