//! The check against what two versions of llama.cpp's converter wrote for every family.

use super::*;
use serde_json::{Map, Value};

/// One converted file.
struct Listing {
    family: String,
    part: GgufPart,
    contents: Contents,
}

impl Listing {
    fn find_missing(&self, contents: &Contents) -> Missing {
        match self.part {
            GgufPart::Decoder => find_missing_in_decoder(contents, self.contents.tensors.contains("output.weight")),
            GgufPart::Vision => find_missing_in_vision(contents),
        }
    }

    fn find_missing_without(&self, is_dropped: impl Fn(&str) -> bool) -> Vec<String> {
        let mut contents = self.contents.clone();
        contents.tensors.retain(|name| !is_dropped(name));
        self.find_missing(&contents).unwrap()
    }
}

fn parse_contents(listing: &Value) -> Contents {
    let mut contents = Contents::default();
    for (key, value) in listing.as_object().unwrap().clone() {
        match value {
            Value::String(names) if key == "tensors" => contents.tensors.extend(names.split(' ').map(str::to_owned)),
            Value::String(text) => contents.texts.extend([(key, text)]),
            Value::Number(number) => contents.numbers.extend([(key, number.as_u64().unwrap() as usize)]),
            flags => contents.flags.extend([(key, serde_json::from_value(flags).unwrap())]),
        }
    }
    contents
}

fn read_listings() -> Vec<Listing> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures/gguf_listings");
    let mut listings = Vec::new();
    for version in ["older.json", "newer.json"] {
        let families: Map<String, Value> = serde_json::from_slice(&std::fs::read(dir.join(version)).unwrap()).unwrap();
        for (family, files) in families {
            for part in [GgufPart::Decoder, GgufPart::Vision] {
                if let Some(listing) = files.get(part.file_name()) {
                    listings.push(Listing { family: family.clone(), part, contents: parse_contents(listing) });
                }
            }
        }
    }
    assert!(listings.len() >= 25);
    listings
}

#[test]
fn whole_files_of_every_family_pass() {
    for listing in read_listings() {
        assert_eq!(listing.find_missing(&listing.contents), Ok(vec![]), "{} {:?}", listing.family, listing.part);
    }
}

#[test]
fn any_one_missing_tensor_is_named() {
    // Gemma 4 has parts that a model may do without.
    for listing in read_listings().iter().filter(|listing| !listing.family.starts_with("gemma4")) {
        for dropped in &listing.contents.tensors {
            let missing = listing.find_missing_without(|name| name == dropped);
            assert_eq!(missing, [dropped.as_str()], "{}", listing.family);
        }
    }
}

#[test]
fn a_tensor_that_all_blocks_lack_is_named() {
    for listing in read_listings() {
        let missing = listing.find_missing_without(|name| name.contains("blk.") && name.contains(".ffn_down"));
        assert!(missing.iter().any(|name| name.contains("blk.1.ffn_down")), "{}: {missing:?}", listing.family);
    }
}

#[test]
fn a_declared_block_must_be_there() {
    for listing in read_listings() {
        let mut contents = listing.contents.clone();
        let is_counted = |key: &str| key.ends_with("block_count") && !key.contains("audio");
        let (key, block_count) = listing.contents.numbers.iter().find(|(key, _)| is_counted(key)).unwrap();
        contents.numbers.insert(key.clone(), block_count + 1);
        let missing = listing.find_missing(&contents).unwrap();
        assert!(missing.iter().any(|name| name.contains(&format!("blk.{block_count}."))), "{}", listing.family);
        contents.numbers.remove(key);
        assert_eq!(listing.find_missing(&contents), Err(key.clone()));
    }
}

#[test]
fn a_block_must_be_of_the_declared_kind() {
    let listings = read_listings();
    let hybrid = listings.iter().find(|listing| listing.family == "qwen3_5").unwrap();
    let mut contents = hybrid.contents.clone();
    contents.numbers.insert("qwen35.full_attention_interval".into(), 4);
    assert!(hybrid.find_missing(&contents).unwrap().contains(&"blk.2.ssm_out.weight".to_owned()));
}

#[test]
fn a_projector_of_another_design_must_have_a_tensor() {
    let listings = read_listings();
    let vision = listings.iter().find(|listing| listing.part == GgufPart::Vision).unwrap();
    let mut contents = vision.contents.clone();
    contents.texts.insert("clip.projector_type".into(), "another".into());
    assert_eq!(vision.find_missing(&contents), Ok(vec![]));
    contents.tensors.retain(|name| !name.starts_with("mm."));
    assert_eq!(vision.find_missing(&contents), Ok(vec!["mm.*".to_owned()]));
}
