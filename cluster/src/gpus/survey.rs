//! Lists the GPUs that `nvidia-smi` reports, within `CUDA_VISIBLE_DEVICES`.

use super::card::{Card, OLDEST_DRIVER, is_driver_too_old};
use crate::process::ask;
use std::process::Command;
use std::time::Duration;

const QUERY: &str = "--query-gpu=index,uuid,name,memory.total,memory.free,compute_cap,driver_version,\
                     mig.mode.current,compute_mode";
const FORMAT: &str = "--format=csv,noheader,nounits";
/// Without persistence mode, the driver takes seconds to open each card.
const TIMEOUT: Duration = Duration::from_secs(60);
/// A MIG profile rounds its memory up: `1g.10gb` has 9.5 to 9.75 GiB.
const MIG_BYTES_PER_GB: u64 = (1 << 30) * 95 / 100;

/// A line of the query.
struct ListedGpu {
    index: usize,
    card: Card,
}

/// Returns the visible cards, whether or not they can be used. A machine without `nvidia-smi` has none.
///
/// # Errors
/// `nvidia-smi` fails, or its output cannot be read.
pub fn find_cards() -> Result<Vec<Card>, String> {
    if super::servers::find_on_path("nvidia-smi").is_none() {
        return Ok(Vec::new());
    }
    let run = |arguments: &[&str]| ask(Command::new("nvidia-smi").args(arguments), TIMEOUT);
    survey(run, super::read_visible_list().as_deref())
}

/// As [`find_cards`]. `run` calls `nvidia-smi`, and `visible` is the value of `CUDA_VISIBLE_DEVICES`.
pub(super) fn survey(
    run: impl Fn(&[&str]) -> Result<String, String>,
    visible: Option<&str>,
) -> Result<Vec<Card>, String> {
    if visible.is_some_and(|list| list.trim().is_empty() || list.trim().starts_with('-')) {
        return Ok(Vec::new());
    }
    let table = match run(&[QUERY, FORMAT]) {
        Ok(table) => table,
        // It exits with 6, after "No devices were found".
        Err(failure) if failure.contains("No devices") || failure.contains("exit status: 6") => return Ok(Vec::new()),
        Err(failure) => return Err(explain_failure(&failure, run(&["--query-gpu=driver_version", FORMAT]))),
    };

    let mut gpus = Vec::new();
    for line in table.lines().filter(|line| !line.trim().is_empty()) {
        gpus.push(parse_line(line).ok_or_else(|| format!("cannot read this line of nvidia-smi: {line}"))?);
    }
    if gpus.iter().any(|gpu| gpu.card.is_mig) {
        let listing = run(&["-L"]).map_err(|failure| format!("nvidia-smi -L failed: {failure}"))?;
        gpus = gpus.into_iter().flat_map(|gpu| split_into_instances(gpu, &listing)).collect();
    }

    let mut cards = match visible {
        Some(list) => select_visible(&gpus, list)?,
        None => gpus.into_iter().map(|gpu| gpu.card).collect(),
    };
    for (ordinal, card) in cards.iter_mut().enumerate() {
        card.ordinal = ordinal;
    }
    Ok(cards)
}

/// An old `nvidia-smi` refuses the query, but still tells its version.
fn explain_failure(failure: &str, versions: Result<String, String>) -> String {
    let versions = versions.unwrap_or_default();
    let fix = format!("install NVIDIA's driver {OLDEST_DRIVER} or newer");
    match versions.lines().next() {
        Some(version) if is_driver_too_old(version) => format!("this machine has driver {}; {fix}", version.trim()),
        _ => format!("nvidia-smi failed ({failure}); {fix} and reboot, or in a container, pass the GPUs in"),
    }
}

fn parse_line(line: &str) -> Option<ListedGpu> {
    let fields: Vec<&str> = line.split(',').map(str::trim).collect();
    let [index, uuid, name @ .., total, free, capability, driver, mig_mode, compute_mode] = &fields[..] else {
        return None;
    };
    // Sizes that it cannot tell are written as [N/A] or [Insufficient Permissions].
    let to_bytes = |mebibytes: &str| mebibytes.parse::<u64>().unwrap_or(0).saturating_mul(1 << 20);
    let card = Card {
        ordinal: 0,
        uuid: check_uuid(uuid)?.to_owned(),
        name: name.join(", "),
        total: to_bytes(total),
        free: to_bytes(free),
        capability: capability.parse().ok()?,
        driver: (*driver).to_owned(),
        is_mig: *mig_mode == "Enabled",
        is_exclusive: compute_mode.starts_with("Exclusive"),
    };
    Some(ListedGpu { index: index.parse().ok()?, card })
}

/// UUIDs become part of shell commands.
fn check_uuid(text: &str) -> Option<&str> {
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '/');
    (is_plain && !text.is_empty()).then_some(text)
}

/// Replaces a GPU in MIG mode with its instances, which `nvidia-smi -L` lists below it.
fn split_into_instances(gpu: ListedGpu, listing: &str) -> Vec<ListedGpu> {
    if !gpu.card.is_mig {
        return vec![gpu];
    }
    let below = listing.lines().skip_while(|line| !line.contains(&gpu.card.uuid)).skip(1);
    let lines = below.map_while(|line| line.trim().strip_prefix("MIG "));
    lines.filter_map(|line| Some(ListedGpu { index: gpu.index, card: parse_instance(line, &gpu.card)? })).collect()
}

/// Reads a line such as `3g.40gb Device 0: (UUID: MIG-c6d4f1ef-…)`. It does not say whether the instance is in use.
fn parse_instance(line: &str, parent: &Card) -> Option<Card> {
    let profile = line.split_whitespace().next()?;
    let gigabytes: u64 = profile.split_once("gb")?.0.rsplit('.').next()?.parse().ok()?;
    let bytes = gigabytes.checked_mul(MIG_BYTES_PER_GB)?;
    let uuid = check_uuid(line.split_once("UUID: ")?.1.trim_end().trim_end_matches(')'))?;
    let name = format!("{} MIG {profile}", parent.name);
    Some(Card { uuid: uuid.to_owned(), name, total: bytes, free: bytes, ..parent.clone() })
}

/// Picks the cards of a list of numbers, UUIDs or beginnings of UUIDs. As in CUDA, an unknown entry ends the list.
fn select_visible(gpus: &[ListedGpu], list: &str) -> Result<Vec<Card>, String> {
    let mut cards: Vec<Card> = Vec::new();
    for entry in list.split(',').map(str::trim).take_while(|entry| !entry.is_empty() && !entry.starts_with('-')) {
        let is_named = |gpu: &&ListedGpu| entry.parse() == Ok(gpu.index) || gpu.card.uuid.starts_with(entry);
        let Some(gpu) = gpus.iter().find(is_named) else {
            if !cards.is_empty() {
                break;
            }
            return Err(format!("CUDA_VISIBLE_DEVICES names `{entry}`, which `nvidia-smi -L` does not list"));
        };
        if cards.iter().all(|card| card.uuid != gpu.card.uuid) {
            cards.push(gpu.card.clone());
        }
    }
    Ok(cards)
}
