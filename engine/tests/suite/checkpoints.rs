//! Checkpoints as people have them give the logits transformers gives (`tests/fixtures/checkpoints/make.py`): keys and
//! tensors that no module reads, windows that never hide a token, tied embeddings in every state of the files, rotary
//! scalings.

use crate::common;

use quorum_engine::CpuEngine;
use quorum_model::{Checkpoint, EncodedPrompt};
use safetensors::SafeTensors;
use safetensors::tensor::{Dtype, TensorView, serialize_to_file};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;

/// Absolute, as for the parity of whole families.
const TOLERANCE: f32 = 1e-3;

fn set(config: &mut Value, key: &str, value: &Value) {
    let mut inner = config;
    let mut last = key;
    while let Some((first, rest)) = last.split_once('.') {
        inner = &mut inner[first];
        last = rest;
    }
    if value.is_null() && !["sliding_window", "quantization_config"].contains(&last) {
        inner.as_object_mut().unwrap().remove(last);
    } else {
        inner[last] = value.clone();
    }
}

fn widened(view: &TensorView) -> Vec<f32> {
    match view.dtype() {
        Dtype::F32 => view.data().as_chunks::<4>().0.iter().map(|b| f32::from_le_bytes(*b)).collect(),
        Dtype::BF16 => {
            let wide = |b: &[u8; 2]| f32::from_bits(u32::from(u16::from_le_bytes(*b)) << 16);
            view.data().as_chunks::<2>().0.iter().map(wide).collect()
        }
        other => panic!("{other:?}"),
    }
}

/// Writes a variant as `make.py` does.
fn make(variant: &Value, dir: &Path) {
    let base = common::fixture("checkpoints").join(variant["base"].as_str().unwrap());
    for entry in std::fs::read_dir(&base).unwrap().flatten() {
        let name = entry.file_name().into_string().unwrap();
        let side = name.ends_with(".json") || name.ends_with(".jinja");
        if side && !name.starts_with("config") && !name.starts_with("expected") {
            std::fs::copy(entry.path(), dir.join(name)).unwrap();
        }
    }
    let mut config: Value = serde_json::from_slice(&std::fs::read(base.join("config.json")).unwrap()).unwrap();
    for (key, value) in variant["config"].as_object().unwrap() {
        set(&mut config, key, value);
    }
    let raw = variant["raw"].as_object().unwrap();
    let text = raw.iter().fold(config.to_string(), |text, (old, new)| text.replace(old, new.as_str().unwrap()));
    std::fs::write(dir.join("config.json"), text).unwrap();
    let bytes = std::fs::read(base.join("model.safetensors")).unwrap();
    let mut tensors: BTreeMap<String, (Vec<usize>, Vec<f32>)> = SafeTensors::deserialize(&bytes)
        .unwrap()
        .iter()
        .map(|(name, view)| (name.to_owned(), (view.shape().to_vec(), widened(&view))))
        .collect();
    for (name, source) in variant["copy"].as_object().unwrap() {
        let mut copied = tensors[source[0].as_str().unwrap()].clone();
        let factor = source[1].as_f64().unwrap() as f32;
        copied.1.iter_mut().for_each(|x| *x *= factor);
        tensors.insert(name.clone(), copied);
    }
    for name in variant["drop"].as_array().unwrap() {
        tensors.remove(name.as_str().unwrap()).unwrap();
    }
    for (name, shape) in variant["add"].as_object().unwrap() {
        let shape: Vec<usize> = serde_json::from_value(shape.clone()).unwrap();
        let n = shape.iter().product();
        tensors.insert(name.clone(), (shape, vec![0.0; n]));
    }
    let bytes: BTreeMap<&String, Vec<u8>> =
        tensors.iter().map(|(n, (_, v))| (n, v.iter().flat_map(|x| x.to_le_bytes()).collect())).collect();
    let views =
        tensors.iter().map(|(n, (s, _))| (n.as_str(), TensorView::new(Dtype::F32, s.clone(), &bytes[n]).unwrap()));
    serialize_to_file(views, None, &dir.join("model.safetensors")).unwrap();
}

/// Logits of the last position of `ids`.
fn logits(checkpoint: &Checkpoint, ids: &[u32]) -> Vec<f32> {
    let n = ids.len() as i32;
    let axis: Vec<i32> = (0..n).collect();
    let prompt = EncodedPrompt {
        ids: ids.to_vec(),
        positions: [axis.clone(), axis.clone(), axis],
        next_position: n,
        images: Vec::new(),
    };
    let engine = CpuEngine::new(&checkpoint.config, checkpoint.layout.clone(), 1).unwrap();
    let all = engine.logits(&checkpoint.load_weights().unwrap().into(), &prompt).unwrap();
    all[all.len() - checkpoint.config.text.vocab_size..].to_vec()
}

#[test]
fn variants_of_a_checkpoint_have_the_logits_of_transformers() {
    let expected = std::fs::read(common::fixture("checkpoints/expected.json")).unwrap();
    let variants: Vec<Value> = serde_json::from_slice(&expected).unwrap();
    let mut worst = 0f32;
    for variant in &variants {
        let name = variant["name"].as_str().unwrap();
        let dir = tempfile::tempdir().unwrap();
        make(variant, dir.path());
        let checkpoint = Checkpoint::open(dir.path()).unwrap_or_else(|e| panic!("{name}: {e}"));
        let ids: Vec<u32> = serde_json::from_value(variant["ids"].clone()).unwrap();
        let expected_logits: Vec<f32> = serde_json::from_value(variant["logits"].clone()).unwrap();
        let ours = logits(&checkpoint, &ids);
        assert_eq!(ours.len(), expected_logits.len(), "{name}");
        let differ = ours.iter().zip(&expected_logits).map(|(a, b)| (a - b).abs()).max_by(f32::total_cmp).unwrap();
        assert!(differ < TOLERANCE, "{name}: {differ}");
        worst = worst.max(differ);
        // What is exported is the same model, whoever opens it.
        let out = dir.path().join("out");
        checkpoint.save(&out, &checkpoint.load_weights().unwrap(), quorum_model::SaveDtype::F32).unwrap();
        let again = Checkpoint::open(&out).unwrap();
        assert_eq!(again.config, checkpoint.config, "{name}");
        assert!(logits(&again, &ids) == ours, "{name}: an export has other logits");
        let remote = Checkpoint::from_files(checkpoint.side_files()).unwrap();
        assert_eq!(remote.layout, checkpoint.layout, "{name}: a worker would have another layout");
    }
    assert_eq!(variants.len(), 25);
    println!("{} variants, largest difference {worst:e}", variants.len());
}

#[test]
fn two_different_matrices_are_both_kept_and_said() {
    let expected = std::fs::read(common::fixture("checkpoints/expected.json")).unwrap();
    let variants: Vec<Value> = serde_json::from_slice(&expected).unwrap();
    let head_status = |name: &str| {
        let variant = variants.iter().find(|v| v["name"] == name).unwrap();
        let dir = tempfile::tempdir().unwrap();
        make(variant, dir.path());
        let checkpoint = Checkpoint::open(dir.path()).unwrap();
        (!checkpoint.config.tie_word_embeddings, checkpoint.notes().iter().any(|n| n.contains("both are kept")))
    };
    assert_eq!(head_status("tied, two different matrices"), (true, true));
    assert_eq!(head_status("tied vision-language model, two different matrices"), (true, true));
    assert_eq!(head_status("tied, both stored and equal"), (false, false));
    assert_eq!(head_status("tied, only lm_head stored"), (false, false));
}
