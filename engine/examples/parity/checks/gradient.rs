//! The gradient of the summed log-probs of each case's `completion`, element by element.

use super::{Fixture, Report, Result, ids, max_diff};
use quorum_engine::{AdamW, CpuTrainer, Pack, PackScores, PolicyDist};

pub fn check(f: &Fixture, report: &mut Report) -> Result<()> {
    let completions: Vec<Vec<u32>> = f.cases().iter().map(|case| ids(&case["completion"])).collect();
    if completions.iter().all(Vec::is_empty) {
        return Ok(());
    }
    let packs: Vec<Pack> =
        f.prompts.iter().zip(&completions).map(|(prompt, c)| Pack { prompt, completions: vec![c] }).collect();
    let ones = |_, scores: &PackScores| scores.logprobs.iter().map(|row| vec![1.0; row.len()]).collect();
    let mut trainer = CpuTrainer::new(f.engine.clone(), 2, AdamW::default());
    trainer.accumulate(&f.weights, &packs, &PolicyDist::unmasked(), &ones)?;
    let gradient = trainer.gradient();
    for entry in f.checkpoint.layout.entries() {
        let name = format!("gradient.{}", entry.name);
        // Where the hub's name is not the Python model's.
        let in_python = format!("gradient.model.{}", entry.name.replace("language_model.model.", "language_model."));
        let (_, want) = f
            .tensors
            .f32(&name)
            .or_else(|| f.tensors.f32(&in_python))
            .ok_or_else(|| format!("expected.safetensors has no {name}"))?;
        // The floor is for the bias of keys without rope, whose gradient is zero but for rounding.
        let scale = want.iter().fold(1e-2f32, |largest, x| largest.max(x.abs()));
        report.check(&name, max_diff(&gradient[entry.range.clone()], &want) / f64::from(scale), 1e-3);
    }
    Ok(())
}
