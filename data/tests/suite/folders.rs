//! Folders as people have them: every file is accounted for, and classes, splits and tables mean what their authors
//! meant.

use crate::photos::{PNG, answers, folder, open_with_question};
use quorum_core::seed::Stream;
use quorum_data::dataset::LeftOut;
use quorum_data::{ChoiceList, Dataset, OpenOptions};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use tempfile::TempDir;

fn photos(names: &str) -> TempDir {
    folder(&Vec::from_iter(names.split(' ').map(|name| (name, PNG))))
}

fn try_open(path: &Path) -> Result<Dataset, String> {
    Dataset::open(path, &OpenOptions { template: "What?".into(), ..OpenOptions::default() }).map_err(|e| e.to_string())
}

fn ids(data: &Dataset) -> String {
    Vec::from_iter(data.records().iter().map(|record| record.id.clone().unwrap_or_default())).join(" ")
}

fn left_out(data: &Dataset) -> Vec<(LeftOut, u64)> {
    data.file_counts().unwrap().left_out.iter().map(|(reason, (files, _))| (*reason, *files)).collect()
}

/// Fills `dir` at random. Returns the number of files and links in it, and of the images that a table names.
fn generated(dir: &Path, seed: u64, elsewhere: &Path) -> (u64, Option<u64>) {
    let mut stream = Stream::named("folders", &[seed]);
    let mut drawn = 0;
    let mut pick = |words: &'static str| {
        let words = Vec::from_iter(words.split('|'));
        drawn += 1;
        words[(stream.uniform(drawn) * words.len() as f64) as usize]
    };
    fs::create_dir(dir.join("train")).unwrap();
    fs::write(dir.join("train/first.png"), PNG).unwrap();
    let mut entries = 1;
    let mut named = vec!["train/first.png".to_owned()];
    let mut linked = false;
    for at in 10..50 {
        let folder =
            Path::new(pick("train|train|val")).join(pick("|cat|a b|train|@eaDir/x.jpg|.git/objects|1/2/3/4/5|é.d"));
        fs::create_dir_all(dir.join(&folder)).unwrap();
        let extension = pick(".png|.JPG|.png|.avif|.xmp|.txt|.png.json||.png?w=1|.DS_Store");
        let name = folder.join(format!("{}{at}{extension}", pick("||.|x.y.|test_")));
        let path = dir.join(&name);
        let is_image = matches!(extension, ".png" | ".JPG");
        entries += 1;
        match pick("file|file|file|file|broken|circle|outside") {
            "broken" => symlink("nowhere", path).unwrap(),
            "circle" => symlink(dir, path).unwrap(),
            // It holds one file, so its first link counts as one whether or not it is entered.
            "outside" if !std::mem::replace(&mut linked, true) => symlink(elsewhere, path).unwrap(),
            _ => {
                fs::write(path, if is_image || extension.is_empty() { PNG } else { b"{\n\"views\": 3\n}" }).unwrap();
                named
                    .extend((is_image && at % 2 == 0 && name.starts_with("train")).then(|| name.display().to_string()));
            }
        }
    }
    if seed.is_multiple_of(2) {
        return (entries, None);
    }
    fs::write(dir.join("train.csv"), format!("image\n{}\nmissing.png\n", named.join("\n"))).unwrap();
    (entries + 1, Some(named.len() as u64))
}

#[test]
fn the_counts_of_generated_folders_add_up() {
    let elsewhere = photos("far.png");
    for seed in 0..200 {
        let dir = tempfile::tempdir().unwrap();
        let (entries, named) = generated(dir.path(), seed, elsewhere.path());
        let data = open_with_question(Path::new(&format!("{}#train", dir.path().display())), "What?");
        let counts = data.file_counts().unwrap();
        assert_eq!(counts.total(), entries, "seed {seed}: {counts}");
        let rows = (data.len() as u64, data.skipped_count());
        assert_eq!(rows, named.map_or((counts.read, 0), |named| (named, 1)), "seed {seed}: {counts}");
        assert_eq!(counts.read, rows.0 + u64::from(named.is_some()), "seed {seed}: {counts}");
        assert!(counts.left_out.values().all(|(_, example)| dir.path().join(example).symlink_metadata().is_ok()));
    }
}

#[test]
fn what_is_left_out_is_counted_by_its_reason() {
    let dir = photos("a.jpg b.jpg c.jpg scan IMG.cr2 #recycle/old.jpg @eaDir/a.jpg/thumb.jpg .x.jpg");
    symlink("gone.jpg", dir.path().join("d.jpg")).unwrap();
    let data = open_with_question(dir.path(), "What?");
    let rest = [(LeftOut::UnsupportedImage, 2), (LeftOut::BrokenLink, 1), (LeftOut::System, 2), (LeftOut::Hidden, 1)];
    assert_eq!((ids(&data), left_out(&data)), ("a.jpg b.jpg c.jpg".into(), rest.to_vec()));
    fs::write(dir.path().join("done.csv"), "image\na.jpg\nscan\ne.jpg").unwrap();
    let account = open_with_question(dir.path(), "What?").account();
    assert!(
        account[0].starts_with("10 files in the folder, 3 read; left out: 2 images that no row names (such as b.jpg)"),
        "{account:?}"
    );
    assert!(account[1].starts_with("3 rows, 2 used, 1 row skipped"), "{account:?}");
}

#[test]
fn a_class_named_like_a_split_is_a_class() {
    let dir =
        photos("train/beaker/1.png train/test_tube/2.png test/beaker/3.png test/test_tube/4.png test/train/5.png");
    let of = |name: &str| ids(&open_with_question(Path::new(&format!("{}{name}", dir.path().display())), "What?"));
    assert_eq!(of("#train"), "train/beaker/1.png train/test_tube/2.png");
    assert_eq!(of("/test"), "beaker/3.png test_tube/4.png train/5.png");
    assert!(try_open(dir.path()).unwrap_err().contains("several splits (test, train)"));
    assert!(try_open(&dir.path().join("test")).unwrap().notes()[0].contains("`train` is read as a class"));
}

#[test]
fn class_folders_are_labels_only_when_asked_for() {
    let labels = |names: &str, list: &[(&str, &str)]| {
        let (ids, listed) = list.iter().map(|(id, name)| ((*id).to_owned(), vec![(*name).to_owned()])).unzip();
        let options = OpenOptions {
            template: "What?".into(),
            choices: ChoiceList { answers: listed, ids },
            ..OpenOptions::default()
        };
        let mut data = Dataset::open(photos(names).path(), &options).unwrap();
        assert!(answers(&data).iter().all(Option::is_none));
        let labelled = data.label_by_folders().map_err(|error| error.to_string());
        labelled.map(|()| Vec::from_iter(answers(&data).into_iter().flatten()).join(" "))
    };
    assert_eq!(labels("val/elm/images/1.png val/oak/images/2.png", &[]).unwrap(), "elm oak");
    assert_eq!(labels("001.Elm/1.png 002.Red_Oak/may/2.png", &[]).unwrap(), "Elm Red_Oak");
    assert_eq!(
        labels("n0123456/1.png n0123457/2.png", &[("n0123456", "elm"), ("n0123457", "oak")]).unwrap(),
        "elm oak"
    );
    let sites = "east/elm/1.png east/oak/2.png west/elm/3.png";
    assert!(labels(sites, &[]).unwrap_err().contains("list the classes with --choices"));
    assert_eq!(labels(sites, &[("0", "elm"), ("1", "oak")]).unwrap(), "elm oak elm");
    for unsorted in ["1.png elm/2.png oak/3.png", "images/1.png masks/1.png", "photos/1.png"] {
        assert!(labels(unsorted, &[]).unwrap_err().contains("1.png has no label"), "{unsorted}");
    }
}

#[test]
fn a_coco_file_is_not_a_row() {
    let coco =
        br#"{"licenses":[],"images":[{"id":7,"file_name":"a.png"},{"id":8,"file_name":"b.png"}],"annotations":[]}"#;
    let dir = folder(&[("a.png", PNG), ("b.png", PNG), ("instances.json", coco)]);
    assert_eq!(ids(&try_open(dir.path()).unwrap()), "a.png b.png");
    assert!(try_open(&dir.path().join("instances.json")).unwrap_err().contains("give the folder of its images"));
}

#[test]
fn a_table_finds_its_images_in_a_folder_beside_it_or_is_refused() {
    let dir = photos("train_images/7f.jpg train_images/8e.png test_images/7f.jpg test_images/8e.png");
    let read = |name: &str, text: &str| {
        fs::write(dir.path().join(name), text).unwrap();
        try_open(&dir.path().join(name))
    };
    for table in ["id,label\n7f,elm\n8e,oak", "image_id,label\n7f.jpg,elm\n8e.png,oak", "image,label\n7f,elm\n8e,oak"] {
        let data = read("train.csv", table).unwrap();
        assert!(data.records().iter().map(|record| record.images.len()).eq([1, 1]), "{table}");
        assert!(data.notes().iter().any(|note| note.contains("train_images")), "{:?}", data.notes());
    }
    assert!(read("labels.csv", "id,label\n7f,elm\n8e,oak").unwrap_err().contains("set data.image_root to one of them"));
    assert!(read("labels.csv", "id,label\n11,elm\n12,oak").unwrap_err().contains("no row has one"));
    let some = read("rows.jsonl", "{\"images\": [\"train_images/7f.jpg\"]}\n\n{\"images\": []}").unwrap();
    assert_eq!((some.len(), some.skipped()[0].row), (1, 1), "a blank line is not a row");
}

#[test]
fn stray_spaces_in_a_table_do_not_change_its_rows() {
    let digest = |table: &str| {
        let dir = folder(&[("a.png", PNG), ("rows.csv", table.as_bytes())]);
        Dataset::open(dir.path(), &OpenOptions::default()).unwrap().digest()
    };
    assert_eq!(
        digest("image, question ,answer\n\n a.png , Which\u{a0}tree? ,oak "),
        digest("image,question,answer\na.png,Which tree?,oak")
    );
}

#[test]
fn a_broken_image_column_is_not_replaced_by_a_guess() {
    let dir = folder(&[("raw.png", PNG), ("rows.csv", b"image,source\ncrop.png,raw.png")]);
    let error = try_open(&dir.path().join("rows.csv")).unwrap_err();
    assert!(error.contains("crop.png does not exist") && error.contains("to use column `source` instead"), "{error}");
}

#[test]
fn links_in_the_data_folder_are_followed() {
    let store = photos("a.png");
    let dir = folder(&[("rows.csv", b"image\npictures/a.png")]);
    symlink(store.path(), dir.path().join("pictures")).unwrap();
    assert_eq!(try_open(&dir.path().join("rows.csv")).unwrap().len(), 1);
    let farm = folder(&[]);
    symlink(store.path().join("a.png"), farm.path().join("b.png")).unwrap();
    assert_eq!(ids(&try_open(farm.path()).unwrap()), "b.png");
}

#[test]
fn dots_in_an_archives_names_join_only_the_files_of_one_sample() {
    let rows = |names: &str| {
        let file = tempfile::NamedTempFile::with_suffix(".tar").unwrap();
        let mut archive = tar::Builder::new(file.as_file());
        for name in names.split(' ') {
            let bytes = if name.ends_with(".png") { PNG } else { b"{}" };
            let mut header = tar::Header::new_gnu();
            header.set_size(bytes.len() as u64);
            archive.append_data(&mut header, name, bytes).unwrap();
        }
        archive.finish().unwrap();
        let data = try_open(file.path()).unwrap();
        Vec::from_iter(data.records().iter().map(|r| format!("{}:{}", r.id.as_ref().unwrap(), r.images.len())))
            .join(" ")
    };
    assert_eq!(
        rows("shot-9.41.02.png shot-9.41.07.png x.rf.0a.png @eaDir/y.png"),
        "shot-9.41.02:1 shot-9.41.07:1 x.rf.0a:1"
    );
    assert_eq!(rows("elm.1.png elm.1.json elm.2.png elm.2.json"), "elm.1:1 elm.2:1");
    assert_eq!(rows("k.0.png k.1.png k.json m.left.png m.right.png"), "k:2 m:2");
}

#[test]
fn options_go_on_past_z_unless_their_marks_are_ambiguous() {
    let options = |text: fn(usize) -> String| Vec::from_iter((0..30).map(text));
    let listed = options(|at| format!("({}) tree{at}", quorum_core::answer::options::letter(at))).join("\n");
    let rows = [
        serde_json::json!({"question": format!("Which?\n{listed}")}),
        serde_json::json!({"question": "How many?", "choices": options(|at| at.to_string())}),
    ];
    let dir = folder(&[("rows.jsonl", format!("{}\n{}", rows[0], rows[1]).as_bytes())]);
    let data = Dataset::open(dir.path(), &OpenOptions::default()).unwrap();
    assert_eq!(data.records()[0].choices, options(|at| format!("tree{at}")));
    assert!(data.skipped()[0].reason.contains("options after Z"));
}
