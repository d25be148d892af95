//! Speed beside PyTorch: both sides in turn, each in a process of its own, so that a ratio is of one moment of the machine. Prints a table.

use crate::fanout::median;
use crate::peak::cpu_model;
use anyhow::{Context, ensure};
use quorum_engine::instruction_set;
use serde::Deserialize;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Arguments of `peers`.
#[derive(clap::Args)]
pub struct Args {
    /// A Python with torch and transformers (bench/peers/torch_speed.py says how to make one).
    #[arg(long)]
    python: PathBuf,
    /// Folders of bench/configs.
    #[arg(long, value_delimiter = ',', default_value = "T,V,L")]
    configs: Vec<String>,
    /// How often both sides run; each run is the median of `--repeats` steps after one that is not counted.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    #[arg(long, default_value_t = 3)]
    repeats: usize,
    /// Also the training step through torch.compile, which needs a C++ compiler.
    #[arg(long)]
    compiled: bool,
    /// Only decoding, beside vLLM, which this Python has (bench/engines/install.sh); text models only.
    #[arg(long, conflicts_with = "compiled")]
    vllm: bool,
}

/// Arguments of `threads`.
#[derive(clap::Args)]
pub struct ThreadsArgs {
    /// Folders of bench/configs.
    #[arg(long, value_delimiter = ',', default_value = "T,V,L")]
    configs: Vec<String>,
    #[arg(long, default_value_t = 2)]
    threads: usize,
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
}

/// What both sides print.
#[derive(Deserialize)]
struct Line {
    cpu_ms_median: f64,
    #[serde(default)]
    share_of_peak: f64,
    #[serde(default)]
    wall_ms_median: f64,
}

/// Runs everything and prints one row a peer.
pub fn run(args: &Args) -> anyhow::Result<()> {
    ensure!(args.rounds > 0, "--rounds must be at least 1");
    println!(
        "{}, {}, one thread; processor time of a step, medians of {} rounds\n",
        cpu_model(),
        instruction_set(),
        args.rounds
    );
    println!("| | Quorum, ms | share of peak | peer, ms | peer ÷ Quorum |\n|---|---|---|---|---|");
    for config in &args.configs {
        if args.vllm {
            row(args, config, "decode", "vLLM", &[])?;
            continue;
        }
        for bench in ["train", "decode"] {
            row(args, config, bench, if config == "V" { "transformers" } else { "lean PyTorch" }, &[])?;
            if args.compiled && bench == "train" && config != "V" {
                row(args, config, bench, "torch.compile", &["compiled"])?;
            }
        }
    }
    Ok(())
}

/// The engine on several threads beside itself on one, by the clock.
pub fn threads(args: &ThreadsArgs) -> anyhow::Result<()> {
    println!("{}, {}; medians of {} rounds\n", cpu_model(), instruction_set(), args.rounds);
    println!("| | 1 thread, ms | {} threads, ms | times as fast |\n|---|---|---|---|", args.threads);
    for (config, bench) in args.configs.iter().flat_map(|config| [(config, "train"), (config, "decode")]) {
        let wall = |threads: usize| -> anyhow::Result<f64> {
            let words = [bench, "--config", config, "--repeats", "3", "--threads", &threads.to_string()];
            Ok(line(Command::new(std::env::current_exe()?).args(words))?.wall_ms_median)
        };
        let pairs = (0..args.rounds).map(|_| Ok((wall(1)?, wall(args.threads)?)));
        let (one, many): (Vec<f64>, Vec<f64>) = pairs.collect::<anyhow::Result<_>>()?;
        let ratio = spread(one.iter().zip(&many).map(|(one, many)| one / many).collect());
        println!("| {config} {bench} | {:.0} | {:.0} | {ratio} |", median(one), median(many));
    }
    Ok(())
}

/// The median of some ratios, with the lowest and the highest.
fn spread(mut ratios: Vec<f64>) -> String {
    ratios.sort_by(f64::total_cmp);
    let (low, high) = (ratios[0], ratios[ratios.len() - 1]);
    format!("**{:.2}** [{low:.2}, {high:.2}]", median(ratios))
}

fn row(args: &Args, config: &str, bench: &str, peer: &str, more: &[&str]) -> anyhow::Result<()> {
    let repeats = args.repeats.to_string();
    let ours = || {
        let mut command = Command::new(std::env::current_exe()?);
        line(command.args([bench, "--config", config, "--repeats", &repeats]))
    };
    let theirs = || {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join(if args.vllm {
            "peers/vllm_speed.py"
        } else {
            "peers/torch_speed.py"
        });
        let mut command = Command::new(&args.python);
        command.arg(script).args([config, &repeats, bench]).args(more);
        if instruction_set() == "avx2" {
            let limits =
                [("ATEN_CPU_CAPABILITY", "avx2"), ("ONEDNN_MAX_CPU_ISA", "AVX2"), ("MKL_ENABLE_INSTRUCTIONS", "AVX2")];
            command.envs(limits);
        }
        line(&mut command)
    };
    let (mut own, mut other, mut ratios, mut shares) = (vec![], vec![], vec![], vec![]);
    for round in 0..args.rounds {
        // Who is first changes, so that a machine that grows slower favours nobody.
        let (a, b) = if round % 2 == 0 {
            let a = ours()?;
            (a, theirs()?)
        } else {
            let b = theirs()?;
            (ours()?, b)
        };
        own.push(a.cpu_ms_median);
        other.push(b.cpu_ms_median);
        ratios.push(b.cpu_ms_median / a.cpu_ms_median);
        shares.push(a.share_of_peak);
    }
    let [own, other, share] = [own, other, shares].map(median);
    println!("| {config} {bench} | {own:.0} | {:.0} % | {other:.0} ({peer}) | {} |", share * 100.0, spread(ratios));
    Ok(())
}

/// The last line that a command prints.
fn line(command: &mut Command) -> anyhow::Result<Line> {
    let run = command.output().with_context(|| format!("{} does not start", command.get_program().display()))?;
    let errors = String::from_utf8_lossy(&run.stderr);
    ensure!(run.status.success(), "{} ended with {}\n{errors}", command.get_program().display(), run.status);
    let text = String::from_utf8_lossy(&run.stdout);
    serde_json::from_str(text.lines().last().unwrap_or_default())
        .with_context(|| format!("not a line of figures: {text}"))
}
