//! Finds text that is lost because its font is not in the file. The bundled substitutes have only Western European
//! letters. They come before the machine's own fonts, so that most documents have the same pages everywhere.

use super::glyphs::{to_text, visit_glyphs};
use super::installed::{ChosenFonts, FontGroup, FontNeeds};
use hayro::hayro_interpret::font::{FontData, FontQuery, Glyph, GlyphId, OutlineGlyph, StandardFont};
use hayro::hayro_interpret::{Context, DrawMode, InterpreterCache, InterpreterSettings, RectExt};
use hayro::hayro_syntax::page::Page;
use hayro::kurbo::Affine;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// What the substitutes have beyond Latin-1, of the characters that can be a part of a value.
const BEYOND_LATIN_1: &str = "ŁłŒœŠšŸŽžıƒﬁﬂ€−";

/// A bundled font that has stood in for a document's own.
#[derive(Clone)]
struct Substitution {
    data: FontData,
    group: FontGroup,
    style: StandardFont,
}

/// The fonts that stand in for a document's own.
#[derive(Default)]
pub(super) struct Substitutes<'a> {
    installed: Arc<ChosenFonts>,
    used: Arc<Mutex<Vec<Substitution>>>,
    cache: InterpreterCache<'a>,
}

impl<'a> Substitutes<'a> {
    /// These installed fonts come before the bundled ones.
    pub fn with_installed(installed: Arc<ChosenFonts>) -> Self {
        Self { installed, ..Self::default() }
    }

    /// The usual settings, which here also note each bundled substitute.
    pub fn make_settings(&self) -> InterpreterSettings {
        let mut settings = InterpreterSettings::default();
        let resolve = settings.font_resolver.clone();
        let installed = self.installed.clone();
        let used = self.used.clone();
        settings.font_resolver = Arc::new(move |query| {
            let (group, style) = match query {
                FontQuery::Standard(style) => (FontGroup::Standard, *style),
                FontQuery::Fallback(font) => {
                    (FontGroup::Named(font.post_script_name.clone()), font.pick_standard_font())
                }
            };
            if let Some(font) = installed.find(&group, style) {
                return Some(font);
            }
            let (data, index) = resolve(query)?;
            used.lock().unwrap_or_else(PoisonError::into_inner).push(Substitution { data: data.clone(), group, style });
            Some((data, index))
        });
        settings
    }

    fn list_used(&self) -> Vec<Substitution> {
        self.used.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn visit_visible_glyphs(&self, page: &Page<'a>, mut visit: impl FnMut(&OutlineGlyph)) {
        let area = page.intersected_crop_box().to_kurbo();
        let context = Context::new(Affine::IDENTITY, area, &self.cache, page.xref(), self.make_settings());
        visit_glyphs(page, context, |glyph, _, mode| {
            // A scan's recognised text is invisible.
            if !matches!(mode, DrawMode::Invisible)
                && let Glyph::Outline(glyph) = glyph
            {
                visit(glyph);
            }
        });
    }

    /// Checks a page that has been rendered with [`Self::make_settings`].
    pub fn check_text(&self, page: &Page<'a>) -> Result<(), String> {
        let substitutes = self.list_used();
        if substitutes.is_empty() && self.installed.is_empty() {
            return Ok(());
        }
        let mut fault = None;
        self.visit_visible_glyphs(page, |glyph| {
            if fault.is_none() {
                fault = find_fault(glyph, &substitutes);
            }
        });
        fault.map_or(Ok(()), Err)
    }
}

/// What installed fonts must have, for each group of fonts in which the page loses text. `None` if a missing font does
/// not say which characters its glyphs are.
pub(super) fn list_needs(page: &Page) -> Option<BTreeMap<FontGroup, FontNeeds>> {
    let bundled = Substitutes::default();
    // The first pass loads the fonts.
    bundled.visit_visible_glyphs(page, |_| {});
    let substitutes = bundled.list_used();

    let mut needs = BTreeMap::<FontGroup, FontNeeds>::new();
    let mut losing = Vec::new();
    let mut has_unknown_glyph = false;
    bundled.visit_visible_glyphs(page, |glyph| {
        let text = glyph.as_unicode().map(to_text).unwrap_or_default();
        let mut group = FontGroup::Standard;
        match glyph.font_data() {
            Some(font) if !is_substitute(&font.data, &substitutes) => return,
            Some(font) => {
                let named = FontGroup::Named(font.postscript_name);
                if substitutes.iter().any(|substitute| substitute.group == named) {
                    group = named;
                }
                has_unknown_glyph |= text.chars().count() != 1;
            }
            // A character that such a font lacks is left out, and not replaced by another.
            None if !text.contains(carries_meaning) => return,
            None => {}
        }
        if find_fault(glyph, &substitutes).is_some() && !losing.contains(&group) {
            losing.push(group.clone());
        }
        needs.entry(group).or_default().characters.extend(text.chars().filter(|character| !character.is_control()));
    });

    needs.retain(|group, _| losing.contains(group));
    for substitute in substitutes {
        if let Some(of_group) = needs.get_mut(&substitute.group) {
            of_group.styles.push(substitute.style);
        }
    }
    (!has_unknown_glyph).then_some(needs)
}

fn is_substitute(font: &FontData, substitutes: &[Substitution]) -> bool {
    substitutes.iter().any(|other| std::ptr::eq((*other.data).as_ref(), (**font).as_ref()))
}

fn find_fault(glyph: &OutlineGlyph, substitutes: &[Substitution]) -> Option<String> {
    let text = glyph.as_unicode().map(to_text);
    // Only an embedded font, or one that numbers its glyphs, gives its data.
    let Some(font) = glyph.font_data() else {
        let text = text.filter(|text| glyph.glyph_id() == GlyphId::NOTDEF && text.contains(carries_meaning))?;
        return Some(format!("text such as `{text}` needs a font that is not in the file"));
    };
    // Where the substitute lacks a character, it shows whichever glyph has that number.
    let is_lacking = |c: char| c > '\u{ff}' && carries_meaning(c) && !BEYOND_LATIN_1.contains(c);
    let is_lost = is_substitute(&font.data, substitutes) && text.is_none_or(|text| text.contains(is_lacking));
    is_lost.then(|| format!("its font `{:.60}` is not in the file", font.postscript_name.unwrap_or_default()))
}

/// Letters, digits, ticks, and the signs of numbers and currencies.
fn carries_meaning(character: char) -> bool {
    character.is_alphanumeric()
        || matches!(character, '‐'..='‒' | '−' | '≤' | '≥' | '☑' | '☒' | '✓'..='✘' | '₠'..='⃀' | '￥')
}
