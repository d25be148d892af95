//! Opens the general questions: those that the check for forgetting asks, and those that replay draws from.

use super::PrepareError;
use super::request::RunRequest;
use quorum_core::RunConfig;
use quorum_core::config::{DataSection, ReplaySection};
use quorum_data::Record;
use quorum_hub::general::{CHECK, Questions, REPLAY};
use quorum_store::opening::open;
use quorum_votes::general::OwnImages;
use std::collections::HashSet;

/// The most questions of one source that the start model answers for replay. A longer run repeats them.
const MAX_REPLAYED: usize = 256;
/// A smaller model is taken for a toy that was never pretrained, so the bundled check would only cost time.
const PRETRAINED_PARAMETERS: u64 = 50_000_000;

/// Whether a run's checkpoints are checked for forgetting, if its model has this many parameters and `sees` images.
pub fn checks_forgetting(config: &RunConfig, parameters: u64, sees: bool) -> bool {
    let is_pretrained_vlm = sees && parameters >= PRETRAINED_PARAMETERS;
    config.forgetting.check && (is_pretrained_vlm || !config.forgetting.questions.is_empty())
}

/// Whether such a check follows the run's last step. After full training it would need another copy of all weights,
/// so it waits for `compare` unless the user gave questions.
pub fn checks_at_end(config: &RunConfig) -> bool {
    config.train.lora.rank > 0 || !config.forgetting.questions.is_empty()
}

/// The rows of `forgetting.questions`; none if it is not set.
///
/// # Errors
/// They cannot be read.
pub fn open_own_check(config: &RunConfig) -> Result<Vec<Record>, PrepareError> {
    match config.forgetting.questions.as_str() {
        "" => Ok(Vec::new()),
        path => open_questions("forgetting.questions", path, config),
    }
}

/// The check's bundled questions, after those about the images of `train`.
///
/// # Errors
/// They cannot be unpacked.
pub fn open_bundled_check(config: &RunConfig, train: &[Record]) -> Result<Vec<Record>, PrepareError> {
    let mut records = OwnImages::new(train).list_check_questions();
    records.extend(open_bundled(&CHECK, config)?);
    Ok(records)
}

/// The questions of each of `replay.sources`, read before the run begins so that a wrong path loses nothing.
#[derive(Default)]
pub struct ReplaySources {
    /// `None` stands for the source `own`.
    files: Vec<Option<Vec<Record>>>,
}

impl ReplaySources {
    /// Has no sources if replay is off.
    ///
    /// # Errors
    /// A source cannot be read.
    pub fn open(config: &RunConfig) -> Result<Self, PrepareError> {
        if config.replay_rows() == 0 {
            return Ok(Self::default());
        }
        let open_source = |source: &String| match source.as_str() {
            ReplaySection::OWN => Ok(None),
            ReplaySection::BUNDLED => open_bundled(&REPLAY, config).map(Some),
            path => open_questions("replay.sources", path, config).map(Some),
        };
        Ok(Self { files: config.replay.sources.iter().map(open_source).collect::<Result<_, _>>()? })
    }

    /// All rows of the sources other than `own`.
    pub fn records(&self) -> impl Iterator<Item = &Record> {
        self.files.iter().flatten().flatten()
    }

    /// For each source, as many questions as the run will replay. Those with an image of the check are left out.
    ///
    /// # Errors
    /// A source has no question left.
    pub fn choose(&self, config: &RunConfig, train: &[Record]) -> Result<Vec<Vec<Record>>, PrepareError> {
        let replayed = config.run.steps.saturating_mul(config.replay_rows().into());
        let each = replayed.div_ceil(self.files.len().max(1) as u64).clamp(1, MAX_REPLAYED as u64) as usize;
        let own = OwnImages::new(train);
        let mut check = own.list_check_questions();
        check.extend(open_own_check(config)?);
        let checked: HashSet<String> = check.iter().flat_map(Record::identify).collect();
        let mut chosen = Vec::new();
        for (name, file) in config.replay.sources.iter().zip(&self.files) {
            let mut records = match file {
                None => own.list_replay_questions(each),
                Some(all) => {
                    let order = quorum_data::order(config.run.seed, 0, all.len());
                    order.into_iter().map(|index| all[index].clone()).collect()
                }
            };
            records.retain(|record| record.identify().iter().all(|mark| !checked.contains(mark)));
            records.truncate(each);
            if records.is_empty() {
                return Err(PrepareError::Unfit(format!(
                    "replay.sources: `{name}` has no image or question that the check for forgetting does not use; \
                     remove it from the list"
                )));
            }
            chosen.push(records);
        }
        Ok(chosen)
    }
}

/// Turns replay off, with a note, if only `--voter` implied it and the data has no images.
/// Otherwise checks its sources.
pub(super) fn fit_replay(
    config: &mut RunConfig,
    request: &RunRequest,
    train: &[Record],
    model_sees: bool,
) -> Result<Option<String>, PrepareError> {
    if config.replay_rows() > 0 && train.iter().all(|record| record.images.is_empty()) {
        let given = quorum_core::config::list_given_keys(request.config.as_deref(), &request.set);
        if !given.iter().any(|key| key == "recipe" || key.starts_with("replay.")) {
            config.replay.share = 0.0;
            let note = "there is no replay, because its questions are about images; replay.sources names your own";
            return Ok(Some(note.to_owned()));
        }
    }
    check_replay(config, train, model_sees).map(|()| None)
}

/// Refuses a source that could give no row, before the run is created.
fn check_replay(config: &RunConfig, train: &[Record], model_sees: bool) -> Result<(), PrepareError> {
    if config.replay_rows() == 0 {
        return Ok(());
    }
    let sources = ReplaySources::open(config)?;
    let has_images = |record: &Record| !record.images.is_empty();
    for (name, file) in config.replay.sources.iter().zip(&sources.files) {
        let obstacle = if !model_sees && file.iter().flatten().all(has_images) {
            "asks about images, and the model takes none; give a file of general questions instead, with --set \
             'replay.sources=[\"FILE\"]'"
        } else if file.is_none() && !train.iter().any(has_images) {
            "asks about the training images, and the data has none; give --set 'replay.sources=[\"bundled\"]'"
        } else {
            continue;
        };
        return Err(PrepareError::Unfit(format!("replay.sources: `{name}` {obstacle}, or --set replay.share=0")));
    }
    sources.choose(config, train).map(drop)
}

fn open_bundled(questions: &Questions, config: &RunConfig) -> Result<Vec<Record>, PrepareError> {
    let path = questions.unpack(&config.cache).map_err(|error| {
        PrepareError::Unfit(format!("cannot unpack the bundled questions: {error}; set cache.dir to a writable folder"))
    })?;
    open_questions("the bundled questions", &path.display().to_string(), config)
}

/// Reads questions by the usual column names, because the run's own columns and template belong to its task.
fn open_questions(key: &'static str, path: &str, config: &RunConfig) -> Result<Vec<Record>, PrepareError> {
    let section = DataSection {
        response_column: "none".into(),
        max_image_pixels: config.data.max_image_pixels,
        max_image_bytes: config.data.max_image_bytes,
        max_record_bytes: config.data.max_record_bytes,
        ..DataSection::default()
    };
    let data = open(path, &section).map_err(|error| PrepareError::data(key, error))?;
    if let Some(first) = data.skipped_rows().first() {
        tracing::warn!("{key}: skipping {}; {first}", quorum_core::text::count(data.skipped_count(), "row"));
    }
    Ok(data.records().to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_data::without_images;

    fn open_both() -> [Vec<Record>; 2] {
        let cache = tempfile::tempdir().unwrap();
        let mut config = RunConfig::default();
        config.cache.dir = cache.path().display().to_string();
        [CHECK, REPLAY].map(|questions| open_bundled(&questions, &config).unwrap())
    }

    #[test]
    fn the_bundled_check_has_known_answers_and_shares_nothing_with_replay() {
        let [check, replay] = open_both();
        assert_eq!([check.len(), replay.len()], [32, 150]);
        assert!(check.iter().all(|record| record.answer.is_some()));
        let marks = |record: &Record| [record.identify().concat(), without_images(&record.question)];
        let checked: HashSet<String> = check.iter().flat_map(marks).collect();
        assert!(replay.iter().flat_map(marks).all(|mark| !checked.contains(&mark)));
    }

    #[test]
    fn the_images_that_stored_runs_replay_are_unchanged() {
        let [_, replay] = open_both();
        let hashes: String = replay.iter().flat_map(Record::identify).collect();
        assert_eq!(&blake3::hash(hashes.as_bytes()).to_hex()[..16], "e517eb8f367a3589");
    }
}
