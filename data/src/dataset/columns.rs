//! Which columns of a file are read: the configured names matched against those it has.
//!
//! An image column under another name is found by its content, but never replaces a named one whose files are missing.
//!
//! In a column key, `a|b|none` takes the first column that exists and allows there to be none, `prompt[0].content`
//! reads a nested field, and `left+right` combines image columns.

use super::OpenOptions;
use super::available::{Available, LISTED};
use super::formats::IMPLIED;
use super::implied::{self, Implied};
use super::name::{folded, head, quoted};
use crate::error::{DataError, nearest};
use crate::record::{ColumnUse, Columns};
use crate::template::{QUESTION, Template};
use std::path::Path;

const PROMPTS: [&str; 3] = ["prompt", "messages", "conversations"];

/// Column names of one file; `None` = not read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Chosen {
    /// None, one, or several of one image each.
    pub images: Vec<String>,
    pub question: Option<String>,
    pub answer: Option<String>,
    pub response: Option<String>,
    pub id: Option<String>,
    /// Names in the template beside the question, each with its column.
    pub shown: Vec<(String, Option<String>)>,
    pub template: Template,
    pub implied: Implied,
    /// The question column, if one fixed question replaces it.
    pub replaced: Option<String>,
    /// The column `prompt` or one of messages, if the questions come from another only because its name is preferred.
    pub shadowed: Option<String>,
}

/// A column that is not there.
struct Missing {
    role: &'static str,
    /// Its names, in quotes.
    expected: String,
    /// The column that was most likely meant.
    near: Option<String>,
}

impl Chosen {
    pub fn for_file(path: &Path, options: &OpenOptions, available: &[Available]) -> Result<Self, DataError> {
        let mut missing: Vec<Missing> = Vec::new();
        let mut all = |role, spec: &str| {
            choose(role, spec, available).unwrap_or_else(|one| {
                missing.push(one);
                None
            })
        };
        let columns = &options.columns;
        let question = implied::question_spec(&columns.question, available);
        let template = Template::parse(&options.template, |name| available.iter().any(|a| a.has(name)));
        let answer = first_present(&columns.answer, available);
        let images = all("image", &columns.image).unwrap_or_default();
        let mut find = |role, spec: &str| all(role, spec).and_then(|names| names.into_iter().next());
        let mut chosen = Self {
            images,
            question: if template.shows(QUESTION) { find("question", &question) } else { None },
            answer: find("answer", answer),
            response: find("response", &columns.response),
            id: find("id", &columns.id),
            shown: template.columns().into_iter().map(|spec| (spec.clone(), find("template", &spec))).collect(),
            template,
            implied: Implied::default(),
            replaced: None,
            shadowed: None,
        };
        if !missing.is_empty() {
            missing.extend(chosen.likely_images(options, available, &missing));
            return Err(refusal(path, options, &missing, available));
        }
        for column in chosen.shown.iter().filter_map(|(_, column)| column.as_ref()) {
            for (role, target) in [("answer", &chosen.answer), ("response", &chosen.response)] {
                if target.as_ref() == Some(column) {
                    return Err(DataError::TemplateTells { column: quoted(column), role });
                }
            }
        }
        chosen.implied = Implied::infer(&chosen, options, available);
        if chosen.answer.is_none() && columns.answer == Columns::default().answer {
            chosen.answer = implied::label_column(&chosen, available);
            chosen.implied.label = chosen.answer.is_some();
        }
        if chosen.question.is_some() && question.contains('|') {
            let mut prompts = PROMPTS.into_iter().filter_map(|name| spelled(name, available));
            chosen.shadowed = prompts.find(|name| !chosen.reads(name));
        }
        if chosen.template.is_fixed() {
            chosen.replaced = choose("question", &question, available).ok().flatten().and_then(|mut c| c.pop());
        }
        Ok(chosen)
    }

    /// If no image column is chosen, finds an unused column whose name or type suggests images.
    fn likely_images(&self, options: &OpenOptions, available: &[Available], missing: &[Missing]) -> Option<Missing> {
        let spec = &options.columns.image;
        let needed = self.images.is_empty() && spec.trim() != "none" && !missing.iter().any(|m| m.role == "image");
        let meant = |name: &String| missing.iter().any(|m| m.near.as_ref() == Some(name));
        let likely =
            available.iter().find(|a| needed && a.looks_like_images && !self.reads(&a.name) && !meant(&a.name));
        likely.map(|a| Missing::new("image", spec, Some(a.name.clone())))
    }

    /// Whether all rows get the same question, which is then about their images.
    pub fn needs_images(&self, options: &OpenOptions) -> bool {
        self.template.is_fixed() && options.columns.image.trim() != "none"
    }

    /// Refuses to read a file as text while such a column lies unused.
    pub fn check_text_only(
        &self,
        path: &Path,
        options: &OpenOptions,
        available: &[Available],
    ) -> Result<(), DataError> {
        self.likely_images(options, available, &[]).map_or(Ok(()), |one| Err(refusal(path, options, &[one], available)))
    }

    /// The columns to read: those of [`Chosen::names`], and those that are only looked at.
    pub fn projection(&self) -> Vec<(&str, &'static str)> {
        let mut names = self.names();
        // A guessed column may have any type.
        names
            .iter_mut()
            .filter(|(_, role)| self.implied.label && *role == "answer")
            .for_each(|(_, role)| *role = IMPLIED);
        for name in
            self.implied.names().map(|(name, _)| name).chain(self.replaced.as_deref()).chain(self.shadowed.as_deref())
        {
            if !names.iter().any(|(n, _)| *n == name) {
                names.push((name, IMPLIED));
            }
        }
        names
    }

    pub fn uses(&self, available: &[Available]) -> Vec<ColumnUse> {
        let mut roles = self.names();
        roles.extend(self.implied.names().filter_map(|(name, role)| Some((name, role?))));
        let role = |name: &str| roles.iter().find(|(n, _)| *n == name || head(n) == name).map(|(_, role)| *role);
        available
            .iter()
            .filter(|a| !a.name.is_empty())
            .map(|a| ColumnUse { name: a.name.clone(), role: role(&a.name) })
            .collect()
    }

    /// All columns that are read, each with what it is for.
    pub fn names(&self) -> Vec<(&str, &'static str)> {
        let mut names: Vec<(&str, &'static str)> = Vec::new();
        let of_role =
            [("question", &self.question), ("answer", &self.answer), ("response", &self.response), ("id", &self.id)];
        let images = self.images.iter().map(|name| (name.as_str(), "image"));
        let roles = of_role.into_iter().filter_map(|(role, name)| Some((name.as_deref()?, role)));
        let shown = self.shown.iter().filter_map(|(_, name)| Some((name.as_deref()?, "template")));
        for (name, role) in roles.chain(images).chain(shown) {
            if !names.iter().any(|(n, _)| *n == name) {
                names.push((name, role));
            }
        }
        names
    }

    /// Whether any of the column is read.
    pub fn reads(&self, name: &str) -> bool {
        self.names().iter().any(|(n, _)| *n == name || head(n) == name)
    }

    /// What is read, for comparing files.
    pub fn summary(&self) -> String {
        let names = self.names().into_iter().map(|(name, role)| format!("{role} `{}`", quoted(&name.to_lowercase())));
        names.collect::<Vec<_>>().join(", ")
    }
}

/// The file's spelling of a column, in any case, and with any separators.
pub(super) fn spelled(name: &str, available: &[Available]) -> Option<String> {
    if available.iter().any(|a| a.has(name)) {
        return Some(name.to_owned());
    }
    let name = folded(name);
    // `filename` may name any file, unlike an image folder's `file_name`: its content decides.
    available
        .iter()
        .find(|a| folded(&a.name) == name && !a.name.eq_ignore_ascii_case("filename"))
        .map(|a| a.name.clone())
}

/// The first alternative of `spec` that is there, or else all of it. Otherwise `list[1].value|none` would pass for one
/// path into a list.
fn first_present<'a>(spec: &'a str, available: &[Available]) -> &'a str {
    let is_one_column = available.iter().any(|a| a.name == spec);
    let is_present = |name: &&str| *name == "none" || spelled(name, available).is_some();
    spec.split('|').map(str::trim).find(is_present).filter(|_| !is_one_column).unwrap_or(spec)
}

/// The columns of the first alternative of `spec` that is there.
fn choose(role: &'static str, spec: &str, available: &[Available]) -> Result<Option<Vec<String>>, Missing> {
    // The whole may be the name of one column.
    if let Some(name) = spelled(spec, available) {
        return Ok(Some(vec![name]));
    }
    for name in spec.split('|').map(str::trim) {
        if name == "none" {
            return Ok(None);
        }
        if let Some(name) = spelled(name, available) {
            return Ok(Some(vec![name]));
        }
        let several = if role == "image" { several(name, available) } else { Vec::new() };
        if !several.is_empty() {
            return Ok(Some(several));
        }
    }
    let first = spec.split('|').next().unwrap_or_default().trim();
    let known = available.iter().flat_map(|a| std::iter::once(&a.name).chain(&a.fields));
    let near = nearest(first, known.map(String::as_str));
    Err(Missing::new(role, spec, near))
}

/// Columns `image_1`, `image_2`, … of the pattern `image_*`, by their numbers; or those of `left+right`, if all are
/// there.
fn several(pattern: &str, available: &[Available]) -> Vec<String> {
    if let Some((before, after)) = folded(pattern).split_once('*') {
        let number = |a: &Available| {
            let name = folded(&a.name);
            let digits = name.strip_prefix(before)?.strip_suffix(after)?;
            digits.bytes().all(|b| b.is_ascii_digit()).then(|| digits.parse::<u32>().ok())?.map(|n| (n, a.name.clone()))
        };
        let mut found: Vec<(u32, String)> = available.iter().filter_map(number).collect();
        found.sort();
        return found.into_iter().map(|(_, name)| name).collect();
    }
    let parts: Vec<String> = pattern.split('+').map(|p| p.trim().to_string()).collect();
    let all = parts.len() > 1 && parts.iter().all(|p| available.iter().any(|a| a.has(p)));
    if all { parts } else { Vec::new() }
}

impl Missing {
    fn new(role: &'static str, spec: &str, near: Option<String>) -> Self {
        let expected = spec.split('|').map(str::trim).filter(|n| *n != "none").map(|n| format!("`{}`", quoted(n)));
        Self { role, expected: expected.collect::<Vec<_>>().join(" or "), near }
    }

    /// What to do about it.
    fn hint(&self) -> String {
        let template = "change data.template, or double the braces of what is text: {{…}}";
        let near = self.near.as_deref().map(quoted);
        let hint = match (near, self.role) {
            (_, "template") if self.expected.eq_ignore_ascii_case("`question`") => "write {question}".to_owned(),
            (Some(near), "template") => format!("did you mean `{near}`? {template}"),
            (None, "template") => template.to_string(),
            (Some(near), role) => format!("did you mean `{near}`? set data.{role}_column"),
            (None, "question") => {
                "set data.question_column, or ask all rows the same with --question \"…\" (data.template)".to_string()
            }
            (None, role) => format!("set data.{role}_column"),
        };
        hint + if self.role == "image" { " (\"none\" = text only)" } else { "" }
    }
}

/// All columns that are not there, and those that are.
fn refusal(path: &Path, options: &OpenOptions, missing: &[Missing], available: &[Available]) -> DataError {
    let absent: Vec<String> = missing.iter().map(|m| format!("no column {} for the {}", m.expected, m.role)).collect();
    let mut hint = missing.iter().map(Missing::hint).collect::<Vec<_>>().join("; ");
    if !options.preset.is_empty() {
        hint += &format!(", or does preset `{}` not fit this file?", options.preset);
    }
    let mut names: Vec<String> = available.iter().take(LISTED).map(Available::shown).collect();
    if available.len() > LISTED {
        names.push(format!("and {} more", available.len() - LISTED));
    }
    DataError::MissingColumn {
        path: path.to_path_buf(),
        missing: absent.join(", "),
        available: names.join(", "),
        hint,
        is_question_last: missing.last().is_some_and(|column| column.role == "question"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(columns: &[&str], spec: &str) -> Option<Vec<String>> {
        let available: Vec<Available> = columns.iter().map(|c| Available::named(c)).collect();
        choose("image", spec, &available).ok().flatten()
    }

    #[test]
    fn several_columns_of_one_image_each() {
        let columns = ["image_10", "image_2", "image_1", "image_x", "left", "a+b"];
        assert_eq!(chosen(&columns, "images|image_*").unwrap(), ["image_1", "image_2", "image_10"]);
        assert_eq!(chosen(&columns, "left + image_x").unwrap(), ["left", "image_x"]);
        assert_eq!(chosen(&columns, "a+b").unwrap(), ["a+b"]);
        assert_eq!((chosen(&columns, "left+right"), chosen(&columns, "picture_*|none")), (None, None));
    }
}
