//! An output names the revision that it was written from, so an older copy never looks like a person's edits.

use super::{Folder, assert_says};
use serde_json::json;

const FIELDS: &str = "--schema schema.json";
const PLAIN: &str = "--question Which?";

#[test]
fn typing_a_models_earlier_label_is_a_correction() {
    for (flags, rows, pears, pattern) in
        [(PLAIN, 3, 2, "?,lime,"), (PLAIN, 8, 8, "?,lime,"), (FIELDS, 3, 2, ",lime,"), (FIELDS, 8, 8, ",lime,")]
    {
        let folder = Folder::new(&vec!["pear"; rows]);
        folder.write("schema.json", r#"{"properties": {"prediction": {"type": "string"}}}"#);
        let label = format!("label photos {flags} --voter model.csv --to out.csv --continue");
        folder.run(&label).unwrap();
        folder.write("model.csv", &folder.read("model.csv").replace("pear", "lime"));
        folder.run(&label).unwrap();
        folder.write("out.csv", &folder.read("out.csv").replacen(pattern, &pattern.replace("lime", "pear"), pears));
        assert_says(&folder.run(&label).unwrap(), &format!("read {pears} corrections"));
        folder.run("export out.csv --to out.jsonl").unwrap();
        let labels = folder.column(if flags == PLAIN { "label" } else { "prediction" });
        assert_eq!(labels, [vec!["pear"; pears], vec!["lime"; rows - pears]].concat().join(" "));
        assert_eq!(folder.column("source").matches("model-labelled").count(), rows - pears);
    }
}

#[test]
fn an_older_file_of_items_empties_no_later_list() {
    // The second name changes the number of the first document.
    for added in ["1.png", "+.png"] {
        let folder = Folder::new(&["apple"]);
        let list = json!({"type": "array", "items": {"properties": {"name": {"type": "string"}}}});
        folder.write("schema.json", &json!({"properties": {"items": list}}).to_string());
        let vote = |image: &str, name: &str| format!("{}\n", json!({"image": image, "items": [{"name": name}]}));
        let label = || folder.run(&format!("label photos {FIELDS} --voter v.jsonl --to out.csv --continue")).unwrap();
        folder.write("v.jsonl", &vote("0.png", "Pen"));
        label();
        let older = folder.read("out.items.csv");
        folder.add_photo(added, [9, 9, 9, 255]);
        folder.write("v.jsonl", &(vote("0.png", "Ink") + &vote(added, "Tape")));
        label();

        for copy in [older.replace("quorum_", "other_"), older.clone()] {
            folder.write("out.items.csv", &copy);
            assert_says(&label(), "lacks the items of 1 document");
        }
        assert_says(&folder.read("out.items.csv"), "Ink");
        assert_says(&folder.read("out.items.csv"), "Tape");

        folder.write("out.items.csv", &older);
        folder.write("out.csv", &folder.read("out.csv").replace(&format!("{added},1,"), &format!("{added},0,")));
        assert_says(&label(), "read 1 correction");
        assert!(!folder.read("out.items.csv").contains("Tape"));
    }
}
