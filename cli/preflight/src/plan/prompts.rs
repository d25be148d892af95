//! Tokens and image tokens of the real prompts, over all training records or an even sample of them.

use super::estimate::PromptSize;
use crate::prepare::lengths::{Followed, Length, Ruler};
use quorum_core::config::RunConfig;
use quorum_data::Dataset;
use quorum_model::Processor;
use serde::Serialize;

/// Number of skipped records listed individually.
const LISTED: usize = 5;

/// Summary statistics of a distribution.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Spread {
    pub min: u64,
    pub median: u64,
    pub p95: u64,
    pub max: u64,
}

impl Spread {
    /// Computes nearest-rank quantiles. All are 0 if `values` is empty.
    pub fn from_values(mut values: Vec<u64>) -> Self {
        values.sort_unstable();
        let at = |q: f64| {
            let rank = ((values.len() as f64 * q).ceil() as usize).max(1);
            values.get(rank - 1).copied().unwrap_or(0)
        };
        Self { min: at(0.0), median: at(0.5), p95: at(0.95), max: at(1.0) }
    }
}

/// Measured prompt lengths.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Prompts {
    /// Training records, and how many of them were measured.
    pub records: u64,
    pub measured: u64,
    pub tokens: Spread,
    pub image_tokens: Spread,
    pub patches: Spread,
    /// The model's context length.
    pub positions: u64,
    /// Records that a run will skip: unreadable ones, and measured ones that the model cannot take.
    #[serde(rename = "set_aside")]
    pub skipped: u64,
    /// Measured records that the model cannot take.
    pub too_long: u64,
    /// The first skipped records, with file, row and reason.
    pub first: Vec<String>,
}

impl Prompts {
    /// The lengths that the memory model needs.
    pub fn size(&self) -> PromptSize {
        PromptSize {
            longest_tokens: self.tokens.max,
            usual_tokens: self.tokens.median,
            longest_patches: self.patches.max,
            usual_patches: self.patches.median,
        }
    }
}

/// Measures at most `sample` records, evenly spaced; 0 = all.
pub fn measure(config: &RunConfig, processor: &Processor, data: &Dataset, sample: usize) -> Prompts {
    let ruler = Ruler::new(config, processor);
    let n = data.len();
    let take = if sample == 0 { n } else { sample.min(n) };
    let records = Vec::from_iter((0..take).map(|i| &data.records()[i * n / take]));
    let lengths = ruler.lengths(&records, Followed::for_training(config));
    let mut first: Vec<String> = data.skipped_rows().iter().take(LISTED).map(ToString::to_string).collect();
    let mut skipped = data.skipped_count();
    let mut good: Vec<Length> = Vec::with_capacity(lengths.len());
    for (record, length) in records.iter().zip(lengths) {
        let fault = match length {
            Ok(length) => ruler.too_long(&length).or_else(|| {
                good.push(length);
                None
            }),
            Err(error) => Some(error.to_string()),
        };
        if let Some(reason) = fault {
            skipped += 1;
            first.push(format!("{}, row {}: {reason}", data.path().display(), record.row));
        }
    }
    first.truncate(LISTED);
    let spread = |of: fn(&Length) -> usize| Spread::from_values(good.iter().map(|l| of(l) as u64).collect());
    Prompts {
        records: n as u64,
        measured: records.len() as u64,
        tokens: spread(|l| l.prompt.tokens),
        image_tokens: spread(|l| l.prompt.image_tokens),
        patches: spread(|l| l.prompt.patches),
        positions: processor.max_positions() as u64,
        skipped,
        too_long: skipped - data.skipped_count(),
        first,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spreads_are_nearest_ranks() {
        let s = Spread::from_values((1..=100).rev().collect());
        assert_eq!(s, Spread { min: 1, median: 50, p95: 95, max: 100 });
        assert_eq!(Spread::from_values(vec![7]), Spread { min: 7, median: 7, p95: 7, max: 7 });
        assert_eq!(Spread::from_values(Vec::new()), Spread::default());
    }
}
