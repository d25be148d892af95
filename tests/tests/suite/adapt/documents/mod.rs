//! A document is a row, and its pages are its images.

mod interleaved;
mod invoice;
mod line_items;
mod merging;
mod on_demand;
mod pdf;
mod rendering;
mod replaced;
mod student;
mod tool_output;

use super::Project;
use base64::prelude::{BASE64_STANDARD, Engine};
use image::GrayImage;
use pdf::Pdf;
use quorum_tests::chat::{message, serve};
use serde_json::{Value, json};
use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

/// The folder `docs`, and an endpoint that answers with a digit for each image: the grey of its centre, in tenths.
struct Office {
    project: Project,
    url: String,
    received: Arc<Mutex<Vec<GrayImage>>>,
}

impl Office {
    fn new() -> Self {
        let project = Project::new();
        fs::create_dir(project.at("docs")).unwrap();
        // The only installed fonts are those in the folder `fonts`.
        let fonts = format!("<fontconfig><dir>{}</dir></fontconfig>", project.at("fonts").display());
        fs::write(project.at("fonts.conf"), fonts).unwrap();
        fs::write(project.at("schema.json"), r#"{"properties": {"greys": {"type": "string"}}}"#).unwrap();
        let received = Arc::new(Mutex::new(Vec::new()));
        let recorded = received.clone();
        let url = serve(move |_, request| {
            let mut greys = String::new();
            for part in request["messages"][0]["content"].as_array().unwrap() {
                let Some((_, data)) = part["image_url"]["url"].as_str().and_then(|url| url.split_once(',')) else {
                    continue;
                };
                let page = image::load_from_memory(&BASE64_STANDARD.decode(data).unwrap()).unwrap().to_luma8();
                greys += &format!("{:.0}", f32::from(page.get_pixel(page.width() / 2, page.height() / 2)[0]) / 25.5);
                recorded.lock().unwrap().push(page);
            }
            (200, message(json!({"greys": greys}).to_string().into()))
        });
        Self { project, url, received }
    }

    /// `a.pdf` has the pages 1, 2 and 3, and `b.pdf` the page 4.
    fn with_two_documents() -> Self {
        let office = Self::new();
        office.add("a.pdf", Pdf::from_greys(&[1, 2, 3]).write());
        office.add("b.pdf", Pdf::from_greys(&[4]).write());
        office
    }

    fn add(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.project.at("docs").join(name), content).unwrap();
    }

    /// Returns what the command says.
    fn label(&self, arguments: &str) -> String {
        self.project.output_of(&format!("label {arguments} --schema schema.json --voter {}#wise", self.url))
    }

    /// Each row's label, or else its error, by its image.
    fn read(&self, output: &str) -> Value {
        let read = |line: &Value| line[if line["greys"].is_null() { "error" } else { "greys" }].clone();
        self.project.lines(output).iter().map(|line| (line["image"].as_str().unwrap(), read(line))).collect()
    }

    fn take_received(&self) -> Vec<GrayImage> {
        std::mem::take(&mut self.received.lock().unwrap())
    }
}

#[test]
fn an_endpoint_gets_the_selected_pages_of_a_document_in_one_request() {
    let office = Office::with_two_documents();
    let said = office.label("docs --to all.jsonl");
    assert!(said.find("2 documents with 4 pages").unwrap() < said.find("in 2 requests").unwrap(), "{said}");
    assert_eq!(office.read("all.jsonl"), json!({"a.pdf": "123", "b.pdf": "4"}));

    let said = office.label("docs --pages 1,last --to ends.jsonl");
    assert!(said.contains("1 page left out"), "{said}");
    assert_eq!(office.read("ends.jsonl"), json!({"a.pdf": "13", "b.pdf": "4"}));

    office.label("docs --set data.max_pages=2 --to short.jsonl");
    assert!(office.read("short.jsonl")["a.pdf"].as_str().unwrap().contains("more than data.max_pages = 2"));
    office.project.refuses("label docs --pages 0 --to none.csv", "count from 1");
}

#[test]
fn a_page_can_be_a_row_and_a_table_can_name_it() {
    let office = Office::with_two_documents();
    office.label("docs/a.pdf --split-pages --pages 2-3 --to split.jsonl");
    assert_eq!(office.read("split.jsonl"), json!({"a.pdf#page=2": "2", "a.pdf#page=3": "3"}));

    fs::write(office.project.at("list.csv"), "scan,n\ndocs/a.pdf#page=3,1\ndocs/b.pdf; docs/a.pdf,2\n").unwrap();
    office.label("list.csv --to listed.jsonl");
    assert_eq!(office.read("listed.jsonl"), json!({"docs/a.pdf#page=3": "3", "docs/b.pdf; docs/a.pdf": "4123"}));
}

#[test]
fn a_table_can_name_a_range_of_pages() {
    let office = Office::with_two_documents();
    let project = &office.project;
    fs::write(project.at("list.csv"), "image\ndocs/a.pdf#page=1-2\ndocs/a.pdf#page=last\ndocs/a.pdf#page=2-\n")
        .unwrap();
    fs::write(project.at("ocr.csv"), "image,greys\na.pdf#page=1-2,12\n").unwrap();
    let said = office.label("list.csv --voter ocr.csv --to out.jsonl");
    assert!(said.contains("ocr.csv answered 1 of 2"), "{said}");
    let rows = office.read("out.jsonl");
    assert_eq!([&rows["docs/a.pdf#page=1-2"], &rows["docs/a.pdf#page=last"]], ["12", "3"]);
    assert!(rows["docs/a.pdf#page=2-"].as_str().unwrap().contains("#page=1-3"), "{rows}");
}

fn list_files(dir: PathBuf) -> Vec<PathBuf> {
    dir.read_dir().map_or(vec![dir], |entries| entries.flat_map(|entry| list_files(entry.unwrap().path())).collect())
}

#[test]
fn another_renderer_and_another_name_lose_no_reply_and_no_correction() {
    let office = Office::with_two_documents();
    let project = &office.project;
    office.label("docs --to out.csv");
    fs::write(project.at("out.csv"), project.read("out.csv").replace(",123,", ",mine,")).unwrap();
    let mut pages = list_files(project.at("cache/pages"));
    pages.retain(|file| file.extension().is_some_and(|extension| extension == "image"));
    assert_eq!(pages.len(), office.take_received().len());
    for page in pages {
        fs::copy(project.at("0.png"), page).unwrap();
    }
    project.output_of("export out.csv --to export.jsonl");
    assert_eq!(office.read("export.jsonl"), json!({"a.pdf": "mine", "b.pdf": "4"}));

    fs::rename(project.at("docs/a.pdf"), project.at("docs/c.pdf")).unwrap();
    office.label("docs --known-labels out.csv --to next.jsonl");
    assert_eq!(office.read("next.jsonl"), json!({"b.pdf": "4", "c.pdf": "mine"}));
    assert!(office.take_received().is_empty());
}

#[test]
fn documents_of_any_length_are_one_pool() {
    let office = Office::with_two_documents();
    fs::write(office.project.at("ocr.csv"), "image,greys\na.pdf,123\nb.pdf,5\n").unwrap();
    let said = office.label("docs --voter ocr.csv --to out.csv");
    assert!(said.lines().any(|line| line.starts_with("greys") && line.contains("50 %")), "{said}");
}

#[test]
fn class_folders_get_the_documents_themselves() {
    let project = Office::with_two_documents().project;
    fs::write(project.at("kinds.csv"), "image,label\na.pdf,invoice\nb,letter\n").unwrap();
    project.output_of("label docs --choices invoice,letter --question Kind? --voter kinds.csv --to sorted/");
    assert_eq!(project.read("sorted/invoice/a.pdf"), project.read("docs/a.pdf"));
    assert_eq!(project.read("sorted/letter/b.pdf"), project.read("docs/b.pdf"));
}

#[test]
fn an_endpoint_gets_a_long_page_in_strips_and_no_more_pixels_than_allowed() {
    let office = Office::new();
    GrayImage::new(600, 4000).save(office.project.at("docs/roll.png")).unwrap();
    let list_widths = || Vec::from_iter(office.take_received().iter().map(GrayImage::width));
    office.label("docs --set data.max_pixels=200000 --to small.csv");
    assert_eq!(list_widths(), [300; 3]);
    office.label("docs --to full.csv");
    assert_eq!(list_widths(), [600; 3]);
    // The reply to the full size serves any smaller one.
    office.label("docs --set data.max_pixels=300000 --to again.csv");
    assert!(list_widths().is_empty());
}

#[test]
fn a_full_context_is_reported_with_its_remedies() {
    let office = Office::new();
    office.add("long.pdf", Pdf::from_greys(&[1; 6]).write());
    let url = serve(|_, _| (400, json!({"error": {"message": "the request exceeds the available context size"}})));
    for remedy in ["--split-pages", "because it drops images"] {
        let small = "--set data.max_pixels=10000";
        office
            .project
            .refuses(&format!("label docs --schema schema.json --voter {url}#wise {small} --to o.csv"), remedy);
    }
}

#[test]
fn a_killed_run_on_documents_ends_with_the_same_weights_although_its_pages_are_rendered_again() {
    let office = Office::new();
    let project = &office.project;
    for first in 1..5 {
        office.add(&format!("{first}.pdf"), Pdf::from_greys(&[first, 9]).write());
    }
    let train = "train --model model --data docs --question Colour? --recipe adapt --choices choices.txt --workers 1 \
                 --set run.steps=4 --set rollout.prompts_per_step=1";
    let whole = project.train("whole", train);
    project.kill_after(2, "killed", train);
    fs::remove_dir_all(project.at("cache")).unwrap();
    assert_eq!(project.train("killed", train), whole);
    assert_ne!(project.train("first-pages", &format!("{train} --pages 1")), whole);
}
