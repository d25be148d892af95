//! Gathers a page's glyphs into words, with their places. A scan's invisible recognised text counts too.

use super::glyphs::{to_text, visit_glyphs};
use crate::words::Word;
use hayro::hayro_interpret::font::Glyph;
use hayro::hayro_interpret::{Context, InterpreterCache, InterpreterSettings, TransformExt};
use hayro::hayro_syntax::page::Page;
use hayro::kurbo::{Affine, Point, Rect};

/// In thousandths of the font's size.
const DESCENT: f64 = -200.0;
const ASCENT: f64 = 800.0;
const USUAL_WIDTH: f64 = 500.0;
const MIN_SPACE: f64 = 180.0;
/// On a page that draws its spaces, a narrower gap is only between spaced-out letters.
const MIN_GAP: f64 = 270.0;
const MAX_WORDS: usize = 20_000;

pub(super) fn list_words<'a>(page: &Page<'a>, cache: &InterpreterCache<'a>) -> Vec<Word> {
    let (width, height) = page.render_dimensions();
    let area = Rect::new(0.0, 0.0, width.into(), height.into());
    let transform = page.initial_transform(true).to_kurbo();
    let context = Context::new(transform, area, cache, page.xref(), InterpreterSettings::default());
    let mut collector = WordCollector::default();
    visit_glyphs(page, context, |glyph, transform, _| collector.add_glyph(glyph, transform));

    let to_word = |(text, bounds): (String, Rect)| {
        let edges = [bounds.x0 / area.x1, bounds.y0 / area.y1, bounds.x1 / area.x1, bounds.y1 / area.y1];
        Word { text, edges: edges.map(|edge| edge.clamp(0.0, 1.0) as f32) }
    };
    let visible = collector.words.into_iter().filter(|(_, bounds)| bounds.is_finite() && bounds.overlaps(area));
    visible.take(MAX_WORDS).map(to_word).collect()
}

#[derive(Default)]
struct WordCollector {
    words: Vec<(String, Rect)>,
    /// Where the next glyph of the last word would begin.
    pen: Option<Point>,
    draws_spaces: bool,
}

impl WordCollector {
    fn add_glyph(&mut self, glyph: &Glyph, transform: Affine) {
        let text = glyph.as_unicode().map_or_else(|| char::REPLACEMENT_CHARACTER.to_string(), to_text);
        let pen = self.pen.take();
        if text.trim().is_empty() {
            self.draws_spaces = true;
            return;
        }
        let width = match glyph {
            Glyph::Outline(glyph) => glyph.advance_width(),
            Glyph::Type3(glyph) => glyph.advance_width(),
        };
        let width = width.map_or(USUAL_WIDTH, f64::from);
        let bounds = transform.transform_rect_bbox(Rect::new(0.0, DESCENT, width, ASCENT));
        let least = if self.draws_spaces { MIN_GAP } else { MIN_SPACE };
        let continues = pen.is_some_and(|pen| (transform.inverse() * pen).distance(Point::ZERO) < least);
        match self.words.last_mut().filter(|_| continues) {
            Some((word, so_far)) => {
                *word += &text;
                *so_far = so_far.union(bounds);
            }
            None => self.words.push((text, bounds)),
        }
        self.pen = Some(transform * Point::new(width, 0.0));
    }
}
