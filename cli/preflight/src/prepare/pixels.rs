//! Derives `data.max_pixels` from the limit on a prompt's length. Qwen's processors keep over 12 million pixels, which
//! makes a phone's photograph many times longer than that limit.

use super::lengths::{Followed, Ruler};
use quorum_core::config::RunConfig;
use quorum_data::Dataset;
use quorum_model::Processor;

/// The ledger's key for the `data.max_pixels` that was asked for, in a run that derived another.
pub(super) const REQUESTED_PIXELS: &str = "requested_max_pixels";
/// One part in this many of the limit stays free, for the longer questions that the trained model will be asked.
const SPARE_PARTS: usize = 8;
/// One row in this many may stay too long, so that a few rows with many images do not shrink all others.
const OUTLIER_ROWS: usize = 20;
/// An image gets a multiple of this many tokens, so that similar data gets the same bound.
const TOKEN_STEP: usize = 64;

/// When a bound is derived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PixelRule {
    /// Only if a data set has no row that fits.
    AsLastResort,
    /// As soon as it saves some rows, as with `--device auto`.
    ForAnyRow,
}

impl PixelRule {
    pub fn new(fits_images: bool) -> Self {
        if fits_images { Self::ForAnyRow } else { Self::AsLastResort }
    }
}

/// A data set, and what follows its prompts.
#[derive(Clone, Copy)]
pub struct PromptSet<'a> {
    pub data: &'a Dataset,
    pub followed: Followed,
}

impl<'a> PromptSet<'a> {
    /// Those of a run's training and test data that exist.
    pub fn list(config: &RunConfig, train: Option<&'a Dataset>, test: Option<&'a Dataset>) -> Vec<Self> {
        let train = train.map(|data| Self { data: data.input_rows(), followed: Followed::for_training(config) });
        let test = test.map(|data| Self { data, followed: Followed::Evaluated });
        train.into_iter().chain(test).collect()
    }
}

/// The tokens that each image of a row may have.
struct Allowance {
    tokens: usize,
    /// Whether the row is too long as it is.
    is_too_long: bool,
}

/// Gives `config` and `processor` a bound under which the rows fit, if they have none and `rule` calls for one. Returns
/// a note if so.
pub fn fit_pixels(
    config: &mut RunConfig,
    processor: &mut Processor,
    sets: &[PromptSet],
    rule: PixelRule,
) -> Option<String> {
    let images = processor.image_processor().filter(|images| images.splits().is_none())?;
    if config.data.max_pixels > 0 {
        return None;
    }
    let ruler = Ruler::new(config, processor);
    if rule == PixelRule::AsLastResort && sets.iter().all(|set| has_usable_row(&ruler, set)) {
        return None;
    }

    let allowances: Vec<Allowance> = sets.iter().flat_map(|set| list_allowances(&ruler, set)).collect();
    let tokens = choose_image_tokens(allowances)?;
    let pixels = tokens * (images.patch_size * images.merge_size).pow(2);
    if !(images.min_pixels..images.max_pixels).contains(&pixels) {
        return None;
    }

    let mut data = config.data.clone();
    data.max_pixels = pixels as u64;
    *processor = processor.clone().with_bounds(&data).ok()?;
    config.data = data;
    Some(format!(
        "images are scaled down to at most {pixels} pixels ({tokens} tokens), so that prompts are not too long \
         (data.max_pixels; for more detail, raise rollout.max_prompt_tokens)"
    ))
}

fn has_usable_row(ruler: &Ruler, set: &PromptSet) -> bool {
    let mut lengths = set.data.records().iter().filter_map(|record| ruler.length(record, set.followed).ok());
    set.data.is_empty() || lengths.any(|length| ruler.too_long(&length).is_none())
}

/// One allowance for each row that has images, and a text that leaves room for them.
fn list_allowances(ruler: &Ruler, set: &PromptSet) -> Vec<Allowance> {
    let all: Vec<usize> = (0..set.data.len()).collect();
    let mut allowances = Vec::new();
    for (record, length) in set.data.records().iter().zip(ruler.lengths(set.data, &all, set.followed)) {
        let Ok(length) = length else { continue };
        let limit = ruler.limit_prompt(length.response);
        let text = length.prompt.tokens - length.prompt.image_tokens;
        let room = (limit - limit / SPARE_PARTS).saturating_sub(text);
        if let Some(tokens) = room.checked_div(record.images.len()).filter(|&tokens| tokens > 0) {
            allowances.push(Allowance { tokens, is_too_long: ruler.too_long(&length).is_some() });
        }
    }
    allowances
}

/// The tokens of an image that nearly all rows have room for. `None` if that bound would save no row.
fn choose_image_tokens(mut allowances: Vec<Allowance>) -> Option<usize> {
    allowances.sort_by_key(|allowance| allowance.tokens);
    let covered = &allowances[allowances.len() / OUTLIER_ROWS..];
    let tokens = covered.first()?.tokens;
    let rounded = if tokens < TOKEN_STEP { tokens } else { tokens - tokens % TOKEN_STEP };
    covered.iter().any(|allowance| allowance.is_too_long).then_some(rounded)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose(rows: &[(usize, usize, bool)]) -> Option<usize> {
        let repeat = |&(count, tokens, is_too_long)| (0..count).map(move |_| Allowance { tokens, is_too_long });
        choose_image_tokens(rows.iter().flat_map(repeat).collect())
    }

    #[test]
    fn a_few_crowded_rows_do_not_shrink_all_images() {
        assert_eq!(choose(&[(98, 1750, true), (2, 200, true)]), Some(1728));
        assert_eq!(choose(&[(50, 1750, false), (50, 200, true)]), Some(192));
        assert_eq!(choose(&[(98, 1750, false), (2, 200, true)]), None);
        assert_eq!(choose(&[]), None);
    }
}
