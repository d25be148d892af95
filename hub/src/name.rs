//! Parses and prints the name of a repository on the hub.

pub(super) const SCHEME: &str = "hf://";

/// A repository of the hub.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Name {
    pub data: bool,
    /// Empty for the hub's oldest models.
    pub owner: String,
    pub name: String,
    pub revision: Option<String>,
    pub subset: Option<String>,
    pub split: Option<String>,
}

/// Parses a hub name, with or without the scheme.
pub(super) fn parse(path: &str, data: bool) -> Result<Name, String> {
    let rest = path.strip_prefix(SCHEME).unwrap_or(path);
    let (rest, split) = match rest.split_once('#') {
        Some((rest, split)) if data => (rest, Some(split.to_owned())),
        _ => (rest, None),
    };
    let rest = if data { rest.strip_prefix("datasets/").unwrap_or(rest) } else { rest };
    let (id, revision) = match rest.split_once('@') {
        Some((id, revision)) => (id, Some(revision.to_owned())),
        None => (rest, None),
    };
    let (owner, name) = id.split_once('/').unwrap_or(("", id));
    let (name, subset) = match name.split_once('/') {
        Some((name, subset)) if data => (name, Some(subset.to_owned())),
        _ => (name, None),
    };
    let inside = subset.iter().flat_map(|subset| subset.split('/')).all(|part| part.contains(|c: char| c != '.'));
    let plain = |part: &str| {
        part.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)) && part.contains(|c: char| c != '.')
    };
    let sound = inside && plain(name) && (plain(owner) || !id.contains('/')) && revision.as_deref() != Some("");
    if !sound {
        let form = if data {
            "hf://ORGANISATION/NAME[/SUBSET][@REVISION][#SPLIT]"
        } else {
            "hf://ORGANISATION/NAME[@REVISION]"
        };
        return Err(format!("this is not a hub name; give {form}"));
    }
    Ok(Name { data, owner: owner.to_owned(), name: name.to_owned(), revision, subset, split })
}

impl Name {
    /// `/SUBSET#SPLIT`, as far as they are given.
    pub fn selection(&self) -> String {
        let marked =
            |mark, part: &Option<String>| part.as_ref().map(|part| format!("{mark}{part}")).unwrap_or_default();
        marked('/', &self.subset) + &marked('#', &self.split)
    }

    /// `ORGANISATION/NAME`.
    pub fn id(&self) -> String {
        if self.owner.is_empty() { self.name.clone() } else { format!("{}/{}", self.owner, self.name) }
    }
}
