//! One token of one head of Gated DeltaNet. Prefill, decoding and training all go token by token through these, so they
//! get the same bits.
//!
//! A state has a row of `key_dim` for each element of the value. Its rows do not depend on each other.

use super::exp::sigmoid;
use super::isa::simd;
use super::norm::dot;

/// Under the root of the L2 norms of q and k.
const EPS: f32 = 1e-6;

/// What the delta rule reads of a token, for the rows of the state that `v` covers.
#[derive(Clone, Copy)]
pub struct Token<'a> {
    pub q: &'a [f32],
    pub k: &'a [f32],
    pub v: &'a [f32],
    pub beta: f32,
    pub decay: f32,
}

simd! {
    /// out += a · b, element by element.
    pub fn add_products(a: &[f32], b: &[f32], out: &mut [f32]) {
        for ((out, a), b) in out.iter_mut().zip(a).zip(b) {
            *out = a.mul_add(*b, *out);
        }
    }
}

/// The lengths that q and k are normalised to.
#[inline(always)]
fn lengths(key_dim: usize) -> [f32; 2] {
    [1.0 / (key_dim as f32).sqrt(), 1.0]
}

simd! {
    /// q|k|v from their convolution: SiLU, then q and k normalised. Returns the factors of the two.
    pub fn activate(convolved: &[f32], key_dim: usize, out: &mut [f32]) -> [f32; 2] {
        for (out, &x) in out.iter_mut().zip(convolved) {
            *out = x * sigmoid(x);
        }
        let mut factors = lengths(key_dim);
        for (x, factor) in out.chunks_exact_mut(key_dim).zip(&mut factors) {
            *factor /= (dot(x, x) + EPS).sqrt();
            for x in x {
                *x *= *factor;
            }
        }
        factors
    }
}

simd! {
    /// Turns `d` from the gradient of [`activate`]'s output into that of its input.
    pub fn activate_backward(convolved: &[f32], key_dim: usize, out: &[f32], factors: [f32; 2], d: &mut [f32]) {
        for (i, length) in lengths(key_dim).into_iter().enumerate() {
            let x = &out[i * key_dim..][..key_dim];
            let d = &mut d[i * key_dim..][..key_dim];
            let along = dot(x, d) / (length * length);
            for (d, x) in d.iter_mut().zip(x) {
                *d = factors[i] * (*d - x * along);
            }
        }
        for (d, &x) in d.iter_mut().zip(convolved) {
            let s = sigmoid(x);
            *d *= s + x * s * (1.0 - s);
        }
    }
}

simd! {
    /// S ← decay · S, then S ← S + β (v − S k) kᵀ; out ← S q.
    pub fn advance(t: Token<'_>, state: &mut [f32], out: &mut [f32]) {
        // Three loops, so that no row waits for its own sum.
        let n = t.k.len();
        for ((s, v), out) in state.chunks_exact(n).zip(t.v).zip(&mut *out) {
            *out = t.beta * (v - t.decay * dot(s, t.k));
        }
        for (s, &update) in state.chunks_exact_mut(n).zip(&*out) {
            for (s, k) in s.iter_mut().zip(t.k) {
                *s = update.mul_add(*k, t.decay * *s);
            }
        }
        for (s, out) in state.chunks_exact(n).zip(out) {
            *out = dot(s, t.q);
        }
    }
}

simd! {
    /// Takes `d_state` back through [`advance`] from the state `before` it.
    /// Adds the gradient of q|k, writes that of v, and returns those of β and the decay.
    pub fn retreat(t: Token<'_>, before: &[f32], d_out: &[f32], d_state: &mut [f32], d_qk: &mut [f32], dv: &mut [f32]) -> [f32; 2] {
        let n = t.k.len();
        let (dq, dk) = d_qk[..2 * n].split_at_mut(n);
        let q = &t.q[..n];
        let k = t.k;
        let mut d_beta = 0.0;
        let mut d_decay = 0.0;
        for (j, (s, ds)) in before.chunks_exact(n).zip(d_state.chunks_exact_mut(n)).enumerate() {
            let d_out = d_out[j];
            for (ds, q) in ds.iter_mut().zip(q) {
                *ds = d_out.mul_add(*q, *ds);
            }
            let recalled = dot(s, k);
            let d_update = dot(ds, k);
            let d_retained = dot(ds, s);
            let error = t.v[j] - t.decay * recalled;
            dv[j] = t.beta * d_update;
            d_beta += d_update * error;
            d_decay += d_retained - dv[j] * recalled;
            let update = t.beta * error;
            let d_recalled = -t.decay * dv[j];
            for ((((dq, dk), ds), &s), &k) in dq.iter_mut().zip(&mut *dk).zip(ds).zip(s).zip(k) {
                *dq = d_out.mul_add(update.mul_add(k, t.decay * s), *dq);
                *dk = update.mul_add(*ds, d_recalled.mul_add(s, *dk));
                *ds = d_recalled.mul_add(k, t.decay * *ds);
            }
        }
        [d_beta, d_decay]
    }
}
