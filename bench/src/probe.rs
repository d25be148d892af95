//! Whether `quorum probe` orders data sets as training then does. Six are made of the bundled questions, and each is
//! trained on by a short form of the bundled recipe.

use crate::gain::Gained;
use crate::programs::{build, coordinator, finish};
use anyhow::Context;
use image::{ImageFormat, RgbImage};
use quorum_data::augmentation::{self, AugmentationConfig};
use quorum_data::record::{ImageBytes, Record};
use quorum_data::{Dataset, OpenOptions};
use serde_json::{Value, json};
use std::io::Cursor;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Questions of each part of a data set.
const QUESTIONS: usize = 2048;
const SHORT: [&str; 4] = ["preset=digits", "run.steps=64", "teacher.every=0", "eval.samples=2"];

/// Arguments of `probe`.
#[derive(clap::Args)]
pub struct ProbeArgs {
    /// RL seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Seven further data sets in place of the six.
    #[arg(long)]
    further: bool,
    /// Rollout workers.
    #[arg(long, default_value_t = 2)]
    workers: u32,
    /// Where data and runs go. Finished runs are read, not run again.
    #[arg(long, default_value = "runs/probe")]
    out: PathBuf,
}

/// How a data set differs from the bundled one.
#[derive(Clone, Copy)]
enum Change {
    None,
    /// Each image is replaced by an augmented copy.
    Augment(AugmentationConfig),
    /// The images are blank, so only the question's text carries information about the answer.
    Blank,
    /// The question asks for twice the result, which the model was never trained on.
    Doubled,
}

const STILL: AugmentationConfig =
    AugmentationConfig { count: 2, shift: 0.0, rotate_degrees: 0.0, scale: 0.0, contrast: 0.0, noise: 0.0, crop: true };

const SETS: [(&str, Change); 6] = [
    ("plain", Change::None),
    ("noisy", Change::Augment(AugmentationConfig { noise: 0.5, ..STILL })),
    ("turned", Change::Augment(AugmentationConfig { rotate_degrees: 25.0, ..STILL })),
    ("hopeless", Change::Augment(AugmentationConfig { rotate_degrees: 45.0, ..STILL })),
    ("prior", Change::Blank),
    ("doubled", Change::Doubled),
];

const FURTHER: [(&str, Change); 7] = [
    ("grainy", Change::Augment(AugmentationConfig { noise: 0.3, ..STILL })),
    ("snowy", Change::Augment(AugmentationConfig { noise: 0.9, ..STILL })),
    ("faded", Change::Augment(AugmentationConfig { contrast: 0.9, ..STILL })),
    ("moved", Change::Augment(AugmentationConfig { shift: 0.08, ..STILL })),
    ("lost", Change::Augment(AugmentationConfig { shift: 0.25, ..STILL })),
    ("zoomed", Change::Augment(AugmentationConfig { scale: 0.3, ..STILL })),
    ("spun", Change::Augment(AugmentationConfig { rotate_degrees: 120.0, ..STILL })),
];

impl Change {
    fn apply(self, mut record: Record) -> anyhow::Result<Record> {
        for image in &mut record.images {
            let seen = image::load_from_memory(&image.bytes)?.into_rgb8();
            let changed = match self {
                Self::None | Self::Doubled => continue,
                Self::Augment(config) => augmentation::apply(&seen, 1, &config, record.row),
                Self::Blank => RgbImage::from_pixel(seen.width(), seen.height(), image::Rgb([128; 3])),
            };
            let mut png = Cursor::new(Vec::new());
            changed.write_to(&mut png, ImageFormat::Png)?;
            *image = ImageBytes::new(png.into_inner(), None);
        }
        if matches!(self, Self::Doubled) {
            record.question += " Multiply it by two.";
            record.answer = record.answer.map(|a| a.parse().map(|n: u32| (2 * n).to_string())).transpose()?;
        }
        Ok(record)
    }

    /// Writes a changed part of the bundled data into `dir`.
    fn write(self, part: &str, dir: &Path) -> anyhow::Result<PathBuf> {
        let file = format!("{part}.parquet");
        let bundled = Dataset::open(&Path::new("assets/data").join(&file), &OpenOptions::default())?;
        let changed = bundled.records().iter().take(QUESTIONS).map(|record| self.apply(record.clone()));
        std::fs::create_dir_all(dir)?;
        quorum_data::writer::write_parquet(&dir.join(&file), &changed.collect::<Result<Vec<_>, _>>()?)?;
        Ok(dir.join(file))
    }
}

/// Prints one JSON line a data set, and one with the rank correlations of the gains with the share of groups that would
/// teach.
pub fn run(args: &ProbeArgs) -> anyhow::Result<()> {
    build()?;
    let mut teach = Vec::new();
    let mut greedy = Vec::new();
    let mut cool = Vec::new();
    for (name, change) in if args.further { &FURTHER[..] } else { &SETS } {
        let dir = args.out.join(name);
        let mut sets = SHORT.map(str::to_owned).to_vec();
        for (key, part) in [("train", "unlabelled"), ("test", "test")] {
            sets.push(format!("data.{key}={}", change.write(part, &dir)?.display()));
        }
        let forecast = probe(&sets, args.workers)?;
        let run = dir.join(format!("run-{}", args.seed));
        finish(&run, args.seed, &sets, None, args.workers)?;
        let gained = Gained::read(&run, args.seed)?;
        teach.push(forecast["teach"].as_f64().context("the forecast has no `teach`")?);
        greedy.push(gained.greedy.gain);
        cool.push(gained.mean_cool.gain);
        println!("{}", json!({ "set": name, "forecast": forecast, "gained": gained }));
    }
    println!(
        "{}",
        json!({ "spearman_greedy": spearman(&teach, &greedy), "spearman_mean_cool": spearman(&teach, &cool) })
    );
    Ok(())
}

fn probe(sets: &[String], workers: u32) -> anyhow::Result<Value> {
    let mut command = Command::new(coordinator()?);
    command.args(sets.iter().flat_map(|set| ["--set", set]));
    // The exit status encodes the probe's conclusion, so it is not checked.
    let out = command.args(["probe", "--json", "--prompts", "256", "--workers", &workers.to_string()]).output()?;
    serde_json::from_slice(&out.stdout).with_context(|| String::from_utf8_lossy(&out.stderr).into_owned())
}

/// Rank correlation; equal values share their ranks.
fn spearman(a: &[f64], b: &[f64]) -> f64 {
    // Twice the distance from the middle rank.
    let ranks = |all: &[f64]| -> Vec<f64> {
        all.iter().map(|one| all.iter().map(|other| f64::from(one > other) - f64::from(one < other)).sum()).collect()
    };
    let dot = |x: &[f64], y: &[f64]| x.iter().zip(y).map(|(x, y)| x * y).sum::<f64>();
    let a = ranks(a);
    let b = ranks(b);
    dot(&a, &b) / (dot(&a, &a) * dot(&b, &b)).sqrt()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_correlation_is_that_of_scipys_example() {
        let found = super::spearman(&[1.0, 2.0, 3.0, 4.0, 5.0], &[5.0, 6.0, 7.0, 8.0, 7.0]);
        assert!((found - 0.820_782_681_668_123).abs() < 1e-12, "{found}");
    }
}
