//! Benchmarks of Quorum: the held-out gain of whole runs, and the speed of training and decoding beside their peers.

mod adapt;
mod bootstrap;
mod collapse;
mod easy_vqa;
mod fanout;
mod gain;
mod measure;
mod memory;
mod panels;
mod peak;
mod peers;
mod programs;
mod review;
mod rewards;
mod safe_labels;
mod scale;
mod speed;
mod swarm;
mod tower;
mod word_problems;

use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(name = "quorum-bench", about = "Benchmarks of Quorum; every figure of bench/README.md comes from here")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// The table of bench/adapt.sh, as CSV.
    Adapt(adapt::AdaptArgs),
    /// A simulated reviewer on a run's pseudo-labels: their accuracy beside random choice, and how often the estimate
    /// is right. CSV.
    Review(review::ReviewArgs),
    /// What fusion, the pool's steps and known labels gain or lose on pools drawn from a run's stored scores. CSV.
    SafeLabels(safe_labels::SafeLabelsArgs),
    /// The vote beside a plain majority, and what known labels do to the other rows, on simulated panels of voters.
    Panels(panels::PanelsArgs),
    /// Rewards, gates and teachers over seeds: what they gain on held-out questions, and how often the answers that
    /// taught were right. One JSON line a run.
    Rewards(rewards::RewardsArgs),
    /// Provoked collapses over seeds: how far they fall, when the sentinel trips, and what it keeps; healthy runs
    /// beside them. One JSON line a run.
    Collapse(collapse::CollapseArgs),
    /// Write generated arithmetic word problems: unlabelled training questions, labelled validation and test questions.
    WordProblems(word_problems::WordProblemsArgs),
    /// Convert the unpacked easy-VQA package into warm-up, unlabelled, validation and test parts.
    EasyVqa(easy_vqa::EasyVqaArgs),
    /// The most this processor can do: multiply-adds and reads from memory a second, one core and all.
    Peak,
    /// CPU time of one training step on one thread, and its share of the peak.
    Train(speed::SpeedArgs),
    /// Training and decoding beside PyTorch, in turn: a table of ratios.
    Peers(peers::PeersArgs),
    /// Speed of the engine on several threads against one.
    Threads(peers::ThreadsArgs),
    /// Time of a frozen vision tower for an image: computed, and read from the cache.
    Tower(tower::TowerArgs),
    /// Peak memory of a training step at the shapes of Qwen2.5-0.5B: full training, bf16 weights, LoRA; and their
    /// ratio.
    Memory(memory::MemoryArgs),
    /// CPU time of batched decoding (prefill included) on one thread, and its share of the peak.
    Decode(speed::SpeedArgs),
    /// How new weights reach N simulated workers, with and without relays: the coordinator's bytes, and the time until
    /// the last one holds them.
    Fanout(fanout::FanoutArgs),
    /// From 1 to 10,000 workers: the cost model beside a simulation around the coordinator's real state machine.
    Scale(scale::ScaleArgs),
    /// The cost model against whole runs with one and two workers on this machine.
    ScaleRuns(scale::runs::ScaleRunsArgs),
    /// Simulated workers against a real coordinator over TCP: durable groups a second, latencies, exactly-once.
    Swarm(swarm::SwarmArgs),
}

fn main() -> anyhow::Result<()> {
    match Cli::parse().command {
        Command::Adapt(args) => adapt::run(&args),
        Command::Review(args) => review::run(&args),
        Command::SafeLabels(args) => safe_labels::run(&args),
        Command::Panels(args) => panels::run(&args),
        Command::Rewards(args) => rewards::run(&args),
        Command::Collapse(args) => collapse::run(&args),
        Command::WordProblems(args) => word_problems::run(&args),
        Command::EasyVqa(args) => easy_vqa::run(&args),
        Command::Peak => peak::run(),
        Command::Train(args) => speed::train(&args),
        Command::Peers(args) => peers::run(&args),
        Command::Threads(args) => peers::threads(&args),
        Command::Tower(args) => tower::run(&args),
        Command::Memory(args) => memory::run(&args),
        Command::Decode(args) => speed::decode(&args),
        Command::Fanout(args) => fanout::run(&args),
        Command::Scale(args) => scale::run(&args),
        Command::ScaleRuns(args) => scale::runs::run(&args),
        Command::Swarm(args) => swarm::run(&args),
    }
}
