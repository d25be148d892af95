//! The rounds of a trial: the prompt with the smallest images, then larger images, then the vote.

use super::ask::{Asker, RowReplies};
use super::measure::{TrialRow, TriedSize, TriedSuffix, compare_sizes, compare_suffixes, count_votes};
use quorum_cluster::logging::notify;
use quorum_core::config::{self, RunConfig};
use quorum_core::text::count;
use quorum_data::Record;
use quorum_preflight::plan::choose::{
    BRIEF_INSTRUCTIONS, ImageSize, LETTER_INSTRUCTION, REASONING, Scope, Situation, TrialFindings, VIEW_SETTINGS,
    choose, keeps_boxes,
};
use quorum_preflight::prepare::decisions::{Topic, list_settings};
use quorum_preflight::prepare::lengths::{Followed, Ruler};
use quorum_votes::inputs::RunInputs;
use quorum_votes::sample_only::SampleOnly;

/// The trial takes one row in this many, which keeps it below a quarter of the run.
const ROWS_PER_TRIAL_ROW: usize = 16;
const FEWEST_ROWS: usize = 8;
const MOST_ROWS: usize = 64;
/// A model with fewer parameters that has not answered after this many tokens is rambling.
const SMALL_MODEL: u64 = 1_000_000_000;
const SMALL_MODEL_TOKENS: u32 = 384;
const BRIEF_TOKENS: u32 = 32;

pub(super) struct Trial<'a> {
    situation: &'a Situation,
    inputs: &'a RunInputs,
    asker: &'a Asker,
    records: Vec<Record>,
    rows: Vec<TrialRow>,
    findings: TrialFindings,
}

impl<'a> Trial<'a> {
    /// Takes the training rows that the seed puts first.
    pub fn new(situation: &'a Situation, inputs: &'a RunInputs, asker: &'a Asker) -> Self {
        let train = inputs.train();
        let wanted = (train.len() / ROWS_PER_TRIAL_ROW).clamp(FEWEST_ROWS, MOST_ROWS);
        let order = quorum_data::order(inputs.config.run.seed, 0, train.len());
        let records = order.into_iter().take(wanted).filter_map(|at| train.get(at));
        let records = Vec::from_iter(records.map(Record::to_first_question));
        let to_row = |record: &Record| TrialRow {
            choices: inputs.choices(record),
            label: record.answer.clone().filter(|_| situation.trains_on_labels()),
        };
        let rows = records.iter().map(to_row).collect();
        Self { situation, inputs, asker, records, rows, findings: TrialFindings::default() }
    }

    /// With `can_resize`, the samplers can take images of another size in each round.
    pub fn run(mut self, can_resize: bool) -> anyhow::Result<TrialFindings> {
        let sizes = if can_resize { self.list_sizes()? } else { Vec::new() };
        if sizes.is_empty() && self.situation.scope == Scope::Sft {
            return Ok(self.findings);
        }
        let smallest = sizes.first().map(|size| size.to_settings()).unwrap_or_default();
        self.try_prompts(config::apply_settings(&self.inputs.config, &smallest)?)?;
        let sampled = self.try_sizes(&sizes)?;
        if self.situation.leaves_vote_open() {
            self.try_votes(sampled)?;
        }
        Ok(self.findings)
    }

    /// The run's settings, with what has been decided on these topics.
    fn settle(&self, topics: &[Topic]) -> anyhow::Result<RunConfig> {
        // SFT keeps none of these decisions but the images, and needs the others to read the start model's answers.
        let mut decisions = choose(&Situation { scope: Scope::Everything, ..self.situation.clone() }, &self.findings);
        decisions.retain(|decision| topics.contains(&decision.topic));
        let mut config = config::apply_settings(&self.inputs.config, &list_settings(&decisions))?;
        self.limit_rambling(&mut config);
        Ok(config)
    }

    fn limit_rambling(&self, config: &mut RunConfig) {
        let parameters = self.situation.survey.parameters;
        let has_boxes = self.findings.instructions.iter().any(|answering| answering.boxes());
        if (1..SMALL_MODEL).contains(&parameters) && !has_boxes {
            config.rollout.max_new_tokens = config.rollout.max_new_tokens.min(SMALL_MODEL_TOKENS);
        }
    }

    fn try_prompts(&mut self, mut config: RunConfig) -> anyhow::Result<()> {
        config.rollout.max_new_tokens = self.situation.find_highest_limit().unwrap_or(config.rollout.max_new_tokens);
        self.limit_rambling(&mut config);
        let rows = count(self.records.len() as u64, "row");
        // Prompts that ask for a format of their own have lost the instruction already.
        let may_drop_instruction = self.situation.asks_for_box_by_default() && !config.data.suffix.is_empty();
        if self.situation.has_own_prompt() && !may_drop_instruction {
            notify(&format!("trial: how the model answers your prompt, on {rows}"));
            let replies = self.asker.ask(&config, &self.records, SampleOnly::Greedy)?;
            let tried = TriedSuffix { suffix: config.data.suffix.clone(), replies };
            self.findings.instructions = vec![tried.describe(&config.vote)];
            return Ok(());
        }

        notify(&format!("trial: the bare question and reasoning, on {rows}"));
        let mut tried = self.ask_with_suffixes(&config, &["", REASONING])?;
        self.findings.instructions = compare_suffixes(&tried, &self.rows, &config.vote);
        let may_be_brief = keeps_boxes(&self.findings.instructions).is_none() || self.situation.trains_on_labels();
        if may_be_brief && !may_drop_instruction {
            let mut suffixes = Vec::from(BRIEF_INSTRUCTIONS);
            suffixes.extend(self.situation.survey.is_multiple_choice.then_some(LETTER_INSTRUCTION));
            notify(&format!("trial: {} brief instructions", suffixes.len()));
            config.rollout.max_new_tokens = config.rollout.max_new_tokens.min(BRIEF_TOKENS);
            tried.extend(self.ask_with_suffixes(&config, &suffixes)?);
            self.findings.instructions = compare_suffixes(&tried, &self.rows, &config.vote);
        }
        Ok(())
    }

    /// One run asks with all suffixes, so that the model is loaded once.
    fn ask_with_suffixes(&self, given: &RunConfig, suffixes: &[&str]) -> anyhow::Result<Vec<TriedSuffix>> {
        let mut config = given.clone();
        config.data.suffix.clear();
        let mut records = Vec::new();
        for suffix in suffixes {
            let extend =
                |record: &Record| Record { question: quorum_data::prompt(&record.question, suffix), ..record.clone() };
            records.extend(self.records.iter().map(extend));
        }
        let replies = self.asker.ask(&config, &records, SampleOnly::Greedy)?;
        let by_suffix = suffixes.iter().zip(replies.chunks(self.records.len()));
        Ok(by_suffix
            .map(|(&suffix, replies)| TriedSuffix { suffix: suffix.into(), replies: replies.to_vec() })
            .collect())
    }

    /// The sizes that give the trial's rows fewer tokens than the next, and the checkpoint's own. None if that is all.
    fn list_sizes(&self) -> anyhow::Result<Vec<ImageSize>> {
        let is_given = self.situation.has_own_image_size();
        let Some(processor) = self.inputs.processor().filter(|_| !is_given) else { return Ok(Vec::new()) };
        let Some(images) = processor.image_processor() else { return Ok(Vec::new()) };
        let mut sizes = Vec::new();
        let mut fewest_tokens = usize::MAX;
        for size in ImageSize::LADDERS[usize::from(images.splits().is_none())].into_iter().rev() {
            let config = config::apply_settings(&self.inputs.config, &size.to_settings())?;
            let Ok(bounded) = processor.clone().with_bounds(&config.data) else { continue };
            let ruler = Ruler::new(&config, &bounded);
            let lengths = self.records.iter().filter_map(|record| ruler.length(record, Followed::Evaluated).ok());
            let tokens = lengths.map(|length| length.prompt.image_tokens).sum();
            if tokens < fewest_tokens {
                fewest_tokens = tokens;
                sizes.insert(0, size);
            }
        }
        Ok(if sizes.len() > 1 { sizes } else { Vec::new() })
    }

    /// Samples cost more than greedy answers, so they are taken for half of the rows.
    fn sample(&self, config: &RunConfig) -> anyhow::Result<Vec<RowReplies>> {
        let rows = (self.records.len() / 2).max(FEWEST_ROWS).min(self.records.len());
        self.asker.ask(config, &self.records[..rows], SampleOnly::Vote)
    }

    /// Goes up until the next size does not clearly change the answers, so the trial never pays for much more than the
    /// run will use. Returns the samples of the size at which it stops.
    fn try_sizes(&mut self, sizes: &[ImageSize]) -> anyhow::Result<Option<Vec<RowReplies>>> {
        let config = self.settle(&[Topic::Prompt])?;
        let mut smaller = None;
        for &size in sizes {
            notify(&format!("trial: images with {}", size.name));
            let replies = self.sample(&config::apply_settings(&config, &size.to_settings())?)?;
            let larger = TriedSize { size, replies };
            let compare = |smaller| compare_sizes(smaller, &larger, &self.rows, config.vote.notation);
            if let Some(comparison) = smaller.as_ref().and_then(compare) {
                self.findings.sizes.push(comparison);
                if comparison.keeps_answers() {
                    break;
                }
            }
            smaller = Some(larger);
        }
        Ok(smaller.map(|tried| tried.replies))
    }

    /// Several views of large images would take much of a run on few rows.
    fn can_afford_views(&self) -> bool {
        let has_small_images = self.findings.sizes.first().is_none_or(|comparison| comparison.keeps_answers());
        has_small_images || self.inputs.train().len() >= ROWS_PER_TRIAL_ROW * FEWEST_ROWS
    }

    /// `sampled` has the samples with the chosen prompt and images, if an earlier round took them.
    fn try_votes(&mut self, sampled: Option<Vec<RowReplies>>) -> anyhow::Result<()> {
        let situation = self.situation;
        let config = self.settle(&[Topic::Prompt, Topic::Images])?;
        notify("trial: the vote");
        let has_other_views = situation.rotates_options() && situation.survey.is_multiple_choice;
        let tries_views = situation.survey.has_images && !has_other_views && !self.findings.reasons(situation);
        let notation = config.vote.notation;
        self.findings.vote = Some(if tries_views && self.can_afford_views() {
            let config = config::apply_settings(&config, &VIEW_SETTINGS.map(str::to_owned))?;
            let replies = self.asker.ask(&config, &self.records, SampleOnly::Views)?;
            count_votes(&replies, &replies, &self.rows, notation)
        } else {
            let replies = sampled.map_or_else(|| self.sample(&config), Ok)?;
            count_votes(&replies, &[], &self.rows, notation)
        });
        Ok(())
    }
}
