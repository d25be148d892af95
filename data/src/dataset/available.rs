//! The columns that a file has, with the fields inside them.

use super::cells::Cell;
use super::name::{head, is_inner, quoted};

/// Columns that an error lists, and fields of one that are known.
pub(super) const LISTED: usize = 40;
/// Keys of a file that are known as columns.
const MAX_LISTED: usize = 10_000;
/// Fields of a column that an error lists.
const FIELDS: usize = 4;
/// Levels of fields below a column that are known by name.
const LEVELS: usize = 3;

/// A column that a file has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Available {
    pub name: String,
    /// Whether the column's type or name suggests that it holds images.
    pub looks_like_images: bool,
    /// Dotted names of the fields inside.
    pub fields: Vec<String>,
    /// Lists inside may have fields that are not listed.
    pub has_lists: bool,
}

impl Available {
    /// A column of which the name alone is known.
    pub fn named(name: &str) -> Self {
        let lower = name.to_lowercase();
        let looks_like_images = ["image", "img", "picture", "photo", "figure"].iter().any(|w| lower.contains(w));
        Self { name: name.to_string(), looks_like_images, fields: Vec::new(), has_lists: false }
    }

    /// Takes in a key of an object, with the fields of its value.
    pub fn add(all: &mut Vec<Self>, key: &str, value: &Cell) {
        let at = all.iter().position(|a| a.name == key).unwrap_or(all.len());
        if at == all.len() && at < MAX_LISTED {
            all.push(Self::named(key));
        }
        if let Some(column) = all.get_mut(at) {
            column.learn(value);
        }
    }

    /// Takes in the fields of one of its values.
    pub fn learn(&mut self, value: &Cell) {
        self.has_lists |= matches!(value, Cell::List(_)) || value.as_str().is_some_and(|t| t.starts_with("[{"));
        self.add_fields(&self.name.clone(), value, LEVELS);
    }

    fn add_fields(&mut self, prefix: &str, value: &Cell, levels: usize) {
        for (key, value) in value.fields().iter().filter(|_| levels > 0) {
            let name = format!("{prefix}.{key}");
            if !self.fields.contains(&name) && self.fields.len() < LISTED {
                self.fields.push(name.clone());
            }
            self.has_lists |= matches!(value, Cell::List(_));
            self.add_fields(&name, value, levels - 1);
        }
    }

    /// Whether it is `name`, or `name` leads inside it.
    pub fn has(&self, name: &str) -> bool {
        let inside = is_inner(name) && head(name) == self.name;
        self.name == name || self.fields.iter().any(|f| f == name) || inside && self.has_lists
    }

    pub fn shown(&self) -> String {
        let fields: Vec<String> = self.fields.iter().take(FIELDS).map(|f| quoted(f)).collect();
        let more = if self.fields.len() > FIELDS { ", …" } else { "" };
        // What an image is made of is no column of its own.
        if fields.is_empty() || self.looks_like_images {
            return quoted(&self.name);
        }
        format!("{} (with {}{more})", quoted(&self.name), fields.join(", "))
    }
}
