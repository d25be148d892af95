//! The keys under which earlier releases stored paid replies and a person's judgements.

use serde_json::{Value, json};

/// The requests whose hashes 0.1.0 may have stored a reply to `messages` under. They include the token limit, which
/// may have changed since, so the usual limits are tried too.
pub fn list_limited_requests(messages: Value, token_limit: u64) -> impl Iterator<Item = Value> {
    let usual_limits = (0..5).flat_map(|doublings| [2048 << doublings, 4000 << doublings]);
    let limits = std::iter::once(token_limit).chain(usual_limits);
    limits.map(move |limit| json!({"messages": messages, "max_completion_tokens": limit}))
}

/// What identified a pair of answers before it was known by its content: its comparison's folder and its row.
pub fn identify_pair_by_position(folder: &str, row: u64, answers: &[Option<String>; 2]) -> Value {
    json!([folder, row, answers])
}
