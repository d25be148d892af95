//! Reads a converted file back. The converter reports success even if it has dropped tensors.

use super::needs::{self, Block, RequiredTensor};
use super::part::GgufPart;
use anyhow::{anyhow, bail};
use quorum_core::text::count;
use quorum_model::error::GgufError;
use quorum_model::gguf::Contents;
use quorum_model::{Checkpoint, ModelError};
use std::collections::BTreeSet;
use std::path::Path;

const CURE: &str = "update llama.cpp or name another with --converter, or export with --format hf";
/// No model has more blocks. The limit bounds the work that a damaged file can cause.
const MAX_BLOCKS: usize = 4096;

/// Fails unless `file` is whole and has every tensor that it declares or that llama.cpp needs.
pub(super) fn check_file(file: &Path, part: GgufPart, model: &Checkpoint) -> anyhow::Result<()> {
    let name = part.file_name();
    let contents = Contents::read(file).map_err(|error| explain_unreadable(name, error))?;
    let missing = match part {
        GgufPart::Decoder => find_missing_in_decoder(&contents, model.layout.get("lm_head.weight").is_some()),
        GgufPart::Vision => find_missing_in_vision(&contents),
    };
    let problem = match missing {
        Ok(missing) if missing.is_empty() => return Ok(()),
        Ok(missing) => format!("lacks {}", describe_missing(&missing)),
        Err(key) => format!("has no valid `{key}`"),
    };
    let emptiness = if contents.tensors.is_empty() { "holds no tensors and " } else { "" };
    bail!("the converter's {name} {emptiness}{problem}, so nothing was exported; {CURE}")
}

/// Rewords the reader's error, whose own advice is meant for downloaded files.
fn explain_unreadable(name: &str, error: ModelError) -> anyhow::Error {
    let problem = match error {
        ModelError::Gguf { problem: GgufError::Truncated(what), .. } => format!("is cut short ({what})"),
        ModelError::Gguf { problem: GgufError::Damaged(what), .. } => format!("is damaged ({what})"),
        ModelError::Gguf { problem: GgufError::Unsupported { what, .. }, .. } => what,
        other => format!("cannot be read ({other})"),
    };
    anyhow!("the converter's {name} {problem}, so nothing was exported; check that the disk has room, {CURE}")
}

fn describe_missing(missing: &[String]) -> String {
    const SHOWN: usize = 3;
    match missing {
        [one] => format!("the tensor {one}"),
        _ if missing.len() <= SHOWN => format!("the tensors {}", missing.join(", ")),
        _ => format!("{} ({}, …)", count(missing.len() as u64, "tensor"), missing[..SHOWN].join(", ")),
    }
}

/// The names of missing tensors. The error is a metadata key without which they cannot be known.
type Missing = Result<Vec<String>, String>;

/// `has_own_head` says that the model's output matrix is not its embedding, which llama.cpp would use in its place.
fn find_missing_in_decoder(contents: &Contents, has_own_head: bool) -> Missing {
    const ARCHITECTURE: &str = "general.architecture";
    let architecture = contents.texts.get(ARCHITECTURE).ok_or(ARCHITECTURE)?;
    let mut missing = find_unmet(contents, "", &needs::list_decoder_needs(has_own_head));
    let block_count = read_block_count(contents, &format!("{architecture}.block_count"))?;
    let blocks =
        (0..block_count).map(|index| needs::list_decoder_block_needs(contents, architecture, index, block_count));
    missing.extend(find_missing_in_blocks(contents, &Vec::from_iter(blocks)));
    Ok(missing)
}

fn find_missing_in_vision(contents: &Contents) -> Missing {
    // A file with an audio encoder too has the second key.
    let keys = ["clip.projector_type", "clip.vision.projector_type"];
    let projector = keys.iter().find_map(|key| contents.texts.get(*key)).ok_or(keys[0])?;
    let mut missing = find_unmet(contents, "", &needs::list_vision_needs(projector));
    // The projector of a design that is not known here has at least one tensor.
    if !contents.tensors.iter().chain(&missing).any(|name| name.starts_with("mm.")) {
        missing.push("mm.*".to_owned());
    }
    let deepstack = contents.flags.get("clip.vision.is_deepstack_layers").into_iter().flatten();
    for (index, _) in deepstack.enumerate().filter(|(_, is_tapped)| **is_tapped) {
        missing.extend(find_unmet(contents, &format!("v.deepstack.{index}."), &needs::list_deepstack_needs()));
    }
    let block_count = read_block_count(contents, "clip.vision.block_count")?;
    let blocks = (0..block_count).map(|index| needs::list_vision_block_needs(projector, index));
    missing.extend(find_missing_in_blocks(contents, &Vec::from_iter(blocks)));
    Ok(missing)
}

fn read_block_count(contents: &Contents, key: &str) -> Result<usize, String> {
    let block_count = contents.numbers.get(key).copied();
    block_count.filter(|blocks| (1..=MAX_BLOCKS).contains(blocks)).ok_or_else(|| key.to_owned())
}

/// A block must have what llama.cpp needs, and whatever another block of its kind has.
fn find_missing_in_blocks(contents: &Contents, blocks: &[Block]) -> Vec<String> {
    let mut missing = Vec::new();
    for block in blocks {
        let siblings = blocks.iter().filter(|other| other.kind == block.kind);
        let usual = BTreeSet::from_iter(siblings.flat_map(|sibling| needs::names_under(contents, &sibling.prefix)));
        // Where the siblings have a substitute, that is the tensor to name.
        let needs = block.needs.iter().filter(|need| !need.substitutes.iter().any(|other| usual.contains(other)));
        let mut absent = find_unmet(contents, &block.prefix, needs);
        for name in usual.into_iter().filter(|name| !block.optional.contains(name)) {
            let name = format!("{}{name}", block.prefix);
            if !contents.tensors.contains(&name) && !absent.contains(&name) {
                absent.push(name);
            }
        }
        missing.extend(absent);
    }
    missing
}

fn find_unmet<'a>(
    contents: &Contents,
    prefix: &str,
    needs: impl IntoIterator<Item = &'a RequiredTensor>,
) -> Vec<String> {
    let has = |name: &str| contents.tensors.contains(&format!("{prefix}{name}"));
    let unmet = needs.into_iter().filter(|need| !has(need.name) && !need.substitutes.iter().any(|other| has(other)));
    unmet.map(|need| format!("{prefix}{}", need.name)).collect()
}

#[cfg(test)]
mod tests;
