//! Speed beside PyTorch, vLLM or an earlier build: both sides in turn, each in a process of its own, so that a ratio is
//! of one moment of the machine. Prints a table.

use crate::measure::median;
use crate::peak::cpu_model;
use anyhow::{Context, ensure};
use quorum_engine::instruction_set;
use serde::Deserialize;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Arguments of `peers`.
#[derive(clap::Args)]
pub struct PeersArgs {
    /// A Python with torch and transformers (bench/peers/torch_speed.py says how to make one).
    #[arg(long, required_unless_present = "before")]
    python: Option<PathBuf>,
    /// In its place: `quorum-bench` as it was built before a change.
    #[arg(long, conflicts_with_all = ["python", "compiled", "vllm", "images"])]
    before: Option<PathBuf>,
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
    /// With it: weights as bf16 on both sides.
    #[arg(long, requires = "vllm")]
    bf16: bool,
    /// Also this folder of photographs to patches (see `images`); the Python needs torchvision.
    #[arg(long, conflicts_with = "vllm")]
    images: Option<PathBuf>,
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
    /// Only decoding, of so few responses at once.
    #[arg(long)]
    rows: Option<u16>,
}

/// Who runs beside the engine, by the path of its program.
#[derive(Clone, Copy)]
enum Peer<'a> {
    Torch(&'a Path),
    Vllm(&'a Path),
    Before(&'a Path),
}

/// What both sides print.
#[derive(Deserialize)]
struct PeersLine {
    cpu_ms_median: f64,
    share_of_peak: Option<f64>,
    #[serde(default)]
    wall_ms_median: f64,
}

/// Runs everything and prints one row a peer.
pub fn run(args: &PeersArgs) -> anyhow::Result<()> {
    ensure!(args.rounds > 0, "--rounds must be at least 1");
    println!(
        "{}, {}, one thread; processor time of a step, medians of {} rounds\n",
        cpu_model(),
        instruction_set(),
        args.rounds
    );
    println!("| | Quorum, ms | share of peak | peer, ms | peer ÷ Quorum |\n|---|---|---|---|---|");
    let this = std::env::current_exe()?;
    let repeats = args.repeats.to_string();
    let bf16 = |word| args.bf16.then_some(word);
    let python = args.python.as_deref().map(if args.vllm { Peer::Vllm } else { Peer::Torch });
    let peer = python.or(args.before.as_deref().map(Peer::Before)).context("name a peer: --python or --before")?;
    let benches: &[&str] = if args.vllm { &["decode"] } else { &["train", "decode"] };
    for (config, &bench) in args.configs.iter().flat_map(|config| benches.iter().map(move |bench| (config, bench))) {
        let engine = |program: &Path| {
            command(program, [bench, "--config", config, "--repeats", &repeats].into_iter().chain(bf16("--bf16")))
        };
        let beside = |peer: &str, theirs| row(args.rounds, &format!("{config} {bench}"), engine(&this), peer, theirs);
        match peer {
            Peer::Vllm(python) => {
                let argv = [config, repeats.as_str()].into_iter().chain(bf16("bf16"));
                beside(if args.bf16 { "vLLM, bf16" } else { "vLLM" }, script(python, "vllm_speed.py", argv))?;
            }
            Peer::Torch(python) => {
                let torch = |more| script(python, "torch_speed.py", [config, &repeats, bench].into_iter().chain(more));
                beside(if config == "V" { "transformers" } else { "lean PyTorch" }, torch(None))?;
                if args.compiled && bench == "train" && config != "V" {
                    beside("torch.compile", torch(Some("compiled")))?;
                }
            }
            Peer::Before(program) => beside("before", engine(program))?,
        }
    }
    if let (Some(python), Some(dir)) = (&args.python, &args.images) {
        let ours = command(&this, [OsStr::new("images"), dir.as_os_str()]);
        row(args.rounds, "a photograph", ours, "Pillow, transformers", script(python, "images.py", [dir]))?;
    }
    Ok(())
}

fn command(program: &Path, argv: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Command {
    let mut command = Command::new(program);
    command.args(argv);
    command
}

/// A script of bench/peers, held to the instruction set that the engine uses.
fn script(python: &Path, name: &str, argv: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Command {
    let mut command = command(python, [Path::new(env!("CARGO_MANIFEST_DIR")).join("peers").join(name)]);
    command.args(argv);
    if instruction_set() == "avx2" {
        command.envs([
            ("ATEN_CPU_CAPABILITY", "avx2"),
            ("ONEDNN_MAX_CPU_ISA", "AVX2"),
            ("MKL_ENABLE_INSTRUCTIONS", "AVX2"),
        ]);
    }
    command
}

/// The engine on several threads beside itself on one, by the clock.
pub fn threads(args: &ThreadsArgs) -> anyhow::Result<()> {
    println!("{}, {}; medians of {} rounds\n", cpu_model(), instruction_set(), args.rounds);
    println!("| | 1 thread, ms | {} threads, ms | times as fast |\n|---|---|---|---|", args.threads);
    for (config, bench) in args.configs.iter().flat_map(|config| [(config, "train"), (config, "decode")]) {
        if args.rows.is_some() && bench == "train" {
            continue;
        }
        let rows = args.rows.iter().flat_map(|rows| ["--rows".to_owned(), rows.to_string()]);
        let wall = |threads: usize| -> anyhow::Result<f64> {
            let argv = [bench, "--config", config, "--repeats", "3", "--threads", &threads.to_string()];
            Ok(line(Command::new(std::env::current_exe()?).args(argv).args(rows.clone()))?.wall_ms_median)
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
    let low = ratios[0];
    let high = ratios[ratios.len() - 1];
    format!("**{:.2}** [{low:.2}, {high:.2}]", median(ratios))
}

fn row(rounds: usize, work: &str, mut ours: Command, peer: &str, mut theirs: Command) -> anyhow::Result<()> {
    let mut own = vec![];
    let mut other = vec![];
    let mut ratios = vec![];
    let mut shares = vec![];
    for round in 0..rounds {
        // Alternate the order, so that a machine that slows down favours neither side.
        let (a, b) = if round % 2 == 0 {
            let a = line(&mut ours)?;
            (a, line(&mut theirs)?)
        } else {
            let b = line(&mut theirs)?;
            (line(&mut ours)?, b)
        };
        own.push(a.cpu_ms_median);
        other.push(b.cpu_ms_median);
        ratios.push(b.cpu_ms_median / a.cpu_ms_median);
        shares.extend(a.share_of_peak);
    }
    let share = if shares.is_empty() { "–".into() } else { format!("{:.0} %", median(shares) * 100.0) };
    println!("| {work} | {:.0} | {share} | {:.0} ({peer}) | {} |", median(own), median(other), spread(ratios));
    Ok(())
}

/// The last line that a command prints.
fn line(command: &mut Command) -> anyhow::Result<PeersLine> {
    let run = command.output().with_context(|| format!("{} does not start", command.get_program().display()))?;
    let errors = String::from_utf8_lossy(&run.stderr);
    ensure!(run.status.success(), "{} ended with {}\n{errors}", command.get_program().display(), run.status);
    let text = String::from_utf8_lossy(&run.stdout);
    serde_json::from_str(text.lines().last().unwrap_or_default())
        .with_context(|| format!("not a line of figures: {text}"))
}
