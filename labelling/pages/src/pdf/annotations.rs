//! What viewers do with annotations and `hayro` does not: they heed layers, and paint annotations without an
//! appearance.

use super::forms::{has_border, is_visible};
use hayro::hayro_interpret::TransformExt;
use hayro::hayro_syntax::object::{Array, Dict, Name, ObjRef, Stream};
use hayro::hayro_syntax::page::Page;
use hayro::kurbo::{Point, Rect};
use image::RgbaImage;

const YELLOW: [f64; 3] = [1.0, 1.0, 0.0];
const BLACK: [f64; 3] = [0.0; 3];

pub(super) struct Annotations<'a> {
    /// Those that a viewer shows.
    pub shown: Vec<Dict<'a>>,
    /// Whether `hayro` would render others. It then need not render any.
    pub has_hidden: bool,
}

impl<'a> Annotations<'a> {
    pub fn from_page(page: &Page<'a>) -> Result<Self, String> {
        let catalogue: Dict = page.xref().get(page.xref().root_id()).unwrap_or_default();
        let layers: Dict = catalogue.get::<Dict>(b"OCProperties").and_then(|all| all.get(b"D")).unwrap_or_default();
        let all = page.raw().get::<Array>(b"Annots");
        let visible = all.iter().flat_map(Array::filter_iter::<Dict>).filter(is_visible);
        let (shown, hidden): (Vec<_>, Vec<_>) = visible.partition(|annotation| is_switched_on(annotation, &layers));
        // `hayro` does heed the layer of an appearance.
        let is_rendered = |annotation: &Dict| {
            let Some(appearances) = annotation.get::<Dict>(b"AP") else { return false };
            appearances.get::<Stream>(b"N").is_none_or(|usual| is_switched_on(usual.dict(), &layers))
        };
        let has_hidden = hidden.iter().any(is_rendered);
        if has_hidden && shown.iter().any(is_rendered) {
            return Err("some of its annotations are on a hidden layer, and cannot be left out".to_owned());
        }
        Ok(Self { shown, has_hidden })
    }

    /// `scale` is the image's pixels for each point.
    pub fn paint_missing_appearances(&self, page: &Page, scale: f32, image: &mut RgbaImage) {
        let transform = page.initial_transform(true).to_kurbo().then_scale(scale.into());
        for annotation in self.shown.iter().filter(|annotation| !annotation.contains_key(b"AP")) {
            let marked = list_marked_areas(annotation);
            let (usual_colour, areas) = match annotation.get::<Name>(b"Subtype").as_ref().map(Name::as_str) {
                Some("Highlight") => (YELLOW, marked),
                Some("Underline" | "Squiggly") => (BLACK, marked.iter().map(|line| list_edges(line)[0]).collect()),
                Some("Square") if has_border(annotation) => (BLACK, marked.iter().flat_map(list_edges).collect()),
                _ => continue,
            };
            let colour: [f64; 3] = list_numbers(annotation, b"C").try_into().unwrap_or(usual_colour);
            let opacity = annotation.get::<f64>(b"CA").unwrap_or(1.0);
            let factors = colour.map(|level| 1.0 - opacity * (1.0 - level));
            for area in areas {
                tint(image, transform.transform_rect_bbox(area), factors);
            }
        }
    }
}

/// `layers` has their states when the file is opened.
fn is_switched_on(object: &Dict, layers: &Dict) -> bool {
    let Some(condition) = object.get::<Dict>(b"OC") else { return true };
    let is_on = |layer: &ObjRef| match layers.get::<Name>(b"BaseState").as_ref().map(Name::as_str) {
        Some("OFF") => list_references(layers, b"ON").contains(layer),
        _ => !list_references(layers, b"OFF").contains(layer),
    };
    let members = match condition.get::<Name>(b"Type").as_ref().map(Name::as_str) {
        Some("OCMD") => list_references(&condition, b"OCGs"),
        _ => list_references(object, b"OC"),
    };
    match condition.get::<Name>(b"P").as_ref().map(Name::as_str) {
        _ if members.is_empty() => true,
        Some("AllOn") => members.iter().all(is_on),
        Some("AnyOff") => !members.iter().all(is_on),
        Some("AllOff") => !members.iter().any(is_on),
        _ => members.iter().any(is_on),
    }
}

fn list_references(object: &Dict, key: &[u8]) -> Vec<ObjRef> {
    match object.get::<Array>(key) {
        Some(list) => list.raw_iter().filter_map(|item| item.as_obj_ref()).collect(),
        None => Vec::from_iter(object.get_ref(key)),
    }
}

fn list_numbers(object: &Dict, key: &[u8]) -> Vec<f64> {
    object.get::<Array>(key).iter().flat_map(Array::filter_iter::<f64>).collect()
}

/// The bounds of each marked line. Writers disagree about the order of its four corners.
fn list_marked_areas(annotation: &Dict) -> Vec<Rect> {
    let mut numbers = list_numbers(annotation, b"QuadPoints");
    if numbers.is_empty() {
        numbers = list_numbers(annotation, b"Rect");
    }
    let points = Vec::from_iter(numbers.as_chunks().0.iter().map(|&[x, y]| Point::new(x, y)));
    let enclose = |corners: &[Point]| {
        corners.iter().fold(Rect::from_points(corners[0], corners[0]), |area, &corner| area.union_pt(corner))
    };
    points.chunks(4).map(enclose).collect()
}

/// Each is one point wide. The bottom comes first.
fn list_edges(area: &Rect) -> [Rect; 4] {
    [
        Rect { y1: area.y0 + 1.0, ..*area },
        Rect { y0: area.y1 - 1.0, ..*area },
        Rect { x1: area.x0 + 1.0, ..*area },
        Rect { x0: area.x1 - 1.0, ..*area },
    ]
}

fn tint(image: &mut RgbaImage, area: Rect, factors: [f64; 3]) {
    for y in area.y0 as u32..image.height().min(area.y1 as u32) {
        for x in area.x0 as u32..image.width().min(area.x1 as u32) {
            for (level, factor) in image.get_pixel_mut(x, y).0.iter_mut().zip(factors) {
                *level = (f64::from(*level) * factor) as u8;
            }
        }
    }
}
