//! HEIC photographs, with the feature `heic`.

use crate::Document;
use image::DynamicImage;

pub(crate) const NOT_BUILT: &str = "this build does not read HEIC; build Quorum with `--features heic`, or convert \
                                    the photographs with ImageMagick's `mogrify -format jpg *.heic`";

#[cfg_attr(not(feature = "heic"), expect(dead_code))]
pub(crate) struct Photograph<'a>(pub &'a [u8]);

impl Document for Photograph<'_> {
    /// Any other images in the file are thumbnails, depth maps or further frames.
    fn count_pages(&self) -> usize {
        1
    }

    #[cfg(not(feature = "heic"))]
    fn render(&mut self, _: usize, _: u64) -> Result<DynamicImage, String> {
        Err(NOT_BUILT.to_owned())
    }

    #[cfg(feature = "heic")]
    fn render(&mut self, _: usize, max_pixels: u64) -> Result<DynamicImage, String> {
        fn explain(error: impl std::fmt::Display) -> String {
            format!("it is no readable HEIC image ({error}); convert it to JPEG")
        }
        let file = heifer::heifer_isobmff::HeifFile::parse(self.0).map_err(explain)?;
        if let Some((width, height)) = file.image_size(file.primary_id).map_err(explain)? {
            crate::check_pixels(width, height, max_pixels)?;
        }
        let upright = heifer::decode_rgba8(self.0, &heifer::Options { max_threads: 1, max_pixels }).map_err(explain)?;
        let image = image::RgbaImage::from_raw(upright.width, upright.height, upright.data);
        image.map(DynamicImage::from).ok_or_else(|| explain("it has too few pixels"))
    }
}
