//! Builds the sample-only run of `probe`: a temporary data set of its questions, and its configuration.

use crate::runs::scratch::{make_loopback_cluster, make_rendered_data_section, make_run_section};
use anyhow::Context;
use quorum_core::RunConfig;
use quorum_core::config::{AugmentationSection, CheckpointSection, EvalSection, ObjectiveKind, TeacherSection};
use quorum_core::reward::RewardSource;
use quorum_core::task::TaskKind;
use quorum_data::decode::Limits;
use quorum_data::{Record, RowOrder, blank, order};
use quorum_preflight::prepare::fit::fit;
use quorum_preflight::prepare::prompts::fit_suffix;
use quorum_preflight::prepare::{RunRequest, check_skipped, training_data};
use std::path::Path;

/// Name of the run directory inside the probe's scratch directory.
pub(super) const RUN_DIR: &str = "run";
const DATA_FILE: &str = "questions.parquet";

/// One row of the probe's data set.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct ProbePrompt {
    /// Index of the question, shared by its original and blank-image rows.
    pub question: usize,
    pub blind: bool,
    /// The reference answer, if any. It is used only to measure accuracy.
    pub label: Option<String>,
}

/// A sample-only run that is ready to start.
pub(super) struct ProbeSetup {
    /// The configuration of the sample-only run.
    pub config: RunConfig,
    /// The configuration of a real run on all of the data.
    pub real: RunConfig,
    /// What each row of the probe's data set asks.
    pub prompts: Vec<ProbePrompt>,
    /// The sampled questions, with their labels.
    pub records: Vec<Record>,
    /// Number of questions that have images but no text.
    pub wordless: usize,
    /// Number of questions in the full data set.
    pub questions: u64,
}

impl ProbeSetup {
    /// Writes to `dir` the first `prompts` questions that a run would use, plus a blank-image copy of each one that has
    /// images.
    pub fn prepare(request: &RunRequest, config: &RunConfig, prompts: u32, dir: &Path) -> anyhow::Result<Self> {
        let mut train = training_data(config)?;
        check_skipped("data.train", config, &train)?;
        let mut config = config.clone();
        fit_suffix(request, &mut config, &train);
        let config = &config;
        if !config.data.train_labels.is_empty() {
            train.attach_labels(Path::new(&config.data.train_labels)).context("data.train_labels")?;
        }
        for note in quorum_preflight::prepare::unusual::describe_data(Some(&train), None) {
            quorum_cluster::logging::notify(&format!("note: {note}"));
        }

        let prompt_count = (prompts as usize).min(train.len());
        let (real, _) = fit(config.clone(), train.len() as u64);
        let first_rows = RowOrder { per_step: prompt_count, ..RowOrder::new(config, train.len()) }.list_step(0);
        let records: Vec<&Record> = first_rows.iter().filter_map(|i| train.get(*i)).collect();
        let wordless = records.iter().filter(|r| r.asks_nothing()).count();
        let (probe_prompts, written) = arrange_rows(&records, config)?;

        std::fs::create_dir_all(dir)
            .with_context(|| format!("cannot make {}; TMPDIR names another place", dir.display()))?;
        let data = dir.join(DATA_FILE);
        quorum_data::writer::write_parquet(&data, &written)?;
        let images = written.iter().any(|r| !r.images.is_empty());
        let config = make_probe_config(config, &data, &dir.join(RUN_DIR), prompt_count, images);
        let records = records.into_iter().cloned().collect();
        Ok(Self { config, real, prompts: probe_prompts, records, wordless, questions: train.len() as u64 })
    }
}

/// Builds the rows, permuted so that the run's shuffled order yields the original questions first and the blank-image
/// copies second.
fn arrange_rows(records: &[&Record], config: &RunConfig) -> anyhow::Result<(Vec<ProbePrompt>, Vec<Record>)> {
    let limits = Limits::from(&config.data);
    let mut entries = Vec::new();
    for (question, record) in records.iter().enumerate() {
        let prompt = ProbePrompt { question, blind: false, label: record.answer.clone() };
        let unlabelled = Record { id: None, answer: None, response: None, ..(*record).clone() };
        entries.push((prompt, unlabelled));
    }
    for question in 0..records.len() {
        let (_, original) = &entries[question];
        if original.images.is_empty() {
            continue;
        }
        let images = original.images.iter().map(|image| blank(image, &limits)).collect::<Result<_, _>>()?;
        let blanked = Record { images, ..original.clone() };
        entries.push((ProbePrompt { question, blind: true, label: None }, blanked));
    }

    let row_order = order(config.run.seed, 0, entries.len());
    let mut by_row: Vec<_> = row_order.into_iter().zip(entries).collect();
    by_row.sort_by_key(|(row, _)| *row);
    Ok(by_row.into_iter().map(|(_, entry)| entry).unzip())
}

/// The probe's configuration. All settings that affect sampling come from the real run.
fn make_probe_config(real: &RunConfig, data: &Path, dir: &Path, prompts: usize, has_images: bool) -> RunConfig {
    let mut config = real.clone();
    // The second step samples the blank-image questions.
    config.run = make_run_section(real, dir, 1 + u64::from(has_images));
    config.checkpoint = CheckpointSection::default();
    config.rollout.max_lag = 0;
    config.rollout.partial = false;
    config.data = make_rendered_data_section(&real.data, data, has_images);

    config.rollout.prompts_per_step = u32::try_from(prompts).unwrap_or(u32::MAX);
    config.data.shuffle = true;
    config.rollout.refill = 0;
    config.rollout.blind_share = 0.0;
    config.objective.blind_weight = 1.0;
    // Skip the augmentation ramp, since most of the real run uses full strength.
    config.view.ramp_steps = 0;
    // The probe's rows have neither labels nor other columns.
    if config.rollout.reward.rule().needs_labels || config.rollout.reward == RewardSource::Function {
        config.rollout.reward = RewardSource::Majority;
    }
    if real.imitates() && real.teacher.samples > 0 {
        apply_teacher_sampling(&mut config);
    }

    // No teacher: each group is rewarded by its own vote, and every step samples from the same weights.
    config.teacher = TeacherSection::default();
    config.pool = Default::default();
    // Use GRPO whatever the real objective is, so that groups vote on their own responses.
    config.objective.kind = ObjectiveKind::Grpo;
    config.cluster = make_loopback_cluster(&real.cluster);
    set_up_comparison(&mut config);
    config
}

/// The probe's evaluation gives the greedy answers, and votes like a group's with and without views.
fn set_up_comparison(probe: &mut RunConfig) {
    let temperature = probe.rollout.temperature;
    let samples = probe.rollout.group_size;
    probe.eval = EvalSection { samples, temperature, cool_temperature: temperature, ..EvalSection::default() };
    // It has no held-out rows.
    probe.eval.enabled = false;
    if probe.view == AugmentationSection::default() {
        // The views of the recipe `mm_upt_views`, which suit text and diagrams too.
        probe.view.rotate = 3.0;
        probe.view.crop = false;
    }
}

/// Applies the teacher's sampling settings, because in self-training only the teacher samples.
fn apply_teacher_sampling(probe: &mut RunConfig) {
    let teacher = &probe.teacher;
    let augmentation = TaskKind::Teach.augmentation(probe, 0);
    probe.rollout.group_size = teacher.samples;
    probe.rollout.temperature = teacher.temperature;
    probe.rollout.top_p = 1.0;
    probe.rollout.top_k = 0;
    probe.rollout.train_size = 0;
    probe.view = AugmentationSection { count: teacher.views, ..augmentation };
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_data::ImageBytes;

    fn record(question: &str, images: Vec<ImageBytes>) -> Record {
        let text = |t: &str| Some(t.to_owned());
        Record {
            row: 9,
            id: text("q"),
            question: question.into(),
            images,
            answer: text("5"),
            response: text("r"),
            ..Record::default()
        }
    }

    fn config(set: &[&str]) -> RunConfig {
        let set = ["preset=digits-grpo"].iter().chain(set).map(|s| (*s).to_owned()).collect::<Vec<_>>();
        quorum_core::config::load(None, &set).unwrap()
    }

    #[test]
    fn the_first_step_asks_with_images_and_the_second_without() {
        let mut png = std::io::Cursor::new(Vec::new());
        image::RgbImage::new(4, 4).write_to(&mut png, image::ImageFormat::Png).unwrap();
        let image = ImageBytes::new(png.into_inner(), None);
        let records: Vec<Record> = (0..5).map(|i| record(&format!("<image>{i}"), vec![image.clone()])).collect();
        let config = config(&[]);
        let (probe_prompts, written) = arrange_rows(&records.iter().collect::<Vec<_>>(), &config).unwrap();
        assert_eq!((probe_prompts.len(), written.len()), (10, 10));
        for step in 0..2 {
            let rows = RowOrder { per_step: 5, ..RowOrder::new(&config, 10) }.list_step(step);
            let questions: Vec<_> =
                rows.iter().map(|row| (probe_prompts[*row].question, probe_prompts[*row].blind)).collect();
            assert_eq!(questions, (0..5).map(|q| (q, step == 1)).collect::<Vec<_>>());
            for row in rows {
                assert_eq!(written[row].question, format!("<image>{}", probe_prompts[row].question));
                assert_eq!(written[row].images[0] == image, step == 0);
                assert_eq!((&written[row].answer, &written[row].response), (&None, &None), "labels do not go along");
            }
        }
        let texts: Vec<Record> = (0..3).map(|i| record(&i.to_string(), Vec::new())).collect();
        assert_eq!(arrange_rows(&texts.iter().collect::<Vec<_>>(), &config).unwrap().0.len(), 3);
    }

    #[test]
    fn what_is_sampled_is_the_runs_own_and_nothing_of_it_is_touched() {
        let set = [
            "view.count=2",
            "rollout.group_size=6",
            "run.dir=/mine",
            "run.mirror=s3://a/b",
            "teacher.samples=4",
            "vote.band_low=0.5",
        ];
        let own = config(&[&set[..], &["data.suffix=ask", "cluster.listen=127.0.0.1:9"]].concat());
        let probe = make_probe_config(&own, Path::new("/t/q.parquet"), Path::new("/t/run"), 3, true);
        assert_eq!(
            (probe.vote.clone(), probe.view.clone(), probe.template.clone()),
            (own.vote, own.view, own.template)
        );
        assert_eq!(
            (probe.rollout.group_size, probe.rollout.prompts_per_step, probe.data.suffix.as_str()),
            (6, 3, "ask")
        );
        assert_eq!((probe.run.dir.as_str(), probe.run.mirror.as_str(), probe.run.steps), ("/t/run", "", 2));
        assert!(!probe.teacher.votes());
        assert!(!probe.eval.enabled);
        assert_eq!((probe.eval.samples, probe.data.test.as_str()), (6, ""));
        assert!(probe.cluster.listen.ends_with(":0"));
        // Self-training is probed with the teacher's sampling settings.
        let own = config(&["preset=digits"]);
        let probe = make_probe_config(&own, Path::new("/t/q.parquet"), Path::new("/t/run"), 3, true);
        assert_eq!((probe.rollout.group_size, probe.view.count, probe.rollout.temperature), (16, 16, 0.7));
        assert!((probe.view.rotate - 6.0).abs() < 1e-6, "half of the policy's: {}", probe.view.rotate);
        // Workers and the learner parse and validate the configuration from TOML.
        let weighed = config(&["rollout.blind_share=1", "objective.blind_weight=0.5"]);
        for probe in [probe, make_probe_config(&weighed, Path::new("/t/q.parquet"), Path::new("/t/run"), 3, true)] {
            let text = quorum_core::config::to_toml(&probe).unwrap();
            assert_eq!(quorum_core::config::from_toml(&text, "rehearsal").unwrap(), probe);
        }
    }
}
