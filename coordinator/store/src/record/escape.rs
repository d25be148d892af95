//! Escapes untrusted text for Markdown and CSV. For terminals, see [`quorum_cluster::foreign`].

use quorum_cluster::foreign::{inert, printable};
use std::io::Write;

/// `text` for a paragraph, heading or table cell of Markdown: on one line, without markup or HTML.
pub fn markdown(text: &str) -> String {
    let chars: Vec<char> = printable(text, usize::MAX).chars().collect();
    let in_word = |at: usize| chars.get(at).is_some_and(|c| c.is_alphanumeric());
    let mut out = String::new();
    for (at, &c) in chars.iter().enumerate() {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '_' if in_word(at.wrapping_sub(1)) && in_word(at + 1) => out.push(c),
            '\\' | '`' | '*' | '_' | '[' | ']' | '|' | '~' | '$' => out.extend(['\\', c]),
            _ => out.push(c),
        }
    }
    out
}

/// A Markdown code block that nothing in `code` can close.
pub fn fenced(language: &str, code: &str) -> String {
    let longest = code.split(|c| c != '`').map(str::len).max().unwrap_or(0);
    let fence = "`".repeat(longest.max(2) + 1);
    format!("{fence}{language}\n{}\n{fence}\n", inert(code.trim_end()))
}

/// Writes rows as CSV. A cell that a spreadsheet would compute gets an apostrophe in front.
pub fn write_csv(out: impl Write, rows: impl IntoIterator<Item = Vec<String>>) -> std::io::Result<()> {
    let mut writer = csv::WriterBuilder::new().flexible(true).from_writer(out);
    for row in rows {
        writer.write_record(row.into_iter().map(guard_cell))?;
    }
    writer.flush()
}

/// Puts an apostrophe before a cell that a spreadsheet would compute.
pub fn guard_cell(cell: String) -> String {
    if is_formula(&cell) { format!("'{cell}") } else { cell }
}

/// Like `write_csv`, but returns a string.
pub fn csv(rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut bytes = Vec::new();
    // Writing to memory cannot fail.
    let _ = write_csv(&mut bytes, rows);
    String::from_utf8_lossy(&bytes).into_owned()
}

fn is_formula(cell: &str) -> bool {
    let is_number = |word: &str| word.trim_end_matches('%').replace(',', "").parse().is_ok_and(f64::is_finite);
    cell.trim_start().starts_with(['=', '+', '-', '@']) && !cell.split_whitespace().all(is_number)
}

/// The value if a workbook can hold it as a number. Excel keeps 15 digits, so a longer number must be written as text.
pub fn as_workbook_number(value: &serde_json::Value) -> Option<f64> {
    value.as_f64().filter(|number| number.abs() < 1e15)
}

#[cfg(test)]
mod tests {
    use super::*;
    use pulldown_cmark::{Event, Options, Parser};

    #[test]
    fn formulas_become_text_and_numbers_stay_numbers() {
        for cell in ["=1+1", "+A1", "-2+3", "@SUM(A1)", "\t=1", "-inf"] {
            assert_eq!(csv([vec![cell.into()]]), format!("'{cell}\n"));
        }
        let row = ["-5", "-1.5e-3", "+2", "-4%", "-1.0 2.0", "a=b", "\"a\",\nb"];
        assert_eq!(csv([row.map(String::from).into()]), "-5,-1.5e-3,+2,-4%,-1.0 2.0,a=b,\"\"\"a\"\",\nb\"\n");
    }

    #[test]
    fn markdown_shows_what_was_written() {
        let shown = |source: &str| -> String {
            let text = |event| if let Event::Text(text) = event { Some(text.to_string()) } else { None };
            Parser::new_ext(source, Options::all()).filter_map(text).collect()
        };
        let name = r"<b>a</b> ![x](y) `c` *d* _e_ f_g &lt; \ | $x$";
        assert_eq!(shown(&markdown(name)), name);
        let code = "a\n```\n<b>\n````\n";
        assert_eq!(shown(&fenced("toml", code)), code);
    }
}
