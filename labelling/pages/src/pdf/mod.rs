//! Renders a PDF's pages with `hayro`. Like a viewer, that passes over most of what it cannot read. A model would take
//! such a gap for an absent value, so the modules below look for them.

mod annotations;
mod damage;
mod fonts;
mod formats;
mod forms;
mod glyphs;
mod installed;
mod look;
#[cfg(test)]
mod tests;
mod text;
mod times;

use crate::cache::FontUse;
use crate::{Document, Word, check_pixels};
use annotations::Annotations;
use fonts::Substitutes;
use hayro::hayro_interpret::{InterpreterCache, InterpreterSettings, InterpreterWarning, RenderContent};
use hayro::hayro_syntax::object::Dict;
use hayro::hayro_syntax::page::Page;
use hayro::hayro_syntax::{DecryptionError, LoadPdfError, Pdf};
use hayro::vello_cpu::color::palette::css::WHITE;
use hayro::vello_cpu::peniko::ImageAlphaType;
use hayro::{PixmapSettings, RenderCache, RenderSettings};
use image::{DynamicImage, RgbaImage};
use installed::InstalledFonts;
use std::sync::{Arc, OnceLock};

pub const USUAL_DPI: f32 = 150.0;
/// Pixels for each point.
const USUAL_SCALE: f32 = USUAL_DPI / 72.0;
/// Bounds on the shorter side in pixels, since a scan's page can have any size in points.
pub const NARROWEST: f32 = 1240.0;
pub const WIDEST: f32 = 2480.0;
/// A very long page is rendered narrower, but never so narrow that its print is lost.
pub const LONGEST: f32 = 24_000.0;
const ILLEGIBLE: f32 = 400.0;

/// Follows each fault that another renderer may get past.
const REPRINT: &str = "if it looks right in a viewer, print it to a new PDF, and check that nothing is missing there";

pub(crate) fn open(bytes: Vec<u8>) -> Result<Pdf, String> {
    damage::check_ending(&bytes)?;
    let file = Pdf::new(bytes).map_err(|error| match error {
        LoadPdfError::Decryption(DecryptionError::PasswordProtected) => {
            "it needs a password; remove that with `qpdf --decrypt --password=PASSWORD OLD.pdf NEW.pdf`".to_owned()
        }
        LoadPdfError::Decryption(_) => format!("its encryption cannot be read; {REPRINT}"),
        LoadPdfError::Invalid => format!("it is damaged; {REPRINT}"),
    })?;
    check_catalogue(&file)?;
    Ok(file)
}

/// Refuses a file whose pages are not all of its content.
fn check_catalogue(file: &Pdf) -> Result<(), String> {
    let catalogue: Dict = file.xref().get(file.xref().root_id()).unwrap_or_default();
    if catalogue.get(b"NeedsRendering") == Some(true) {
        return Err("it is an XFA form, which only Adobe's viewers render; print it to a new PDF there".to_owned());
    }
    if catalogue.contains_key(b"Collection") {
        return Err("it is a portfolio of other files; take them out with `pdfdetach -saveall FILE.pdf`".to_owned());
    }
    let stated = catalogue.get::<Dict>(b"Pages").and_then(|pages| pages.get::<usize>(b"Count")).unwrap_or_default();
    let found = file.pages().len();
    if found < stated {
        return Err(format!("it is damaged: only {found} of its {stated} pages can be found; {REPRINT}"));
    }
    Ok(())
}

pub(crate) struct PdfPages<'a> {
    file: &'a Pdf,
    /// Renders with the bundled fonts.
    renderer: PageRenderer<'a>,
    installed: InstalledFonts,
    font_use: FontUse,
}

impl<'a> PdfPages<'a> {
    pub fn new(file: &'a Pdf) -> Self {
        Self {
            file,
            renderer: PageRenderer::new(Substitutes::default()),
            installed: InstalledFonts::default(),
            font_use: FontUse::default(),
        }
    }

    /// The error ends with a remedy.
    fn render_whole(&mut self, index: usize, scale: f32) -> Result<DynamicImage, String> {
        let page = &self.file.pages()[index];
        damage::check_page(page).map_err(advise_reprinting)?;
        let annotations = Annotations::from_page(page).map_err(advise_reprinting)?;
        forms::check_annotations(page, &annotations.shown)?;

        let image = self.renderer.render(page, &annotations, scale)?;
        let Err(lost_text) = self.renderer.substitutes.check_text(page) else { return Ok(image) };

        if let Some(chosen) = fonts::list_needs(page).and_then(|needs| self.installed.choose(&needs)) {
            let renderer = PageRenderer::new(Substitutes::with_installed(chosen.clone()));
            let image = renderer.render(page, &annotations, scale)?;
            if renderer.substitutes.check_text(page).is_ok() {
                self.font_use.installed = chosen.list_fonts();
                return Ok(image);
            }
        }
        self.font_use.is_lacking = true;
        Err(format!("{lost_text}; install a font with its letters, such as Noto; or, {REPRINT}"))
    }
}

fn advise_reprinting(fault: impl std::fmt::Display) -> String {
    format!("{fault}; {REPRINT}")
}

/// Renders pages with one set of fonts, which its cache depends on.
struct PageRenderer<'a> {
    cache: RenderCache<'a>,
    substitutes: Substitutes<'a>,
}

impl<'a> PageRenderer<'a> {
    fn new(substitutes: Substitutes<'a>) -> Self {
        Self { cache: RenderCache::new(), substitutes }
    }

    fn render(&self, page: &'a Page<'a>, annotations: &Annotations, scale: f32) -> Result<DynamicImage, String> {
        let first_fault = Arc::new(OnceLock::new());
        let reported = first_fault.clone();
        let warning_sink = Arc::new(move |warning| {
            if let Some(fault) = describe_warning(warning) {
                reported.get_or_init(|| fault);
            }
        });
        let mut settings = InterpreterSettings { warning_sink, ..self.substitutes.make_settings() };
        if annotations.has_hidden {
            settings.render_content = RenderContent::PAGE;
        }
        let size = PixmapSettings { x_scale: scale, y_scale: scale, bg_color: WHITE };
        let pixmap = hayro::render(page, &self.cache, &settings, &RenderSettings::default(), &size);
        if let Some(fault) = first_fault.get() {
            return Err(advise_reprinting(fault));
        }

        let width = pixmap.width().into();
        let height = pixmap.height().into();
        // The page is opaque, so its pixels need no conversion.
        let image = RgbaImage::from_raw(width, height, pixmap.take_rgba8(ImageAlphaType::AlphaPremultiplied));
        let mut image = image.ok_or("it has no pixels")?;
        annotations.paint_missing_appearances(page, scale, &mut image);
        Ok(image.into())
    }
}

impl Document for PdfPages<'_> {
    fn count_pages(&self) -> usize {
        self.file.pages().len()
    }

    fn hash_look(&self) -> Option<String> {
        Some(look::hash_look(self.file))
    }

    fn render(&mut self, index: usize, max_pixels: u64) -> Result<DynamicImage, String> {
        let (width, height) = self.file.pages()[index].render_dimensions();
        let scale = choose_scale(width.min(height), width.max(height))?;
        check_pixels((width * scale) as u32, (height * scale) as u32, max_pixels)?;
        self.render_whole(index, scale)
    }

    fn take_font_use(&mut self) -> FontUse {
        std::mem::take(&mut self.font_use)
    }

    fn list_unclear_fields(&self, index: usize) -> Vec<String> {
        forms::list_unclear_fields(&self.file.pages()[index])
    }

    fn list_words(&self, index: usize) -> Vec<Word> {
        text::list_words(&self.file.pages()[index], &InterpreterCache::default())
    }
}

/// The sides are in points.
fn choose_scale(shorter: f32, longer: f32) -> Result<f32, String> {
    let scale = USUAL_SCALE.max(NARROWEST / shorter).min(WIDEST / shorter).min(LONGEST / longer);
    if shorter * scale >= ILLEGIBLE {
        Ok(scale)
    } else {
        Err(format!("it is over {} times as long as it is wide; divide it into several pages", LONGEST / ILLEGIBLE))
    }
}

fn describe_warning(warning: InterpreterWarning) -> Option<&'static str> {
    match warning {
        InterpreterWarning::UnsupportedFont => Some("one of its fonts cannot be read"),
        InterpreterWarning::ImageDecodeFailure => Some("one of its images cannot be decoded"),
        // Most empty check boxes have none. `forms` looks at those with a value.
        InterpreterWarning::UnresolvedAnnotationAppearance => None,
        _ => Some("a part of it cannot be rendered"),
    }
}
