//! Digests of a data set. They are the same whether its images are in memory or on disk.

use super::Dataset;
use crate::progress::count_rows;
use blake3::Hasher;

impl Dataset {
    /// BLAKE3 (hex) of all usable records: rows, texts and images.
    /// Two data sets with the same digest give the same run.
    pub fn digest(&self) -> String {
        self.digests.get_or_init(|| self.hash())[0].clone()
    }

    /// BLAKE3 (hex) of what is shown of all usable records: rows, questions, system messages, options and images.
    pub fn shown_digest(&self) -> String {
        self.digests.get_or_init(|| self.hash())[1].clone()
    }

    /// Both in one pass over the images.
    fn hash(&self) -> [String; 2] {
        let progress = count_rows("hashing", &self.path, Some(self.len()));
        let mut both = [Hasher::new(), Hasher::new()];
        for record in &self.records {
            progress.inc(1);
            field(&mut both, Some(record.row.to_le_bytes()));
            field(&mut both[..1], record.id.as_ref());
            field(&mut both, Some(&record.question));
            field(&mut both[..1], record.answer.as_ref());
            field(&mut both[..1], record.response.as_ref());
            if record.system.is_some() || !record.choices.is_empty() {
                field(&mut both, Some(serde_json::json!([record.system, record.choices]).to_string()));
            }
            for turn in &record.later_turns {
                field(&mut both[..1], Some(turn));
            }
            if record.prefill.is_some() {
                field(&mut both, record.prefill.as_ref());
            }
            field(&mut both, Some((record.images.len() as u64).to_le_bytes()));
            // An image's other cells would only read it again, and a page's pixels depend on the renderer.
            let is_first_cell = record.field.as_ref().is_none_or(|question| question.index == 0);
            for image in &record.images {
                if !is_first_cell || image.page().is_some() {
                    field(&mut both, Some(image.hash()));
                    continue;
                }
                // An image that has changed since it was opened gives another digest.
                field(&mut both, image.load().inspect_err(|error| tracing::warn!("{error}")).ok());
            }
        }
        both.map(|hasher| hasher.finalize().to_hex().to_string())
    }
}

fn field(hashers: &mut [Hasher], value: Option<impl AsRef<[u8]>>) {
    let bytes: Option<&[u8]> = value.as_ref().map(AsRef::as_ref);
    for hasher in hashers {
        hasher.update(&bytes.map_or(u64::MAX, |b| b.len() as u64).to_le_bytes()).update(bytes.unwrap_or_default());
    }
}
