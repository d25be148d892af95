//! One simulated worker: lease, answer with a made-up group at once or after the time of its prompts, submit.

use super::SwarmArgs;
use super::tally::Tally;
use prost::Message;
use quorum_cluster::member::{Cancellations, ClientError, Heartbeat, Session, Vitals};
use quorum_core::answer;
use quorum_core::vote::vote;
use quorum_proto::SUBMISSIONS;
use quorum_proto::v1::{self, Finish, SubmitOutcome};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// Tokens of a response.
pub const TOKENS: u32 = 8;
const POLL: f64 = 15.0;
const CALL: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(60);
/// Between two looks at what was taken back: a decoding step, for each 50 workers.
/// Their timers run on the cores that are measured.
const LOOK: Duration = Duration::from_millis(20);

pub(super) struct Worker {
    number: u32,
    session: Session,
    tally: Arc<Tally>,
    capacity: u32,
    /// Groups that share a call.
    batch: usize,
    resend: f64,
    /// Between two groups of this worker, on average; none = at once.
    pace: Option<Duration>,
    /// Time that a prompt takes; all of a lease call are answered together.
    prompt: Duration,
    look: Duration,
    began: Instant,
    /// Template for this worker's groups; the prompt index, row and version are filled in for each lease.
    group: v1::GroupMsg,
    /// Bytes of a group, and of its submission.
    sizes: OnceLock<(usize, usize)>,
}

impl Worker {
    pub fn new(
        number: u32,
        session: Session,
        tally: Arc<Tally>,
        args: &SwarmArgs,
        (pace, prompt): (Option<Duration>, Duration),
        began: Instant,
    ) -> Self {
        let group = made_up(&session, number);
        let capacity = args.lease;
        let batch = if args.one_by_one { 1 } else { SUBMISSIONS };
        let resend = args.resend;
        let look = LOOK * args.workers.div_ceil(50);
        Self {
            number,
            session,
            tally,
            capacity,
            batch,
            resend,
            pace,
            prompt,
            look,
            began,
            group,
            sizes: OnceLock::new(),
        }
    }

    /// Until the run is complete. `phase` in 0..1 spreads the workers over the pace.
    pub async fn run(self, phase: f64) {
        let vitals = Arc::new(Vitals::default());
        let heartbeat = Heartbeat::start(&self.session, vitals.clone(), TIMEOUT);
        let mut step = u64::MAX;
        let mut groups = 0u32;
        loop {
            vitals.leases.store(0, Ordering::Relaxed);
            let due =
                self.pace.map(|pace| self.began + pace.mul_f64(phase * f64::from(self.capacity) + f64::from(groups)));
            if let Some(due) = due {
                tokio::time::sleep_until(due.into()).await;
            }
            // What is late begins late: the wait counts as latency.
            let began = due.unwrap_or_else(Instant::now);
            let reply = match self.lease().await {
                Ok(reply) if reply.run_complete => return,
                Ok(reply) => reply,
                Err(_) => {
                    self.tally.error();
                    tokio::time::sleep(Duration::from_millis(200)).await;
                    continue;
                }
            };
            let Some(first) = reply.leases.first() else { continue };
            vitals.leases.store(reply.leases.len() as u32, Ordering::Relaxed);
            groups += reply.leases.len() as u32;
            let opened = std::mem::replace(&mut step, first.step) != first.step;
            self.tally.leased((!opened).then(|| began.elapsed()), reply.encoded_len());
            if !self.sample(&reply.leases, &heartbeat.cancellations()).await {
                continue;
            }
            let submissions = reply.leases.chunks(self.batch).map(|grants| self.submit(grants));
            futures::future::join_all(submissions).await;
        }
    }

    /// Waits for as long as sampling these prompts would take.
    /// Like a real worker, stops early and returns false if all are cancelled.
    async fn sample(&self, leases: &[v1::LeaseGrant], cancelled: &Cancellations) -> bool {
        let end = Instant::now() + self.prompt * leases.len() as u32;
        while Instant::now() < end {
            if leases.iter().all(|l| cancelled.contains(l.lease_id)) {
                return false;
            }
            tokio::time::sleep_until((Instant::now() + self.look).min(end).into()).await;
        }
        true
    }

    async fn lease(&self) -> Result<v1::LeaseReply, ClientError> {
        let link = &self.session.link;
        let request = v1::LeaseRequest {
            caller: Some(self.session.caller("")),
            capacity: self.capacity,
            wait_seconds: POLL,
            ..Default::default()
        };
        link.call("Lease", CALL, link.rollout().lease(request)).await
    }

    fn submission(&self, grant: &v1::LeaseGrant) -> v1::SubmitRequest {
        v1::SubmitRequest {
            caller: Some(self.session.caller(format!("{}-{}", grant.lease_id, grant.fence))),
            lease_id: grant.lease_id,
            fence: grant.fence,
            group: Some(answer_to(grant, &self.group)),
            generate_seconds: 0.0,
            ..Default::default()
        }
    }

    async fn submit(&self, grants: &[v1::LeaseGrant]) {
        let first = grants.first().map_or(0, |grant| grant.lease_id);
        let twice = (first.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 11) as f64 / (1u64 << 53) as f64;
        if twice < self.resend {
            grants.iter().for_each(|_| self.tally.resent());
            tokio::join!(self.deliver(grants), self.deliver(grants));
        } else {
            self.deliver(grants).await;
        }
    }

    async fn call(&self, grants: &[v1::LeaseGrant]) -> Result<Vec<v1::SubmitReply>, ClientError> {
        let link = &self.session.link;
        let request = v1::SubmitBatchRequest { submissions: grants.iter().map(|g| self.submission(g)).collect() };
        Ok(link.call("SubmitBatch", CALL, link.rollout().submit_batch(request)).await?.replies)
    }

    async fn deliver(&self, grants: &[v1::LeaseGrant]) {
        let began = Instant::now();
        let Ok(replies) = self.session.retry("SubmitBatch", TIMEOUT, || self.call(grants)).await else {
            return self.tally.error();
        };
        let (group_bytes, bytes) = *self.sizes.get_or_init(|| {
            let first = grants.first().map(|grant| self.submission(grant)).unwrap_or_default();
            (first.group.as_ref().map_or(0, Message::encoded_len), first.encoded_len())
        });
        for (grant, reply) in grants.iter().zip(replies) {
            match reply.outcome() {
                SubmitOutcome::Accepted => {
                    self.tally.accepted(grant.step, grant.slot, began.elapsed(), group_bytes, bytes + 2)
                }
                // Stale: the second worker on the prompt came first, two phases ago.
                SubmitOutcome::Duplicate | SubmitOutcome::StaleFence => self.tally.duplicate(),
                outcome => {
                    eprintln!("worker {}: {outcome:?} {}", self.number, reply.reason);
                    self.tally.error();
                }
            }
        }
    }
}

/// `group` as the answer to a lease.
pub fn answer_to(grant: &v1::LeaseGrant, group: &v1::GroupMsg) -> v1::GroupMsg {
    let prompt = grant.prompt.as_ref().map_or(0, |p| p.row);
    v1::GroupMsg { step: grant.step, slot: grant.slot, prompt, version: grant.version, ..group.clone() }
}

/// A group of plausible responses: most agree, some do not, one has no answer.
pub fn made_up(session: &Session, number: u32) -> v1::GroupMsg {
    let rule = &session.config.vote;
    let samples = session.config.rollout.group_size;
    let text = |i: u32| match i {
        0 => "\\boxed{12}".to_owned(),
        1 => "I do not know".into(),
        i if i % 4 == 2 => format!("\\boxed{{{}}}", number % 7),
        _ => "so \\boxed{42}".into(),
    };
    let completions: Vec<v1::CompletionMsg> = (0..samples)
        .map(|i| v1::CompletionMsg {
            sample: i,
            view: 0,
            // Ids of plain text in every vocabulary: others are refused.
            tokens: (0..TOKENS).map(|t| (number * 31 + i * 7 + t) % 400).collect(),
            logprobs: (0..TOKENS).map(|t| -0.01 * (1 + t + i) as f32).collect(),
            finish: Finish::Length.into(),
            text: text(i),
            judged: None,
            spans: Vec::new(),
            masked: Vec::new(),
        })
        .collect();
    let answers: Vec<Option<String>> = completions.iter().map(|c| answer::extract(&c.text, &rule.extract)).collect();
    let record = vote(&answers, rule);
    v1::GroupMsg {
        rewards: vec![0.0; completions.len()],
        vote_json: serde_json::to_string(&record).unwrap_or_default(),
        completions,
        ..Default::default()
    }
}
