//! Lists with more than names in them: a person's bullets and headings, CVAT's colours, the paths of Places365.

use super::ChoiceList;
use crate::dataset::name::quoted;

const BULLETS: [&str; 12] = ["- [ ] ", "- [x] ", "* ", "- ", "+ ", "– ", "— ", "•", "◦", "▪", "●", "· "];
/// Words that name a property of a thing rather than a thing.
const ATTRIBUTES: &str = "kind type category class color colour size shape material condition state status brand \
                          gender sex age quality grade style pattern texture species breed variety ripeness severity \
                          weather season lighting orientation view pose emotion count packaging packaged tag";

/// The text without bullets, headings and colours.
///
/// # Errors
/// Its headings name several attributes.
pub(super) fn keep_names(text: &str) -> Result<String, String> {
    let lines = Vec::from_iter(text.split(['\n', '\r']).filter(|line| !line.trim().is_empty() && !is_remark(line)));
    if let Some(names) = lines.iter().map(|line| name_beside_colour(line)).collect::<Option<Vec<_>>>() {
        return Ok(names.join("\n"));
    }
    let keys = Vec::from_iter(lines.iter().filter_map(|line| Some(line.split_once(':')?.0.trim())));
    if keys.iter().any(|key| *key != keys[0]) && keys.iter().any(|key| is_attribute(key)) {
        let are_lists = lines
            .iter()
            .filter_map(|line| line.split_once(':'))
            .all(|(_, rest)| rest.trim().is_empty() || rest.contains(','));
        if are_lists {
            return Err(refuse_attributes(&keys));
        }
    }
    // If most lines end in a colon, they are answers, such as the fields of a form.
    let has_headings = 2 * lines.iter().filter(|line| is_heading(line)).count() <= lines.len();
    // Nothing stands under the last line, so it is an answer too, such as `Other:`.
    let is_answer = |at: &usize| !has_headings || !is_heading(lines[*at]) || at + 1 == lines.len();
    let answers = Vec::from_iter((0..lines.len()).filter(is_answer).map(|at| lines[at]));
    // In `+ ve` and `- ve`, the signs are all that tells the answers apart.
    let has_signs = ["+ ", "- "].iter().all(|sign| answers.iter().any(|line| line.starts_with(sign)));
    let names = answers.into_iter().map(|line| if has_signs { line } else { strip_bullet(line) });
    Ok(Vec::from_iter(names).join("\n"))
}

fn is_remark(line: &str) -> bool {
    let line = line.trim_start();
    line.starts_with('#') && line.trim_start_matches('#').starts_with(' ')
}

fn is_heading(line: &str) -> bool {
    line.trim_end_matches([' ', '\t', '*', ',', ';']).ends_with([':', '：']) && line.contains(char::is_alphabetic)
}

fn strip_bullet(line: &str) -> &str {
    let rest = BULLETS.iter().find_map(|bullet| line.trim_start().strip_prefix(bullet));
    rest.map(str::trim_start).filter(|rest| !rest.is_empty()).unwrap_or(line)
}

/// The name in CVAT's `apple:250,50,83::`, in CamVid's `250 50 83 apple` or in `apple #fa3253`.
fn name_beside_colour(line: &str) -> Option<String> {
    let is_rgb = |levels: &[&str]| levels.len() == 3 && levels.iter().all(|level| level.trim().parse::<u8>().is_ok());
    let is_hex =
        |word: &str| word.len() == 7 && word.strip_prefix('#').is_some_and(|hex| u32::from_str_radix(hex, 16).is_ok());
    let fields = Vec::from_iter(line.trim().split(':'));
    let words = Vec::from_iter(line.split([' ', '\t', ',', ';']).filter(|word| !word.is_empty()));
    let name = match (&fields[..], &words[..]) {
        ([name, "", _, _], _) => (*name).to_owned(),
        ([name, colour, ..], _) if is_rgb(&Vec::from_iter(colour.split(','))) => (*name).to_owned(),
        (_, [name @ .., colour]) if is_hex(colour) => name.join(" "),
        (_, [r, g, b, name @ ..]) if is_rgb(&[r, g, b]) => name.join(" "),
        (_, [name @ .., r, g, b]) if is_rgb(&[r, g, b]) => name.join(" "),
        _ => return None,
    };
    let name = name.trim_end_matches(':');
    name.contains(char::is_alphabetic).then(|| format!("\"{}\"", name.replace('"', "\"\"")))
}

/// Turns names such as `/b/bakery/shop` into `bakery shop`.
pub(super) fn name_scenes(mut list: ChoiceList) -> ChoiceList {
    let scenes: Option<Vec<String>> = list.answers.iter().map(|names| scene_name(&names[0])).collect();
    for (names, scene) in list.answers.iter_mut().zip(scenes.unwrap_or_default()) {
        names[0] = scene;
    }
    list
}

fn scene_name(path: &str) -> Option<String> {
    let (initial, scene) = path.strip_prefix('/')?.split_once('/')?;
    (initial.len() == 1 && scene.starts_with(initial)).then(|| scene.replace('/', " "))
}

fn is_attribute(key: &str) -> bool {
    let key = key.to_lowercase();
    let last = key.rsplit([' ', '_', '-']).next().unwrap_or_default();
    let is_named = ATTRIBUTES.split(' ').any(|word| word == last || last.strip_suffix('s') == Some(word));
    is_named || key.ends_with('?') || key.starts_with("is_") || key.starts_with("has_")
}

/// Refuses a map from attributes to their values, which has the same shape as one from names to their synonyms.
pub(super) fn check_synonyms(answers: &[Vec<String>]) -> Result<(), String> {
    let has_opposites = |names: &[String]| {
        let has = |word: &&str| names.iter().any(|name| name.eq_ignore_ascii_case(word));
        [["yes", "no"], ["true", "false"], ["small", "large"], ["red", "green"]].iter().any(|pair| pair.iter().all(has))
    };
    let all_have_values = answers.len() > 1 && answers.iter().all(|names| names.len() > 2);
    let attributes = answers.iter().filter(|names| is_attribute(&names[0]) || has_opposites(names)).count();
    // A long list of things may well have a `tag` or a `pattern`.
    if all_have_values && 4 * attributes >= answers.len() {
        return Err(refuse_attributes(&Vec::from_iter(answers.iter().map(|names| names[0].as_str()))));
    }
    Ok(())
}

fn refuse_attributes(names: &[&str]) -> String {
    format!(
        "it seems to list several attributes ({}), but a run asks one question; give each attribute its own list and \
         run. If these are answers, write one a line, with synonyms after commas",
        quoted(&names.join(", "))
    )
}
