//! The views of an image that a run's settings give.

use image::{ImageFormat, Rgb, RgbImage};
use quorum_core::TaskKind;
use quorum_data::scene::Scene;

const CORNERS: [[u8; 3]; 4] = [[255, 0, 0], [0, 255, 0], [0, 0, 255], [0, 0, 0]];

/// A white image with a small square in each corner.
fn draw_view(size: [u32; 2], setting: &str, step: u64, row: u64) -> RgbImage {
    let [width, height] = size;
    let image = RgbImage::from_fn(width, height, |x, y| {
        let is_corner = x.min(width - 1 - x) < 3 && y.min(height - 1 - y) < 3;
        Rgb(if is_corner { CORNERS[usize::from(x < 3) + 2 * usize::from(y < 3)] } else { [255; 3] })
    });
    let mut png = std::io::Cursor::new(Vec::new());
    image.write_to(&mut png, ImageFormat::Png).unwrap();
    let settings = ["model.path=M", "recipe=mm_upt_views", "view.contrast=0", setting].map(str::to_owned);
    let config = quorum_core::config::load(None, &settings).unwrap();
    Scene::new([&png.get_ref()[..]], &config, TaskKind::Train, (1, step, row)).unwrap().augmented(1).remove(0)
}

#[test]
fn without_cropping_every_corner_stays_in_the_view() {
    for size in [[120, 90], [600, 24], [30, 400]] {
        let count_whole = |setting: &str| {
            let views = (0..30).map(|row| draw_view(size, setting, 0, row));
            views.filter(|view| CORNERS.iter().all(|corner| view.pixels().any(|pixel| pixel.0 == *corner))).count()
        };
        assert_eq!(count_whole("view.crop=false"), 30, "{size:?}");
        assert!(count_whole("view.crop=true") < 20, "{size:?}");
    }
}

#[test]
fn fixed_views_differ_between_images_but_not_between_steps() {
    let draw = |setting, step, row| draw_view([60, 40], setting, step, row);
    assert_eq!(draw("view.fixed=true", 3, 0), draw("view.fixed=true", 9, 0));
    assert_ne!(draw("view.fixed=true", 3, 0), draw("view.fixed=true", 3, 1));
    assert_ne!(draw("view.fixed=false", 3, 0), draw("view.fixed=false", 9, 0));
}
