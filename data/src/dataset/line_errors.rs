//! The columns in which a tool says that a line of its output has failed. Pure.

const CUT_OFF: [&str; 6] = ["length", "max_tokens", "content_filter", "safety", "recitation", "error"];
const FAILED: [&str; 6] = ["error", "failed", "failure", "timeout", "timed out", "refused"];
const NO_SUCCESS: [&str; 4] = ["false", "no", "0", "0.0"];
const NO_ERROR: [&str; 14] =
    ["", "false", "0", "0.0", "ok", "success", "no", "none", "null", "nan", "n/a", "-", "[]", "{}"];

/// Why a line has failed, if it has. `read_cell` gives its text in a column, if the table has that.
pub fn find_line_error(read_cell: impl Fn(&str) -> Option<String>) -> Option<String> {
    let find_error = |name: &str| read_cell(name).filter(|error| !is_one_of(error, &NO_ERROR));
    let is_failure = |status: &String| is_one_of(status, &FAILED) || matches!(status.parse::<f64>(), Ok(400.0..600.0));
    let lacks_success = || read_cell("success").is_some_and(|said| is_one_of(&said, &NO_SUCCESS));
    ["error", "error_message", "refusal"]
        .into_iter()
        .find_map(find_error)
        .or_else(|| read_cell("status").filter(is_failure))
        .or_else(|| lacks_success().then(|| "no success".to_owned()))
}

/// Whether a `finish_reason` says that the model did not finish.
pub fn is_cut_off(finish_reason: &str) -> bool {
    is_one_of(finish_reason, &CUT_OFF)
}

fn is_one_of(text: &str, words: &[&str]) -> bool {
    words.contains(&text.to_lowercase().as_str())
}
