//! Light image augmentations, so that a group can vote across them.
//! The same (image, index, config, seed) gives the same pixels on every machine, so libm is never called.

use image::RgbImage;
use quorum_core::config::AugmentationSection;
use quorum_core::seed::Stream;
use serde::{Deserialize, Serialize};

/// An image that must stay whole has half its size after this shift.
const LARGEST_WHOLE_SHIFT: f32 = 0.25;
/// The largest ratio of its sides at which it is turned by the whole angle.
const LONGEST_TURNED: f64 = 3.0;

/// The strength of augmentations other than 0. Each value is a maximum: the amount is drawn uniformly in ±value.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AugmentationConfig {
    /// Augmentations per image, including the original: 1 means the original only.
    pub count: u32,
    /// Shift, as a share of the side.
    pub shift: f32,
    /// Rotation around the centre, degrees, at most 180.
    pub rotate_degrees: f32,
    /// Relative change of scale, below 0.9.
    pub scale: f32,
    /// Relative change of contrast around mid-grey, and of brightness by half as much, below 1.
    pub contrast: f32,
    /// Grey levels added to each sample, as a share of 255.
    pub noise: f32,
    /// Whether the edges may be cut off. Otherwise the image shrinks until all of it fits.
    pub crop: bool,
}

impl Default for AugmentationConfig {
    fn default() -> Self {
        Self { count: 1, shift: 0.04, rotate_degrees: 8.0, scale: 0.08, contrast: 0.1, noise: 0.0, crop: true }
    }
}

impl From<&AugmentationSection> for AugmentationConfig {
    fn from(section: &AugmentationSection) -> Self {
        Self {
            count: section.count,
            shift: section.shift,
            rotate_degrees: section.rotate,
            scale: section.scale,
            contrast: section.contrast,
            noise: 0.0,
            crop: section.crop,
        }
    }
}

/// The seed of all augmentations of one prompt, derived from `run.seed` and the prompt's row.
pub fn seed_of(run_seed: u64, row: u64) -> u64 {
    Stream::named("view seed", &[run_seed, row]).bits(0)
}

/// Returns an augmented `image` of the same size. Augmentation 0 is the original. The others apply an affine transform
/// (bilinear), then contrast, brightness and noise.
pub fn apply(image: &RgbImage, augmentation: u32, config: &AugmentationConfig, seed: u64) -> RgbImage {
    if augmentation == 0 {
        return image.clone();
    }
    let mut stream = Stream::named("view", &[seed, u64::from(augmentation)]);
    let affine = Affine::draw(&mut stream, config, image.width(), image.height());
    let amount = f64::from(config.contrast.clamp(0.0, 0.99));
    let gain = 1.0 + around(&mut stream, 4, amount);
    let lift = 255.0 * around(&mut stream, 5, amount / 2.0);
    let noise = 255.0 * f64::from(config.noise.max(0.0));
    // Repeating the edges would draw strokes from any letter that touches them.
    let margin = (!config.crop).then(|| average_edges(image));
    let sampler = Sampler::new(image);
    let width = image.width() as usize;
    let mut out = RgbImage::new(image.width(), image.height());
    let mut row = vec![[0.0; 3]; width];
    for (y, bytes) in out.chunks_exact_mut((3 * width).max(1)).enumerate() {
        for (x, pixel) in row.iter_mut().enumerate() {
            let (sx, sy) = affine.source(f64::from(x as u32), f64::from(y as u32));
            *pixel = match margin {
                Some(colour) if !sampler.contains(sx, sy) => colour,
                _ => sampler.interpolate(sx, sy),
            };
        }
        for (index, (byte, value)) in bytes.iter_mut().zip(row.as_flattened()).enumerate() {
            let mut value = (value - 127.5) * gain + 127.5 + lift;
            if noise > 0.0 {
                value += around(&mut stream, (64 + y * 3 * width + index) as u64, noise);
            }
            *byte = round_to_byte(value);
        }
    }
    out
}

/// The nearest byte, with halves rounded up. `f64::round` is a call to libm on most x86-64 builds.
#[inline(always)]
fn round_to_byte(value: f64) -> u8 {
    let whole = value as u8;
    whole.saturating_add(u8::from(value - f64::from(whole) >= 0.5))
}

/// The mean colour of the outermost pixels.
fn average_edges(image: &RgbImage) -> [f64; 3] {
    let (width, height) = image.dimensions();
    let rows = (0..width).flat_map(|x| [(x, 0), (x, height.saturating_sub(1))]);
    let columns = (0..height).flat_map(|y| [(0, y), (width.saturating_sub(1), y)]);
    let edges = Vec::from_iter(rows.chain(columns).filter_map(|(x, y)| image.get_pixel_checked(x, y)));
    [0, 1, 2].map(|channel| edges.iter().map(|pixel| f64::from(pixel[channel])).sum::<f64>() / edges.len() as f64)
}

/// Uniform in ±limit, at `counter`.
fn around(stream: &mut Stream, counter: u64, limit: f64) -> f64 {
    (2.0 * stream.uniform(counter) - 1.0) * limit
}

/// Maps a target pixel to where it comes from.
struct Affine {
    centre: [f64; 2],
    shift: [f64; 2],
    /// Inverse scale times cosine and sine.
    cos: f64,
    sin: f64,
}

impl Affine {
    fn draw(stream: &mut Stream, config: &AugmentationConfig, width: u32, height: u32) -> Self {
        let width = f64::from(width);
        let height = f64::from(height);
        let shift = f64::from(config.shift.clamp(0.0, if config.crop { 1.0 } else { LARGEST_WHOLE_SHIFT }));
        let shift = [around(stream, 0, shift) * width, around(stream, 1, shift) * height];
        let mut angle = around(stream, 2, f64::from(config.rotate_degrees.clamp(0.0, 180.0))).to_radians();
        if !config.crop {
            // A line of text or a till roll would have to shrink a great deal, so it turns less.
            angle *= (LONGEST_TURNED * width.min(height) / width.max(height)).min(1.0);
        }
        let zoom = around(stream, 3, f64::from(config.scale.clamp(0.0, 0.9)));
        let (sin, cos) = sin_cos(angle);
        let fits_width = (width - 2.0 * shift[0].abs()) / (width * cos.abs() + height * sin.abs());
        let fits_height = (height - 2.0 * shift[1].abs()) / (width * sin.abs() + height * cos.abs());
        let scale = if config.crop { 1.0 + zoom } else { fits_width.min(fits_height).min(1.0 - zoom.abs()) };
        Self { centre: [(width - 1.0) / 2.0, (height - 1.0) / 2.0], shift, cos: cos / scale, sin: sin / scale }
    }

    #[inline(always)]
    fn source(&self, x: f64, y: f64) -> (f64, f64) {
        let dx = x - self.centre[0] - self.shift[0];
        let dy = y - self.centre[1] - self.shift[1];
        (self.centre[0] + self.cos * dx + self.sin * dy, self.centre[1] - self.sin * dx + self.cos * dy)
    }
}

/// Sine and cosine of |x| ≤ π by their series (error < 1e-8): libm's last bit differs between systems, this does not.
fn sin_cos(x: f64) -> (f64, f64) {
    let square = x * x;
    let series = |first: f64, start: u32| {
        let mut term = first;
        let mut sum = first;
        for k in 0..9 {
            let n = f64::from(start + 2 * k);
            term *= -square / (n * (n + 1.0));
            sum += term;
        }
        sum
    };
    (series(x, 2), series(1.0, 1))
}

/// Reads an image between its pixels.
struct Sampler<'a> {
    pixels: &'a [[u8; 3]],
    width: usize,
    /// The position of the last pixel.
    last_x: f64,
    last_y: f64,
}

impl<'a> Sampler<'a> {
    fn new(image: &'a RgbImage) -> Self {
        Self {
            pixels: image.as_raw().as_chunks().0,
            width: image.width() as usize,
            last_x: f64::from(image.width()) - 1.0,
            last_y: f64::from(image.height()) - 1.0,
        }
    }

    #[inline(always)]
    fn contains(&self, x: f64, y: f64) -> bool {
        x >= -0.5 && x <= self.last_x + 0.5 && y >= -0.5 && y <= self.last_y + 0.5
    }

    /// RGB at a fractional position, bilinear. Outside the image, uses the nearest edge pixel.
    #[inline(always)]
    fn interpolate(&self, x: f64, y: f64) -> [f64; 3] {
        let (left, fx) = split_position(x, self.last_x);
        let (top, fy) = split_position(y, self.last_y);
        // A neighbour without weight may lie outside the image.
        let to_right = usize::from(fx > 0.0);
        let to_below = if fy > 0.0 { self.width } else { 0 };
        let at = top * self.width + left;

        let mut sum = [0.0; 3];
        let mut add = |at: usize, weight: f64| {
            let [red, green, blue] = self.pixels[at];
            sum[0] += f64::from(red) * weight;
            sum[1] += f64::from(green) * weight;
            sum[2] += f64::from(blue) * weight;
        };
        add(at, (1.0 - fx) * (1.0 - fy));
        add(at + to_right, fx * (1.0 - fy));
        add(at + to_below, (1.0 - fx) * fy);
        add(at + to_below + to_right, fx * fy);
        sum
    }
}

/// The whole and the fractional part of the nearest position between 0 and `last`.
#[inline(always)]
fn split_position(position: f64, last: f64) -> (usize, f64) {
    let position = if position > 0.0 { position } else { 0.0 };
    let position = if position < last { position } else { last };
    let whole = position as u32;
    (whole as usize, position - f64::from(whole))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn picture() -> RgbImage {
        RgbImage::from_fn(40, 24, |x, y| image::Rgb([(x * 6) as u8, (y * 10) as u8, ((x + y) * 3) as u8]))
    }

    fn still() -> AugmentationConfig {
        AugmentationConfig {
            count: 2,
            shift: 0.0,
            rotate_degrees: 0.0,
            scale: 0.0,
            contrast: 0.0,
            noise: 0.0,
            crop: true,
        }
    }

    #[test]
    fn view_zero_and_a_view_that_changes_nothing_are_the_image() {
        assert_eq!(apply(&picture(), 0, &AugmentationConfig::default(), 9), picture());
        assert_eq!(apply(&picture(), 3, &still(), 9), picture());
    }

    #[test]
    fn a_view_depends_on_its_number_and_seed_alone() {
        let config = AugmentationConfig { count: 4, noise: 0.02, ..AugmentationConfig::default() };
        let first = apply(&picture(), 1, &config, seed_of(1, 5));
        assert_eq!(first, apply(&picture(), 1, &config, seed_of(1, 5)));
        assert_ne!(first, picture());
        assert_ne!(first, apply(&picture(), 2, &config, seed_of(1, 5)));
        assert_ne!(first, apply(&picture(), 1, &config, seed_of(1, 6)));
        assert_ne!(first, apply(&picture(), 1, &config, seed_of(2, 5)));
        assert_eq!(first.dimensions(), (40, 24));
    }

    #[test]
    fn views_are_the_same_on_every_machine() {
        let config = AugmentationConfig { count: 4, noise: 0.02, ..AugmentationConfig::default() };
        let bytes = apply(&picture(), 1, &config, 77).into_raw();
        assert_eq!(&blake3::hash(&bytes).to_hex()[..16], "1b50571f70b721b4");
    }

    #[test]
    fn bytes_are_rounded_as_by_the_standard_library() {
        let halves = (-4..520).map(|half| f64::from(half) / 2.0);
        for value in halves.flat_map(|half| [half.next_down(), half, half.next_up()]) {
            assert_eq!(round_to_byte(value), value.round().clamp(0.0, 255.0) as u8, "{value}");
        }
    }

    #[test]
    fn sine_and_cosine_are_right() {
        for i in -45..=45 {
            let x = f64::from(i).to_radians();
            let (sin, cos) = sin_cos(x);
            assert!((sin - x.sin()).abs() < 1e-15, "{i}");
            assert!((cos - x.cos()).abs() < 1e-15, "{i}");
        }
    }

    #[test]
    fn images_are_turned_as_far_as_the_configuration_allows() {
        let config = AugmentationConfig { rotate_degrees: 180.0, ..still() };
        for seed in 0..32 {
            let stream = || Stream::named("view", &[seed]);
            let affine = Affine::draw(&mut stream(), &config, 8, 8);
            let angle = around(&mut stream(), 2, 180.0);
            assert!((affine.sin.atan2(affine.cos).to_degrees() - angle).abs() < 1e-6, "{angle}");
        }
    }

    #[test]
    fn shifting_moves_and_edges_repeat() {
        let affine = Affine { centre: [19.5, 11.5], shift: [3.0, 0.0], cos: 1.0, sin: 0.0 };
        let (x, y) = affine.source(10.0, 5.0);
        assert_eq!((x, y), (7.0, 5.0));
        assert_eq!(Sampler::new(&picture()).interpolate(-5.0, 30.0), Sampler::new(&picture()).interpolate(0.0, 23.0));
        assert_eq!(Sampler::new(&picture()).interpolate(1.5, 0.0)[0], 9.0);
    }

    #[test]
    fn any_setting_is_survived() {
        let wild = AugmentationConfig {
            crop: true,
            count: 2,
            shift: f32::MAX,
            rotate_degrees: 1e9,
            scale: 5.0,
            contrast: f32::INFINITY,
            noise: 9.0,
        };
        let one = RgbImage::from_pixel(1, 1, image::Rgb([3, 4, 5]));
        assert_eq!(apply(&one, 1, &wild, 1).dimensions(), (1, 1));
        assert_eq!(apply(&picture(), 1, &wild, 1).dimensions(), (40, 24));
    }
}
