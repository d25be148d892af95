//! Renders the pages of PDFs and TIFFs, and HEIC photographs, for [`quorum_data::pages`].
//!
//! A child process renders each document into the cache, under limits on its time and memory. So a file that hangs or
//! crashes a library costs no other document.
//!
//! `main` installs this crate as the renderer, so the learner and the workers do not link it. A page's hash is made of
//! its file's hash and its number, so rendering it again loses no vote or correction. Members fetch a page under the
//! hash of its bytes. With `data.render_on_demand`, opening the data only counts the pages, and each is rendered when
//! its pixels are first needed.
//!
//! A PDF is rendered at 150 dpi, but with 1,240 to 2,480 pixels on its shorter side and at most 24,000 on the longer. A
//! training run that used an installed font does not resume if that font has changed.
//!
//! A document is refused for these reasons.
//!
//! - It needs a password, or a part of it is damaged or missing. Damage inside an image can go unnoticed.
//! - It has text in a font that is not embedded, and no installed font has its letters. On Debian, install
//!   `fonts-noto-core` and `fonts-noto-cjk`.
//! - Its form values or annotations lack a current appearance, or a page has annotations on both hidden and visible
//!   layers. `qpdf --generate-appearances` fixes many forms.
//! - It is an XFA form or a portfolio.
//! - It is a TIFF with a palette, or of another rare kind.
//! - It has more than 100 pages to read (`data.max_pages`), or a page of 67 million pixels (`data.max_image_pixels`).
//! - A page takes more than 20 CPU seconds or, on Linux, 2 GiB of memory.
//!
//! If a form asks the viewer for new appearances, a warning names each field whose text is not its value. Check those
//! fields, because they may show an outdated value.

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

pub use child::render_if_asked;
pub use parent::read_look;
pub use parent::read_words;
pub use pdf::{LONGEST, NARROWEST, USUAL_DPI, WIDEST};
pub use words::{Word, locate_value};

/// Lets this process read documents. Its `main` must begin with [`render_if_asked`].
pub fn install() {
    quorum_data::pages::install_renderer(parent::render);
    quorum_data::pages::install_inspector(parent::inspect);
}

/// An open file in one of the formats.
trait Document {
    fn count_pages(&self) -> usize;

    /// A digest of what its pages show, if that differs from one of the whole file.
    fn hash_look(&self) -> Option<String> {
        None
    }

    /// Renders the page with this index, from 0, or says why it cannot be rendered whole.
    fn render(&mut self, index: usize, max_pixels: u64) -> Result<image::DynamicImage, String>;

    /// The installed fonts that the last page was rendered with, or whether it was refused for want of one.
    fn take_font_use(&mut self) -> cache::FontUse {
        cache::FontUse::default()
    }

    /// The names of the page's form fields that may be rendered with another text than their value.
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
