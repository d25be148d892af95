//! Writes ids, patches and the logits of every position of one prompt:
//! `logits MODEL_DIR OUT.safetensors TEXT [IMAGE…]`. `bench/peers/check_export.py` compares them with transformers'.
//! Meant for short prompts: logits are \[tokens, vocab\].

use quorum_engine::CpuEngine;
use quorum_model::Checkpoint;
use safetensors::tensor::{Dtype, TensorView};
use std::path::Path;

/// Element type, shape and little-endian bytes.
struct Tensor(Dtype, Vec<usize>, Vec<u8>);

fn floats(shape: Vec<usize>, x: &[f32]) -> Tensor {
    Tensor(Dtype::F32, shape, x.iter().flat_map(|v| v.to_le_bytes()).collect())
}

fn integers(shape: Vec<usize>, x: impl Iterator<Item = i32>) -> Tensor {
    Tensor(Dtype::I32, shape, x.flat_map(i32::to_le_bytes).collect())
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [dir, out, text, images @ ..] = args.as_slice() else {
        return Err("usage: logits MODEL_DIR OUT.safetensors TEXT [IMAGE…]".into());
    };
    let checkpoint = Checkpoint::open(Path::new(dir))?;
    let images = images.iter().map(|p| Ok(image::open(p)?.to_rgb8())).collect::<Result<Vec<_>, image::ImageError>>()?;
    let prompt = checkpoint.processor.encode_prompt(text, &images)?;
    let weights = checkpoint.load_weights()?;
    let threads = quorum_core::parallel::count_cores();
    let engine = CpuEngine::new(&checkpoint.config, checkpoint.layout.clone(), threads)?;
    let logits = engine.logits(&weights.into(), &prompt)?;
    let n = prompt.ids.len();
    let mut tensors = vec![
        ("ids", integers(vec![n], prompt.ids.iter().map(|&i| i as i32))),
        ("logits", floats(vec![n, logits.len() / n.max(1)], &logits)),
    ];
    if !prompt.images.is_empty() {
        let patches: Vec<f32> = prompt.images.iter().flat_map(|i| i.patches.to_vec()).collect();
        let rows: usize = prompt.images.iter().map(|i| i.grid.iter().product::<usize>()).sum();
        tensors.push(("patches", floats(vec![rows, patches.len() / rows], &patches)));
        let grid = prompt.images.iter().flat_map(|i| i.grid).map(|g| g as i32);
        tensors.push(("grid", integers(vec![prompt.images.len(), 3], grid)));
    }
    let views = tensors.iter().map(|(name, t)| TensorView::new(t.0, t.1.clone(), &t.2).map(|view| (*name, view)));
    safetensors::serialize_to_file(views.collect::<Result<Vec<_>, _>>()?, None, Path::new(out))?;
    println!("{n} positions, {} images → {out}", prompt.images.len());
    Ok(())
}
