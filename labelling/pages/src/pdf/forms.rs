//! Finds the values of a filled form that would not be rendered. Many scripts store only a value, and leave its
//! appearance to the viewer.

use super::advise_reprinting;
use super::damage::read_text;
use super::formats::{keep_comparable, may_be_formatted_from};
use hayro::hayro_syntax::content::TypedIter;
use hayro::hayro_syntax::content::ops::TypedInstruction;
use hayro::hayro_syntax::object::{Array, Dict, Name, Number, Object, Rect, Stream, String as Text};
use hayro::hayro_syntax::page::Page;

/// The flags Hidden and NoView.
const UNSEEN: u32 = 1 << 1 | 1 << 5;
/// The flag of a text field whose lines are wrapped.
const MULTILINE: u32 = 1 << 12;
/// The flag of a field that shows asterisks.
const PASSWORD: u32 = 1 << 13;
/// The flag of a choice that shows only its value, and not its whole list.
const DROP_DOWN: u32 = 1 << 17;
/// Annotations that can change what a page says.
const MARKS: [&str; 8] = ["Ink", "StrikeOut", "Square", "Circle", "Line", "Polygon", "PolyLine", "Stamp"];
/// Fields inherit from at most so many parents, which may form a circle.
const MAX_PARENTS: usize = 32;

/// The error ends with a remedy.
pub(super) fn check_annotations(page: &Page, annotations: &[Dict]) -> Result<(), String> {
    let may_be_stale = asks_for_new_appearances(page);
    for annotation in annotations {
        if !shows_mark(annotation) {
            return Err(advise_reprinting("an annotation on it is stored without its appearance"));
        }
        if !shows_value(annotation, may_be_stale) {
            let name = inherit_text(annotation, b"T");
            return Err(format!(
                "the value of its form field `{name:.60}` has no current appearance; make one with `qpdf \
                 --generate-appearances OLD.pdf NEW.pdf`, or print it to a new PDF"
            ));
        }
    }
    Ok(())
}

fn asks_for_new_appearances(page: &Page) -> bool {
    let catalogue: Dict = page.xref().get(page.xref().root_id()).unwrap_or_default();
    catalogue.get::<Dict>(b"AcroForm").and_then(|form| form.get(b"NeedAppearances")) == Some(true)
}

/// If the form asks for new appearances: the fields whose text is not their value, or cannot be read. Only a viewer
/// that runs the form's scripts can tell a formatted value from an outdated one.
pub(super) fn list_unclear_fields(page: &Page) -> Vec<String> {
    let annotations = page.raw().get::<Array>(b"Annots").filter(|_| asks_for_new_appearances(page));
    let visible = annotations.iter().flat_map(Array::filter_iter::<Dict>).filter(is_visible);
    visible.filter(|field| !shows_exact_value(field)).map(|field| inherit_text(&field, b"T")).collect()
}

fn shows_exact_value(field: &Dict) -> bool {
    let kind = find_owner(field, b"FT").get::<Name>(b"FT");
    let kind = kind.as_ref().map(Name::as_str);
    if !matches!(kind, Some("Tx" | "Ch")) || has_flag(field, PASSWORD) {
        return true;
    }
    let shown = match read_appearance(field) {
        Appearance::Missing => String::new(),
        Appearance::Unknown => return false,
        Appearance::Text(shown) => shown,
    };
    let is_list_box = kind == Some("Ch") && !has_flag(field, DROP_DOWN);
    let without_spaces = |text: &str| text.replace(char::is_whitespace, "");
    list_chosen_names(field).iter().any(|value| {
        shown.trim() == value.trim()
            || is_list_box && shown.contains(value.trim())
            || has_flag(field, MULTILINE) && without_spaces(&shown) == without_spaces(value)
    })
}

fn shows_mark(annotation: &Dict) -> bool {
    match annotation.get::<Name>(b"Subtype").as_ref().map(Name::as_str) {
        Some("FreeText") => shows_text(annotation, &inherit_text(annotation, b"Contents"), false),
        Some("Square") if is_colourless(annotation) => true,
        Some(kind) if MARKS.contains(&kind) => annotation.contains_key(b"AP"),
        _ => true,
    }
}

fn is_colourless(square: &Dict) -> bool {
    !square.contains_key(b"C") && !square.contains_key(b"IC")
}

/// CAD programs lay squares without one over their lettering, to make it searchable.
pub(super) fn has_border(square: &Dict) -> bool {
    let width = square.get::<Dict>(b"BS").and_then(|style| style.get::<f32>(b"W"));
    let width = width.or_else(|| square.get::<Array>(b"Border")?.filter_iter::<f32>().nth(2));
    width != Some(0.0) && !inherit_text(square, b"T").contains("SHX")
}

pub(super) fn is_visible(annotation: &Dict) -> bool {
    let has_area = annotation.get::<Rect>(b"Rect").is_some_and(|area| area.x0 != area.x1 && area.y0 != area.y1);
    has_area && annotation.get::<u32>(b"F").unwrap_or_default() & UNSEEN == 0
}

fn list_family<'a>(field: &Dict<'a>) -> impl Iterator<Item = Dict<'a>> {
    std::iter::successors(Some(field.clone()), |child| child.get(b"Parent")).take(MAX_PARENTS)
}

/// The field itself, or the nearest of its parents that has this key.
fn find_owner<'a>(field: &Dict<'a>, key: &[u8]) -> Dict<'a> {
    list_family(field).find(|member| member.contains_key(key)).unwrap_or_default()
}

fn inherit_text(field: &Dict, key: &[u8]) -> String {
    let owner = find_owner(field, key);
    if let Some(number) = owner.get::<Number>(key) {
        return number.as_f64().to_string();
    }
    let first_of_list = || owner.get::<Array>(key)?.filter_iter::<Text>().next();
    let text = owner.get::<Text>(key).or_else(first_of_list).map(|text| text.as_bytes().to_vec());
    let text = text.or_else(|| Some(owner.get::<Stream>(key)?.decoded().ok()?.into_owned())).unwrap_or_default();
    decode(&text)
}

fn decode(text: &[u8]) -> String {
    match text.strip_prefix(b"\xfe\xff") {
        Some(wide) => {
            String::from_utf16_lossy(&Vec::from_iter(wide.as_chunks().0.iter().copied().map(u16::from_be_bytes)))
        }
        None => text.iter().copied().map(char::from).collect(),
    }
}

fn shows_value(field: &Dict, may_be_stale: bool) -> bool {
    let kind = find_owner(field, b"FT").get::<Name>(b"FT");
    match kind.as_ref().map(Name::as_str) {
        Some("Tx") if has_flag(field, PASSWORD) => true,
        Some("Tx") => shows_text(field, &inherit_text(field, b"V"), may_be_stale),
        Some("Ch") => list_chosen_names(field).iter().any(|name| shows_text(field, name, may_be_stale)),
        Some("Btn") => shows_tick(field),
        _ => true,
    }
}

fn has_flag(field: &Dict, flag: u32) -> bool {
    find_owner(field, b"Ff").get::<u32>(b"Ff").is_some_and(|flags| flags & flag != 0)
}

fn find_format_script(field: &Dict) -> Option<String> {
    let action = list_family(field).find_map(|member| member.get::<Dict>(b"AA")?.get::<Dict>(b"F"))?;
    Some(inherit_text(&action, b"JS"))
}

/// A choice's value, and any name that its options have for that.
fn list_chosen_names(field: &Dict) -> Vec<String> {
    let mut names = vec![inherit_text(field, b"V")];
    for option in find_owner(field, b"Opt").get::<Array>(b"Opt").iter().flat_map(Array::filter_iter::<Array>) {
        let mut texts = option.filter_iter::<Text>().map(|text| decode(text.as_bytes()));
        if texts.next().is_some_and(|value| value.trim() == names[0].trim()) {
            names.extend(texts);
        }
    }
    names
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

enum Appearance {
    Missing,
    /// It draws something that cannot be compared with a value.
    Unknown,
    Text(String),
}

fn read_appearance(annotation: &Dict) -> Appearance {
    let appearance = annotation.get::<Dict>(b"AP").and_then(|appearances| appearances.get::<Stream>(b"N"));
    let appearance = appearance.filter(|stream| stream.dict().contains_key(b"BBox"));
    let Some(Ok(content)) = appearance.map(|stream| stream.decoded()) else { return Appearance::Missing };
    let mut shown = Vec::new();
    let mut operations = TypedIter::new(&content);
    while let Some(operation) = operations.next() {
        if matches!(operation, TypedInstruction::XObject(_)) {
            return Appearance::Unknown;
        }
        shown.extend(read_text(&operation));
    }
    // Control characters show that the font has codes of its own.
    if shown.iter().any(|code| code.is_ascii_control() && !code.is_ascii_whitespace()) {
        return Appearance::Unknown;
    }
    Appearance::Text(shown.into_iter().map(char::from).collect())
}

/// An appearance that `may_be_stale` must show this very value. Any other need only show some text.
fn shows_text(annotation: &Dict, value: &str, may_be_stale: bool) -> bool {
    let is_empty = value.trim().is_empty();
    if is_empty && !may_be_stale {
        return true;
    }
    let shown = match read_appearance(annotation) {
        Appearance::Missing => return is_empty,
        Appearance::Unknown => return true,
        Appearance::Text(shown) => shown,
    };
    let may_hide_zero = find_format_script(annotation).is_some() && value.parse() == Ok(0.0);
    if (is_empty || may_hide_zero) && !shown.contains(char::is_alphanumeric) {
        return true;
    }
    is_legible(&shown, value) && (!may_be_stale || is_current(annotation, &shown, value))
}

fn is_legible(shown: &str, value: &str) -> bool {
    let has_lost_letters = !value.is_ascii() && shown.matches('?').count() > value.matches('?').count();
    !shown.trim().is_empty() && !has_lost_letters
}

fn is_current(field: &Dict, shown: &str, value: &str) -> bool {
    if shows_unformatted(field, shown, value) {
        return true;
    }
    let script = find_format_script(field);
    // Any other script may format a number too.
    let has_scripts = !find_owner(field, b"AA").is_empty();
    let is_number = value.contains(|c: char| c.is_ascii_digit()) && !value.contains(char::is_alphabetic);
    let may_be_formatted = script.is_some() || has_scripts && is_number;
    may_be_formatted && may_be_formatted_from(shown, value.trim(), &script.unwrap_or_default())
}

fn shows_unformatted(field: &Dict, shown: &str, value: &str) -> bool {
    let shown = keep_comparable(shown);
    let value = keep_comparable(value);
    let options = list_option_names(field);
    if shown == value || options.is_empty() {
        return shown == value;
    }
    if !has_flag(field, DROP_DOWN) {
        return shown.contains(&value);
    }
    // A drop-down without a value may show a prompt. Only the first of its options can be one.
    value.is_empty() && options.iter().skip(1).all(|name| keep_comparable(name) != shown)
}

/// An option is a name, or a pair of a value and a name.
fn list_option_names(field: &Dict) -> Vec<String> {
    let options = find_owner(field, b"Opt").get::<Array>(b"Opt");
    let find_name = |option| match option {
        Object::String(name) => Some(name),
        Object::Array(pair) => pair.filter_iter::<Text>().last(),
        _ => None,
    };
    let names = options.iter().flat_map(Array::filter_iter::<Object>).filter_map(find_name);
    names.map(|name| decode(name.as_bytes())).collect()
}
