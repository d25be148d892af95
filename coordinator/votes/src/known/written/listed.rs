//! Finds a listed answer by its name, a synonym or its id. Stricter than a grader, to which `B-` is `B`.

use quorum_core::config::DataSection;
use std::collections::HashMap;
use unicode_normalization::UnicodeNormalization;

/// A text without case, spacing, quote marks, a full stop, or the zeros that spreadsheets add to and take from numbers.
pub(super) fn fold(text: &str) -> String {
    let text = text.trim_matches(|c: char| c.is_whitespace() || "\"'`“”‘’\u{200b}\u{feff}".contains(c));
    let text = text.strip_prefix("**").and_then(|bold| bold.strip_suffix("**")).unwrap_or(text);
    let text = text.trim_end_matches('.').to_lowercase();
    fold_number(&text).unwrap_or_else(|| fold_words(&text))
}

/// The same text for `7`, `007` and `7.0`. `None` if it is no plain number.
fn fold_number(text: &str) -> Option<String> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let is_number = !whole.is_empty() && whole.chars().chain(fraction.chars()).all(|c| c.is_ascii_digit());
    is_number.then(|| format!("0{}.{}", whole.trim_start_matches('0'), fraction.trim_end_matches('0')))
}

/// Drops spaces and underscores unless they separate digits, and hyphens between letters.
fn fold_words(text: &str) -> String {
    let chars = Vec::from_iter(text.nfkc().map(|c| if c == '’' { '\'' } else { c }));
    let is_between = |at: usize, class: fn(char) -> bool| {
        at > 0 && class(chars[at - 1]) && chars.get(at + 1).is_some_and(|c| class(*c))
    };
    let is_kept = |at: &usize| match chars[*at] {
        ' ' | '_' => is_between(*at, char::is_numeric),
        '-' => !is_between(*at, char::is_alphabetic),
        _ => true,
    };
    (0..chars.len()).filter(is_kept).map(|at| chars[at]).collect()
}

/// Whether two texts differ only in case, spacing, quote marks, a full stop or a number's zeros.
pub fn is_same_spelling(a: &str, b: &str) -> bool {
    fold(a) == fold(b)
}

/// The name in a line of a list, such as `* lime` or `/b/bakery/shop`. Stored reviews may have whole lines as answers.
fn strip_decoration(text: &str) -> Option<String> {
    if let Some((_, scene)) = text.strip_prefix('/').and_then(|path| path.split_once('/')) {
        return Some(scene.replace('/', " "));
    }
    text.strip_prefix("* ").or_else(|| text.strip_prefix(['•', '◦', '▪', '●', '·'])).map(str::to_owned)
}

/// Answers by a text. `None` where several have it.
type Names = HashMap<String, Option<String>>;

fn insert(names: &mut Names, text: String, name: &String) {
    let answer = names.entry(text).or_insert_with(|| Some(name.clone()));
    if answer.as_ref() != Some(name) {
        *answer = None;
    }
}

#[derive(Default)]
pub(crate) struct ListedNames {
    exact: Names,
    folded: Names,
    by_id: Names,
    /// Whether one answer's id is another's name, as in the list 1 to 6 with the ids 0 to 5.
    ids_clash: bool,
}

impl ListedNames {
    pub(super) fn new(data: &DataSection) -> Self {
        let mut listed = Self::default();
        for names in &data.choices {
            for text in names {
                insert(&mut listed.exact, text.clone(), &names[0]);
                insert(&mut listed.folded, fold(text), &names[0]);
            }
        }

        let main_names = data.choices.iter().filter_map(|names| names.first());
        for (id, name) in data.choice_ids.iter().zip(main_names) {
            if listed.find_name(id).is_some_and(|other| other != name) {
                listed.ids_clash = true;
            }
            insert(&mut listed.by_id, fold(id), name);
        }
        listed
    }

    pub(super) fn find(&self, text: &str) -> Option<&str> {
        if let Some(name) = self.find_name(text) {
            return Some(name);
        }
        if !self.ids_clash
            && let Some(name) = self.find_id(text)
        {
            return Some(name);
        }
        self.find_in_phrase(text)
    }

    pub(super) fn find_name(&self, text: &str) -> Option<&str> {
        if let Some(answer) = self.exact.get(text).or_else(|| self.folded.get(&fold(text))) {
            return answer.as_deref();
        }
        let undecorated = strip_decoration(text)?;
        self.folded.get(&fold(&undecorated))?.as_deref()
    }

    pub(super) fn find_id(&self, text: &str) -> Option<&str> {
        self.by_id.get(&fold(text))?.as_deref()
    }

    /// A name after its id, as in `002.Banana`, or after an article.
    fn find_in_phrase(&self, text: &str) -> Option<&str> {
        const GAPS: [char; 7] = [' ', '.', ':', ')', '-', '_', '='];
        let (first, rest) = text.trim_start_matches('(').split_once(GAPS)?;
        let rest = rest.trim_start_matches(GAPS);
        if !rest.contains(char::is_alphabetic) {
            return None;
        }
        let name = self.find_name(rest)?;

        let is_article = ["a", "an", "the"].contains(&first.to_lowercase().as_str())
            && rest.len() > 2
            && rest.starts_with(char::is_lowercase);
        // A numbered folder also counts if the list has no ids of its own.
        let is_padded_number = first.starts_with('0') && first.parse::<u32>().is_ok();
        let is_folder_number = self.by_id.is_empty() && is_padded_number && !text.contains(&format!("{first} "));
        let is_its_id = self.find_id(first) == Some(name);
        (is_article || is_folder_number || is_its_id).then_some(name)
    }
}
