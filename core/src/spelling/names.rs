//! The natural words for a name from a file or folder, such as `red_apple`. Pure.

/// The name with spaces for its underscores.
pub fn natural(name: &str) -> String {
    let words = Vec::from_iter(name.split(['_', ' ']).filter(|word| !word.is_empty()));
    // A subscript, such as `x_1` or `H_2O`, is not two words.
    let is_words =
        name.contains('_') && words.iter().any(|word| word.chars().filter(|c| c.is_alphabetic()).count() > 1);
    if is_words && !name.contains(['\\', '{']) { words.join(" ") } else { name.to_owned() }
}

/// The names under which one choice is scored: its natural name first, then the other ways to write it and its
/// synonyms.
pub fn spoken(listed: &[String]) -> Vec<String> {
    let mut all = Vec::new();
    for name in listed.iter().flat_map(|name| [natural(name), apart(&natural(name)), name.clone()]) {
        if !all.contains(&name) {
            all.push(name);
        }
    }
    all
}

/// `sea-lion` and `SeaLion` as two words. They may also be right as they are, so this is never the name that is taught.
fn apart(name: &str) -> String {
    let chars = Vec::from_iter(name.chars());
    let is = |at: Option<usize>, class: fn(char) -> bool| at.and_then(|at| chars.get(at)).is_some_and(|c| class(*c));
    let mut words = String::new();
    for (at, &c) in chars.iter().enumerate() {
        let after_word = is(at.checked_sub(2), char::is_alphabetic) && is(at.checked_sub(1), char::is_lowercase);
        match c {
            '-' if after_word && is(Some(at + 1), char::is_alphabetic) => words.push(' '),
            _ if after_word && c.is_uppercase() && is(Some(at + 1), char::is_lowercase) => words.extend([' ', c]),
            _ => words.push(c),
        }
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_become_words_and_keep_their_own_form() {
        let of = |name: &str| spoken(&[name.to_owned()]).join("|");
        assert_eq!(of("Corn___common_rust_"), "Corn common rust|Corn___common_rust_");
        assert_eq!([of("sea-lion"), of("SeaLion")], ["sea-lion|sea lion", "SeaLion|Sea Lion"]);
        for name in ["plum", "T-shirt", "iPhone", "x_1", "H_2O", "3-5"] {
            assert_eq!(of(name), name);
        }
    }
}
