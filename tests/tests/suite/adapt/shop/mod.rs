//! The life of a folder's labels: reviews, edits and reruns, while its photographs come and go.

mod ballots;
mod decisions;
mod edits;
mod merging;
mod sequences;

use super::Project;
use super::voters::COLOURS;
use quorum_data::dataset::read_fields;
use std::collections::BTreeMap;
use std::fs;

const LABEL: &str = "label --data photos --question Colour? --voter votes.csv";

type CsvLine = BTreeMap<String, String>;

impl Project {
    /// With `photos/N.png` for each of these numbers, and `votes.csv`.
    fn shop(photos: usize) -> Self {
        let project = Self::new();
        (0..super::ROWS).for_each(|row| fs::remove_file(project.at(&format!("{row}.png"))).unwrap());
        (0..photos).for_each(|number| project.photograph("photos", number));
        project.vote(&COLOURS);
        project
    }

    fn photograph(&self, folder: &str, number: usize) {
        fs::create_dir_all(self.at(folder)).unwrap();
        let colour = std::array::from_fn(|channel| if channel == number % 3 { 250 } else { (number % 64) as u8 });
        let image = image::RgbImage::from_pixel(8 + number as u32 / 64, 8, image::Rgb(colour));
        image.save(self.at(&format!("{folder}/{number}.png"))).unwrap();
    }

    fn photos(&self) -> Vec<String> {
        let files = fs::read_dir(self.at("photos")).unwrap();
        let mut names = Vec::from_iter(files.map(|file| file.unwrap().file_name().into_string().unwrap()));
        names.sort();
        names
    }

    /// Writes `votes.csv`, which gives the photographs these answers in turn.
    fn vote(&self, answers: &[&str]) {
        let line = |name: &String| format!("{name},{}\n", answers[number(name) % answers.len()]);
        self.put("votes.csv", &format!("image,prediction\n{}", String::from_iter(self.photos().iter().map(line))));
    }

    fn put(&self, name: &str, text: &str) {
        fs::write(self.at(name), text).unwrap();
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.at(from), self.at(to)).unwrap();
    }

    /// Removes an output and labels to its name again.
    fn relabel(&self, line: &str, to: &str) -> String {
        fs::remove_file(self.at(to)).unwrap();
        self.output_of(&format!("{line} --to {to}"))
    }

    /// A column by the photographs' numbers.
    fn cells(&self, file: &str, column: &str) -> BTreeMap<usize, String> {
        let rows = read_fields(&self.at(file), [&["image"], &[column]]).unwrap().rows;
        rows.into_iter().map(|[image, cell]| (number(&image.text.unwrap()), cell.text.unwrap_or_default())).collect()
    }

    /// A person's labels, as `NUMBER=LABEL`.
    fn decided(&self, file: &str) -> Vec<String> {
        let labels = self.cells(file, "label");
        let by_person = self.cells(file, "source").into_iter().filter(|(_, source)| source == "a person");
        by_person.map(|(number, _)| format!("{number}={}", labels[&number])).collect()
    }

    /// Changes the lines of a CSV file, and saves it with its rows reversed and its columns sorted.
    fn resave(&self, file: &str, mut change: impl FnMut(&mut CsvLine)) {
        let reader = csv::Reader::from_path(self.at(file)).unwrap();
        let mut lines: Vec<CsvLine> = reader.into_deserialize().map(Result::unwrap).collect();
        lines.iter_mut().for_each(&mut change);
        let mut writer = csv::Writer::from_path(self.at(file)).unwrap();
        writer.write_record(lines[0].keys()).unwrap();
        lines.iter().rev().for_each(|line| writer.write_record(line.values()).unwrap());
    }

    fn edit(&self, file: &str, photo: usize, label: &str) {
        self.resave(file, |line| {
            if number(&line["image"]) == photo {
                line.insert("label".into(), label.into());
            }
        });
    }
}

/// A photograph keeps the digits of its name when it is renamed.
fn number(name: &str) -> usize {
    name.replace(|c: char| !c.is_ascii_digit(), "").parse().unwrap()
}
