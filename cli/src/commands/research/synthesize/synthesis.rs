//! What every mode of synthesis is given, and what it makes.

use super::ask::Mode;
use super::sampled::PromptSampler;
use clap::Args;
use quorum_data::Record;
use serde_json::Value;
use std::path::PathBuf;

#[derive(Debug, Clone, Args)]
pub struct SynthesizeOptions {
    /// New data set, usable as --data. Each question's source is written next to it.
    #[arg(long, value_name = "FILE.parquet")]
    pub to: PathBuf,
    /// What to generate.
    #[arg(long, value_enum, default_value_t)]
    pub mode: Mode,
    /// Use only N evenly spaced source records.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub limit: Option<u32>,
    /// Questions per source record. Default: 4, or 16 for pairs.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub each: Option<u32>,
    /// Samples used to filter each question or pair; 0 keeps all.
    #[arg(long, default_value_t = 8, value_name = "N")]
    pub votes: u32,
    /// Keep questions whose agreement is in this range.
    #[arg(long, default_value = "0.5,0.95", value_name = "LOW,HIGH", value_parser = parse_band)]
    pub band: Band,
    /// Keep pairs that the model calls correct with more than this probability.
    #[arg(long, default_value_t = 0.7, value_name = "P")]
    pub sure: f32,
    /// Custom generation prompt; {question} and {answer} are filled in for new questions.
    #[arg(long, value_name = "TEXT")]
    pub ask: Option<String>,
    /// Custom yes/no prompt for checking pairs, with {question} and {answer}.
    #[arg(long, value_name = "TEXT")]
    pub check: Option<String>,
    /// Generation temperature. Default: 1, or 0.2 for descriptions.
    #[arg(long, value_name = "T")]
    pub temperature: Option<f32>,
}

/// Minimum and maximum agreement.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Band {
    pub low: f32,
    pub high: f32,
}

fn parse_band(text: &str) -> Result<Band, String> {
    if let Some((low, high)) = text.split_once(',')
        && let Ok(low) = low.trim().parse()
        && let Ok(high) = high.trim().parse()
        && 0.0 <= low
        && low <= high
        && high <= 1.0
    {
        return Ok(Band { low, high });
    }
    Err("give two shares between 0 and 1, the low one first, e.g. 0.5,0.95".into())
}

/// The inputs that all modes share.
pub(super) struct SynthesisInputs<'a> {
    pub sampler: PromptSampler<'a>,
    /// The source records.
    pub sources: Vec<&'a Record>,
    pub options: &'a SynthesizeOptions,
}

/// A record of the new data set, and its line in the sources file.
pub(super) struct SynthesizedRecord {
    pub record: Record,
    pub source: Value,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_band_has_two_ends() {
        assert_eq!(parse_band("0.5, 0.95"), Ok(Band { low: 0.5, high: 0.95 }));
        assert!(["", "0.5", "0.9,0.5", "0,2"].iter().all(|text| parse_band(text).is_err()));
    }
}
