use super::*;
use crate::kernels::attention::Heads;
use crate::kernels::micro::int8::kernels;
use crate::kernels::packs::{self, AttentionScratch, Geometry};
use crate::kernels::threads::with_threads;
use crate::plan::vision_rows::run;

fn noise(n: usize, seed: u64) -> Vec<f32> {
    let states = std::iter::successors(Some(seed), |z| Some(z.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(7)));
    states.skip(2).take(n).map(|z| (z >> 40) as f32 / 8_388_608.0 - 1.0).collect()
}

fn columns(w: &[f32], k: usize, basis: Basis) -> Columns {
    let mut columns = Columns::new(w.len() / k, k);
    w.chunks(k).enumerate().for_each(|(j, column)| columns.set(j, column, basis));
    columns
}

fn bits(x: &[f32]) -> Vec<u32> {
    x.iter().map(|x| x.to_bits()).collect()
}

fn relative_error(got: &[f32], want: &[f32]) -> f32 {
    assert_eq!(got.len(), want.len());
    let squares = got.iter().zip(want).map(|(got, want)| (got - want).powi(2));
    (squares.sum::<f32>() / want.iter().map(|x| x * x).sum::<f32>()).sqrt()
}

/// Each of these vectors meets itself and its negative, which takes sums to their limits.
fn extreme_vectors(k: usize) -> Vec<f32> {
    let mut all = Vec::new();
    for (every, size) in [1, 2, 4, 16, 64].into_iter().zip([1.0, 1e-24, 3e12, 1e-14, 0.3]) {
        for run in [1, 2, 4] {
            let values = (0..k).map(|i| if i / run % every == 0 { size } else { 0.0 });
            all.extend(values.clone().chain(values.map(|x| -x)));
        }
    }
    all.into_iter().chain(noise(11 * k, 1)).collect()
}

/// Panics unless `kernel` gives the bits of the portable one, whose sums cannot overflow.
pub fn assert_exact(name: &str, kernel: Int8Kernel) {
    let (_, portable) = kernels().last().unwrap();
    for (k, basis) in [7, 64, 200].into_iter().flat_map(|k| [(k, Basis::Plain), (k, Basis::Hadamard)]) {
        let x = extreme_vectors(k);
        let mut a = QuantisedRows::default();
        let n = x.len() / k;
        let b = columns(&x, k, basis);
        a.reset(n, k);
        x.chunks(k).enumerate().for_each(|(i, row)| a.set(i, row, 1.0, basis));
        for init in [Init::Zero, Init::Keep, Init::Bias(&noise(n, 2))] {
            let [got, want] = [kernel, portable].map(|kernel| {
                let mut c = noise(n * (n + 1), 3);
                product_by(kernel, &a, &b, &mut c, n + 1, init);
                bits(&c)
            });
            assert!(got == want, "{name}, k = {k}, {basis:?}");
        }
    }
    println!("{name} is exact");
}

#[test]
fn every_kernel_sums_exactly() {
    kernels().for_each(|(name, kernel)| assert_exact(name, kernel));
}

#[test]
fn a_linear_layer_is_close_despite_outliers_and_its_rows_do_not_depend_on_each_other() {
    let m = 250;
    let k = 700;
    let n = 130;
    let mut x = noise(m * k, 4);
    let mut w = noise(n * k, 5);
    let bias = noise(n, 6);
    // An input channel that is large, with weights that are small in return.
    x.iter_mut().step_by(k).for_each(|x| *x *= 40.0);
    w.iter_mut().step_by(k).for_each(|w| *w /= 40.0);
    let dot = |x: &[f32], w: &[f32]| x.iter().zip(w).map(|(x, w)| x * w).sum::<f32>();
    let want = Vec::from_iter(x.chunks(k).flat_map(|x| w.chunks(k).zip(&bias).map(|(w, b)| dot(x, w) + b)));
    let weights = columns(&w, k, Basis::Hadamard);
    let apply = |x: &[f32]| {
        let mut y = vec![f32::NAN; x.len() / k * n];
        linear(x.len() / k, k, x, &weights, &mut y, n, Init::Bias(&bias));
        y
    };
    let got = apply(&x);
    assert!(relative_error(&got, &want) < 0.03, "{}", relative_error(&got, &want));
    assert!(bits(&got) == bits(&Vec::from_iter(x.chunks(k).flat_map(apply))));
    assert!(bits(&got) == bits(&with_threads(3, || apply(&x))));
}

#[test]
fn a_linear_layer_leaves_the_gaps_between_its_rows_alone() {
    let k = 700;
    let n = 130;
    let ld = n + 5;
    let weights = columns(&noise(n * k, 5), k, Basis::Hadamard);
    for (m, threads) in [(1, 1), (253, 1), (253, 3)] {
        let x = noise(m * k, 4);
        let mut dense = vec![7.0; m * n];
        linear(m, k, &x, &weights, &mut dense, n, Init::Keep);
        let want = Vec::from_iter(dense.chunks(n)).join(&[7.0; 5][..]);

        let mut got = vec![7.0; (m - 1) * ld + n];
        with_threads(threads, || linear(m, k, &x, &weights, &mut got, ld, Init::Keep));
        assert!(bits(&got) == bits(&want), "{m} rows on {threads} threads");
    }
}

#[test]
fn a_value_that_is_not_finite_shows_in_the_result() {
    for (bad, at) in [f32::NAN, f32::INFINITY].into_iter().flat_map(|bad| [0, 2, 69].map(|at| (bad, at))) {
        let sound = noise(70, 7);
        let mut broken = noise(70, 7);
        let mut a = QuantisedRows::default();
        broken[at] = bad;
        for (x, w) in [(&sound, &broken), (&broken, &sound)] {
            let mut y = [0.0];
            a.reset(1, 70);
            a.set(0, x, 1.0, Basis::Plain);
            product(&a, &columns(w, 70, Basis::Plain), &mut y, 1, Init::Zero);
            assert!(y[0].is_nan(), "{bad} at {at}");
        }
    }
}

#[test]
fn attention_is_close_when_keys_and_values_have_a_large_mean() {
    let heads = Heads { heads: 4, kv_heads: 2, hd: 72 };
    let packs = [run(0, 1), run(1, 150), run(150, 170)];
    let n = 170;
    let geometry = Geometry { heads, causal: false };
    let mean = noise(8 * 72, 8);
    let mut qkv = noise(n * geometry.ld(), 9);
    for row in qkv.chunks_mut(geometry.ld()) {
        row.iter_mut().zip(&mean).skip(4 * 72).for_each(|(x, mean)| *x += 30.0 * mean);
    }
    let [mut got, mut want] = [(); 2].map(|()| vec![f32::NAN; n * 4 * 72]);
    attend_packs(heads, &packs, &qkv, &mut got);
    packs::attend_packs(&geometry, &packs, n, &qkv, &mut want, None, false, &mut AttentionScratch::default());
    for out in [&mut got, &mut want] {
        out.iter_mut().enumerate().for_each(|(i, x)| *x -= 30.0 * mean[(6 + i / 144 % 2) * 72 + i % 72]);
    }
    assert!(relative_error(&got, &want) < 0.05, "{}", relative_error(&got, &want));
}
