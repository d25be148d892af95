//! Checks whether augmentations rotate images that must stay upright.

use crate::prepare::sample::some;
use quorum_core::config::RunConfig;
use quorum_data::{Dataset, Limits, decode};

/// Number of images to decode.
const IMAGES: usize = 16;
/// Grey levels per histogram bin.
const STEP: u8 = 8;
/// Scans are often skewed by as much.
const HARMLESS_DEGREES: f32 = 3.0;

/// Warns if augmentations rotate images that look like text or diagrams.
pub(super) fn turned(c: &RunConfig, train: &Dataset) -> Option<String> {
    let augmentation = &c.view;
    if augmentation.count < 2 || augmentation.rotate <= HARMLESS_DEGREES {
        return None;
    }
    let limits = Limits::from(&c.data);
    let images = some(train, IMAGES).filter_map(|r| decode::decode(&r.images.first()?.load().ok()?, &limits).ok());
    let looks: Vec<bool> = images.map(|image| drawn(image.as_raw())).collect();
    let n = looks.len();
    let drawn = looks.iter().filter(|d| **d).count();
    (2 * drawn > n).then(|| {
        format!(
            "view.count = {} rotates images by up to {}°, and {drawn} of {n} sampled images have the plain background \
             of text and diagrams, which must stay upright: set view.rotate = 0, or view.count = 1 (the default)",
            augmentation.count, augmentation.rotate
        )
    })
}

/// Whether one grey level covers over half the image, as with paper but not photographs.
/// `rgb` has three bytes per pixel.
fn drawn(rgb: &[u8]) -> bool {
    let mut levels = [0_usize; 256 / STEP as usize];
    let grey = |p: &[u8]| (u32::from(p[0]) + 2 * u32::from(p[1]) + u32::from(p[2])) / 4;
    rgb.chunks_exact(3).for_each(|p| levels[grey(p) as usize / usize::from(STEP)] += 1);
    let most = levels.iter().max().copied().unwrap_or(0);
    2 * most > rgb.len() / 3
}

#[cfg(test)]
mod tests {
    use super::drawn;

    #[test]
    fn paper_is_told_from_photographs() {
        let picture = |level: fn(usize) -> u8| (0..3000).map(|i| level(i / 3)).collect::<Vec<u8>>();
        assert!(drawn(&picture(|i| if i % 5 == 0 { 20 } else { 255 })));
        assert!(!drawn(&picture(|i| (i % 250) as u8)));
        assert!(!drawn(&[]));
    }
}
