//! Intervals that take an image as their unit, because the fields of one image tend to be right or wrong together.

use super::{Judgement, Tally, find_critical_value};
use crate::evaluate::{Gain, average};
use crate::interval::{DIFFERENCE, Z, interval};
use crate::outcome::Shortfall;
use std::collections::BTreeMap;

/// A cell's score, or the difference of two.
#[derive(Debug, Clone, Copy)]
pub struct CellValue {
    pub image: u64,
    pub value: f64,
}

/// One value for each image. Their mean is that of all cells, and it varies as much as that mean does.
pub fn fold_into_images(cells: &[CellValue]) -> Vec<f64> {
    let mean = average(&Vec::from_iter(cells.iter().map(|cell| cell.value)));
    let mut by_image = BTreeMap::<u64, Vec<f64>>::new();
    for cell in cells {
        by_image.entry(cell.image).or_default().push(cell.value);
    }
    let usual_size = cells.len() as f64 / by_image.len() as f64;
    let fold = |values: Vec<f64>| (values.iter().sum::<f64>() + mean * (usual_size - values.len() as f64)) / usual_size;
    by_image.into_values().map(fold).collect()
}

/// As [`Tally::gain_at`], from each cell's difference between the candidate and the start model.
pub fn estimate_gain(differences: &[CellValue], look: u32) -> Gain {
    let change = average(&Vec::from_iter(differences.iter().map(|cell| cell.value)));
    let widen = |end: f64| (change + (end - change) * find_critical_value(look) / Z).clamp(-1.0, 1.0);
    Gain { change, interval: interval(&fold_into_images(differences), DIFFERENCE).map(widen) }
}

/// Stands in for the difference on a cell with two answers. One that was not judged gets the sample's mean, and one
/// that was also carries the spread of those that it was drawn for.
pub fn impute_difference(tally: Tally, judgement: Option<Judgement>) -> f64 {
    let judged = tally.judged.max(1) as f64;
    let mean = (tally.wins as f64 - tally.losses as f64) / judged;
    let Some(judgement) = judgement else { return mean };
    let difference = f64::from(judgement.candidate_right) - f64::from(judgement.start_right);
    mean + (difference - mean) * tally.differing as f64 / judged
}

/// The further images that would confirm a `gain` on so many.
pub fn describe_shortfall(gain: Gain, images: u64) -> String {
    format!("{:.0} more rows", Shortfall::estimate(gain, images).questions)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::seed::Stream;

    #[test]
    fn copies_of_a_field_do_not_narrow_the_interval() {
        let gain = |fields: u64| {
            let cell = |at: u64| CellValue { image: at / fields, value: f64::from(at / fields < 3) };
            estimate_gain(&Vec::from_iter((0..10 * fields).map(cell)), 1)
        };
        assert_eq!(gain(16), gain(1));
        assert_eq!(gain(1).change, 0.3);
    }

    #[test]
    fn equal_models_that_fail_on_whole_images_seldom_seem_to_differ() {
        let covers_zero = |&trial: &u64| {
            let mut stream = Stream::named("images", &[trial]);
            let images = Vec::from_iter((0..20).flat_map(|image| vec![image; 4 + image as usize]));
            let mut judgements = vec![None; images.len()];
            for at in crate::comparison::draw(images.len(), 60, trial) {
                let start_right = stream.uniform(images[at]) < 0.5;
                judgements[at] = Some(Judgement { start_right, candidate_right: !start_right });
            }
            let tally = Tally::from_sample(images.len(), images.len(), judgements.iter().flatten().copied());
            let cell = |(image, judgement)| CellValue { image, value: impute_difference(tally, judgement) };
            let [low, high] = estimate_gain(&Vec::from_iter(images.into_iter().zip(judgements).map(cell)), 1).interval;
            low <= 0.0 && 0.0 <= high
        };
        let covered = (0..1000).filter(covers_zero).count();
        assert!((925..=985).contains(&covered), "{covered}");
    }
}
