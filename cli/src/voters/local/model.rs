//! Opens a local voter's model, and derives the settings of its run.

use super::digest::digest;
use crate::options::RunOptions;
use crate::runs::scratch::make_eval_config;
use crate::show::frame::find_template_frame;
use crate::voters::captions;
use anyhow::{Context, ensure};
use quorum_core::config::{DataSection, exported};
use quorum_core::fusion::voter::Voter;
use quorum_core::{RunConfig, config};
use quorum_hub::{self as hub, Part};
use quorum_model::{Arithmetic, Checkpoint, Processor};
use quorum_preflight::prepare::stored_run::ModelFiles;
use quorum_votes::speller::caption;
use std::path::Path;

/// Minimum prompts per lease for a contrastive voter. They are fast, so smaller leases would leave cores idle.
const MIN_IMAGES_PER_LEASE: u32 = 64;

/// A model that is on this machine. Only its own run loads its weights.
pub(in crate::voters) struct LocalVoter {
    pub(super) voter: Voter,
    pub(super) files: ModelFiles,
    /// The most bytes that the captions of the list add to each prompt of a lease.
    caption_bytes: usize,
    has_fixed_image_size: bool,
    /// Whether it samples on the command's servers.
    pub uses_servers: bool,
    /// Whether it matches images to captions instead of answering questions.
    pub is_contrastive: bool,
    /// If Quorum exported it: how its run asked questions and read answers.
    exported: Option<RunConfig>,
}

impl LocalVoter {
    /// Checks that the model can vote, and only then fetches its weights.
    pub fn open(voter: &Voter, config: &RunConfig, options: &RunOptions) -> anyhow::Result<Self> {
        let flag = || format!("--voter {}", voter.source);
        let shapes_dir = hub::voter(&voter.source, Part::Shapes)?;
        ensure!(
            shapes_dir.is_dir(),
            "{}: there is no such file or directory{}",
            flag(),
            suggest_endpoint(&voter.source)
        );
        let checkpoint = Checkpoint::open_cached(&shapes_dir, &config.cache).with_context(flag)?;
        let family = &checkpoint.config.family;
        let processor = &checkpoint.processor;
        let is_contrastive = processor.is_contrastive();
        let has_servers = if voter.is_start { options.samples_on_servers() } else { options.serves_any_model() };
        let uses_servers = has_servers && !is_contrastive;
        if uses_servers {
            options.check_servers_hold(&voter.source)?;
        }
        ensure!(
            voter.is_start || uses_servers || family.arithmetic > Arithmetic::Library,
            "{}: Quorum's own engine does not compute {} models; on a GPU, add --device auto, or serve it with vLLM \
             and give --voter http://HOST:PORT/v1#MODEL",
            flag(),
            family.model_type
        );

        let mut caption_bytes = 0;
        if is_contrastive {
            for list in captions::collect_answer_lists(config) {
                caption_bytes += count_caption_bytes(&list, &config.teacher.caption, processor).with_context(flag)?;
                captions::announce(&voter.name, config, &list)?;
            }
        }

        let weights_dir = std::path::absolute(hub::voter(&voter.source, Part::Whole)?)?;
        let own_settings = [format!("model.path={}", serde_json::json!(weights_dir))];
        Ok(Self {
            exported: exported::has_settings(&weights_dir.to_string_lossy())
                .then(|| config::examine(None, &own_settings).config),
            voter: voter.clone(),
            files: ModelFiles::hash_cached(&weights_dir, &checkpoint, &config.cache).with_context(flag)?,
            caption_bytes,
            has_fixed_image_size: family.has_own_processor()
                || processor.image_processor().is_some_and(|images| images.splits().is_some()),
            uses_servers,
            is_contrastive,
        })
    }

    /// The digest of those settings of the `parent` run that this voter's ballots depend on.
    pub(super) fn digest_settings(&self, parent: &RunConfig) -> String {
        let own_settings = config::digest(&self.make_config(parent, Path::new("")));
        digest(&(own_settings, parent.teacher.samples, parent.data.taught_names(), keeps_responses(parent)))
    }

    /// The configuration of the voter's run in `dir`.
    pub(super) fn make_config(&self, parent: &RunConfig, dir: &Path) -> RunConfig {
        let mut config = make_eval_config(parent, dir);
        // The run listens on the parent's addresses, so that the same workers and scrapers find it.
        config.cluster = parent.cluster.clone();
        config.cluster.colocate = false;
        config.model.path = self.files.dir.display().to_string();
        config.data.test.clear();
        // A fixed seed lets runs of several seeds share the ballots.
        config.run.seed = RunConfig::default().run.seed;

        let teacher = &parent.teacher;
        config.eval.questions = 0;
        config.eval.samples = teacher.samples.max(1);
        config.eval.temperature = teacher.temperature;
        config.eval.scores = teacher.scores || self.is_contrastive;
        config.eval.max_new_tokens = 0;
        if teacher.max_new_tokens > 0 {
            config.rollout.max_new_tokens = teacher.max_new_tokens;
        }
        // Listed answers and fields have prompts of their own, and a student imitates responses to its own prompt.
        let answers_freely =
            parent.data.choices.is_empty() && parent.data.schema.is_empty() && !keeps_responses(parent);
        if let Some(trained) = self.exported.as_ref().filter(|trained| answers_freely && trained.data.schema.is_empty())
        {
            ask_as_trained(&mut config, trained);
        }

        if self.has_fixed_image_size {
            config.data.min_pixels = 0;
            config.data.max_pixels = 0;
        }
        if self.is_contrastive {
            config.teacher.caption.clone_from(&teacher.caption);
            config.rollout.max_new_tokens = 1;
            config.vote.open_thought = false;
            config.cluster.prompts_per_lease = self.choose_contrastive_lease_size(&config);
        }
        config
    }

    /// Each prompt carries all captions, and a lease must fit into one message.
    fn choose_contrastive_lease_size(&self, config: &RunConfig) -> u32 {
        let wanted = config.cluster.prompts_per_lease.max(MIN_IMAGES_PER_LEASE);
        let prompts_per_message = config.cluster.max_message_bytes / self.caption_bytes.max(1);
        let limit = u32::try_from(prompts_per_message).unwrap_or(u32::MAX);
        wanted.min(limit).max(1)
    }
}

/// Whether the `parent` run trains on the voters' whole responses.
fn keeps_responses(parent: &RunConfig) -> bool {
    parent.imitates() && !parent.vote.extract.whole
}

/// Puts the text of an export's run around the questions, and reads its answers as that run did.
fn ask_as_trained(config: &mut RunConfig, trained: &RunConfig) {
    let has_frame = find_template_frame(&trained.data).is_some_and(|frame| frame.question.is_empty());
    if has_frame && config.data.template == DataSection::default().template {
        config.data.template.clone_from(&trained.data.template);
    }
    config.data.suffix.clone_from(&trained.data.suffix);
    config.vote.extract.clone_from(&trained.vote.extract);
    config.eval.scores &= trained.eval.scores;
    if !trained.vote.extract.whole {
        // The limit for short answers would cut off its reasoning.
        config.rollout.max_new_tokens = config.rollout.max_new_tokens.max(trained.eval_tokens());
    }
}

/// The size of the tokens of a list's captions. Fails if a caption is too long for the model.
fn count_caption_bytes(list: &[Vec<String>], template: &str, processor: &Processor) -> anyhow::Result<usize> {
    let mut bytes = 0;
    for name in list.iter().flatten() {
        let tokens = caption(template, name, processor)?;
        bytes += size_of_val(tokens.as_slice());
    }
    Ok(bytes)
}

/// The right forms of a voter that may be the bare name of a model, such as `gpt-4o`.
fn suggest_endpoint(source: &str) -> String {
    let name = source.rsplit('/').next().unwrap_or(source);
    if [".csv", ".tsv", ".json", ".parquet", ".xlsx", ".run"].iter().any(|extension| name.contains(extension)) {
        return String::new();
    }
    let url = match name.split('-').next() {
        _ if name.contains(':') => "http://localhost:11434/v1",
        Some("gpt") => "https://api.openai.com/v1",
        Some("claude") => "https://api.anthropic.com/v1",
        Some("gemini") => "https://generativelanguage.googleapis.com/v1beta/openai",
        Some("mistral" | "pixtral") => "https://api.mistral.ai/v1",
        _ => "https://HOST/v1",
    };
    format!(
        "; give a served model as --voter '{url}#{name}', with any key in QUORUM_VOTER_KEY, or a model of the hub as \
         ORGANISATION/NAME"
    )
}
