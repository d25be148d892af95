//! Resolves `$ref`, `allOf`, `anyOf`, `oneOf` and lists of types, so that a schema becomes a list of plain variants.
//! Nothing is copied, and the work is bounded.

use serde_json::Value;

/// References and wrappers nest no deeper, unless they form a circle.
const DEEPEST: usize = 16;
/// Keywords that are looked at in a whole file, with those of a definition counted at each reference to it.
const MAX_KEYWORDS: usize = 500_000;
const COMBINING: [&str; 5] = ["$ref", "allOf", "anyOf", "oneOf", "type"];
/// Keywords that ask nothing of a value.
const SILENT: [&str; 7] = ["title", "$schema", "$id", "$comment", "$defs", "definitions", "nullable"];

/// Stands in place of `description` among the keywords of a definition.
pub(super) const DEFINITIONS_DESCRIPTION: &str = "$ref.description";

/// One of the forms that a value may have.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Variant<'a> {
    /// In lower case.
    pub type_name: Option<String>,
    /// Those of a definition come before those of the schema that refers to it.
    pub keywords: Vec<(&'a str, &'a Value)>,
}

impl<'a> Variant<'a> {
    pub fn has_type(&self, name: &str) -> bool {
        self.type_name.as_deref() == Some(name)
    }

    pub fn get_all(&self, keyword: &str) -> impl Iterator<Item = &'a Value> {
        self.keywords.iter().filter(move |(own, _)| *own == keyword).map(|(_, value)| *value)
    }

    /// The most specific value of a keyword.
    pub fn get(&self, keyword: &str) -> Option<&'a Value> {
        self.get_all(keyword).last()
    }

    /// Its keywords that ask for something, and are not `known`.
    pub fn list_other_keywords(&self, known: &[&str]) -> Vec<(&'a str, &'a Value)> {
        let asks_nothing = |keyword: &str, value: &Value| {
            SILENT.contains(&keyword) || keyword == "default" && value.is_null() || keyword == DEFINITIONS_DESCRIPTION
        };
        let mut others = self.keywords.clone();
        others.retain(|(keyword, value)| !known.contains(keyword) && !asks_nothing(keyword, value));
        others
    }

    /// This variant, narrowed by a more specific one.
    fn narrow(&self, by: &Self) -> Self {
        let type_name = if self.has_type("null") { &self.type_name } else { &by.type_name };
        Self {
            type_name: type_name.clone().or_else(|| self.type_name.clone()),
            keywords: [&self.keywords[..], &by.keywords].concat(),
        }
    }
}

pub(super) struct Expander<'a> {
    root: &'a Value,
    keywords_left: usize,
}

impl<'a> Expander<'a> {
    pub fn new(root: &'a Value) -> Self {
        Self { root, keywords_left: MAX_KEYWORDS }
    }

    pub fn names_draft(&self) -> bool {
        self.root.get("$schema").is_some()
    }

    pub fn expand_root(&mut self) -> Result<Vec<Variant<'a>>, String> {
        self.expand(self.root, 0)
    }

    /// The variants of a value that must fit all of these schemas.
    pub fn expand_all(&mut self, schemas: &[&'a Value]) -> Result<Vec<Variant<'a>>, String> {
        let mut variants = vec![Variant::default()];
        for schema in schemas {
            let own = self.expand(schema, 0)?;
            variants = self.combine(&variants, &own)?;
        }
        Ok(variants)
    }

    fn expand(&mut self, schema: &'a Value, depth: usize) -> Result<Vec<Variant<'a>>, String> {
        let own = schema.as_object().ok_or("is no JSON Schema; give an object with a `type`")?;
        if depth > DEEPEST {
            return Err("refers to itself; give it a plain type".into());
        }
        // Zod writes "nothing at all" for a value that may be left out.
        if own.get("not").and_then(Value::as_object).is_some_and(|not| not.is_empty()) {
            return Ok(vec![Variant { type_name: Some("null".into()), keywords: Vec::new() }]);
        }
        let mut variants = vec![Variant::default()];
        let target = own.get("$ref").map(|reference| self.resolve(reference)).transpose()?;
        for base in target.into_iter().chain(list_parts(schema, "allOf")?) {
            let mut inherited = self.expand(base, depth + 1)?;
            // A definition's description is the docstring of a class, which several fields may share, and no question.
            let keywords = inherited.iter_mut().flat_map(|variant| &mut variant.keywords);
            for (keyword, _) in keywords.filter(|(keyword, _)| *keyword == "description") {
                *keyword = DEFINITIONS_DESCRIPTION;
            }
            variants = self.combine(&variants, &inherited)?;
        }
        for keyword in ["anyOf", "oneOf"].into_iter().filter(|keyword| own.contains_key(*keyword)) {
            let mut alternatives = Vec::new();
            for alternative in list_parts(schema, keyword)? {
                alternatives.extend(self.expand(alternative, depth + 1)?);
            }
            variants = self.combine(&variants, &alternatives)?;
        }
        let keywords = own.iter().map(|(keyword, value)| (keyword.as_str(), value));
        let keywords = Vec::from_iter(keywords.filter(|(keyword, _)| !COMBINING.contains(keyword)));
        let types = match &schema["type"] {
            Value::Array(names) => names.iter().collect(),
            name => vec![name],
        };
        self.spend(types.len() * keywords.len())?;
        let with_type =
            |name: &&Value| Variant { type_name: name.as_str().map(str::to_lowercase), keywords: keywords.clone() };
        self.combine(&variants, &Vec::from_iter(types.iter().map(with_type)))
    }

    fn resolve(&self, reference: &Value) -> Result<&'a Value, String> {
        let target = reference.as_str().and_then(|path| self.root.pointer(path.strip_prefix('#')?));
        target.ok_or_else(|| {
            format!("refers to {:.80}, which is not in the file; add it to `$defs`", reference.to_string())
        })
    }

    fn combine(&mut self, bases: &[Variant<'a>], narrower: &[Variant<'a>]) -> Result<Vec<Variant<'a>>, String> {
        let mut combined = Vec::new();
        for base in bases {
            for variant in narrower {
                self.spend(1 + base.keywords.len() + variant.keywords.len())?;
                combined.push(base.narrow(variant));
            }
        }
        Ok(combined)
    }

    fn spend(&mut self, keywords: usize) -> Result<(), String> {
        let left = self.keywords_left.checked_sub(keywords);
        self.keywords_left = left.ok_or("has too many references and alternatives; give it one plain type")?;
        Ok(())
    }
}

fn list_parts<'a>(schema: &'a Value, keyword: &str) -> Result<&'a [Value], String> {
    match schema.get(keyword) {
        None => Ok(&[]),
        Some(Value::Array(parts)) if !parts.is_empty() => Ok(parts),
        Some(_) => Err(format!("has an `{keyword}` that is no list of schemas; give it one type")),
    }
}
