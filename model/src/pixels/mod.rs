//! Images as the reference processor sees them: colour conversion, target size, tiles, PIL's resize, patches.
//! Decoding files is the data crate's.

mod color;
mod geometry;
mod patches;
mod processor;
mod resize;
mod tiled;

pub use color::{AlphaMode, to_rgb};
pub use geometry::smart_resize;
pub use patches::{EncodedImage, Patches};
pub use processor::{Crops, ImageProcessor};
pub use resize::resize_bicubic;
pub(crate) use tiled::MAX_EDGE;
