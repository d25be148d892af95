//! Finds text that is lost because its font is not in the file. The substitutes have only Western European letters.
//! The machine's own fonts are not used, so that a document has the same pages everywhere.

use super::glyphs::{to_text, visit_glyphs};
use hayro::hayro_interpret::font::{FontData, Glyph, GlyphId, OutlineGlyph};
use hayro::hayro_interpret::{Context, DrawMode, InterpreterCache, InterpreterSettings, RectExt};
use hayro::hayro_syntax::page::Page;
use hayro::kurbo::Affine;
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
        let context = Context::new(Affine::IDENTITY, area, &self.cache, page.xref(), InterpreterSettings::default());
        let mut fault = None;
        visit_glyphs(page, context, |glyph, _, mode| {
            // A scan's recognised text is invisible.
            if fault.is_none()
                && !matches!(mode, DrawMode::Invisible)
                && let Glyph::Outline(glyph) = glyph
            {
                fault = find_fault(glyph, &substitutes);
            }
        });
        fault.map_or(Ok(()), Err)
    }
}

fn find_fault(glyph: &OutlineGlyph, substitutes: &[FontData]) -> Option<String> {
    let text = glyph.as_unicode().map(to_text);
    // Only an embedded font, or one that numbers its glyphs, gives its data.
    let Some(font) = glyph.font_data() else {
        let text = text.filter(|text| glyph.glyph_id() == GlyphId::NOTDEF && text.contains(carries_meaning))?;
        return Some(format!("text such as `{text}` needs a font that is not in the file"));
    };
    let is_substitute = substitutes.iter().any(|other| std::ptr::eq((**other).as_ref(), (*font.data).as_ref()));
    // Where the substitute lacks a character, it shows whichever glyph has that number.
    let is_lacking = |c: char| c > '\u{ff}' && carries_meaning(c) && !BEYOND_LATIN_1.contains(c);
    let is_lost = is_substitute && text.is_none_or(|text| text.contains(is_lacking));
    is_lost.then(|| format!("its font `{:.60}` is not in the file", font.postscript_name.unwrap_or_default()))
}

/// Letters, digits, ticks, and the signs of numbers and currencies.
fn carries_meaning(character: char) -> bool {
    character.is_alphanumeric()
        || matches!(character, '‐'..='‒' | '−' | '≤' | '≥' | '☑' | '☒' | '✓'..='✘' | '₠'..='⃀' | '￥')
}
