//! Accounts for image tiling: warns of its cost, and extends deadlines to leave time for the vision tower.

use super::sample::some;
use quorum_core::config::RunConfig;
use quorum_data::{Dataset, Limits, Record};
use quorum_model::Processor;

/// Records looked at, evenly spaced over the data.
const SAMPLE: usize = 64;
/// Seconds that one pass of the tower may take, several times what a slow core needs.
const SLOWEST_PASS: f64 = 20.0;
/// The learner's cost per image, in tower passes: old and reference log-probs, forward and backward.
const LEARNER_PASSES: f64 = 5.0;

/// Lengthens the deadlines that are not set, which otherwise count generated tokens alone.
/// Returns the note, if images are split.
pub(crate) fn fit_tiles(c: &mut RunConfig, processor: &Processor, data: &Dataset) -> Option<String> {
    let images = processor.image_processor().filter(|p| p.splits().is_some())?;
    let limits = Limits::from(&c.data);
    let passes = |record: &Record| {
        let sizes = record.images.iter().filter_map(|image| image.dimensions(&limits).ok());
        Vec::from_iter(sizes.filter_map(|(w, h)| images.crops(h as usize, w as usize).ok()).map(|crops| crops.count()))
    };
    let records: Vec<Vec<usize>> = some(data, SAMPLE).map(passes).collect();
    let longest: usize = records.iter().map(|images| images.iter().sum()).max()?;
    let prompt = longest as f64 * f64::from(c.view.count.max(c.teacher.views)) * SLOWEST_PASS;
    if c.cluster.lease_seconds == 0.0 {
        c.cluster.lease_seconds = c.lease_seconds() + f64::from(c.cluster.prompts_per_lease) * prompt;
    }
    if c.cluster.step_seconds == 0.0 {
        c.cluster.step_seconds = c.step_seconds() + f64::from(c.rollout.prompts_per_step) * prompt * LEARNER_PASSES;
    }
    let most = records.into_iter().flatten().max().filter(|&most| most > 1)?;
    Some(format!(
        "tiling costs up to {most} passes of the vision tower for each image, even a small one; --set \
         data.tiles=false takes one pass and sees less detail, and data.max_tiles sets a limit"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_model::Checkpoint;
    use std::path::Path;

    #[test]
    fn deadlines_that_are_not_set_grow_with_the_tiles() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let mut c = RunConfig::default();
        c.rollout.max_new_tokens = 16;
        c.cluster.step_seconds = 7.0;
        let data = Dataset::open(&root.join("assets/data/validation.parquet"), &(&c.data).into()).unwrap();
        for (model, lease) in [("assets/model", 120.0), ("tests/fixtures/smolvlm", 3320.0)] {
            fit_tiles(&mut c, &Checkpoint::open(&root.join(model)).unwrap().processor, &data);
            assert_eq!((c.lease_seconds(), c.step_seconds()), (lease, 7.0));
        }
    }
}
