use super::*;
use quorum_core::config::DataSection;
use quorum_core::seed::Stream;
use quorum_data::OpenOptions;
use std::collections::BTreeMap;
use std::fs;

/// Writes images that differ by their number into `dir`, and opens it.
fn photos<'a>(dir: &Path, files: impl IntoIterator<Item = (&'a str, u8)>) -> Dataset {
    for (name, number) in files {
        fs::create_dir_all(dir.join(name).parent().unwrap()).unwrap();
        image::RgbImage::from_pixel(1, 1, image::Rgb([number, 0, 0])).save(dir.join(name)).unwrap();
    }
    Dataset::open(dir, &OpenOptions::from(&DataSection { template: "Which?".into(), ..DataSection::default() }))
        .unwrap()
}

/// The id of the row that each line of a table is about, or `-`.
fn match_table(file: &Path, table: &str, data: &Dataset) -> String {
    fs::write(file, table).unwrap();
    let keys = read_keys(file).unwrap();
    let mut ids = vec!["-"; keys.len()];
    for (record, lines) in match_lines(&keys, data, Some(file)).rows {
        lines.into_iter().for_each(|at| ids[at] = record.id.as_deref().unwrap());
    }
    ids.join("|")
}

fn assert_matches(files: &str, cases: &[(&str, &str)]) {
    let dir = tempfile::tempdir().unwrap();
    let data = photos(&dir.path().join("week2"), files.split('|').zip(0..));
    for (table, expected) in cases {
        assert_eq!(match_table(&dir.path().join("lines.csv"), table, &data), *expected, "{table}");
    }
}

#[test]
fn a_path_may_have_another_root_but_no_other_folder() {
    assert_matches(
        "x/a.png|y/a.png|y/b.png",
        &[
            ("image\n./y/a.png\nweek2/x/a.png\nz/b.png", "y/a.png|x/a.png|-"),
            ("image\nC:\\old\\y\\a.png\nC:\\old\\x\\b.png", "y/a.png|-"),
            ("image\na.png\nb.png", "-|y/b.png"),
            ("row,image\n0,a.png\n1,c.png", "-|-"),
            ("row,id\n0,c.png\n1,other", "-|-"),
            ("row\n2", "y/b.png"),
        ],
    );
    assert_matches(
        "a.png|b.png",
        &[
            ("image\n/mnt/copy/a.png", "a.png"),
            ("image\nweek1/a.png", "-"),
            ("image\n/mnt/week2/a.png\n/mnt/may/b.png", "a.png|-"),
            ("image\nmay/a.png\njune/a.png\nmay/b.png", "-|-|-"),
        ],
    );
}

#[test]
fn names_are_found_as_tools_write_them() {
    let both = "a b.png|e\u{300}.png";
    let tables = [
        "id,image\n1,/data/upload/3/5e0c91a0-a_b.png\n2,/data/upload/3/20240101-è.png",
        "image\n/data/local-files/?d=week2/a%20b.png\n/data/local-files/?d=week2/%C3%A8.png",
        "image\nhttps://host/week2/a%20b.png?key=1\nhttps://host/week2/e%CC%80.png?key=2",
        "Filename\na-b_png.rf.0123abcd.jpg\nè_png.rf.4567abcd.jpg",
        "id\na b\nè",
        "id,filepath\n1,A B.PNG\n2,è.png",
        "image,item,image_hash\na b.png,4006381333931000,c3a1f0e2d4b59687\nè.png,bolt,d4b59687c3a1f0e2",
    ];
    assert_matches(both, &tables.map(|table| (table, both)));
}

#[test]
fn a_file_on_disk_is_known_by_its_content() {
    let dir = tempfile::tempdir().unwrap();
    photos(&dir.path().join("may"), [("a.png", 0), ("b.png", 1)]);
    let june = photos(&dir.path().join("june"), [("a.png", 1), ("b.png", 2)]);
    assert_eq!(match_table(&dir.path().join("all.csv"), "image\nmay/a.png\nmay/b.png", &june), "-|a.png");
    assert_eq!(match_table(&dir.path().join("may/own.csv"), "image\na.png\nb.png", &june), "-|a.png");
}

#[test]
fn an_unreadable_image_keeps_its_line_from_a_namesake() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("a.png"), "no image").unwrap();
    let data = photos(dir.path(), [("x/a.png", 0)]);
    assert_eq!(match_table(&dir.path().join("lines.csv"), "image\na.png", &data), "-");
}

#[test]
fn weaker_keys_choose_among_the_questions_about_one_image() {
    let dir = tempfile::tempdir().unwrap();
    photos(dir.path(), [("a.png", 0), ("b.png", 1)]);
    fs::write(dir.path().join("rows.csv"), "id,image,question\n7,a.png,Kind?\n8,a.png,Size?\n9,b.png,Kind?").unwrap();
    let data = Dataset::open(&dir.path().join("rows.csv"), &OpenOptions::default()).unwrap();
    for (table, expected) in [
        ("image,question\na.png,Size?\nb.png,Size?", "8|-"),
        ("image,id\na.png,8.0\nb.png,7\nc.png,7", "8|9|-"),
        ("image,row\na.png,1", "8"),
        ("image,row\na.png,1\nb.png,0", "-|9"),
        ("id,row\n9,0\n6,1", "9|-"),
    ] {
        assert_eq!(match_table(&dir.path().join("lines.csv"), table, &data), expected, "{table}");
    }
}

#[test]
fn shuffling_renaming_adding_and_removing_files_moves_no_label() {
    let folders = ["", "x/", "y/", "x/y/"];
    let names = Vec::from_iter(folders.iter().flat_map(|folder| (0..4).map(move |i| format!("{folder}{i}.png"))));
    for seed in 0..90 {
        let mut stream = Stream::named("files", &[seed]);
        let mut draws = 0..;
        let mut draw = |below: usize| stream.bits(draws.next().unwrap()) as usize % below;
        let mut before = BTreeMap::from_iter((1..9).map(|number| (names[draw(names.len())].as_str(), number)));
        before.insert("stays.png", 0);
        let has_content = seed % 3 > 0;
        let mut after = before.clone();
        for new in 10..16 {
            let number = after.remove(names[draw(names.len())].as_str()).unwrap_or(new);
            let name = names[draw(names.len())].as_str();
            // Only content can tell that a name has passed to another image.
            if draw(4) > 0 && (has_content || !before.contains_key(name)) {
                after.insert(name, number);
            }
        }
        let dir = tempfile::tempdir().unwrap();
        let old = photos(&dir.path().join("old"), before.clone());
        let mut lines = Vec::from_iter(old.records().iter().map(|record| RowKeys {
            item: (seed % 3 == 1).then(|| item_as_letters(&record.content())),
            image_hash: record.image_hash().filter(|_| seed % 3 == 2),
            image: record.id.clone(),
            id: record.id.clone(),
            row: Some(record.row.to_string()),
            question: None,
        }));
        lines.sort_by_cached_key(|_| draw(100));
        let data = photos(&dir.path().join("new"), after.clone());
        let matches = match_lines(&lines, &data, None);
        for (record, own) in &matches.rows {
            let labels = Vec::from_iter(own.iter().map(|&at| before[lines[at].name().as_str()]));
            assert_eq!(labels, [after[record.id.as_deref().unwrap()]], "seed {seed}");
        }
        let kept =
            after.iter().filter(|(name, number)| if has_content { **number < 10 } else { before.contains_key(*name) });
        assert_eq!(matches.rows.len(), kept.count(), "seed {seed}");
    }
}
