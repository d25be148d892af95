//! Random numbers of samples and named streams against a table made in Python (`tests/golden/make_golden.py`): every
//! part of a key counts.

use quorum_core::seed::{SampleKey, Stream};
use quorum_core::task::TaskKind;
use serde_json::Value;

fn table() -> Value {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/golden/keys.json");
    serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap()
}

#[test]
fn sample_streams_are_those_of_the_table() {
    let mut firsts = Vec::new();
    for case in table()["samples"].as_array().unwrap() {
        let number = |name: &str| case[name].as_u64().unwrap();
        let kind: TaskKind = serde_json::from_value(case["purpose"].clone()).unwrap();
        let sample = number("sample") as u32;
        let augmentation = number("view") as u32;
        let key = SampleKey {
            seed: number("seed"),
            purpose: kind,
            step: number("step"),
            prompt: number("prompt"),
            sample,
            view: augmentation,
        };
        let mut stream = Stream::for_sample(&key);
        let uniforms: Vec<f64> = [0, 1, 2, 3, 17, 5000].map(|counter| stream.uniform(counter)).to_vec();
        let expected: Vec<f64> = case["uniforms"].as_array().unwrap().iter().map(|u| u.as_f64().unwrap()).collect();
        assert_eq!(uniforms, expected, "{key:?}");
        firsts.push(uniforms[0].to_bits());
    }
    let keys = firsts.len();
    firsts.sort_unstable();
    firsts.dedup();
    assert_eq!((keys, firsts.len()), (10, 10), "a key that differs in one part has a stream of its own");
}

#[test]
fn named_streams_are_those_of_the_table() {
    for case in table()["named"].as_array().unwrap() {
        let numbers: Vec<u64> = case["numbers"].as_array().unwrap().iter().map(|n| n.as_u64().unwrap()).collect();
        let name = case["name"].as_str().unwrap();
        let mut stream = Stream::named(name, &numbers);
        let bits: Vec<String> = [0, 1, 8].map(|counter| stream.bits(counter).to_string()).to_vec();
        assert_eq!(serde_json::json!(bits), case["bits"], "{name} {numbers:?}");
        assert_eq!(serde_json::json!(stream.permutation(12)), case["permutation"], "{name} {numbers:?}");
    }
}
