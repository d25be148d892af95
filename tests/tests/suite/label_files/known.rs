//! Tables and folders as `--known-labels`.

use super::{Folder, assert_says};

const KNOWN: &str = "--voter model.csv --known-labels mine.csv";

#[test]
fn a_typo_is_refused_with_and_without_a_list_until_it_is_asked_for() {
    let folder = Folder::new(&["lime"; 2]);
    for flags in [KNOWN.to_owned(), format!("{KNOWN} --choices fruit.txt")] {
        for word in ["lmie", "ok"] {
            folder.write("mine.csv", &format!("image,label\n0.png,lime\n1.png,{word}"));
            assert_says(&folder.label(&flags).unwrap_err(), &format!("line 3 (1.png): `{word}`"));
        }
        folder.write("mine.csv", "image,label\n0.png,line\n1.png,new: line");
        assert_says(&folder.label(&flags).unwrap(), "matched by image");
        assert_eq!(folder.column("label"), "line line");
    }
}

#[test]
fn several_labels_for_one_image_are_named() {
    let folder = Folder::new(&["apple"; 2]);
    folder.write("mine.csv", "image,label\n0.png,['apple']\n1.png,\"{'choices': ['lime', 'pear']}\"");
    assert_says(&folder.label(KNOWN).unwrap(), "left out 1 cell with several labels, first on line 3");
    assert_eq!(folder.column("label"), "apple apple");
    folder.write("mine.csv", "image,label\n0.png,pear\n0.png,Pear\n1.png,pear\n1.png,lime");
    assert_says(&folder.label(KNOWN).unwrap_err(), "`pear` in line 4 (1.png) and `lime` in line 5");
}

#[test]
fn a_partly_sorted_folder_gives_the_list_and_the_labels() {
    let folder = Folder::new(&[]);
    for (number, name) in (0..).zip(["001.Red_apple/a.png", "002.Lime/b.png", "unsorted/c.png"]) {
        folder.add_photo(name, [number, 0, 0, 255]);
    }
    folder.write("model.csv", "image,label\nc.png,002.Lime");
    assert_says(&folder.label("--voter model.csv --choices photos --known-labels photos").unwrap(), "2 answers");
    assert_eq!(folder.column("label"), "Red_apple Lime Lime");
}

#[test]
fn a_plural_is_read_as_the_listed_answer_with_a_note() {
    let folder = Folder::new(&["apple"; 2]);
    folder.write("mine.csv", "image,label\n0.png, Pears.\n1.png,new: limes");
    assert_says(&folder.label(&format!("{KNOWN} --choices fruit.txt")).unwrap(), "`Pears.` as `pear`");
    assert_eq!(folder.column("label"), "pear limes");
}

#[test]
fn an_id_that_names_the_image_wins_over_a_column_of_thumbnails() {
    let folder = Folder::new(&["apple"; 2]);
    folder.write("mine.csv", "id,photo,label\n1.png,small.png,pear");
    folder.label(KNOWN).unwrap();
    assert_eq!(folder.column("label"), "apple pear");
}

#[test]
fn copies_of_an_image_share_a_folders_label_unless_folders_differ() {
    let folder = Folder::new(&["apple"]);
    let flags = "--voter model.csv --known-labels photos";
    for name in ["pear/a.png", "pear/b.png"] {
        folder.add_photo(name, [0, 0, 0, 255]);
    }
    folder.label(flags).unwrap();
    assert_eq!(folder.column("label"), "pear pear pear");
    folder.add_photo("lime/c.png", [0, 0, 0, 255]);
    assert_says(&folder.label(flags).unwrap_err(), "ambiguous");
}

#[test]
fn class_folders_come_back_under_their_labels() {
    let long = "very ".repeat(45);
    let long_red = format!("{long}red");
    let long_ripe = format!("{long}ripe");
    let labels = ["AC/DC", "1/2 ripe", "Apple", "apple", &long_red, &long_ripe, ".22 calibre", "data", "plum"];
    let folder = Folder::new(&labels);
    folder.label("--voter model.csv").unwrap();
    for (flags, sorted) in [("", "copies"), ("--links", "weeks/links")] {
        folder.run(&format!("export out.jsonl --to {sorted} {flags}")).unwrap();
        std::fs::rename(folder.at(sorted).join("plum/8.png"), folder.at(sorted).join("AC_DC/8.png")).unwrap();
    }

    // A list cannot hold two spellings of one answer.
    let listed = Vec::from_iter(labels.into_iter().filter(|label| *label != "apple"));
    folder.write("list.json", &serde_json::to_string(&listed).unwrap());
    let as_sorted = labels.join(" ").replace("plum", "AC/DC");
    let as_listed = as_sorted.replace("apple", "Apple");
    for sorted in ["copies", "weeks"] {
        for (flags, expected) in [("", &as_sorted), ("--choices list.json", &as_listed)] {
            folder.label(&format!("--voter model.csv --known-labels {sorted} {flags}")).unwrap();
            assert_eq!(&folder.column("label"), expected, "{sorted} {flags}");
            assert_eq!(folder.column("source"), ["a person"; 9].join(" "), "{sorted} {flags}");
        }
    }
}

#[test]
fn class_folders_without_a_listing_stand_for_their_names() {
    let folder = Folder::new(&["AC/DC", "plum"]);
    folder.run("label --data photos --question Which? --voter model.csv --to sorted/").unwrap();
    let flags = "--voter model.csv --known-labels sorted";
    std::fs::rename(folder.at("sorted/plum"), folder.at("sorted/damson")).unwrap();
    folder.label(flags).unwrap();
    assert_eq!(folder.column("label"), "AC/DC damson");

    // Release 1594bb59 wrote an empty file.
    folder.write("sorted/.model-labelled", "");
    assert_says(&folder.label(flags).unwrap(), "models sorted these folders");
    assert_eq!(folder.column("label"), "AC_DC damson");

    folder.write("sorted/.model-labelled", "{");
    assert_says(&folder.label(flags).unwrap_err(), "remove it to take the folders' names");
}

#[test]
fn all_answers_may_be_new_if_they_say_so() {
    let folder = Folder::new(&["apple"; 2]);
    folder.write("mine.csv", "image,label\n0.png,new: kiwi\n1.png,new: mango");
    folder.label(&format!("{KNOWN} --choices fruit.txt")).unwrap();
    assert_eq!(folder.column("label"), "kiwi mango");
}

#[test]
fn a_table_drops_a_label_under_any_of_its_paths() {
    let folder = Folder::new(&["apple", "lime"]);
    folder.write("mine.csv", "image,label\n0.png,pear\n1.png,pear");
    folder.label_to("out.jsonl --known-labels mine.csv").unwrap();
    folder.write("mine.csv", "image,label\n1.png,pear");
    folder.label_to("out.jsonl --continue --known-labels photos/../mine.csv").unwrap();
    assert_eq!(folder.column("label"), "apple pear");
}
