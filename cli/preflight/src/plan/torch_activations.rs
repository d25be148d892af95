//! The activations of a micro-batch in the torch backend: the tensors that autograd saves in transformers' layers and
//! in `learner/python`. tests/torch/test_plan.py compares them with those that PyTorch does save.

use super::estimate::{Demand, F32, Learning};
use super::shapes::{Blocks, Shapes};
use quorum_core::footprint;

/// The backend counts this many patches as one token when it fills a micro-batch.
const PATCHES_PER_TOKEN: u64 = 4;
/// Copies in f32 that Gated DeltaNet's chunked pass makes of its inputs. A rough count.
const DELTA_COPIES: u64 = 4;
const ALL_PARTS: Learning =
    Learning { norms: true, attention_in: true, attention_out: true, mlp_in: true, mlp_out: true };

/// Bytes of one micro-batch.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Activations {
    /// Saved for the backward pass.
    pub saved: u64,
    /// Temporaries of the layer or the chunk of logits that is being computed.
    pub workspace: u64,
}

/// The rows that a stack of blocks computes.
#[derive(Debug, Clone, Copy)]
struct Rows {
    tokens: u64,
    /// Attention has a copy of the prompt's keys and values for each response.
    attended: u64,
}

#[derive(Debug, Clone, Copy)]
struct MicroBatch {
    text: Rows,
    response_tokens: u64,
    patches: u64,
}

/// The activations of the micro-batch that needs the most memory.
pub(super) fn estimate(shapes: &Shapes, demand: &Demand) -> Activations {
    let all = list_micro_batches(demand).into_iter().map(|batch| measure(shapes, demand, batch));
    all.max_by_key(|activations| activations.saved + activations.workspace).unwrap_or_default()
}

/// The largest pack alone, and each number of packs that fit together if their responses are short enough.
fn list_micro_batches(d: &Demand) -> Vec<MicroBatch> {
    let usual_limit = if d.learner_elsewhere { footprint::GPU_ROWS } else { footprint::TORCH_ROWS } as u64;
    let limit = if d.micro_batch_tokens > 0 { d.micro_batch_tokens } else { usual_limit };
    let views = d.views.max(1);
    let responses = match (d.pairs, d.supervised) {
        (true, _) => 2,
        (false, true) => 1,
        (false, false) => d.train_size.div_ceil(views),
    };
    let join = |packs: u64, (prompt, patches): (u64, u64), response_tokens: u64| MicroBatch {
        text: Rows {
            tokens: packs * (prompt + response_tokens),
            attended: packs * (responses * prompt + response_tokens),
        },
        response_tokens: packs * response_tokens,
        patches: packs * patches,
    };

    let longest = (d.prompt.longest_tokens, d.prompt.longest_patches);
    let usual = (d.prompt.usual_tokens, d.prompt.usual_patches);
    let packs_per_rank = (d.prompts_per_step * views).div_ceil(d.gradient_batches.max(1) * d.ranks.max(1));
    let mut batches = vec![join(1, longest, d.branch_rows())];
    for (prompt, patches) in [longest, usual] {
        for packs in 2..=packs_per_rank {
            let Some(room) = (limit / packs).checked_sub(prompt + patches / PATCHES_PER_TOKEN + 1) else { break };
            batches.push(join(packs, (prompt, patches), d.branch_rows().min(room + 1)));
        }
    }
    batches
}

fn measure(s: &Shapes, d: &Demand, batch: MicroBatch) -> Activations {
    let element = d.panel_bytes;
    let decoder = measure_blocks(&s.text, batch.text, d.learning, d);
    let logits_limit = if d.learner_elsewhere { footprint::GPU_LOGITS } else { footprint::LOGITS } as u64;
    let logits = logits_limit.min(batch.response_tokens * s.vocab);
    let final_norm = batch.text.tokens * count_norm_bytes(&s.text, s.text.width, d.learning.norms, element);
    // Of the logits, only the last chunk's log-probs are saved.
    let head = batch.response_tokens * s.text.width * element + logits * F32;
    let vision = measure_vision(s, d, batch.patches);

    // The gradients of the log-probs and of the logits.
    let head_workspace = logits * 2 * F32;
    Activations {
        saved: decoder.saved + final_norm + head + vision.saved,
        workspace: decoder.workspace.max(vision.workspace).max(head_workspace),
    }
}

fn measure_vision(s: &Shapes, d: &Demand, patches: u64) -> Activations {
    let Some(vision) = &s.vision else { return Activations::default() };
    let rows = Rows { tokens: patches, attended: patches };
    let pixels = patches * vision.patch * F32;
    if !d.vision_trained {
        let block = count_block_bytes(&vision.blocks, rows, ALL_PARTS, d);
        return Activations { saved: 0, workspace: pixels + block };
    }
    let blocks = measure_blocks(&vision.blocks, rows, ALL_PARTS, d);
    let projectors = patches / vision.merge.max(1) * vision.projected;
    let saved = blocks.saved + (patches * vision.patch + projectors) * d.panel_bytes;
    Activations { saved, workspace: pixels + blocks.workspace }
}

fn measure_blocks(blocks: &Blocks, rows: Rows, learning: Learning, d: &Demand) -> Activations {
    let block = count_block_bytes(blocks, rows, learning, d);
    // A block's gradients take about as much as its activations, which checkpointing computes again.
    if d.checkpointing {
        return Activations { saved: blocks.count * rows.tokens * blocks.width * d.panel_bytes, workspace: 2 * block };
    }
    Activations { saved: blocks.count * block, workspace: block }
}

/// The bytes that one block saves without checkpointing.
fn count_block_bytes(b: &Blocks, rows: Rows, learning: Learning, d: &Demand) -> u64 {
    let element = d.panel_bytes;
    let input = |learns: bool, width: u64| if learns { width * element } else { 0 };
    let normed_heads = if b.qk_norm { (b.heads + b.kv_heads) * b.head_dim } else { 0 };
    let norms = count_norm_bytes(b, 2 * b.width + normed_heads, learning.norms, element);
    let inputs = input(learning.attention_in, b.width)
        + input(learning.attention_out, b.attended())
        + input(learning.mlp_in, b.width)
        + input(learning.mlp_out, b.ffn);
    // A gated MLP saves the gate before and after its activation, and what it multiplies.
    let mlp = if b.up > b.ffn { 3 * b.ffn } else { b.ffn };
    let per_token = norms + inputs + mlp * element + DELTA_COPIES * b.gated * F32;

    // On a GPU, the f32 kernel needs a copy of k and v for each head.
    let keys_and_values = if d.learner_elsewhere && element == F32 { 2 * b.attended() } else { b.qkv() - b.attended() };
    let queries_and_results = 2 * b.attended();
    rows.tokens * (per_token + queries_and_results * element) + rows.attended * keys_and_values * element
}

/// An RMSNorm saves its input in f32, and the normalised one for its weight's gradient. A LayerNorm is fused.
fn count_norm_bytes(blocks: &Blocks, width: u64, learns: bool, element: u64) -> u64 {
    match (blocks.rms, learns) {
        (true, true) => width * (F32 + element),
        (true, false) => width * F32,
        (false, _) => width * element,
    }
}
