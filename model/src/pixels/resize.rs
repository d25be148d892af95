//! Bilinear, bicubic and Lanczos resize with antialiasing, bit for bit as Pillow does it for 8-bit images: one pass,
//! rounding to u8, the other pass.

#[cfg_attr(not(target_arch = "x86_64"), path = "resize/no_wide.rs")]
mod wide;

use image::RgbImage;
use std::f64::consts::PI;

/// Fraction bits of the fixed-point weights: 32 bits less 8 for the pixel and 2 for overshoot.
const PRECISION_BITS: u32 = 32 - 8 - 2;
/// What sums begin with, so that they are rounded.
const HALF: i32 = 1 << (PRECISION_BITS - 1);
const CHANNELS: usize = 3;

/// Rows of the result that are made together: what they read of the horizontal pass stays in the cache.
const BAND: usize = 16;

/// A kernel, and how many source pixels it reaches at scale 1.
pub(super) type Filter = (fn(f64) -> f64, f64);
pub(super) const BILINEAR: Filter = (|x| (1.0 - x.abs()).max(0.0), 1.0);
pub(super) const BICUBIC: Filter = (cubic, 2.0);
pub(super) const LANCZOS: Filter = (lanczos, 3.0);

/// Resizes to `width` × `height` (both > 0). The horizontal pass comes first, as in Pillow ≤ 12.
pub fn resize_bicubic(image: &RgbImage, width: usize, height: usize) -> RgbImage {
    resize(image, width, height, BICUBIC)
}

/// The same with any filter. As in Pillow 13, the vertical pass comes first where the height shrinks over twice as much
/// as the width.
pub(super) fn resize_with(image: &RgbImage, width: usize, height: usize, filter: Filter) -> RgbImage {
    let in_w = image.width() as usize;
    let in_h = image.height() as usize;
    match in_h.saturating_sub(height) > 2 * in_w.saturating_sub(width) {
        true => resize(&resize(image, in_w, height, filter), width, height, filter),
        false => resize(image, width, height, filter),
    }
}

fn resize(image: &RgbImage, width: usize, height: usize, filter: Filter) -> RgbImage {
    let in_w = image.width() as usize;
    let in_h = image.height() as usize;
    if in_w == 0 || in_h == 0 || width == 0 || height == 0 {
        return RgbImage::new(width as u32, height as u32);
    }
    let out = match (in_w, in_h) == (width, height) {
        true => image.as_raw().clone(),
        false => resized(image.as_raw(), (in_w, in_h), (width, height), filter, wide::Wide::detect()),
    };
    RgbImage::from_raw(width as u32, height as u32, out).unwrap_or_default()
}

/// Both passes, band by band. Along a side that keeps its length the weights are a 1 among zeros.
fn resized(
    source: &[u8],
    from: (usize, usize),
    to: (usize, usize),
    filter: Filter,
    wide: Option<wide::Wide>,
) -> Vec<u8> {
    let across = taps(from.0, to.0, filter);
    let down = taps(from.1, to.1, filter);
    let in_stride = from.0 * CHANNELS;
    let stride = to.0 * CHANNELS;
    let mut narrower = wide.map(|wide| wide.narrower(&across, from.0));
    let mut out = Vec::with_capacity(to.1 * stride);
    // Rows `held` of the horizontal pass.
    let mut narrowed = Vec::new();
    let mut held = 0..0;
    for band in down.chunks(BAND) {
        let needed = band[0].first..band.iter().map(|t| t.first + t.weights.len()).fold(held.end, usize::max);
        narrowed.drain(..(needed.start - held.start) * stride);
        let new = &source[held.end * in_stride..needed.end * in_stride];
        match &mut narrower {
            Some(narrower) => narrower.append(new, &mut narrowed),
            None => horizontal(new, from.0, &across, &mut narrowed),
        }
        held = needed;
        for t in band {
            let rows = &narrowed[(t.first - held.start) * stride..];
            match wide.filter(|_| stride >= wide::COLUMNS) {
                Some(wide) => wide.vertical(rows, stride, &t.weights, &mut out),
                None => vertical(rows, stride, &t.weights, &mut out),
            }
        }
    }
    out
}

/// Weights of one output pixel over source pixels `first..first + weights.len()`.
struct Taps {
    first: usize,
    weights: Vec<i32>,
}

/// Keys' kernel with a = -0.5.
fn cubic(x: f64) -> f64 {
    const A: f64 = -0.5;
    let x = x.abs();
    if x < 1.0 {
        ((A + 2.0) * x - (A + 3.0)) * x * x + 1.0
    } else if x < 2.0 {
        (((x - 5.0) * x + 8.0) * x - 4.0) * A
    } else {
        0.0
    }
}

/// A sinc in a window of three lobes.
fn lanczos(x: f64) -> f64 {
    let sinc = |x: f64| if x == 0.0 { 1.0 } else { (x * PI).sin() / (x * PI) };
    if (-3.0..3.0).contains(&x) { sinc(x) * sinc(x / 3.0) } else { 0.0 }
}

fn taps(from: usize, to: usize, (kernel, support): Filter) -> Vec<Taps> {
    let scale = from as f64 / to as f64;
    let stretch = scale.max(1.0);
    let support = support * stretch;
    let one = f64::from(1u32 << PRECISION_BITS);
    (0..to)
        .map(|i| {
            let center = (i as f64 + 0.5) * scale;
            // `as usize` truncates towards zero and clamps negatives, which is what the reference's casts and checks
            // do.
            let first = (center - support + 0.5) as usize;
            let end = ((center + support + 0.5) as usize).min(from);
            let raw: Vec<f64> = (first..end).map(|x| kernel((x as f64 - center + 0.5) * (1.0 / stretch))).collect();
            let sum: f64 = raw.iter().sum();
            let fixed = |w: &f64| (w / sum * one + if w / sum < 0.0 { -0.5 } else { 0.5 }) as i32;
            Taps { first, weights: raw.iter().map(fixed).collect() }
        })
        .collect()
}

fn to_u8(sum: i32) -> u8 {
    (sum >> PRECISION_BITS).clamp(0, 255) as u8
}

/// Appends for each row of `in_w` pixels one of as many as there are taps.
fn horizontal(source: &[u8], in_w: usize, taps: &[Taps], out: &mut Vec<u8>) {
    for row in source.chunks_exact(in_w * CHANNELS) {
        for t in taps {
            let mut sums = [HALF; CHANNELS];
            for (pixel, &w) in row[t.first * CHANNELS..].chunks_exact(CHANNELS).zip(&t.weights) {
                sums.iter_mut().zip(pixel).for_each(|(s, &p)| *s += i32::from(p) * w);
            }
            out.extend(sums.map(to_u8));
        }
    }
}

/// Appends the weighted sum of the first rows, which have `stride` bytes each.
fn vertical(rows: &[u8], stride: usize, weights: &[i32], out: &mut Vec<u8>) {
    let mut sums = vec![HALF; stride];
    for (row, &w) in rows.chunks_exact(stride).zip(weights) {
        sums.iter_mut().zip(row).for_each(|(s, &p)| *s += i32::from(p) * w);
    }
    out.extend(sums.into_iter().map(to_u8));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As the reference: each pass over the whole image, and none along a side that keeps its length.
    fn whole(source: &[u8], from: (usize, usize), to: (usize, usize), filter: Filter) -> Vec<u8> {
        let mut narrowed = Vec::new();
        let mut out = Vec::new();
        let stride = to.0 * CHANNELS;
        match from.0 == to.0 {
            true => narrowed.extend(source),
            false => horizontal(source, from.0, &taps(from.0, to.0, filter), &mut narrowed),
        }
        if from.1 == to.1 {
            return narrowed;
        }
        taps(from.1, to.1, filter)
            .iter()
            .for_each(|t| vertical(&narrowed[t.first * stride..], stride, &t.weights, &mut out));
        out
    }

    #[test]
    fn bands_and_both_ways_to_sum_give_the_same_bytes() {
        let sizes = [1, 3, 7, 11, 28, 33, 56, 101, 300].into_iter();
        let sides: Vec<(usize, usize)> = sizes.clone().flat_map(|a| sizes.clone().map(move |b| (a, b))).collect();
        // Each change of width and of height twice, beside different changes of the other.
        let mixed = [7, 40].into_iter().flat_map(|turn| sides.iter().zip(sides.iter().cycle().skip(turn)));
        let chosen =
            [(1, 1, 5, 3), (7, 5, 3, 9), (64, 33, 28, 56), (101, 87, 56, 28), (300, 9, 28, 28), (19, 400, 84, 29)];
        for (w, h, to_w, to_h) in mixed.map(|(&(w, to_w), &(h, to_h))| (w, h, to_w, to_h)).chain(chosen) {
            let source: Vec<u8> =
                (0..w * h * CHANNELS).map(|i| ((i * 7919) >> 3) as u8 * u8::from(i % 5 != 0)).collect();
            for filter in [BICUBIC, LANCZOS] {
                let expected = whole(&source, (w, h), (to_w, to_h), filter);
                for wide in [None, wide::Wide::detect()] {
                    assert!(
                        resized(&source, (w, h), (to_w, to_h), filter, wide) == expected,
                        "{w} × {h} to {to_w} × {to_h}"
                    );
                }
            }
        }
    }
}
