//! How much of what a run learned is left after its weights are rounded to 16 bits.

use crate::checkpoint::Checkpoint;
use crate::error::ModelError;
use half::{bf16, f16};

/// A number format of 16 bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Half {
    Bf16,
    F16,
}

/// The share of the update from `base` to `trained` that survives, from 0 to 1; 1 if nothing changed. Each weight
/// counts with the square of its change, and with the part of that change that its rounded value makes. The base is
/// read piece by piece.
///
/// # Errors
/// As for [`Checkpoint::stored`].
pub fn measure_retained(base: &Checkpoint, trained: &[f32], format: Half) -> Result<f64, ModelError> {
    let stored = base.stored()?;
    let rounded = |x: f32| match format {
        Half::Bf16 => bf16::from_f32(x).to_f32(),
        Half::F16 => f16::from_f32(x).to_f32(),
    };
    let mut retained = 0.0;
    let mut total = 0.0;
    let mut before = Vec::new();
    for entry in base.layout.entries() {
        let mut after = trained.get(entry.range.clone()).unwrap_or_default().iter();
        stored.pieces(entry, |piece| {
            before.resize(piece.len(), 0.0);
            piece.read(0, &mut before);
            for (&old, &new) in before.iter().zip(&mut after) {
                let change = f64::from(new - old);
                retained += (f64::from(rounded(new) - rounded(old)) * change).min(change * change);
                total += change * change;
            }
        });
    }
    Ok(if total > 0.0 { retained / total } else { 1.0 })
}
