//! The coordinator's peak memory and time in a one-step run on many large images, beside `plan`'s estimate. Linux only.

use crate::measure::peak_rss_kb;
use crate::programs::coordinator;
use anyhow::{Context, ensure};
use parquet::basic::Compression;
use parquet::data_type::{ByteArray, ByteArrayType};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::SerializedFileWriter;
use quorum_cluster::process::{Child, poll_for};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

const IMAGE_BYTES: usize = 500_000;
const ROW_GROUP: usize = 100;
const DEADLINE: Duration = Duration::from_secs(1800);

#[derive(clap::Args)]
pub struct DataMemoryArgs {
    /// Numbers of images. Each takes 500 KB in TMPDIR while its case runs.
    #[arg(long, value_delimiter = ',', default_value = "2000,20000")]
    rows: Vec<usize>,
}

/// Prints one JSON line a case.
pub fn run(args: &DataMemoryArgs) -> anyhow::Result<()> {
    for format in ["files", "parquet"] {
        for &rows in &args.rows {
            let dir = tempfile::tempdir()?;
            let data = dir.path().join("data");
            fs::create_dir(&data)?;
            match format {
                "files" => {
                    (0..rows).try_for_each(|i| anyhow::Ok(fs::write(data.join(format!("{i:06}.png")), image(i)?)?))?
                }
                _ => write_parquet(&data.join("train.parquet"), rows)?,
            }
            let planned = planned_bytes(dir.path())?;
            let start = Instant::now();
            let peak = peak_bytes(dir.path())?;
            let seconds = start.elapsed().as_secs_f64();
            let line = json!({
                "format": format,
                "rows": rows,
                "peak_mb": peak / 1e6,
                "plan_mb": planned / 1e6,
                "seconds": seconds,
            });
            println!("{line}");
        }
    }
    Ok(())
}

/// A small PNG padded with its own random bytes: as large and incompressible as a photograph, and almost free to
/// decode.
fn image(index: usize) -> anyhow::Result<Vec<u8>> {
    let mut bytes = vec![0; IMAGE_BYTES];
    blake3::Hasher::new().update(&index.to_le_bytes()).finalize_xof().fill(&mut bytes);
    let pixels = image::GrayImage::from_raw(28, 28, bytes[..28 * 28].to_vec()).context("pixels")?;
    pixels.write_to(&mut std::io::Cursor::new(&mut bytes), image::ImageFormat::Png)?;
    Ok(bytes)
}

/// Snappy, and one page for a whole row group, which is the worst case.
fn write_parquet(path: &Path, rows: usize) -> anyhow::Result<()> {
    let schema =
        parquet::schema::parser::parse_message_type("message m { required group image { required binary bytes; } }")?;
    let properties = WriterProperties::builder()
        .set_compression(Compression::SNAPPY)
        .set_dictionary_enabled(false)
        .set_statistics_enabled(EnabledStatistics::None)
        .set_data_page_size_limit(2 * ROW_GROUP * IMAGE_BYTES);
    let mut writer = SerializedFileWriter::new(File::create(path)?, schema.into(), properties.build().into())?;
    for first in (0..rows).step_by(ROW_GROUP) {
        let images = (first..rows.min(first + ROW_GROUP)).map(|i| image(i).map(ByteArray::from));
        let mut group = writer.next_row_group()?;
        let mut column = group.next_column()?.context("the image column")?;
        column.typed::<ByteArrayType>().write_batch(&images.collect::<Result<Vec<_>, _>>()?, None, None)?;
        column.close()?;
        group.close()?;
    }
    writer.close()?;
    Ok(())
}

fn command(name: &str, dir: &Path) -> anyhow::Result<Command> {
    let mut command = Command::new(coordinator()?);
    command.args([name, "--model", "assets/model", "--question", "Which digit is larger?", "--workers", "1"]);
    let settings = [
        &format!("run.dir={}", dir.join("run").display()),
        "run.steps=1",
        "rollout.prompts_per_step=16",
        "rollout.max_new_tokens=8",
        "cluster.listen=127.0.0.1:0",
        "cluster.http=127.0.0.1:0",
    ];
    command.arg("--data").arg(dir.join("data")).args(settings.iter().flat_map(|set| ["--set", set]));
    Ok(command)
}

fn planned_bytes(dir: &Path) -> anyhow::Result<f64> {
    let output = command("plan", dir)?.arg("--json").output()?;
    ensure!(output.status.success(), "plan failed: {}", String::from_utf8_lossy(&output.stderr));
    let plan: Value = serde_json::from_slice(&output.stdout)?;
    let parts = plan["memory"]["coordinator"].as_object().context("the plan has no memory estimate")?;
    Ok(parts.values().filter_map(Value::as_f64).sum())
}

fn peak_bytes(dir: &Path) -> anyhow::Result<f64> {
    let log = dir.join("log");
    let mut peak = None;
    let mut child = Child::spawn(command("train", dir)?.stdout(Stdio::null()).stderr(File::create(&log)?))?;
    let status = poll_for(DEADLINE, || {
        peak = peak.max(peak_rss_kb(&fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap_or_default()));
        child.status()
    });
    ensure!(status.is_some_and(|status| status.success()), "the run failed: {}", fs::read_to_string(&log)?);
    Ok(peak.context("no VmHWM in /proc")? as f64 * 1024.0)
}
