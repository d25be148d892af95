//! Gives stored reports and answers today's field names.

use std::borrow::Cow;

/// The first release named the fields of the cool samples after their temperature.
const RENAMED: [(&str, &str); 3] = [
    (r#""correct_t03":"#, r#""correct_cool":"#),
    (r#""mean_t03":"#, r#""mean_cool":"#),
    (r#""mean_t03_interval":"#, r#""mean_cool_interval":"#),
];

/// The JSON of a report or of an answer, with today's names.
pub fn rename_fields(json: &str) -> Cow<'_, str> {
    let mut json = Cow::Borrowed(json);
    for (old, new) in RENAMED {
        if json.contains(old) && !json.contains(new) {
            json = json.replace(old, new).into();
        }
    }
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_renamed_unless_it_has_both_names() {
        assert_eq!(rename_fields(r#"{"correct_t03":2}"#), r#"{"correct_cool":2}"#);
        let both = r#"{"correct_cool":2,"correct_t03":2}"#;
        assert_eq!(rename_fields(both), both);
    }
}
