//! `simulate`: whole runs on a simulated network, disk and clock, with seeded faults and history checks. See
//! tests/README.md for which parts are real.

mod arithmetic;
mod disk;
mod driver;
mod entropy;
mod history;
mod hosts;
mod log;
mod network;
mod scenario;
mod search;
mod world;

use clap::{Parser, Subcommand};
use scenario::{Cut, Scenario};
use std::process::ExitCode;

/// Whole runs of Quorum on a simulated network, disk and clock, with faults by seed.
#[derive(Parser)]
#[command(name = "simulate")]
struct Cli {
    #[command(subcommand)]
    command: Command,
    /// Prompts of a step; without it the seed chooses 2 to 8.
    #[arg(long, global = true, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    prompts: Option<u32>,
}

#[derive(Subcommand)]
enum Command {
    /// Try many seeds, until one fails.
    Search {
        #[arg(long, default_value_t = 500, value_name = "N")]
        seeds: u64,
        /// The first of them.
        #[arg(long, default_value_t = 0, value_name = "SEED")]
        from: u64,
    },
    /// Kill a run once at each write to a socket and each write or sync of the ledger, whoever makes it.
    Sweep {
        /// Chooses the run's settings.
        #[arg(default_value_t = 0)]
        seed: u64,
        /// Try only every Nth.
        #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
        every: u64,
    },
    /// One run, the same each time; prints its figures as JSON.
    Seed {
        seed: u64,
        /// In place of the seed's faults, kill whoever makes the Nth write; 0 = nobody.
        #[arg(long, value_name = "N")]
        cut: Option<u64>,
        /// Show the faults, and the logs of all hosts, in simulated time.
        #[arg(long)]
        log: bool,
    },
}

fn main() -> ExitCode {
    let Cli { command, prompts } = Cli::parse();
    let done = match command {
        Command::Search { seeds, from } => search::seeds(from..from.saturating_add(seeds), prompts),
        Command::Sweep { seed, every } => search::sweep(seed, every, prompts),
        Command::Seed { seed, cut, log } => one(&Scenario::new(seed, prompts, cut.map(Cut)), log),
    };
    done.map_or_else(
        |error| {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

fn one(scenario: &Scenario, show: bool) -> anyhow::Result<()> {
    // Tokio would keep the panic of a task to itself.
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{panic}");
        std::process::exit(1);
    }));
    quorum_cluster::network::simulate(network::Simulated);
    disk::register()?;
    log::init(show);
    println!("{}", serde_json::to_string(&driver::judge(scenario)?)?);
    Ok(())
}
