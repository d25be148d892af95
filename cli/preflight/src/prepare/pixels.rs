//! Derives `data.max_pixels` or `data.max_tiles` from the limit on a prompt's length. Qwen's processors keep over 12
//! million pixels, which makes a phone's photograph many times longer than that limit.

use super::lengths::{Followed, Length, Ruler};
use quorum_core::config::{DataSection, RunConfig};
use quorum_data::{Dataset, Record};
use quorum_model::Processor;

/// A run that has derived either bound has this key in its ledger.
pub(super) const REQUESTED_PIXELS: &str = "requested_max_pixels";
/// One part in this many of the limit stays free, for the longer questions that the trained model will be asked.
const SPARE_PARTS: usize = 8;
/// One row in this many may stay too long, so that a few rows with many images do not shrink all others.
const OUTLIER_ROWS: usize = 20;
/// An image gets a multiple of this many tokens, so that similar data gets the same bound.
const TOKEN_STEP: usize = 64;
/// The rows that are checked at once, on all cores.
const BATCH_ROWS: usize = 512;

/// The bounds on tiles that are tried, the largest first.
const TILES: [u32; 7] = [16, 12, 9, 6, 4, 2, 1];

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

/// What [`fit_pixels`] has found.
#[derive(Default)]
pub struct FittedImages {
    /// Set if a bound was derived.
    pub note: Option<String>,
    /// Whether every row is known to fit as it is.
    pub do_all_fit: bool,
}

struct MeasuredRow<'a> {
    record: &'a Record,
    followed: Followed,
    length: Length,
    is_too_long: bool,
}

/// The tokens that each image of a row may have.
#[derive(Clone, Copy)]
struct Allowance {
    /// With room to spare, and at the very most.
    tokens: usize,
    most: usize,
    /// What it has now.
    now: usize,
    is_too_long: bool,
}

/// Gives `config` and `processor` a bound on the images, if they have none and it saves rows.
pub fn fit_pixels(config: &mut RunConfig, processor: &mut Processor, sets: &[PromptSet]) -> FittedImages {
    let has_tiles = match processor.image_processor().map(|images| images.splits()) {
        Some(None) if config.data.max_pixels == 0 => false,
        Some(Some(true)) if config.data.max_tiles == 0 => true,
        _ => return FittedImages::default(),
    };
    let ruler = Ruler::new(config, processor);
    let mut do_all_fit = true;
    let may_save_rows = sets.iter().flat_map(|set| list_faulty_records(&ruler, set)).any(|record| {
        do_all_fit = false;
        !record.images.is_empty()
    });
    if !may_save_rows {
        return FittedImages { note: None, do_all_fit };
    }

    let rows = Vec::from_iter(sets.iter().flat_map(|set| measure_rows(&ruler, set)));
    let mut data = config.data.clone();
    let change = if has_tiles {
        choose_tiles(config, processor, &rows).map(|tiles| {
            data.max_tiles = tiles;
            (format!("images are split into at most {tiles} tiles"), "data.max_tiles")
        })
    } else {
        choose_pixels(&ruler, processor, &rows).map(|pixels| {
            data.max_pixels = pixels as u64;
            (format!("images are scaled down to at most {pixels} pixels"), "data.max_pixels")
        })
    };
    let Some(((change, key), bounded)) = change.zip(processor.clone().with_bounds(&data).ok()) else {
        return FittedImages::default();
    };
    *processor = bounded;
    config.data = data;
    let note =
        format!("{change}, so that prompts are not too long ({key}; for more detail, raise rollout.max_prompt_tokens)");
    FittedImages { note: Some(note), do_all_fit: false }
}

/// The records that cannot be used. They are searched a batch at a time, so that a caller can stop early.
fn list_faulty_records<'a>(ruler: &Ruler, set: &PromptSet<'a>) -> impl Iterator<Item = &'a Record> {
    set.data.records().chunks(BATCH_ROWS).flat_map(|batch| {
        let faults = ruler.find_faults(&Vec::from_iter(batch), set.followed);
        batch.iter().zip(faults).filter_map(|(record, fault)| fault.map(|_| record))
    })
}

/// The rows that can be measured.
fn measure_rows<'a>(ruler: &Ruler, set: &PromptSet<'a>) -> Vec<MeasuredRow<'a>> {
    let records = Vec::from_iter(set.data.records());
    let mut rows = Vec::new();
    for (record, length) in records.iter().zip(ruler.lengths(&records, set.followed)) {
        let Ok(length) = length else { continue };
        let is_too_long = ruler.too_long(&length).is_some();
        rows.push(MeasuredRow { record, followed: set.followed, length, is_too_long });
    }
    rows
}

/// The most tiles with which nearly all rows fit that fit with one. `None` if that bound would save no row.
fn choose_tiles(config: &RunConfig, processor: &Processor, rows: &[MeasuredRow]) -> Option<u32> {
    let too_long = Vec::from_iter(rows.iter().filter(|row| row.is_too_long));
    let count_saved = |max_tiles: u32| {
        let data = DataSection { max_tiles, ..config.data.clone() };
        let Ok(bounded) = processor.clone().with_bounds(&data) else { return 0 };
        let ruler = Ruler::new(config, &bounded);
        let fits =
            |row: &&MeasuredRow| ruler.length(row.record, row.followed).is_ok_and(|l| ruler.too_long(&l).is_none());
        quorum_core::parallel::each(&too_long, fits, || false).into_iter().filter(|fits| *fits).count()
    };
    let wanted = count_saved(1).saturating_sub(rows.len() / OUTLIER_ROWS).max(1);
    TILES.into_iter().find(|&tiles| count_saved(tiles) >= wanted)
}

fn choose_pixels(ruler: &Ruler, processor: &Processor, rows: &[MeasuredRow]) -> Option<usize> {
    let images = processor.image_processor()?;
    let tokens = choose_image_tokens(rows.iter().filter_map(|row| measure_allowance(ruler, row)).collect())?;
    let pixels = tokens * (images.patch_size * images.merge_size).pow(2);
    (images.min_pixels..images.max_pixels).contains(&pixels).then_some(pixels)
}

/// `None` unless the row has images, and a text that leaves room for them.
fn measure_allowance(ruler: &Ruler, row: &MeasuredRow) -> Option<Allowance> {
    let limit = ruler.limit_prompt(row.length.response);
    let prompt = row.length.prompt;
    let text = prompt.tokens - prompt.image_tokens;
    let images = row.record.images.len();
    let tokens = (limit - limit / SPARE_PARTS).saturating_sub(text).checked_div(images).filter(|&tokens| tokens > 0)?;
    let most = (limit - text) / images;
    Some(Allowance { tokens, most, now: prompt.image_tokens / images, is_too_long: row.is_too_long })
}

/// The tokens of an image that nearly all rows have room for, or all if that costs the others nothing. `None` if that
/// bound would save no row.
fn choose_image_tokens(mut allowances: Vec<Allowance>) -> Option<usize> {
    let round = |tokens: usize| if tokens < TOKEN_STEP { tokens } else { tokens - tokens % TOKEN_STEP };
    allowances.sort_by_key(|allowance| allowance.tokens);
    let for_all = round(allowances.iter().find(|allowance| allowance.is_too_long)?.tokens);
    let usual = &allowances[allowances.len() / OUTLIER_ROWS..];
    let for_most = round(usual.first()?.tokens);
    let is_free = usual.iter().all(|allowance| allowance.now <= for_all);
    let tokens = if is_free { for_all } else { for_most.max(for_all) };
    allowances.iter().any(|allowance| allowance.is_too_long && allowance.most >= tokens).then_some(tokens)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each entry has a number of rows, the room for each of their images, and its tokens.
    fn choose(rows: &[[usize; 3]]) -> Option<usize> {
        let repeat = |&[count, tokens, now]: &[usize; 3]| {
            vec![Allowance { tokens, most: tokens * 8 / 7, now, is_too_long: now > tokens * 8 / 7 }; count]
        };
        choose_image_tokens(rows.iter().flat_map(repeat).collect())
    }

    #[test]
    fn a_single_large_image_is_shrunk_and_so_are_many() {
        assert_eq!(choose(&[[1, 1750, 15_000], [99, 1760, 1000]]), Some(1728));
        assert_eq!(choose(&[[19, 1750, 15_000], [1, 1750, 4]]), Some(1728));
        assert_eq!(choose(&[[20, 1750, 1000]]), None);
    }

    #[test]
    fn a_few_crowded_rows_do_not_shrink_all_images() {
        assert_eq!(choose(&[[98, 1750, 15_000], [2, 200, 1000]]), Some(1728));
        assert_eq!(choose(&[[50, 1750, 1000], [50, 200, 1000]]), Some(192));
        assert_eq!(choose(&[[98, 1750, 1000], [2, 200, 1000]]), None);
        assert_eq!(choose(&[[98, 1750, 100], [2, 200, 1000]]), Some(192));
    }
}
