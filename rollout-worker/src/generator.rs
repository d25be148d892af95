//! Turns leased prompts into groups of responses. It decodes each prompt's images, makes the *augmentations* (views)
//! that the lease asks for, and samples all prompts in one batch. It then extracts the answers and counts each group's
//! vote. The functions here block, and never call the coordinator.

use crate::blocked::BlockedTokens;
use crate::contrastive::Captions;
use crate::error::PromptError;
use crate::metrics;
use crate::sampler::{Answer, SampleError, SampleRequest, Sampler};
use image::RgbImage;
use quorum_cluster::weights::PolicyVersion;
use quorum_core::config::RunConfig;
use quorum_core::group::Group;
use quorum_core::parallel;
use quorum_core::reward::RewardSource;
use quorum_core::seed::SampleKey;
use quorum_core::task::TaskKind;
use quorum_core::types::{Completion, Sampling, Span};
use quorum_core::vote;
use quorum_data::Scene;
use quorum_engine::{CpuEngine, Engine, EngineError, GenRequest, PolicyDist, Sample};
use quorum_model::{Checkpoint, EncodedPrompt};
use quorum_proto::{v1, wire};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// One leased prompt with its images' encoded bytes.
#[derive(Debug, Clone)]
pub struct LeasedPrompt {
    pub grant: v1::LeaseGrant,
    pub images: Vec<Arc<[u8]>>,
}

/// The outcome of a leased prompt.
#[derive(Debug, Clone, PartialEq)]
// Nearly all outcomes are groups, so a box would save nothing.
#[allow(clippy::large_enum_variant)]
pub enum Generated {
    Group(v1::GroupMsg),
    /// Why this prompt cannot be answered.
    Failure(String),
    /// The batch was cancelled before it was done.
    Cancelled,
    /// The engine can no longer answer any prompt, for this reason.
    Lost(String),
}

impl From<&PromptError> for Generated {
    fn from(error: &PromptError) -> Self {
        match error {
            PromptError::Sample(e) if e.is_cancelled() => Self::Cancelled,
            PromptError::Sample(e) if e.is_lost() => Self::Lost(e.to_string()),
            error => Self::Failure(error.to_string()),
        }
    }
}

impl Generated {
    pub(crate) fn from_error(error: impl Into<PromptError>) -> Self {
        Self::from(&error.into())
    }
}

/// A lease's group, or the outcome to report instead of it.
pub(crate) type GroupResult = Result<Group, Box<Generated>>;

/// Joins the samples of a prompt's augmentations, or returns the first error.
pub(crate) fn concat_answers(answers: impl IntoIterator<Item = Answer>) -> Answer {
    let mut samples = Vec::new();
    for answer in answers {
        samples.extend(answer?);
    }
    Ok(samples)
}

/// Returns the spans of a response that were sampled with weights newer than its lease's.
fn newer_spans(grant: &v1::LeaseGrant, first_version: u64, later: Vec<Span>) -> Result<Vec<Span>, SampleError> {
    let all = [Span { start: 0, version: first_version }].into_iter().chain(later);
    let newer: Vec<Span> = all.filter(|span| span.version > grant.version).collect();
    // A version beyond the lease's step exists only once that step is trained, so this group is no longer needed.
    if newer.iter().any(|span| span.version > grant.step) {
        return Err(EngineError::Cancelled.into());
    }
    Ok(newer)
}

/// A parsed lease, with its images decoded, augmented and encoded.
pub(crate) struct Prepared {
    pub kind: TaskKind,
    pub scene: Scene,
    pub sampling: Sampling,
    pub augmentations: BTreeMap<u32, AugmentedPrompt>,
}

impl Prepared {
    /// Returns the total prompt tokens of all augmentations.
    pub fn tokens(&self) -> usize {
        self.augmentations.values().map(|augmented| augmented.prompt.ids.len()).sum()
    }
}

/// A prompt under one augmentation, and the samples to draw from it.
pub(crate) struct AugmentedPrompt {
    pub prompt: EncodedPrompt,
    /// The images are kept only for inference servers, which preprocess them by themselves.
    images: Vec<RgbImage>,
    /// The indices of the responses that see this augmentation.
    samples: Vec<u32>,
}

/// Samples groups with one run's model and settings.
pub struct Generator<E = CpuEngine> {
    pub(crate) sampler: Sampler<E>,
    pub(crate) checkpoint: Arc<Checkpoint>,
    pub(crate) config: Arc<RunConfig>,
    /// The tokens that are never sampled.
    pub(crate) forbidden: Vec<u32>,
    /// The tokens that end a response.
    pub(crate) stop: Vec<u32>,
    /// Cached caption embeddings of a contrastive model.
    pub(crate) captions: Mutex<Captions>,
    /// Counts how often the model would have chosen a forbidden token.
    pub(crate) blocked: Arc<BlockedTokens>,
}

impl<E: Engine> Generator<E> {
    /// Creates a generator that samples the run's model on an engine or a server.
    pub fn new(checkpoint: Arc<Checkpoint>, config: Arc<RunConfig>, sampler: impl Into<Sampler<E>>) -> Self {
        let sampler = sampler.into();
        let blocked = match &sampler {
            Sampler::Own(_) | Sampler::Contrastive(_) => Arc::default(),
            Sampler::Served(served) => served.blocked.clone(),
        };
        let forbidden = checkpoint.processor.forbidden_tokens();
        let stop = checkpoint.processor.stop_tokens().to_vec();
        Self { sampler, checkpoint, config, forbidden, stop, captions: Mutex::default(), blocked }
    }

    /// Converts a group to its wire message.
    pub(crate) fn to_message(&self, group: &Group) -> Generated {
        let blocked_tokens = self.blocked.list_frequent();
        match v1::GroupMsg::try_from(group) {
            Ok(message) => Generated::Group(v1::GroupMsg { blocked_tokens, ..message }),
            Err(error) => Generated::Failure(error.to_string()),
        }
    }

    /// Returns one outcome for each lease, in the same order. If the batch fails, its prompts are sampled one by one,
    /// so that only the prompt at fault fails.
    pub fn answer(
        &self,
        weights: &Arc<PolicyVersion>,
        work: &[LeasedPrompt],
        cancel: &(dyn Fn() -> bool + Sync),
    ) -> Vec<Generated> {
        if let Sampler::Contrastive(engine) = &self.sampler {
            return self.score_captions(engine, work);
        }

        let prepared = self.prepare_all(work);
        let mut groups = self.sample_groups(weights, work, &prepared, cancel);
        match self.config.rollout.reward {
            RewardSource::Judge => self.judge(weights, work, &prepared, &mut groups, cancel),
            RewardSource::SelfCertainty => self.add_self_certainty(weights, &prepared, &mut groups),
            _ => {}
        }

        let mut answers = Vec::with_capacity(groups.len());
        for group in groups {
            answers.push(match group {
                Ok(group) => self.to_message(&group),
                Err(outcome) => *outcome,
            });
        }
        self.annotate(weights, work, &prepared, &mut answers, cancel);
        answers
    }

    /// Samples the usable prompts and votes on their responses. Returns one result per lease.
    fn sample_groups(
        &self,
        weights: &Arc<PolicyVersion>,
        work: &[LeasedPrompt],
        prepared: &[Result<Prepared, PromptError>],
        cancel: &(dyn Fn() -> bool + Sync),
    ) -> Vec<GroupResult> {
        let usable = prepared.iter().filter(|prepared| prepared.is_ok()).count();
        let answers = match self.generate(weights, work, prepared, cancel) {
            Ok(answers) => answers,
            // These errors concern the whole batch, not one prompt.
            Err(error) if error.is_cancelled() || error.is_lost() => vec![Err(error); usable],
            Err(error) if usable == 1 => vec![Err(error)],
            Err(_) => self.generate_one_by_one(weights, work, prepared, cancel),
        };

        let mut answers = answers.into_iter();
        let mut groups = Vec::with_capacity(work.len());
        for (leased, prepared) in work.iter().zip(prepared) {
            let kind = match prepared {
                Ok(prepared) => prepared.kind,
                Err(error) => {
                    groups.push(Err(Box::new(Generated::from(error))));
                    continue;
                }
            };
            let answer = answers.next().unwrap_or(Err(EngineError::Cancelled.into()));
            let group = match answer {
                Ok(samples) => self.build_group(&leased.grant, kind, weights.version, samples),
                Err(error) => Err(error.into()),
            };
            groups.push(group.map_err(|error| Box::new(Generated::from(&error))));
        }
        groups
    }

    /// Prepares prompts on all cores, because decoding a photograph takes longer than sampling an answer.
    pub(crate) fn prepare_all<'a>(
        &self,
        work: impl IntoIterator<Item = &'a LeasedPrompt>,
    ) -> Vec<Result<Prepared, PromptError>> {
        let work = Vec::from_iter(work);
        parallel::each(&work, |leased| self.prepare(leased), || Err(PromptError::Lease("images that can be read")))
    }

    /// Like `generate`, with a batch for each prompt, so that an error affects only the prompt that caused it.
    fn generate_one_by_one(
        &self,
        weights: &Arc<PolicyVersion>,
        work: &[LeasedPrompt],
        prepared: &[Result<Prepared, PromptError>],
        cancel: &(dyn Fn() -> bool + Sync),
    ) -> Vec<Answer> {
        let generate_alone = |i: usize| {
            let mut answers = self.generate(weights, &work[i..=i], &prepared[i..=i], cancel)?;
            answers.pop().unwrap_or_else(|| Ok(Vec::new()))
        };
        (0..work.len()).filter(|&i| prepared[i].is_ok()).map(generate_alone).collect()
    }

    /// Returns the samples of each usable prompt, ordered by augmentation and then by sample.
    fn generate(
        &self,
        weights: &Arc<PolicyVersion>,
        work: &[LeasedPrompt],
        prepared: &[Result<Prepared, PromptError>],
        cancel: &(dyn Fn() -> bool + Sync),
    ) -> Result<Vec<Answer>, SampleError> {
        let mut batch = Vec::new();
        let mut requests_per_prompt = Vec::new();
        for (leased, prepared) in work.iter().zip(prepared) {
            let Ok(prepared) = prepared else { continue };
            let before = batch.len();
            // A lease with candidates is scored instead of sampled.
            if leased.grant.candidates.is_empty() {
                batch.extend(self.build_requests(&leased.grant, prepared));
            }
            requests_per_prompt.push(batch.len() - before);
        }

        let prompt_tokens = batch.iter().map(|sample| sample.request.prompt.ids.len()).sum();
        let answers = if batch.is_empty() { Vec::new() } else { self.sampler.generate(weights, batch, cancel)? };
        metrics::prefilled(prompt_tokens);

        let mut answers = answers.into_iter();
        let mut per_prompt = Vec::with_capacity(requests_per_prompt.len());
        for count in requests_per_prompt {
            // Collecting takes all of this prompt's answers, even those after an error.
            let per_augmentation: Vec<Answer> = answers.by_ref().take(count).collect();
            per_prompt.push(concat_answers(per_augmentation));
        }
        Ok(per_prompt)
    }

    /// Returns a lease's sampler requests, one per augmentation in ascending order.
    pub(crate) fn build_requests<'a>(
        &self,
        grant: &v1::LeaseGrant,
        prepared: &'a Prepared,
    ) -> impl Iterator<Item = SampleRequest<'a>> {
        let row = grant.prompt.as_ref().map_or(0, |p| p.row);
        prepared.augmentations.iter().map(move |(&augmentation, AugmentedPrompt { prompt, images, samples })| {
            let key = |&sample: &u32| SampleKey {
                seed: grant.seed,
                purpose: prepared.kind,
                step: grant.step,
                prompt: row,
                sample,
                view: augmentation,
            };
            let request = GenRequest {
                prompt,
                samples: samples.iter().map(key).collect(),
                sampling: prepared.sampling,
                policy: self.policy(prepared.sampling.temperature),
            };
            SampleRequest { request, images }
        })
    }

    /// Returns the policy's sampling distribution at a temperature.
    pub(crate) fn policy(&self, temperature: f32) -> PolicyDist {
        PolicyDist { temperature, forbidden: self.forbidden.clone(), stop: self.stop.clone() }
    }

    /// Decodes a lease's images, and encodes its prompt once for each augmentation.
    pub(crate) fn prepare(&self, work: &LeasedPrompt) -> Result<Prepared, PromptError> {
        let grant = &work.grant;
        let kind = wire::task_kind(grant.purpose)?;
        let prompt = grant.prompt.as_ref().ok_or(PromptError::Lease("prompt"))?;
        let sampling: Sampling = grant.sampling.ok_or(PromptError::Lease("sampling settings"))?.into();
        let images = work.images.iter().map(|bytes| &bytes[..]);
        let scene = Scene::new(images, &self.config, kind, (grant.seed, grant.step, prompt.row))?;
        let scene = scene.with_rotated_texts(&prompt.rotated_texts);

        let mut augmentations: BTreeMap<u32, AugmentedPrompt> = BTreeMap::new();
        for spec in &grant.samples {
            if let Some(augmented) = augmentations.get_mut(&spec.view) {
                augmented.samples.push(spec.sample);
                continue;
            }

            let mut images = scene.augmented(spec.view);
            let text = scene.text(&prompt.text, spec.view);
            let turns = quorum_model::Turns {
                system: prompt.system.as_deref(),
                text: &text,
                prefill: prompt.prefill.as_deref(),
                ..Default::default()
            };
            let earlier = augmentations.values().next().filter(|_| scene.keeps_images()).map(|first| &first.prompt);
            let mut prompt = self.checkpoint.processor.encode_turns_after(earlier, turns, &images)?;
            for image in &mut prompt.images {
                image.needs_full_precision = kind.grades();
            }
            if !self.sampler.reads_images() {
                images.clear();
            }
            augmentations.insert(spec.view, AugmentedPrompt { prompt, images, samples: vec![spec.sample] });
        }
        Ok(Prepared { kind, scene, sampling, augmentations })
    }

    /// Decodes the sampled responses, and counts their vote. The coordinator adds the rewards later. `first_version` is
    /// the version of the weights with which the responses began.
    pub(crate) fn build_group(
        &self,
        grant: &v1::LeaseGrant,
        kind: TaskKind,
        first_version: u64,
        samples: Vec<Sample>,
    ) -> Result<Group, PromptError> {
        self.count_blocked_tokens(&samples);
        let mut keys = grant.samples.clone();
        // The samples come in the order of the requests, which is by augmentation.
        keys.sort_by_key(|key| key.view);

        let mut completions = Vec::with_capacity(samples.len());
        for (v1::SampleSpec { sample, view: augmentation }, sampled) in keys.into_iter().zip(samples) {
            let text = self.checkpoint.processor.decode_response(&sampled.tokens)?;
            let spans = if self.config.is_partial(kind) {
                newer_spans(grant, first_version, sampled.spans)?
            } else {
                Vec::new()
            };
            completions.push(Completion {
                sample,
                view: augmentation,
                tokens: sampled.tokens,
                logprobs: sampled.logprobs,
                finish: sampled.finish,
                text,
                judged: None,
                spans,
                masked: Vec::new(),
            });
        }
        completions.sort_by_key(|c| c.sample);

        let truncated = kind.truncated(&self.config);
        let prefill = grant.prompt.as_ref().and_then(|prompt| prompt.prefill.as_deref());
        let answers = vote::answers_after(prefill, &completions, &self.config.vote, truncated);
        let vote = vote::vote(&answers, &self.config.vote);
        let prompt = grant.prompt.as_ref().map_or(0, |p| p.row);
        Ok(Group {
            step: grant.step,
            slot: grant.slot,
            prompt,
            version: grant.version,
            completions,
            vote,
            rewards: Vec::new(),
        })
    }
}
