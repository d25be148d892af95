//! `miniature`: the data sets of bench/README.md, which are other questions about the bundled images.
//! Training, validation and test sets share no image.

mod skills;
mod task;

use super::draw::Draw;
use super::part::Item;
use super::{DIGITS, write_labels, write_part};
use anyhow::{Context, Result, ensure};
use image::ImageFormat;
use quorum_data::augmentation::{self, AugmentationConfig};
use quorum_data::record::{ImageBytes, Record};
use quorum_data::{Dataset, IMAGE_PLACEHOLDER, OpenOptions};
use std::collections::BTreeMap;
use std::io::Cursor;
use std::ops::Range;
use std::path::{Path, PathBuf};
use task::{Questions, Task};

#[derive(clap::Args)]
pub struct MiniatureArgs {
    /// The bundled data.
    #[arg(long, default_value = "assets/data")]
    from: PathBuf,
    /// Directory to write.
    #[arg(long, default_value = "runs/miniature/data")]
    out: PathBuf,
    /// Also write what the second seed model was warmed up on.
    #[arg(long)]
    warmup: bool,
}

/// How images differ from the clean ones of the warm-up.
#[derive(Clone, Copy)]
enum Style {
    /// Turned by up to so many degrees, and white in 12 % of the pixels: the seed model then gets about 70 % right.
    Speckled(f32),
    /// A grey line through every eighth row.
    Ruled,
}

/// A data set that is made from some rows of a bundled part.
struct Set {
    name: &'static str,
    part: &'static str,
    rows: Range<usize>,
    style: Style,
    questions: Questions,
}

const SETS: [Set; 9] = [
    Set {
        name: "choice",
        part: "unlabelled",
        rows: 0..2048,
        style: Style::Speckled(0.0),
        questions: Questions::Choice,
    },
    Set {
        name: "fill_in",
        part: "unlabelled",
        rows: 2048..4096,
        style: Style::Speckled(0.0),
        questions: Questions::FillIn,
    },
    Set {
        name: "mixed",
        part: "unlabelled",
        rows: 4096..6144,
        style: Style::Speckled(0.0),
        questions: Questions::Mixed,
    },
    Set {
        name: "hard",
        part: "unlabelled",
        rows: 6144..8000,
        style: Style::Speckled(180.0),
        questions: Questions::FillIn,
    },
    Set {
        name: "validation",
        part: "validation",
        rows: 0..512,
        style: Style::Speckled(0.0),
        questions: Questions::Mixed,
    },
    Set { name: "same", part: "test", rows: 0..512, style: Style::Speckled(0.0), questions: Questions::Mixed },
    Set { name: "ruled", part: "test", rows: 512..1024, style: Style::Ruled, questions: Questions::Mixed },
    Set { name: "turned", part: "test", rows: 1024..1536, style: Style::Speckled(20.0), questions: Questions::Mixed },
    Set { name: "product", part: "test", rows: 1536..2048, style: Style::Speckled(0.0), questions: Questions::HeldOut },
];

/// Training examples per warm-up image.
const EXAMPLES_PER_IMAGE: usize = 24;

/// A bundled image, and the digits that it shows.
type Picture = (ImageBytes, [u8; 2]);

/// Writes all sets, prints a line for each.
pub fn run(args: &MiniatureArgs) -> Result<()> {
    std::fs::create_dir_all(&args.out).with_context(|| format!("cannot create {}", args.out.display()))?;
    for Set { name, part, rows, style, questions } in SETS {
        let pictures = pictures(&args.from, part)?;
        let pictures = pictures.get(rows).with_context(|| format!("{part}.parquet has too few images for {name}"))?;
        let labelled = part != "unlabelled";
        let item = |((image, digits), row): (&Picture, u64)| {
            let mut draw = Draw::new(&format!("miniature {name}"), &[row]);
            let task = Task::draw(questions, &mut draw);
            let truth = task.answer(*digits);
            let record = record(row, &task.question(), style.apply(image, &mut draw)?);
            Ok(Item { record: Record { answer: labelled.then(|| truth.clone()), ..record }, truth, digits: *digits })
        };
        let items: Vec<Item> = pictures.iter().zip(0..).map(item).collect::<Result<_>>()?;
        if !labelled {
            write_labels(&args.out.join(format!("{name}.labels.jsonl")), &items)?;
        }
        write_part(&args.out, name, items.into_iter().map(|item| item.record))?;
    }
    if args.warmup {
        let pictures = pictures(&args.from, "warmup")?;
        let example = |((image, digits), row): (&Picture, u64)| {
            let (prompt, response) = skills::example(*digits, &mut Draw::new("miniature warmup", &[row]));
            Record { response: Some(response), ..record(row, &prompt, image.clone()) }
        };
        write_part(&args.out, "warmup", pictures.iter().flat_map(|p| [p; EXAMPLES_PER_IMAGE]).zip(0..).map(example))?;
    }
    Ok(())
}

fn record(row: u64, text: &str, image: ImageBytes) -> Record {
    let question = format!("{IMAGE_PLACEHOLDER}{text}");
    Record { row, question, images: vec![image], ..Record::default() }
}

fn pictures(dir: &Path, part: &str) -> Result<Vec<Picture>> {
    let data = Dataset::open(&dir.join(format!("{part}.parquet")), &OpenOptions::default())?;
    let all: BTreeMap<String, String> = serde_json::from_slice(&std::fs::read(dir.join(DIGITS)).context(DIGITS)?)?;
    let digits: Vec<u8> =
        all.get(part).iter().flat_map(|text| text.chars()).filter_map(|c| Some(c.to_digit(10)? as u8)).collect();
    ensure!(digits.len() == 2 * data.len(), "{DIGITS} does not have two digits for each row of {part}.parquet");
    let images = data.records().iter().flat_map(|record| record.images.first().cloned());
    Ok(images.zip(digits.as_chunks().0.iter().copied()).collect())
}

impl Style {
    fn apply(self, image: &ImageBytes, draw: &mut Draw) -> Result<ImageBytes> {
        let mut changed = image::load_from_memory(&image.load()?)?.into_rgb8();
        match self {
            Self::Speckled(rotate_degrees) => {
                let turn = AugmentationConfig {
                    count: 2,
                    shift: 0.0,
                    rotate_degrees,
                    scale: 0.0,
                    contrast: 0.0,
                    noise: 0.0,
                    crop: true,
                };
                changed = augmentation::apply(&changed, 1, &turn, draw.below(1 << 31) as u64);
                changed.pixels_mut().filter(|_| draw.uniform() < 0.12).for_each(|pixel| pixel.0 = [255; 3]);
            }
            Self::Ruled => {
                let lines = changed.rows_mut().skip(draw.below(8)).step_by(8);
                lines.flatten().for_each(|pixel| pixel.0 = pixel.0.map(|grey| grey.max(160)));
            }
        }
        let mut png = Cursor::new(Vec::new());
        changed.write_to(&mut png, ImageFormat::Png)?;
        Ok(ImageBytes::new(png.into_inner(), None))
    }
}

#[cfg(test)]
mod tests {
    use super::super::questions::OPERATIONS;
    use super::*;

    #[test]
    fn no_image_is_in_two_sets() {
        let mut seen = std::collections::BTreeSet::new();
        assert!(SETS.into_iter().all(|Set { part, mut rows, .. }| rows.all(|row| seen.insert((part, row)))));
    }

    #[test]
    fn the_digits_give_the_bundled_answers() {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../assets/data");
        let test = Dataset::open(&dir.join("test.parquet"), &OpenOptions::default()).unwrap();
        for (record, (_, [a, b])) in test.records().iter().zip(pictures(&dir, "test").unwrap()) {
            let operation = OPERATIONS.iter().find(|o| o.phrasings().iter().any(|p| record.question.ends_with(p)));
            assert_eq!(record.answer, Some(operation.unwrap().result(a, b).to_string()));
        }
    }
}
