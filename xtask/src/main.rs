//! Repository chores that no process of a run needs: making the bundled data, tokenizer and model, and checking
//! configuration files.

mod bundle;
mod configs;
mod metrics;
mod model;
mod mutants;
mod reference;
mod tokenizer;

use anyhow::Result;
use clap::{Parser, Subcommand};

/// Chores of the Quorum repository.
#[derive(Parser)]
#[command(name = "xtask", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Make the bundled data set from the four MNIST files (assets/README.md says how to get them).
    BundleData(bundle::BundleArgs),
    /// Make the data sets of bench/README.md from the bundled images.
    Miniature(bundle::miniature::MiniatureArgs),
    /// Parse every TOML file under assets/ and configs/ as a run configuration.
    CheckConfigs(configs::ConfigsArgs),
    /// Write docs/reference/configuration.md from the comments of the configuration; with --check compare.
    ConfigDocs(reference::ReferenceArgs),
    /// Compare dashboards, alerts, runbook and docs/reference/metrics.md with the metrics that there are.
    CheckMetrics(metrics::MetricsArgs),
    /// Try mutants of cargo-mutants, all in one build.
    Mutants(mutants::MutantsArgs),
    /// Train a byte-level BPE tokenizer with Qwen's special tokens.
    TrainTokenizer(tokenizer::TokenizerArgs),
    /// Write a randomly initialised Qwen2.5-VL checkpoint directory.
    NewModel(model::ModelArgs),
}

fn main() -> Result<()> {
    match Cli::parse().command {
        Command::BundleData(args) => bundle::run(&args),
        Command::Miniature(args) => bundle::miniature::run(&args),
        Command::CheckConfigs(args) => configs::run(&args),
        Command::ConfigDocs(args) => reference::run(&args),
        Command::CheckMetrics(args) => metrics::run(&args),
        Command::Mutants(args) => mutants::run(&args),
        Command::TrainTokenizer(args) => tokenizer::run(&args),
        Command::NewModel(args) => model::run(&args),
    }
}
