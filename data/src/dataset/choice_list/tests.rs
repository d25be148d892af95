use super::*;
use std::path::Path;

fn read(bytes: &[u8]) -> Result<Vec<Vec<String>>, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, bytes).unwrap();
    read_choices(file.path())
}

#[test]
fn a_list_reads_alike_however_it_was_saved() {
    let want = [vec!["pâté"], vec!["beet", "red beet"], vec!["1,000", "12\" pie"]];
    let plain = "pâté\nbeet, red beet\n\"1,000\", 12\" pie";
    let sheet = "\u{feff}pâté;\r\n\r\nbeet;red beet\r\n1,000;\"12\"\" pie\"\r\n;\r\n".replace("1,000", "\"1,000\"");
    let wide: Vec<u8> = sheet.replace(';', "\t").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let western = Vec::from_iter(plain.chars().map(|letter| letter as u8));
    let pasted = plain.replace("red ", "red\u{a0} ");
    for bytes in [plain.as_bytes(), sheet.as_bytes(), &wide, &western, pasted.as_bytes()] {
        assert_eq!(read(bytes).unwrap(), want);
    }
}

#[test]
fn what_is_no_list_is_refused() {
    let wrong: [(&[u8], &str); 6] = [
        (b"apple, pear, plum\n", "fewer than two"),
        (b"", "fewer than two"),
        (b"{\"size\": 3, \"unit\": \"cm\"}", "no list of names"),
        (b"apple\n\"pear\n", "`\"pear`"),
        (b"\x1b[32mapple\x1b[0m\npear\n", "not text"),
        (b"PK\x03\x04\0\0\n\0\0", "not text"),
    ];
    for (bytes, expected) in wrong {
        assert!(read(bytes).unwrap_err().contains(expected), "{expected}");
    }
    assert!(read_choices(Path::new("no such file")).unwrap_err().contains("one answer a line"));
}

/// The list in a file of this name, as `id=name/synonym` with bars between the answers.
fn shown(name: &str, text: &str) -> String {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join(name), text).unwrap();
    described(&ChoiceList::read(&dir.path().join(name)).unwrap_or_else(|why| panic!("{text}: {why}")))
}

fn described(list: &ChoiceList) -> String {
    let id = |at: usize| list.ids.get(at).map_or_else(String::new, |id| format!("{id}="));
    Vec::from_iter(list.answers.iter().enumerate().map(|(at, names)| id(at) + &names.join("/"))).join("|")
}

#[test]
fn ids_and_headers_are_not_answers() {
    for (name, text) in [
        ("a.txt", "0 oak\n1 red_pine\n2 elm"),
        ("a.txt", "# trees\n0. oak\n\n1. red_pine\n2. elm\n"),
        ("a.txt", "0: oak\n1: red_pine\n2: elm"),
        ("a.txt", "0\toak\r\n1\tred_pine\r\n2\telm\r\n"),
        ("a.txt", "oak 0\nred_pine 1\nelm 2"),
        ("a.csv", "oak,0\nred_pine,1\nelm,2"),
        ("a.csv", "Class ID;Name;Colour\n0;oak;green\n1;red_pine;red\n2;elm;grey"),
        ("a.csv", "Trees,\n,\n\"name\",\"id\"\n\"oak\",\"0\"\n\"red_pine\",\"1\"\n\"elm\",\"2\""),
        ("a.csv", ",species\n0, oak \n1,red_pine\n2,elm"),
        ("a.csv", "label,name\n0,oak\n1,red_pine\n2,elm"),
        ("data.yaml", "path: ../trees\ntrain: images/train # 90\nnc: 3\nnames: ['oak', red_pine, \"elm\"]"),
        ("a.txt", "val: v\nnames:\n  0: oak\n  1: red_pine\n  2: elm\n"),
        ("config.json", r#"{"hidden_size": 8, "id2label": {"0": "oak", "2": "elm", "1": "red_pine"}}"#),
        ("a.json", r#"{"oak": 0, "red_pine": 1, "elm": 2}"#),
        ("a.json", r#"{"0": ["n0123456", "oak"], "1": ["n0123457", "red_pine"], "2": ["n0123458", "elm"]}"#),
        (
            "a.json",
            r#"{"categories": [{"id": 0, "name": "oak"}, {"id": 1, "name": "red_pine"}, {"id": 2, "name": "elm"}]}"#,
        ),
        ("a.txt", "{0: 'oak',\n 1: 'red_pine',\n 2: 'elm'}"),
    ] {
        assert_eq!(shown(name, text), "0=oak|1=red_pine|2=elm", "{text}");
    }
    assert_eq!(shown("a.txt", "n0123456 oak, Quercus\nn0123457 elm"), "n0123456=oak/Quercus|n0123457=elm");
    let items = "item {\n name: \"/m/01\"\n id: 1\n display_name: \"oak\"\n}\nitem {\n id: 3\n name: 'elm'\n}\n";
    assert_eq!(shown("map.pbtxt", items), "1=oak|3=elm");
    assert_eq!(shown("a.csv", "name,r,g,b\noak,64,0,1\nelm,192,0,2"), "oak|elm");
    assert_eq!(shown("a.txt", "1 001.Red_Oak\n2 002.Elm"), "1=Red_Oak|2=Elm");
    for (name, text) in [
        ("a.csv", "name\noak\nelm"),
        ("a.txt", "Label\noak\nelm"),
        ("a.json", r#"["oak", "elm"]"#),
        ("a.txt", "- oak\n- elm"),
    ] {
        assert_eq!(shown(name, text), "oak|elm", "{text}");
    }
    assert_eq!(shown("a.csv", "name,synonyms\noak,\"holm oak, cork oak\"\nelm,"), "oak/holm oak/cork oak|elm");
}

#[test]
fn numbers_and_words_that_are_answers_stay() {
    for text in [
        "0|1|2",
        "0/none|1/one|2/two",
        "1 star|2 stars|3 stars",
        "2 doors|4 wheels",
        "7 Up|cola",
        "0.5 litres|1.5 gallons",
        "0-9 years|10-19 years",
        "type 1|type 2",
        "name|address|date",
        "no/nope|yes/yeah|maybe/perhaps",
        "[none]|oak|[other]",
    ] {
        assert_eq!(shown("a.txt", &text.replace('|', "\n").replace('/', ", ")), text);
    }
}

#[test]
fn a_folder_lists_its_classes() {
    let dir = tempfile::tempdir().unwrap();
    for folder in ["train/01_bus", "train/02_train", "train/@eaDir", "train/.cache", "val/01_bus", "val/03_tram"] {
        std::fs::create_dir_all(dir.path().join("all").join(folder)).unwrap();
    }
    let of = |name: &str| ChoiceList::read(&dir.path().join(name)).map(|list| described(&list));
    assert_eq!(of("").unwrap(), "01=bus|02=train|03=tram");
    assert_eq!([of("all#validation").unwrap(), of("all/train").unwrap()], ["01=bus|03=tram", "01=bus|02=train"]);
    assert!(of("all/val/01_bus").unwrap_err().contains("fewer than two class sub-folders"));
}

#[test]
fn earlier_rules_take_every_line_as_it_is_and_the_size_limit_is_named() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "id,name\n0,oak\n1,elm").unwrap();
    assert!(read(&b"oak\n".repeat(300_000)).unwrap_err().contains("1 MiB"));
}

#[test]
fn bullets_headings_and_colours_are_not_answers() {
    for text in [
        "* oak\n• red pine",
        "Trees:\n  - oak\n\n## More\nConifers:\n•\tred pine",
        "# label:color_rgb:parts:actions\noak:0,0,0::\nred pine:128,0,0::",
        "oak:::\nred pine:::",
        "64 128 64\toak\n192 0 128\tred pine",
        "oak,#00ff00\nred pine,#ff0000",
    ] {
        assert_eq!(shown("a.txt", text), "oak|red pine", "{text}");
    }
    assert_eq!(shown("a.txt", "/b/bakery/shop 0\n/o/orchard 1"), "0=bakery shop|1=orchard");
    assert_eq!(shown("a.txt", "oak\nelm\nOther:"), "oak|elm|Other:");
    assert_eq!(shown("a.txt", "Date:\nTotal:"), "Date:|Total:");
    assert_eq!(shown("a.txt", "+ ve\n- ve"), "+ ve|- ve");
}

#[test]
fn attributes_are_not_taken_for_answers_with_synonyms() {
    for text in [
        r#"{"kind": ["oak", "elm"], "bark": ["rough", "smooth"]}"#,
        r#"{"tree": ["oak", "elm"], "felled": [true, false]}"#,
        "Kind:\noak\nelm\nColour:\nred\ngrey",
        "kind: oak, elm\ncolour: red, grey",
    ] {
        assert!(read(text.as_bytes()).unwrap_err().contains("several attributes"), "{text}");
    }
    let things = ["tag", "cup", "pen", "key", "box"].map(|name| format!("{name}: [old {name}, new {name}]\n"));
    assert!(shown("a.yaml", &things.concat()).starts_with("tag/old tag/new tag|cup/"));
    assert_eq!(
        shown("a.json", r#"{"car": ["auto", "sedan"], "bus": ["coach", "omnibus"]}"#),
        "car/auto/sedan|bus/coach/omnibus"
    );
}

#[test]
fn a_folder_of_unsorted_images_is_no_class() {
    let dir = tempfile::tempdir().unwrap();
    for folder in ["new", "used", "_Unsorted", "to sort"] {
        std::fs::create_dir(dir.path().join(folder)).unwrap();
    }
    assert_eq!(described(&ChoiceList::read(dir.path()).unwrap()), "new|used");
}
