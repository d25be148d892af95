//! Finds text that is lost because its font is not in the file. The substitutes have only Western European letters.
//! The machine's own fonts are not used, so that a document has the same pages everywhere.

use hayro::hayro_interpret::font::{FontData, Glyph, GlyphId, GlyphRun, OutlineGlyph};
use hayro::hayro_interpret::hayro_cmap::BfString;
use hayro::hayro_interpret::{
    BlendMode, ClipPath, Context, Device, DrawMode, DrawProps, Image, ImageDrawProps, InterpreterCache,
    InterpreterSettings, RectExt, SoftMask, interpret_page,
};
use hayro::hayro_syntax::page::Page;
use hayro::kurbo::{Affine, BezPath};
use std::sync::{Arc, Mutex, PoisonError};

/// What the substitutes have beyond Latin-1, of the characters that can be a part of a value.
const BEYOND_LATIN_1: &str = "ŁłŒœŠšŸŽžıƒﬁﬂ€−";

/// The fonts that have stood in for a document's own.
#[derive(Default)]
pub(super) struct Substitutes<'a> {
    used: Arc<Mutex<Vec<FontData>>>,
    cache: InterpreterCache<'a>,
}

impl<'a> Substitutes<'a> {
    /// The usual settings, which here also note each substitute.
    pub fn make_settings(&self) -> InterpreterSettings {
        let mut settings = InterpreterSettings::default();
        let resolve = settings.font_resolver.clone();
        let used = self.used.clone();
        settings.font_resolver = Arc::new(move |query| {
            let (font, index) = resolve(query)?;
            used.lock().unwrap_or_else(PoisonError::into_inner).push(font.clone());
            Some((font, index))
        });
        settings
    }

    /// Checks a page that has been drawn with [`Self::make_settings`].
    pub fn check_text(&self, page: &Page<'a>) -> Result<(), String> {
        let substitutes = self.used.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if substitutes.is_empty() {
            return Ok(());
        }
        let area = page.intersected_crop_box().to_kurbo();
        let mut context =
            Context::new(Affine::IDENTITY, area, &self.cache, page.xref(), InterpreterSettings::default());
        let mut finder = LostTextFinder { substitutes, fault: None };
        interpret_page(page, &mut context, &mut finder);
        finder.fault.map_or(Ok(()), Err)
    }
}

/// Goes through a page without drawing it.
struct LostTextFinder {
    substitutes: Vec<FontData>,
    fault: Option<String>,
}

impl LostTextFinder {
    fn find_fault(&self, glyph: &OutlineGlyph) -> Option<String> {
        let text = glyph.as_unicode().map(|text| match text {
            BfString::Char(character) => character.to_string(),
            BfString::String(text) => text,
        });
        // Only an embedded font, or one that numbers its glyphs, gives its data.
        let Some(font) = glyph.font_data() else {
            let text = text.filter(|text| glyph.glyph_id() == GlyphId::NOTDEF && text.contains(carries_meaning))?;
            return Some(format!("text such as `{text}` needs a font that is not in the file"));
        };
        let is_substitute =
            self.substitutes.iter().any(|other| std::ptr::eq((**other).as_ref(), (*font.data).as_ref()));
        // Where the substitute lacks a character, it shows whichever glyph has that number.
        let is_lacking = |c: char| c > '\u{ff}' && carries_meaning(c) && !BEYOND_LATIN_1.contains(c);
        let is_lost = is_substitute && text.is_none_or(|text| text.contains(is_lacking));
        is_lost.then(|| format!("its font `{:.60}` is not in the file", font.postscript_name.unwrap_or_default()))
    }
}

/// Letters, digits, ticks, and the signs of numbers and currencies.
fn carries_meaning(character: char) -> bool {
    character.is_alphanumeric()
        || matches!(character, '‐'..='‒' | '−' | '≤' | '≥' | '☑' | '☒' | '✓'..='✘' | '₠'..='⃀' | '￥')
}

impl<'a> Device<'a> for LostTextFinder {
    fn draw_glyph_run(&mut self, run: &GlyphRun<'_, 'a>, _: DrawProps<'a>, mode: &DrawMode) {
        // A scan's recognised text is invisible.
        if self.fault.is_some() || matches!(mode, DrawMode::Invisible) {
            return;
        }
        self.fault = run.glyphs().iter().find_map(|glyph| match &**glyph {
            Glyph::Outline(glyph) => self.find_fault(glyph),
            Glyph::Type3(_) => None,
        });
    }

    fn draw_path(&mut self, _: &BezPath, _: DrawProps<'a>, _: &DrawMode) {}
    fn draw_image(&mut self, _: Image<'a, '_>, _: ImageDrawProps<'a>) {}
    fn push_clip_path(&mut self, _: &ClipPath) {}
    fn pop_clip(&mut self) {}
    fn push_transparency_group(&mut self, _: f32, _: Option<SoftMask<'a>>, _: BlendMode, _: bool, _: bool) {}
    fn pop_transparency_group(&mut self) {}
}
