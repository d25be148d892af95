//! Shell quoting for commands that are suggested to users, so that they can be pasted. Pure.

use std::borrow::Cow;

/// Formats `text` as one POSIX shell word, in single quotes if needed.
pub fn word(text: &str) -> Cow<'_, str> {
    let plain = |c: char| c.is_alphanumeric() || "/._-+=:,@%".contains(c);
    if !text.is_empty() && text.chars().all(plain) && !text.starts_with('-') {
        return Cow::Borrowed(text);
    }
    // A leading dash would be parsed as an option.
    let dash = if text.starts_with('-') { "./" } else { "" };
    Cow::Owned(format!("'{dash}{}'", text.replace('\'', r"'\''")))
}

/// Formats a path as one shell word.
pub fn path(path: &std::path::Path) -> String {
    word(&path.display().to_string()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_back_what_was_meant() {
        for text in ["runs/a b", "it's", "$HOME; rm -rf *", "", "a\"b\\c", "läuft/x", "~x"] {
            let command = format!("printf %s {}", word(text));
            let out = std::process::Command::new("sh").args(["-c", &command]).output().unwrap();
            assert_eq!(String::from_utf8(out.stdout).unwrap(), text, "{command}");
        }
        assert_eq!((word("runs/x-1.2"), word("-x")), (Cow::Borrowed("runs/x-1.2"), Cow::Owned::<str>("'./-x'".into())));
    }
}
