//! Reads the licence from a model's card.

use std::path::Path;

const LINK: &str = "license_link";
const KEYS: [&str; 3] = ["license", "license_name", LINK];

/// The keys of the card's front matter that name the licence, with their values. Empty if there is no such card.
pub(crate) fn read_licence(model: &str) -> Vec<(&'static str, String)> {
    let card = std::fs::read_to_string(Path::new(model).join("README.md")).unwrap_or_default();
    parse_licence(&card, quorum_hub::named(model).as_deref())
}

fn parse_licence(card: &str, hub_name: Option<&str>) -> Vec<(&'static str, String)> {
    let mut lines = card.trim_start_matches('\u{feff}').trim_start().lines().map(str::trim_end);
    if lines.next() != Some("---") {
        return Vec::new();
    }
    let front = Vec::from_iter(lines.take_while(|line| *line != "---")).join("\n");
    let Some(front) = quorum_core::yaml::parse(&front).unwrap_or_default().pop() else { return Vec::new() };
    let read = |key: &'static str| {
        let value = front[key].as_str().or_else(|| front[key][0].as_str())?;
        // A link may name a file of the base model's repository.
        match hub_name.filter(|_| key == LINK && !value.contains("://")) {
            Some(name) => Some((key, format!("https://huggingface.co/{name}/blob/main/{value}"))),
            None => Some((key, value.to_owned())),
        }
    };
    KEYS.into_iter().filter_map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_licence_is_read_from_the_front_matter_alone() {
        let card = "---\r\nlicense: other\r\nlicense_name: 'own'\r\nlicense_link: LICENSE\r\n---\r\nlicense: mit";
        let link = "https://huggingface.co/a/b/blob/main/LICENSE";
        let expected = [("license", "other"), ("license_name", "own"), (LINK, link)];
        assert_eq!(parse_licence(card, Some("a/b")), expected.map(|(key, value)| (key, value.to_owned())));
        assert_eq!(parse_licence("---\nlicense:\n- mit\n---", None), [("license", "mit".to_owned())]);
        assert_eq!(parse_licence("license: mit", None), []);
    }
}
