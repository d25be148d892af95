//! This machine's GPUs, and the commands that start a vLLM server on each. `--device auto` is built on these.

mod card;
mod servers;
mod survey;
#[cfg(test)]
mod tests;

pub use card::{Card, OLDEST_DRIVER, describe_cards, is_driver_too_old, pick_cards};
pub use servers::{
    MODEL_PLACEHOLDER, assign_gpu, fill_in_index, find_free_urls, find_vllm, format_server_command, require_vllm,
};
pub use survey::find_cards;

use std::process::Command;
use std::sync::OnceLock;

/// The value of `--device` that leaves the choice to Quorum.
pub const AUTO: &str = "auto";
const VISIBLE_VARIABLE: &str = "CUDA_VISIBLE_DEVICES";

static CHOSEN: OnceLock<String> = OnceLock::new();

/// Makes `cards` the GPUs `cuda:0`, `cuda:1` and so on of every child process. Only the first call counts.
/// They are named by UUID, because CUDA and `nvidia-smi` may number unequal cards differently.
pub fn choose_for_children(cards: &[Card]) {
    let uuids: Vec<&str> = cards.iter().map(|card| card.uuid.as_str()).collect();
    _ = CHOSEN.set(uuids.join(","));
}

/// Gives a child the GPUs of [`choose_for_children`], if any were chosen.
pub fn pass_to_child(child: &mut Command) {
    if let Some(list) = CHOSEN.get() {
        child.env(VISIBLE_VARIABLE, list);
    }
}

/// `CUDA_VISIBLE_DEVICES` as children get it.
fn read_visible_list() -> Option<String> {
    CHOSEN.get().cloned().or_else(|| std::env::var(VISIBLE_VARIABLE).ok())
}

/// Parses `cuda:N`.
pub fn parse_ordinal(device: &str) -> Option<usize> {
    device.strip_prefix("cuda:")?.parse().ok()
}
