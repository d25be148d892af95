//! The engine thread's loop. With continuous batching, a lease is answered when its last response ends, and new jobs
//! join the running batch. With partial rollouts, jobs with newer weights join too, and the whole batch continues with
//! those weights.

use crate::engine_actor::{Batching, Job, Task};
use crate::error::PromptError;
use crate::generator::{Generated, Generator, Prepared, to_message};
use crate::metrics;
use crate::sampler::{Answer, SampleError, Sampler, Served, WeightsSpec};
use crate::scores::share_prefill;
use quorum_cluster::weights::PolicyVersion;
use quorum_core::reward::RewardSource;
use quorum_core::task::TaskKind;
use quorum_engine::{Decoder, Engine, GenRequest, Rollout};
use quorum_proto::wire;
use std::cell::RefCell;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::mpsc::Receiver;

/// Responses up to this many tokens end at about the same time, so the extra calls and commits of continuous batching
/// outweigh its gain.
const SHORT: u32 = 64;

/// With responses of up to this many tokens, a CPU spends its time on the images and prompts, which gain nothing from a
/// large batch.
const FEW_WORDS: u32 = 16;
/// Such a batch is answered in parts of about this many seconds, so that the run can show its progress.
const PART_SECONDS: f64 = 4.0;

/// A lease being decoded by the built-in engine.
/// Its images are dropped, because the KV cache has all that decoding needs.
struct Decoding {
    task: Task,
    kind: TaskKind,
    /// One per augmentation.
    rollouts: Vec<Rollout>,
    /// Tokens of its prompts and of all responses at full length.
    whole: usize,
    /// Version that sampled the first tokens.
    began: u64,
}

impl Generator {
    /// Chooses the batching mode. Rewards that reread responses, scores and features all need the batch's memory, so
    /// they use whole batches.
    pub(crate) fn batching(&self) -> Batching {
        let reads_again = matches!(self.config.rollout.reward, RewardSource::Judge | RewardSource::SelfCertainty);
        let long = self.config.rollout.max_new_tokens.max(self.config.eval_tokens()) > SHORT;
        let partial = self.config.rollout.partial;
        let annotates = self.config.teacher.scores || self.config.eval.scores || self.config.pool.neighbours > 0;
        let (able, goes_on) = match &self.sampler {
            Sampler::Own(engine) => ((long || partial) && !annotates && engine.batches_continuously(), true),
            Sampler::Served(server) => (true, server.goes_on()),
        };
        match able && !reads_again {
            true if partial && goes_on => Batching::Partial,
            true => Batching::Continuous,
            false => Batching::Whole,
        }
    }

    /// Whether all these tasks may be sampled with weights newer than their leases'.
    fn are_partial<'a>(&self, tasks: impl IntoIterator<Item = &'a Task>) -> bool {
        let partial = |task: &Task| wire::task_kind(task.leased.grant.purpose).is_ok_and(|p| self.config.is_partial(p));
        self.batching() == Batching::Partial && tasks.into_iter().all(partial)
    }

    /// For partial rollouts, returns the newest version that may sample all these tasks: the one that their earliest
    /// step trains.
    fn newest(&self, tasks: &[Task]) -> Option<u64> {
        tasks.iter().map(|task| task.leased.grant.step).min().filter(|_| self.are_partial(tasks))
    }

    /// Processes jobs until the channel closes.
    pub(crate) fn serve(&self, mut inbox: Receiver<Job>) {
        std::thread::scope(|scope| {
            let mut next = None;
            let mut batch = Vec::new();
            let mut part = 0;
            while let Some(job) = next.take().or_else(|| inbox.blocking_recv()) {
                let mut grants = job.tasks.iter().map(|task| &task.leased.grant);
                let annotated = grants.any(|grant| grant.features || !grant.candidates.is_empty());
                match (if annotated { Batching::Whole } else { self.batching() }, &self.sampler) {
                    (Batching::Whole, Sampler::Own(engine)) if self.answers_in_parts(engine, &job) => {
                        self.in_parts(job, engine.threads(), &mut part)
                    }
                    (Batching::Whole, _) => self.whole(&job.weights, job.tasks),
                    (_, Sampler::Own(engine)) => next = self.decode(engine, job, &mut batch, &mut inbox),
                    // The server does the batching. The worker's lease capacity bounds the number of these threads.
                    (_, Sampler::Served(server)) => drop(scope.spawn(move || self.ask(server, job))),
                }
            }
        });
    }

    fn answers_in_parts(&self, engine: &Engine, job: &Job) -> bool {
        let is_short = self.config.rollout.max_new_tokens.max(self.config.eval_tokens()) <= FEW_WORDS;
        is_short && engine.batches_continuously() && job.tasks.iter().all(|task| !task.leased.images.is_empty())
    }

    /// `size` is the number of tasks that fit in a part, going by the last one. No result depends on it.
    fn in_parts(&self, Job { weights, mut tasks }: Job, threads: usize, size: &mut usize) {
        while !tasks.is_empty() {
            // Every thread gets as many images, and the tasks about one image stay together, as they share its prefill.
            let mut questions = tasks.chunk_by(|a, b| share_prefill(&a.leased.grant, &b.leased.grant));
            let mut end = 0;
            while end < (*size).clamp(1, tasks.len()) {
                end += questions.by_ref().take(threads).map(<[_]>::len).sum::<usize>();
            }
            let began = Instant::now();
            self.whole(&weights, tasks.drain(..end).collect());
            *size = (PART_SECONDS * end as f64 / began.elapsed().as_secs_f64()) as usize;
        }
    }

    /// Runs one batch to completion. It isolates a prompt that breaks the batch, so it is also the fallback after an
    /// error.
    fn whole(&self, weights: &Arc<PolicyVersion>, mut tasks: Vec<Task>) {
        tasks.iter_mut().for_each(Task::begin);
        let work: Vec<_> = tasks.iter().map(|task| task.leased.clone()).collect();
        let answers = self.answer(weights, &work, &|| tasks.iter().all(Task::is_unwanted));
        tasks.into_iter().zip(answers).for_each(|(task, answer)| task.answer(answer));
    }

    /// Decodes with the job's weights until the batch is empty or a newer job can take it over.
    /// Returns any job received but not admitted.
    fn decode(&self, engine: &Engine, job: Job, batch: &mut Vec<Decoding>, inbox: &mut Receiver<Job>) -> Option<Job> {
        let Job { weights, tasks } = job;
        let alone = |batch: &mut Vec<Decoding>| {
            let tasks: Vec<Task> = batch.drain(..).map(|d| d.task).collect();
            tasks.into_iter().for_each(|task| self.whole(&weights, vec![task]));
        };
        let Ok(mut decoder) = engine.decoder(&weights.slab) else {
            alone(batch);
            self.whole(&weights, tasks);
            return None;
        };
        batch.iter_mut().flat_map(|d| &mut d.rollouts).for_each(|rollout| rollout.go_on_by(weights.version));
        // A teacher's weights also have a version number, so the number alone does not identify the policy.
        let of_policy = self.are_partial(&tasks);
        batch.extend(self.admit(&decoder, &weights, tasks));
        let joins = |job: &mut Job| {
            let newer = |newest| (job.weights.version..=newest).contains(&weights.version);
            job.weights.digest == weights.digest || of_policy && self.newest(&job.tasks).is_some_and(newer)
        };
        let mut other: Option<Job> = None;
        while !batch.is_empty() {
            if decoder.advance(batch.iter_mut().flat_map(|d| &mut d.rollouts), &|| false).is_err() {
                alone(batch);
            }
            self.retire(batch);
            other = other.or_else(|| inbox.try_recv().ok());
            if let Some(job) = other.take_if(joins) {
                batch.extend(self.admit(&decoder, &weights, job.tasks));
            }
            let newer = other.as_ref().filter(|job| job.weights.version > weights.version);
            if newer.is_some_and(|job| self.are_partial(job.tasks.iter().chain(batch.iter().map(|d| &d.task)))) {
                break;
            }
        }
        other
    }

    fn admit(&self, decoder: &Decoder, weights: &Arc<PolicyVersion>, tasks: Vec<Task>) -> Vec<Decoding> {
        let (tasks, prepared) = self.readable(tasks);
        let sample_requests = tasks.iter().zip(&prepared).flat_map(|(task, p)| self.requests(&task.leased.grant, p));
        let requests: Vec<GenRequest> = sample_requests.map(|a| a.request).collect();
        let Ok(rollouts) = decoder.prefill(&requests, &|| tasks.iter().all(Task::is_unwanted)) else {
            drop(prepared);
            self.whole(weights, tasks);
            return Vec::new();
        };
        let mut rollouts = rollouts.into_iter();
        let begun = |(task, p): (Task, Prepared)| {
            metrics::prefilled(p.tokens());
            let whole = p.tokens() + task.leased.grant.samples.len() * p.sampling.max_new_tokens as usize;
            let rollouts = rollouts.by_ref().take(p.augmentations.len()).collect();
            Decoding { task, kind: p.kind, rollouts, whole, began: weights.version }
        };
        tasks.into_iter().zip(prepared).map(begun).collect()
    }

    /// Answers finished and cancelled leases, and frees the capacity of responses that have ended.
    fn retire(&self, batch: &mut Vec<Decoding>) {
        batch.extract_if(.., |d| d.task.is_unwanted()).for_each(|d| d.task.answer(Generated::Cancelled));
        for done in batch.extract_if(.., |d| d.rollouts.iter().all(Rollout::is_done)) {
            self.conclude(done.task, (done.kind, done.began), done.rollouts.into_iter().map(|r| Ok(r.into_samples())));
        }
        for Decoding { task, rollouts, whole, .. } in batch {
            task.share.shrink(rollouts.iter().map(Rollout::reserved).sum(), *whole);
        }
    }

    /// Samples a job on an inference server.
    fn ask(&self, server: &Served, Job { weights, tasks }: Job) {
        let (tasks, prepared) = self.readable(tasks);
        let mut requests = Vec::new();
        let mut positions = Vec::new();
        for (lease, (task, p)) in tasks.iter().zip(&prepared).enumerate() {
            requests.extend(self.requests(&task.leased.grant, p));
            positions.extend((0..p.augmentations.len()).map(|augmentation| (lease, augmentation)));
        }
        let mut answers: Vec<Vec<Option<Answer>>> =
            prepared.iter().map(|p| vec![None; p.augmentations.len()]).collect();
        let spec = WeightsSpec { weights: &weights, newest: self.newest(&tasks) };
        let open = RefCell::new(tasks.into_iter().map(Some).collect::<Vec<_>>());
        let unwanted = || open.borrow().iter().flatten().all(Task::is_unwanted);
        let ended = server.each(spec, &requests, &unwanted, &mut |i, answer| {
            let (lease, augmentation) = positions[i];
            answers[lease][augmentation] = Some(answer);
            if let Some(task) = open.borrow_mut()[lease].take_if(|_| answers[lease].iter().all(Option::is_some)) {
                metrics::prefilled(prepared[lease].tokens());
                self.conclude(task, (prepared[lease].kind, weights.version), answers[lease].drain(..).flatten());
            }
        });
        let why = ended.err().map_or(Generated::Cancelled, |error| Generated::from(&PromptError::from(error)));
        open.take().into_iter().flatten().for_each(|task| task.answer(why.clone()));
    }

    /// Returns the tasks whose prompts can be prepared, and fails the others with the reason.
    fn readable(&self, mut tasks: Vec<Task>) -> (Vec<Task>, Vec<Prepared>) {
        tasks.iter_mut().for_each(Task::begin);
        let prepared = self.prepare_all(tasks.iter().map(|task| &task.leased));
        let sort = |(task, prepared): (Task, Result<Prepared, PromptError>)| match prepared {
            Ok(prepared) => Some((task, prepared)),
            Err(error) => {
                task.answer(Generated::from(&error));
                None
            }
        };
        tasks.into_iter().zip(prepared).filter_map(sort).unzip()
    }

    /// Votes on the samples of all augmentations and answers the task.
    /// `began` is the version that sampled their first tokens.
    fn conclude(&self, task: Task, (kind, began): (TaskKind, u64), answers: impl Iterator<Item = Answer>) {
        let answers = answers.collect::<Result<Vec<_>, SampleError>>().map_err(PromptError::from);
        let group = answers.and_then(|answers| self.group(&task.leased.grant, (kind, began), answers.concat()));
        task.answer(group.map_or_else(|error| Generated::from(&error), to_message));
    }
}
