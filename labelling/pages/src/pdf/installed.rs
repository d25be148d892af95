//! Chooses installed fonts for the text that the bundled substitutes cannot show.

use crate::cache::UsedFont;
use fontdb::{Database, FaceInfo, Source};
use hayro::hayro_interpret::font::{FontData, StandardFont};
use skrifa::{FontRef, MetadataProvider};
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const REGULAR_WEIGHT: u16 = 400;
const BOLD_WEIGHT: u16 = 700;

/// Missing fonts that share their substitutes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FontGroup {
    /// All that `hayro` takes for one of PDF's standard fonts. It does not say which of them a glyph belongs to.
    Standard,
    /// One font with many glyphs, such as a Chinese one.
    Named(Option<String>),
}

#[derive(Default)]
pub(super) struct FontNeeds {
    pub characters: BTreeSet<char>,
    /// The standard fonts that the missing ones are most like.
    pub styles: Vec<StandardFont>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Style {
    is_bold: bool,
    is_italic: bool,
    is_monospaced: bool,
    has_serifs: bool,
}

impl Style {
    /// `None` for the fonts of symbols, which no text font can replace.
    fn from_standard(font: StandardFont) -> Option<Self> {
        let name = format!("{font:?}");
        let is_text = ["Helvetica", "Courier", "Times"].iter().any(|family| name.starts_with(family));
        is_text.then(|| Self {
            is_bold: name.contains("Bold"),
            is_italic: name.contains("Italic") || name.contains("Oblique"),
            is_monospaced: name.starts_with("Courier"),
            has_serifs: name.starts_with("Times"),
        })
    }

    /// Lower for a face that is more like it. The name decides ties, so the choice does not depend on the files' order.
    fn rank(self, face: &FaceInfo) -> impl Ord {
        let weight = if self.is_bold { BOLD_WEIGHT } else { REGULAR_WEIGHT };
        let family = if self.has_serifs { "Serif" } else { "Sans" };
        (
            (face.style != fontdb::Style::Normal) != self.is_italic,
            face.monospaced != self.is_monospaced,
            face.weight.0.abs_diff(weight),
            face.stretch != fontdb::Stretch::Normal,
            !face.post_script_name.contains(family),
            face.post_script_name.clone(),
        )
    }
}

struct LoadedFont {
    data: FontData,
    /// Its place in a file of several fonts.
    index: u32,
    description: UsedFont,
}

/// The installed fonts that one page is rendered with.
#[derive(Default)]
pub(super) struct ChosenFonts(BTreeMap<(FontGroup, Style), LoadedFont>);

impl ChosenFonts {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn find(&self, group: &FontGroup, style: StandardFont) -> Option<(FontData, u32)> {
        let font = self.0.get(&(group.clone(), Style::from_standard(style)?))?;
        Some((font.data.clone(), font.index))
    }

    pub fn list_fonts(&self) -> Vec<UsedFont> {
        self.0.values().map(|font| font.description.clone()).collect()
    }
}

/// The fonts of this machine, which are listed when the first is needed.
#[derive(Default)]
pub(super) struct InstalledFonts(OnceCell<Database>);

impl InstalledFonts {
    /// `None` unless every group has a font with all of its characters.
    pub fn choose(&self, needs: &BTreeMap<FontGroup, FontNeeds>) -> Option<Arc<ChosenFonts>> {
        let database = self.0.get_or_init(|| {
            let mut database = Database::new();
            database.load_system_fonts();
            database
        });
        let mut chosen = ChosenFonts::default();
        for (group, of_group) in needs {
            let fits = |face: &&FaceInfo| has_characters(database, face, &of_group.characters);
            let candidates = Vec::from_iter(database.faces().filter(fits));
            for style in BTreeSet::from_iter(of_group.styles.iter().copied().filter_map(Style::from_standard)) {
                let face = candidates.iter().min_by_key(|face| style.rank(face))?;
                chosen.0.insert((group.clone(), style), load_font(face)?);
            }
        }
        Some(Arc::new(chosen))
    }
}

fn has_characters(database: &Database, face: &FaceInfo, characters: &BTreeSet<char>) -> bool {
    let check = |data: &[u8], index: u32| {
        let Ok(font) = FontRef::from_index(data, index) else { return false };
        let glyph_ids = font.charmap();
        let outlines = font.outline_glyphs();
        characters.iter().all(|&character| glyph_ids.map(character).is_some_and(|id| outlines.get(id).is_some()))
    };
    database.with_face_data(face.id, check).unwrap_or(false)
}

fn load_font(face: &FaceInfo) -> Option<LoadedFont> {
    let Source::File(path) = &face.source else { return None };
    let content = std::fs::read(path).ok()?;
    let description = UsedFont::new(&face.post_script_name, path, &content);
    Some(LoadedFont { data: Arc::new(content), index: face.index, description })
}
