//! Gathers a page's glyphs into words, with their places. A scan's invisible recognised text counts too.

use crate::words::Word;
use hayro::hayro_interpret::font::{Glyph, GlyphRun};
use hayro::hayro_interpret::hayro_cmap::BfString;
use hayro::hayro_interpret::{
    BlendMode, ClipPath, Context, Device, DrawMode, DrawProps, Image, ImageDrawProps, InterpreterCache,
    InterpreterSettings, SoftMask, TransformExt, interpret_page,
};
use hayro::hayro_syntax::page::Page;
use hayro::kurbo::{Affine, BezPath, Point, Rect};

/// In thousandths of the font's size.
const DESCENT: f64 = -200.0;
const ASCENT: f64 = 800.0;
const USUAL_WIDTH: f64 = 500.0;
const LEAST_SPACE: f64 = 180.0;
/// On a page that draws its spaces, a narrower gap is only between spaced-out letters.
const LEAST_GAP: f64 = 270.0;
const MOST_WORDS: usize = 20_000;

pub(super) fn list_words<'a>(page: &Page<'a>, cache: &InterpreterCache<'a>) -> Vec<Word> {
    let (width, height) = page.render_dimensions();
    let area = Rect::new(0.0, 0.0, width.into(), height.into());
    let transform = page.initial_transform(true).to_kurbo();
    let mut context = Context::new(transform, area, cache, page.xref(), InterpreterSettings::default());
    let mut collector = WordCollector::default();
    interpret_page(page, &mut context, &mut collector);

    let to_word = |(text, bounds): (String, Rect)| {
        let edges = [bounds.x0 / area.x1, bounds.y0 / area.y1, bounds.x1 / area.x1, bounds.y1 / area.y1];
        Word { text, edges: edges.map(|edge| edge.clamp(0.0, 1.0) as f32) }
    };
    let visible = collector.words.into_iter().filter(|(_, bounds)| bounds.is_finite() && bounds.overlaps(area));
    visible.take(MOST_WORDS).map(to_word).collect()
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
        let text = match glyph.as_unicode() {
            Some(BfString::Char(character)) => character.to_string(),
            Some(BfString::String(text)) => text,
            None => char::REPLACEMENT_CHARACTER.to_string(),
        };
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
        let least = if self.draws_spaces { LEAST_GAP } else { LEAST_SPACE };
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

impl<'a> Device<'a> for WordCollector {
    fn draw_glyph_run(&mut self, run: &GlyphRun<'_, 'a>, props: DrawProps<'a>, _: &DrawMode) {
        for glyph in run.glyphs() {
            self.add_glyph(glyph, props.transform * glyph.transform());
        }
    }

    fn draw_path(&mut self, _: &BezPath, _: DrawProps<'a>, _: &DrawMode) {}
    fn draw_image(&mut self, _: Image<'a, '_>, _: ImageDrawProps<'a>) {}
    fn push_clip_path(&mut self, _: &ClipPath) {}
    fn pop_clip(&mut self) {}
    fn push_transparency_group(&mut self, _: f32, _: Option<SoftMask<'a>>, _: BlendMode, _: bool, _: bool) {}
    fn pop_transparency_group(&mut self) {}
}
