//! The engine thread's loop. With continuous batching each lease is answered when its last response ends, and jobs join those that are under way.

use crate::engine_actor::{Batching, Job, Task};
use crate::error::PromptError;
use crate::generator::{Generated, Generator, Prepared, told};
use crate::metrics;
use crate::sampler::{Answer, SampleError, Sampler, Served};
use quorum_cluster::weights::PolicyVersion;
use quorum_core::purpose::Purpose;
use quorum_core::reward::RewardSource;
use quorum_engine::{Decoder, Engine, GenRequest, Rollout};
use std::cell::RefCell;
use std::sync::Arc;
use tokio::sync::mpsc::Receiver;

/// Responses of at most so many tokens end about together: more calls and commits would cost more than the fuller batch gains.
const SHORT: u32 = 64;

/// A lease in our own engine. Its images are gone: keys and values are all that it needs of them.
struct Decoding {
    task: Task,
    purpose: Purpose,
    /// One a view.
    rollouts: Vec<Rollout>,
    /// Tokens of its prompts and of all responses at full length.
    whole: usize,
}

impl Generator {
    /// Rewards that read responses once more need the memory of the batch for that.
    pub(crate) fn batching(&self) -> Batching {
        let reads_again = matches!(self.config.rollout.reward, RewardSource::Judge | RewardSource::SelfCertainty);
        let long = self.config.rollout.max_new_tokens.max(self.config.eval_tokens()) > SHORT;
        let able = match &self.sampler {
            Sampler::Own(engine) => long && engine.batches_continuously(),
            Sampler::Served(_) => true,
        };
        if able && !reads_again { Batching::Continuous } else { Batching::Whole }
    }

    /// Answers jobs until nobody can send any.
    pub(crate) fn serve(&self, mut inbox: Receiver<Job>) {
        std::thread::scope(|scope| {
            let mut next = None;
            while let Some(job) = next.take().or_else(|| inbox.blocking_recv()) {
                match (self.batching(), &self.sampler) {
                    (Batching::Whole, _) => self.whole(&job.weights, job.tasks),
                    (_, Sampler::Own(engine)) => next = self.decode(engine, job, &mut inbox),
                    // The server batches; the worker's room bounds these threads.
                    (_, Sampler::Served(server)) => drop(scope.spawn(move || self.ask(server, job))),
                }
            }
        });
    }

    /// One batch from its beginning to its end. It finds the prompt that breaks a batch, so it also takes over after an error.
    fn whole(&self, weights: &Arc<PolicyVersion>, mut tasks: Vec<Task>) {
        tasks.iter_mut().for_each(Task::begin);
        let work: Vec<_> = tasks.iter().map(|task| task.leased.clone()).collect();
        let answers = self.answer(weights, &work, &|| tasks.iter().all(Task::is_unwanted));
        tasks.into_iter().zip(answers).for_each(|(task, answer)| task.answer(answer));
    }

    /// Decodes until nothing is left. Returns a job of other weights, if one came meanwhile.
    fn decode(&self, engine: &Engine, Job { weights, tasks }: Job, inbox: &mut Receiver<Job>) -> Option<Job> {
        let Ok(mut decoder) = engine.decoder(&weights.slab) else {
            self.whole(&weights, tasks);
            return None;
        };
        let (mut batch, mut other) = (self.admit(&decoder, &weights, tasks), None);
        while !batch.is_empty() {
            if decoder.advance(batch.iter_mut().flat_map(|d| &mut d.rollouts), &|| false).is_err() {
                let tasks: Vec<Task> = batch.drain(..).map(|d| d.task).collect();
                tasks.into_iter().for_each(|task| self.whole(&weights, vec![task]));
            }
            self.retire(&mut batch);
            if other.is_none() {
                other = inbox.try_recv().ok();
            }
            if let Some(job) = other.take_if(|job| job.weights.digest == weights.digest) {
                batch.extend(self.admit(&decoder, &weights, job.tasks));
            }
        }
        other
    }

    fn admit(&self, decoder: &Decoder, weights: &Arc<PolicyVersion>, tasks: Vec<Task>) -> Vec<Decoding> {
        let (tasks, prepared) = self.readable(tasks);
        let asked = tasks.iter().zip(&prepared).flat_map(|(task, p)| self.asked(&task.leased.grant, p));
        let requests: Vec<GenRequest> = asked.map(|a| a.request).collect();
        let Ok(rollouts) = decoder.prefill(&requests, &|| tasks.iter().all(Task::is_unwanted)) else {
            drop(prepared);
            self.whole(weights, tasks);
            return Vec::new();
        };
        let mut rollouts = rollouts.into_iter();
        let begun = |(task, p): (Task, Prepared)| {
            metrics::prefilled(p.tokens());
            let whole = p.tokens() + task.leased.grant.samples.len() * p.sampling.max_new_tokens as usize;
            Decoding { task, purpose: p.purpose, rollouts: rollouts.by_ref().take(p.views.len()).collect(), whole }
        };
        tasks.into_iter().zip(prepared).map(begun).collect()
    }

    /// Answers leases that are done or taken back, and frees the room of responses that have ended.
    fn retire(&self, batch: &mut Vec<Decoding>) {
        batch.extract_if(.., |d| d.task.is_unwanted()).for_each(|d| d.task.answer(Generated::Cancelled));
        for done in batch.extract_if(.., |d| d.rollouts.iter().all(Rollout::is_done)) {
            self.conclude(done.task, done.purpose, done.rollouts.into_iter().map(|r| Ok(r.into_samples())));
        }
        for Decoding { task, rollouts, whole, .. } in batch {
            task.share.shrink(rollouts.iter().map(Rollout::reserved).sum(), *whole);
        }
    }

    /// Has a server answer a job.
    fn ask(&self, server: &Served, Job { weights, tasks }: Job) {
        let (tasks, prepared) = self.readable(tasks);
        let (mut asked, mut places) = (Vec::new(), Vec::new());
        for (lease, (task, p)) in tasks.iter().zip(&prepared).enumerate() {
            asked.extend(self.asked(&task.leased.grant, p));
            places.extend((0..p.views.len()).map(|view| (lease, view)));
        }
        let mut views: Vec<Vec<Option<Answer>>> = prepared.iter().map(|p| vec![None; p.views.len()]).collect();
        let open = RefCell::new(tasks.into_iter().map(Some).collect::<Vec<_>>());
        let unwanted = || open.borrow().iter().flatten().all(Task::is_unwanted);
        let ended = server.each(&weights, &asked, &unwanted, &mut |i, answer| {
            let (lease, view) = places[i];
            views[lease][view] = Some(answer);
            if let Some(task) = open.borrow_mut()[lease].take_if(|_| views[lease].iter().all(Option::is_some)) {
                metrics::prefilled(prepared[lease].tokens());
                self.conclude(task, prepared[lease].purpose, views[lease].drain(..).flatten());
            }
        });
        let why = ended.err().map_or(Generated::Cancelled, |error| Generated::from(&PromptError::from(error)));
        open.take().into_iter().flatten().for_each(|task| task.answer(why.clone()));
    }

    /// The tasks whose prompts can be read; the others are answered with the reason.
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

    /// Votes on the samples of all views, and answers.
    fn conclude(&self, task: Task, purpose: Purpose, views: impl Iterator<Item = Answer>) {
        let views = views.collect::<Result<Vec<_>, SampleError>>().map_err(PromptError::from);
        let group = views.and_then(|views| self.group(&task.leased.grant, purpose, views.concat()));
        task.answer(group.map_or_else(|error| Generated::from(&error), told));
    }
}
