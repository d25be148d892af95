//! Goes through a page's glyphs without rendering anything.

use hayro::hayro_interpret::font::{Glyph, GlyphRun};
use hayro::hayro_interpret::hayro_cmap::BfString;
use hayro::hayro_interpret::{
    BlendMode, ClipPath, Context, Device, DrawMode, DrawProps, Image, ImageDrawProps, SoftMask, interpret_page,
};
use hayro::hayro_syntax::page::Page;
use hayro::kurbo::{Affine, BezPath};

/// Calls `visit` with each glyph, its place and the way in which it is drawn.
pub(super) fn visit_glyphs<'a>(
    page: &Page<'a>,
    mut context: Context<'a>,
    visit: impl FnMut(&Glyph, Affine, &DrawMode),
) {
    interpret_page(page, &mut context, &mut GlyphVisitor(visit));
}

pub(super) fn to_text(unicode: BfString) -> String {
    match unicode {
        BfString::Char(character) => character.to_string(),
        BfString::String(text) => text,
    }
}

struct GlyphVisitor<F>(F);

impl<'a, F: FnMut(&Glyph, Affine, &DrawMode)> Device<'a> for GlyphVisitor<F> {
    fn draw_glyph_run(&mut self, run: &GlyphRun<'_, 'a>, props: DrawProps<'a>, mode: &DrawMode) {
        for glyph in run.glyphs() {
            (self.0)(glyph, props.transform * glyph.transform(), mode);
        }
    }

    fn draw_path(&mut self, _: &BezPath, _: DrawProps<'a>, _: &DrawMode) {}
    fn draw_image(&mut self, _: Image<'a, '_>, _: ImageDrawProps<'a>) {}
    fn push_clip_path(&mut self, _: &ClipPath) {}
    fn pop_clip(&mut self) {}
    fn push_transparency_group(&mut self, _: f32, _: Option<SoftMask<'a>>, _: BlendMode, _: bool, _: bool) {}
    fn pop_transparency_group(&mut self) {}
}
