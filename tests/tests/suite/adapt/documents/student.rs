//! A tiny model learns a list that has an item from each of two pages.

use super::super::LIMIT;
use super::{Office, Project};
use serde_json::{Value, json};
use std::fs;
use tiff::encoder::TiffEncoder;
use tiff::encoder::colortype::RGB8;

const SHARED: &str = "--data docs --schema schema.json --workers 1 --set data.tiles=false --set train.lora.rank=0 \
                      --set train.lora.projector_rank=0 --set rollout.prompts_per_step=4 --set eval.samples=16";
const COLOURS: [[u8; 3]; 2] = [[255, 0, 0], [0, 0, 255]];
/// The colours of each document's pages, which are also its list.
const LISTS: [[usize; 2]; 4] = [[0, 0], [0, 1], [1, 0], [1, 1]];

/// `longer.jsonl` has a third item in each list.
fn project() -> Project {
    let office = Office::new();
    let mut right = String::new();
    let mut longer = String::new();
    for (at, list) in LISTS.iter().enumerate() {
        // A PDF's pages would be too large for so many steps.
        let mut scan =
            TiffEncoder::new(fs::File::create(office.project.at(&format!("docs/{at}.tif"))).unwrap()).unwrap();
        for &colour in list {
            scan.write_image::<RGB8>(32, 32, &COLOURS[colour].repeat(32 * 32)).unwrap();
        }
        right += &format!("{}\n", json!({"image": format!("docs/{at}.tif"), "n": list}));
        longer += &format!("{}\n", json!({"image": format!("docs/{at}.tif"), "n": [list[0], list[1], 7]}));
    }
    let schema = json!({"properties": {"n": {"type": "array", "items": {"type": "integer"}, "maxItems": 2}}});
    for (name, text) in [("schema.json", schema.to_string()), ("right.jsonl", right), ("longer.jsonl", longer)] {
        fs::write(office.project.at(name), text).unwrap();
    }
    office.project
}

fn to_percent(share: &Value) -> f64 {
    (100.0 * share.as_f64().unwrap()).round()
}

#[test]
fn a_list_is_taught_and_reinforced_and_a_killed_run_of_each_ends_with_the_same_weights() {
    let project = project();
    let teach = format!(
        "train --model model {SHARED} --voter right.jsonl --set optim.learning_rate=1e-2 --set run.steps=40 \
         --set checkpoint.every=10 --test right.jsonl --set eval.questions=3 --set eval.samples=1"
    );
    let taught = project.train("taught", &teach);
    assert!(project.read("taught/report.json").contains("of 3 held-out rows"), "{}", project.read("taught.log"));
    project.kill_after(12, "killed", &teach);
    assert_eq!(project.train("killed", &teach), taught);
    project.output_of("answer taught --data docs --to answers.jsonl");
    assert_eq!(json!(project.column("answers.jsonl", "n")), json!(LISTS));

    // Two of three items give an F1 of 80 %.
    let evaluated = project.json("eval taught --test longer.jsonl --json");
    assert_eq!(to_percent(&evaluated["all"]["figures"]["greedy"]["mean"]), 80.0);
    let compared = project.json("compare taught --data longer.jsonl --by-labels --json");
    assert_eq!([&compared["gain"], &compared["fields"][0]["gain"]].map(|gain| to_percent(&gain["change"])), [80.0; 2]);

    project.output_of("export taught --dtype f32 --to student");
    let reinforce = format!(
        "train --model student {SHARED} --recipe mm_upt_lora --test right.jsonl --set run.steps=30 \
         --set rollout.temperature=1.2 --set eval.temperature=1.2 --set optim.learning_rate=1e-3 \
         --set sentinel.on_trip=note"
    );
    let report = project.start("reinforced", &reinforce).finish(LIMIT);
    assert!(to_percent(&report["eval"]["gain"]["mean"]["change"]) >= 5.0, "{}", report["eval"]);
    project.kill_after(2, "killed-again", &reinforce);
    assert_eq!(project.train("killed-again", &reinforce), report["weights_sha256"]);
}
