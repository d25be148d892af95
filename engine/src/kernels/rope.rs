//! Rotary positions on q and k in place, half-split form, from tables of cos and sin.

use super::isa::simd;

/// Pairs that are rotated at once.
const FEW: usize = 8;

/// Rotates the first N pairs, and multiplies them by `f`.
#[inline(always)]
fn turn<const N: usize>(a: &mut [f32], b: &mut [f32], cos: &[f32], sin: &[f32], sign: f32, f: f32) {
    let a = &mut a[..N];
    let b = &mut b[..N];
    let cos = &cos[..N];
    let sin = &sin[..N];
    for i in 0..N {
        let x = a[i];
        let y = b[i];
        let s = sign * sin[i];
        a[i] = (x * cos[i] - y * s) * f;
        b[i] = (y * cos[i] + x * s) * f;
    }
}

simd! {
    /// Rotates `heads` heads of `hd` at the start of each row of `x` (rows `ld` apart), the first `scaled` heads times
    /// `scale`. `sign` −1 rotates back (the gradient). cos and sin: \[rows, pairs\]; what a head has beyond those pairs
    /// is only scaled.
    pub fn rotate(x: &mut [f32], ld: usize, heads: usize, hd: usize, cos: &[f32], sin: &[f32], sign: f32, scaled: usize, scale: f32) {
        let Some(half) = cos.len().checked_div(x.len() / ld) else { return };
        for ((row, cos), sin) in x.chunks_exact_mut(ld).zip(cos.chunks_exact(half)).zip(sin.chunks_exact(half)) {
            for (h, head) in row[..heads * hd].chunks_exact_mut(hd).enumerate() {
                let f = if h < scaled { scale } else { 1.0 };
                head[2 * half..].iter_mut().for_each(|x| *x *= f);
                let (a, b) = head.split_at_mut(half);
                // Left to itself, the compiler takes vectors only for more elements than half a head has.
                let whole = half / FEW * FEW;
                for i in (0..whole).step_by(FEW) {
                    turn::<FEW>(&mut a[i..], &mut b[i..], &cos[i..], &sin[i..], sign, f);
                }
                for i in whole..half {
                    turn::<1>(&mut a[i..], &mut b[i..], &cos[i..], &sin[i..], sign, f);
                }
            }
        }
    }
}

/// Inverse frequencies 1 / theta^(2i / dim) for i in 0..dim / 2, rounded to f32 as torch does.
pub fn inverse_frequencies(dim: usize, theta: f64) -> Vec<f32> {
    (0..dim / 2).map(|i| (1.0 / theta.powf((2 * i) as f64 / dim as f64)) as f32).collect()
}

/// cos and sin of position × frequency, the angle rounded to f32.
pub fn cos_sin(position: i32, frequency: f32) -> (f32, f32) {
    let angle = f64::from(position as f32 * frequency);
    (angle.cos() as f32, angle.sin() as f32)
}
