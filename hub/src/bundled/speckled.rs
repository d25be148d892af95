//! The data of the preset `digits-mm-upt`: the bundled questions, with white specks on their images.
//!
//! The model has seen only clean images, so the specks give it something to adapt to. A run resumes only on the same
//! bytes. Therefore the specks are seeded, and the images are BMP files, which no compressor's version can change.

use super::replace_unsynced;
use base64::prelude::{BASE64_STANDARD, Engine};
use image::ImageFormat;
use quorum_core::durable;
use quorum_core::seed::Stream;
use quorum_data::{Dataset, OpenOptions};
use serde_json::json;
use std::fs;
use std::io::{self, Cursor};
use std::path::Path;

/// Each set is made from the Parquet file of the same name in `assets/data`.
pub(super) const SETS: [&str; 3] =
    ["assets/speckled/unlabelled.jsonl", "assets/speckled/validation.jsonl", "assets/speckled/test.jsonl"];
const MAX_ROWS: usize = 2048;
/// The share of pixels that turn white.
const SPECK_SHARE: f64 = 0.12;

/// Writes the set `name` into the unpacked bundle at `root`, unless it is there and matches its checksum.
pub(super) fn derive(root: &Path, name: &str) -> io::Result<()> {
    let path = root.join(name);
    let checksum_path = path.with_extension("blake3");
    if is_intact(&path, &checksum_path).unwrap_or(false) {
        return Ok(());
    }

    let bytes = make_lines(root, name)?.into_bytes();
    fs::create_dir_all(path.parent().unwrap_or(root))?;
    let temporary = durable::temporary_beside(&path)?;
    replace_unsynced(&temporary, &checksum_path, blake3::hash(&bytes).as_bytes())?;
    replace_unsynced(&temporary, &path, &bytes)
}

fn is_intact(path: &Path, checksum_path: &Path) -> io::Result<bool> {
    Ok(fs::read(checksum_path)? == blake3::hash(&fs::read(path)?).as_bytes())
}

/// Returns the set as JSON lines, with the images in base64.
fn make_lines(root: &Path, name: &str) -> io::Result<String> {
    let source = root.join(name.replace("speckled", "data")).with_extension("parquet");
    let clean = Dataset::open(&source, &OpenOptions::default()).map_err(io::Error::other)?;
    let mut lines = String::new();
    for record in clean.records().iter().take(MAX_ROWS) {
        let image = record.images.first().ok_or_else(|| io::Error::other("a bundled question has no image"))?;
        let png = image.load().map_err(io::Error::other)?;
        let speckled = add_specks(&png, Stream::named(name, &[record.row])).map_err(io::Error::other)?;
        let mut line = json!({"id": record.id, "question": record.question});
        if let Some(answer) = &record.answer {
            line["answer"] = json!(answer);
        }
        line["image"] = json!(format!("data:image/bmp;base64,{}", BASE64_STANDARD.encode(speckled)));
        lines += &format!("{line}\n");
    }
    Ok(lines)
}

fn add_specks(clean: &[u8], mut random: Stream) -> image::ImageResult<Vec<u8>> {
    let mut pixels = image::load_from_memory(clean)?.into_luma8();
    for (index, pixel) in pixels.iter_mut().enumerate() {
        if random.uniform(index as u64) < SPECK_SHARE {
            *pixel = u8::MAX;
        }
    }
    let mut file = Cursor::new(Vec::new());
    pixels.write_to(&mut file, ImageFormat::Bmp)?;
    Ok(file.into_inner())
}

#[cfg(test)]
mod tests {
    use super::super::DIGITS;
    use super::*;

    #[test]
    fn a_damaged_set_is_made_again_with_the_bytes_that_stored_runs_expect() {
        let cache = tempfile::tempdir().unwrap();
        let root = DIGITS.unpack(cache.path()).unwrap();
        assert_eq!(DIGITS.folder(), "bundled-a0c972f8bf95cd1f");
        let name = "assets/speckled/validation.jsonl";
        derive(&root, name).unwrap();
        fs::write(root.join(name), "damaged").unwrap();
        derive(&root, name).unwrap();

        let data = Dataset::open(&root.join(name), &OpenOptions::default()).unwrap();
        assert_eq!(data.len(), 512);
        assert_eq!(
            data.records()[511].images[0].hash(),
            "ad92c180707696ab2558d860b9297ea26006b78e6d3a5882e723d47844bd16bc"
        );
    }
}
