//! Photographs to patches, as workers and learner prepare them: JPEG hashed, decoded, turned, resized and cut for
//! Qwen2.5-VL. One thread, processor time.

use crate::measure::cpu_seconds;
use crate::speed::model_config;
use anyhow::{Context, ensure};
use image::codecs::jpeg::JpegEncoder;
use image::{Rgb, RgbImage};
use quorum_data::{Limits, decode};
use quorum_model::ImageProcessor;
use serde::Serialize;
use std::path::{Path, PathBuf};

/// Arguments of `images`.
#[derive(clap::Args)]
pub struct ImagesArgs {
    /// A folder of images. One that does not exist is made, with photograph-like JPEG files of 1.2 megapixels.
    dir: PathBuf,
    /// Passes over the folder after one that is not counted; the median is printed.
    #[arg(long, default_value_t = 5)]
    repeats: usize,
}

/// One JSON line.
#[derive(Serialize)]
struct ImagesLine {
    images: usize,
    images_per_cpu_second: f64,
    /// Of each image.
    cpu_ms_median: f64,
    decode_ms: f64,
    resize_and_cut_ms: f64,
}

/// Made-up files.
const FILES: u32 = 16;

/// Prints the line.
pub fn run(args: &ImagesArgs) -> anyhow::Result<()> {
    quorum_engine::tune_allocator();
    if !args.dir.exists() {
        make(&args.dir)?;
    }
    let mut files = Vec::new();
    for entry in std::fs::read_dir(&args.dir).with_context(|| format!("cannot list {}", args.dir.display()))? {
        let path = entry?.path();
        files.push(std::fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?);
    }
    ensure!(!files.is_empty(), "{} is empty", args.dir.display());
    let config = model_config("V")?;
    let vision = config.vision.as_ref().context("V has no vision tower")?;
    let processor = ImageProcessor::from_json("defaults", b"{}", vision)?;
    // The engine cuts them into memory that it keeps.
    let mut times = Vec::new();
    let mut rows = Vec::new();
    for _ in 0..=args.repeats.max(1) {
        let mut decoding = 0.0;
        let mut encoding = 0.0;
        for bytes in &files {
            let start = cpu_seconds();
            std::hint::black_box(blake3::hash(bytes));
            let image = decode(bytes, &Limits::default())?;
            let decoded = cpu_seconds();
            let patches = processor.encode(&image)?.patches;
            rows.resize(rows.len().max(patches.numbers()), 0.0);
            patches.write(rows[..patches.numbers()].chunks_mut(vision.patch_dim()).enumerate());
            std::hint::black_box(&rows);
            decoding += decoded - start;
            encoding += cpu_seconds() - decoded;
        }
        times.push((decoding, encoding));
    }
    times.remove(0);
    times.sort_by(|a, b| (a.0 + a.1).total_cmp(&(b.0 + b.1)));
    let (decoding, encoding) = times[times.len() / 2];
    let n = files.len() as f64;
    let line = ImagesLine {
        images: files.len(),
        images_per_cpu_second: n / (decoding + encoding),
        cpu_ms_median: (decoding + encoding) / n * 1e3,
        decode_ms: decoding / n * 1e3,
        resize_and_cut_ms: encoding / n * 1e3,
    };
    println!("{}", serde_json::to_string(&line)?);
    Ok(())
}

/// Smooth colours with grain, which take as many bytes as photographs do.
fn make(dir: &Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(dir)?;
    for file in 0..FILES {
        let mut state = file;
        let image = RgbImage::from_fn(1280, 960, |x, y| {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            let grain = (state >> 27) as f32;
            let wave = |at: u32, width: f32| ((at + file * 40) as f32 / width).sin() * 90.0 + 120.0 + grain;
            Rgb([wave(x, 100.0) as u8, wave(y, 80.0) as u8, wave(x + y, 50.0) as u8])
        });
        let path = dir.join(format!("{file}.jpg"));
        let to = std::fs::File::create(&path).with_context(|| format!("cannot create {}", path.display()))?;
        JpegEncoder::new_with_quality(to, 90).encode_image(&image)?;
    }
    Ok(())
}
