//! `{% generation %}` … `{% endgeneration %}`, which marks the assistant's output in training templates. transformers
//! renders the inside as it is, in a scope of its own, and so does `{% with %}`. Only the two keywords are exchanged;
//! comments, raw blocks and strings are left alone.

const EXCHANGED: [(&str, &str); 2] = [("generation", "with"), ("endgeneration", "endwith")];

/// The template with the two statements as scopes. Lines keep their numbers.
pub(super) fn as_scopes(source: &str) -> String {
    let mut out = String::with_capacity(source.len());
    let mut rest = source;
    let mut raw = false;
    while let Some(start) = rest.find('{') {
        let (before, tag) = rest.split_at(start);
        out.push_str(before);
        let end = match tag.as_bytes().get(1) {
            Some(b'#') if !raw => tag.find("#}").map(|i| i + 2),
            Some(b'{') if !raw => after(tag, "}}"),
            Some(b'%') => {
                // Inside a raw block only its own end is a tag.
                let end = if raw { tag.find("%}").map(|i| i + 2) } else { after(tag, "%}") };
                let word = keyword(tag);
                if raw {
                    raw = word != "endraw";
                } else {
                    raw = word == "raw";
                    if let Some((_, new)) = EXCHANGED.iter().find(|(old, _)| *old == word) {
                        out.push_str(&tag[..end.unwrap_or(tag.len())].replacen(word, new, 1));
                        rest = &tag[end.unwrap_or(tag.len())..];
                        continue;
                    }
                }
                if raw && word != "raw" { Some(2) } else { end }
            }
            _ => Some(1),
        };
        // What is not closed is the parser's to refuse.
        let (tag, others) = tag.split_at(end.unwrap_or(tag.len()));
        out.push_str(tag);
        rest = others;
    }
    out + rest
}

/// The first word of a statement.
fn keyword(tag: &str) -> &str {
    let inside = tag.get(2..).unwrap_or_default();
    let inside = inside.strip_prefix(['-', '+']).unwrap_or(inside).trim_start();
    inside.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default()
}

/// Length of a tag up to and with its `close`, which does not count inside a string.
fn after(tag: &str, close: &str) -> Option<usize> {
    let mut quote = None;
    let mut skip = false;
    for (i, c) in tag.char_indices() {
        match quote {
            Some(_) if skip => skip = false,
            Some(_) if c == '\\' => skip = true,
            Some(q) if c == q => quote = None,
            Some(_) => {}
            None if c == '"' || c == '\'' => quote = Some(c),
            None if tag[i..].starts_with(close) => return Some(i + close.len()),
            None => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_two_statements_are_exchanged() {
        for (given, expected) in [
            ("a{% generation %}b{% endgeneration %}c", "a{% with %}b{% endwith %}c"),
            ("{%- generation -%} x {%+ endgeneration +%}", "{%- with -%} x {%+ endwith +%}"),
            ("{%generation%}{%endgeneration%}", "{%with%}{%endwith%}"),
            ("{# {% generation %} #}{% generation %}", "{# {% generation %} #}{% with %}"),
            (
                "{{ '{% generation %}' }}{{ \"}} {% generation %}\" }}",
                "{{ '{% generation %}' }}{{ \"}} {% generation %}\" }}",
            ),
            ("{% set x = '%} {% generation %}' %}", "{% set x = '%} {% generation %}' %}"),
            ("{% set generation = 1 %}{{ generation }}", "{% set generation = 1 %}{{ generation }}"),
            ("{% raw %}{% generation %}{{ '{%- endraw %}", "{% raw %}{% generation %}{{ '{%- endraw %}"),
            ("{% raw %}{{ ' {% endraw %}{% generation %}", "{% raw %}{{ ' {% endraw %}{% with %}"),
            ("{% generations %}{ {%", "{% generations %}{ {%"),
            ("{\"a\": {% generation %}é{% endgeneration %}}", "{\"a\": {% with %}é{% endwith %}}"),
        ] {
            assert_eq!(as_scopes(given), expected, "{given}");
        }
    }
}
