//! Draws the pages of PDFs and TIFFs, and HEIC photographs, for [`quorum_data::pages`].
//!
//! A child process draws each document into the cache, under limits on its time and memory. So a file that hangs or
//! crashes a library costs no other document.

// These macros panic when the stream is closed, and a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod cache;
mod child;
mod heic;
mod job;
mod parent;
mod pdf;
mod tiff;
mod words;

#[doc(hidden)]
pub use child::draw_if_asked;
#[doc(hidden)]
pub use parent::read_words;
#[doc(hidden)]
pub use pdf::{LONGEST, NARROWEST, USUAL_DPI, WIDEST};
#[doc(hidden)]
pub use words::{Word, locate_value};

/// Lets this process read documents. Its `main` must begin with [`draw_if_asked`].
#[doc(hidden)]
pub fn install() {
    quorum_data::pages::install_renderer(parent::draw);
    quorum_data::pages::install_inspector(parent::inspect);
}

/// An open file in one of the formats.
trait Document {
    fn count_pages(&self) -> usize;

    /// Draws the page with this index, from 0, or says why it cannot be drawn whole.
    fn draw(&mut self, index: usize, max_pixels: u64) -> Result<image::DynamicImage, String>;

    /// The installed fonts that the last page was drawn with, or whether it was refused for want of one.
    fn take_font_use(&mut self) -> cache::FontUse {
        cache::FontUse::default()
    }

    /// The names of the page's form fields that may be drawn with another text than their value.
    fn list_unclear_fields(&self, _index: usize) -> Vec<String> {
        Vec::new()
    }

    fn list_words(&self, _index: usize) -> Vec<Word> {
        Vec::new()
    }
}

fn check_pixels(width: u32, height: u32, max: u64) -> Result<(), String> {
    if u64::from(width) * u64::from(height) > max {
        return Err(quorum_data::DecodeError::TooManyPixels { width, height, max }.to_string());
    }
    Ok(())
}
