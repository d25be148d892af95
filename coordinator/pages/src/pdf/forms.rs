//! Finds the values of a filled form that would not be drawn. Many scripts store only a value, and leave its
//! appearance to the viewer.

use super::damage::read_text;
use hayro::hayro_syntax::content::TypedIter;
use hayro::hayro_syntax::content::ops::TypedInstruction;
use hayro::hayro_syntax::object::{Array, Dict, Name, Rect, Stream, String as Text};
use hayro::hayro_syntax::page::Page;

/// The flags Hidden and NoView.
const UNSEEN: u32 = 1 << 1 | 1 << 5;
/// The flag of a field that shows asterisks.
const PASSWORD: u32 = 1 << 13;
/// Annotations that can change what a page says.
const MARKS: [&str; 8] = ["Ink", "StrikeOut", "Square", "Circle", "Line", "Polygon", "PolyLine", "Stamp"];
/// Fields inherit from at most so many parents, which may form a circle.
const MOST_PARENTS: usize = 32;

pub(super) fn check_annotations(page: &Page) -> Result<(), String> {
    let Some(annotations) = page.raw().get::<Array>(b"Annots") else { return Ok(()) };
    let catalogue: Dict = page.xref().get(page.xref().root_id()).unwrap_or_default();
    let may_be_stale = catalogue.get::<Dict>(b"AcroForm").and_then(|form| form.get(b"NeedAppearances")) == Some(true);
    for annotation in annotations.filter_iter::<Dict>().filter(is_visible) {
        if !shows_mark(&annotation) {
            return Err("a note or a mark on it is stored without its appearance".to_owned());
        }
        if !shows_value(&annotation, may_be_stale) {
            let name = inherit_text(&annotation, b"T");
            return Err(format!("the value of its form field `{name:.60}` is stored without its appearance"));
        }
    }
    Ok(())
}

fn shows_mark(annotation: &Dict) -> bool {
    match annotation.get::<Name>(b"Subtype").as_ref().map(Name::as_str) {
        Some("FreeText") => shows_text(annotation, &inherit_text(annotation, b"Contents"), false),
        // CAD programs lay squares without a colour over their lettering, to make it searchable.
        Some("Square") if !annotation.contains_key(b"C") && !annotation.contains_key(b"IC") => true,
        Some(kind) if MARKS.contains(&kind) => annotation.contains_key(b"AP"),
        _ => true,
    }
}

fn is_visible(annotation: &Dict) -> bool {
    let has_area = annotation.get::<Rect>(b"Rect").is_some_and(|area| area.x0 != area.x1 && area.y0 != area.y1);
    has_area && annotation.get::<u32>(b"F").unwrap_or_default() & UNSEEN == 0
}

/// The field itself, or the nearest of its parents that has this key.
fn find_owner<'a>(field: &Dict<'a>, key: &[u8]) -> Dict<'a> {
    let family = std::iter::successors(Some(field.clone()), |child| child.get(b"Parent"));
    family.take(MOST_PARENTS).find(|member| member.contains_key(key)).unwrap_or_default()
}

fn inherit_text(field: &Dict, key: &[u8]) -> String {
    let owner = find_owner(field, key);
    let first_of_list = || owner.get::<Array>(key)?.filter_iter::<Text>().next();
    let text = owner.get::<Text>(key).or_else(first_of_list).map(|text| text.as_bytes().to_vec());
    let text = text.or_else(|| Some(owner.get::<Stream>(key)?.decoded().ok()?.into_owned())).unwrap_or_default();
    match text.strip_prefix(b"\xfe\xff") {
        Some(wide) => {
            String::from_utf16_lossy(&Vec::from_iter(wide.as_chunks().0.iter().copied().map(u16::from_be_bytes)))
        }
        None => text.into_iter().map(char::from).collect(),
    }
}

fn shows_value(field: &Dict, may_be_stale: bool) -> bool {
    let kind = find_owner(field, b"FT").get::<Name>(b"FT");
    match kind.as_ref().map(Name::as_str) {
        Some("Tx") if find_owner(field, b"Ff").get::<u32>(b"Ff").is_some_and(|flags| flags & PASSWORD != 0) => true,
        Some("Tx") => shows_text(field, &inherit_text(field, b"V"), may_be_stale),
        // A choice may have another name than its value.
        Some("Ch") => shows_text(field, &inherit_text(field, b"V"), may_be_stale && !has_named_options(field)),
        Some("Btn") => shows_tick(field),
        _ => true,
    }
}

fn has_named_options(field: &Dict) -> bool {
    find_owner(field, b"Opt").get::<Array>(b"Opt").is_some_and(|options| options.filter_iter::<Array>().count() > 0)
}

fn shows_tick(button: &Dict) -> bool {
    // Some scripts store the state's name as a text.
    let name = find_owner(button, b"V").get::<Name>(b"V").map(|name| name.as_str().to_owned());
    let value = name.unwrap_or_else(|| inherit_text(button, b"V").trim_start_matches('/').to_owned());
    if matches!(value.as_str(), "Off" | "") {
        return true;
    }
    let Some(appearance) = button.get::<Dict>(b"AP") else { return false };
    // Of several radio buttons, only one has the value among its states.
    let is_chosen = appearance.get::<Dict>(b"N").is_some_and(|states| states.contains_key(value.as_bytes()));
    !is_chosen || button.get::<Name>(b"AS").is_some_and(|state| state.as_str() == value)
}

/// An appearance that `may_be_stale` must show this very value. Any other need only show some text.
fn shows_text(annotation: &Dict, value: &str, may_be_stale: bool) -> bool {
    if value.trim().is_empty() {
        return true;
    }
    let appearance = annotation.get::<Dict>(b"AP").and_then(|appearances| appearances.get::<Stream>(b"N"));
    let appearance = appearance.filter(|stream| stream.dict().contains_key(b"BBox"));
    let Some(Ok(content)) = appearance.map(|stream| stream.decoded()) else { return false };
    let mut shown = Vec::new();
    let mut operations = TypedIter::new(&content);
    while let Some(operation) = operations.next() {
        if matches!(operation, TypedInstruction::XObject(_)) {
            return true;
        }
        shown.extend(read_text(&operation));
    }
    // Control characters show that the font has codes of its own.
    if shown.iter().any(|code| code.is_ascii_control() && !code.is_ascii_whitespace()) {
        return true;
    }
    let shown = String::from_iter(shown.into_iter().map(char::from));
    let has_lost_letters = !value.is_ascii() && shown.matches('?').count() > value.matches('?').count();
    !shown.trim().is_empty() && !has_lost_letters && (!may_be_stale || is_current(annotation, &shown, value))
}

fn is_current(field: &Dict, shown: &str, value: &str) -> bool {
    // A script may format the value.
    if !find_owner(field, b"AA").is_empty() {
        return value.trim().parse::<f64>().is_err() || is_rounded_from(shown, value);
    }
    let [shown, value] =
        [shown, value].map(|text| text.replace(|c: char| !c.is_ascii_alphanumeric() && !"-.,".contains(c), ""));
    let is_list = !find_owner(field, b"Opt").is_empty();
    shown == value || is_list && shown.contains(&value)
}

/// Whether two numbers have the same significant digits, as far as the first shows them.
fn is_rounded_from(shown: &str, value: &str) -> bool {
    let digits = [shown, value].map(|number| number.replace(|c: char| !c.is_ascii_digit(), ""));
    let [shown, value] = digits.each_ref().map(|digits| digits.trim_start_matches('0'));
    let to_fraction = |digits: &str| format!("0.{digits}0").parse::<f64>().unwrap_or_default();
    (to_fraction(shown) - to_fraction(value)).abs() < 0.6 * 0.1_f64.powi(shown.len().clamp(1, 15) as i32)
}
