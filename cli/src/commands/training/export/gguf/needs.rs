//! The tensors that llama.cpp needs to compute each of Quorum's families, by their names in a GGUF file.

use quorum_model::gguf::Contents;

/// A tensor that must be there, unless a converter has stored its values in one of the substitutes.
pub(super) struct RequiredTensor {
    pub name: &'static str,
    pub substitutes: &'static [&'static str],
}

/// One layer of a decoder or a vision encoder.
pub(super) struct Block {
    /// What the names of its tensors begin with, such as `blk.3.`.
    pub prefix: String,
    pub kind: BlockKind,
    pub needs: Vec<RequiredTensor>,
    /// Tensors that it may lack although other blocks of its kind have them.
    pub optional: &'static [&'static str],
}

/// Blocks of one kind have the same tensors.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct BlockKind {
    is_recurrent: bool,
    has_experts: bool,
    /// It predicts further tokens for speculative decoding.
    is_draft: bool,
    /// It attends to an earlier block's keys and values.
    shares_keys: bool,
}

const FUSED_QKV: &[&str] = &["attn_qkv.weight"];
const FUSED_QKV_BIAS: &[&str] = &["attn_qkv.bias"];

fn require(names: &[&'static str]) -> Vec<RequiredTensor> {
    require_or_substitute(names, &[])
}

fn require_or_substitute(names: &[&'static str], substitutes: &'static [&'static str]) -> Vec<RequiredTensor> {
    names.iter().map(|&name| RequiredTensor { name, substitutes }).collect()
}

/// The rest of each tensor name that begins with `prefix`.
pub(super) fn names_under<'a>(contents: &'a Contents, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    contents.tensors.range(prefix.to_owned()..).map_while(move |name| name.strip_prefix(prefix))
}

/// The decoder's tensors outside its blocks.
pub(super) fn list_decoder_needs(has_own_head: bool) -> Vec<RequiredTensor> {
    let mut needs = require(&["token_embd.weight", "output_norm.weight"]);
    if has_own_head {
        needs.extend(require(&["output.weight"]));
    }
    needs
}

pub(super) fn list_decoder_block_needs(
    contents: &Contents,
    architecture: &str,
    index: usize,
    block_count: usize,
) -> Block {
    let prefix = format!("blk.{index}.");
    let number = |key: &str| contents.numbers.get(&format!("{architecture}.{key}")).copied();
    let is_among_last = |key: &str| block_count - index <= number(key).unwrap_or(0);
    let has_any = |word: &str| names_under(contents, &prefix).any(|name| name.contains(word));

    let is_draft = is_among_last("nextn_predict_layers");
    let listed = contents.flags.get(&format!("{architecture}.attention.recurrent_layers"));
    let is_recurrent = match (listed.and_then(|flags| flags.get(index)), number("full_attention_interval")) {
        (Some(&is_recurrent), _) => is_recurrent,
        (None, Some(interval)) => !is_draft && !(index + 1).is_multiple_of(interval),
        (None, None) => has_any("ssm_"),
    };
    let kind = BlockKind {
        is_recurrent,
        has_experts: has_any("_exps."),
        is_draft,
        shares_keys: is_among_last("attention.shared_kv_layers"),
    };

    // Gemma 4 may use a block's keys as its values.
    let optional: &[&str] = if architecture == "gemma4" { &["attn_v.weight"] } else { &[] };
    let mut needs = require(&["attn_norm.weight"]);
    needs.extend(if is_recurrent { list_delta_net_needs() } else { list_attention_needs(architecture, kind) });
    needs.extend(list_feed_forward_needs(architecture, kind));
    needs.retain(|need| !optional.contains(&need.name));
    Block { prefix, kind, needs, optional }
}

fn list_attention_needs(architecture: &str, kind: BlockKind) -> Vec<RequiredTensor> {
    let normalises_heads = architecture.starts_with("qwen3") || architecture.starts_with("gemma");
    let mut needs = require_or_substitute(&["attn_q.weight"], FUSED_QKV);
    if !kind.shares_keys {
        needs.extend(require_or_substitute(&["attn_k.weight", "attn_v.weight"], FUSED_QKV));
    }
    needs.extend(require(&["attn_output.weight"]));
    if architecture.starts_with("qwen2") {
        needs.extend(require_or_substitute(&["attn_q.bias", "attn_k.bias", "attn_v.bias"], FUSED_QKV_BIAS));
    }
    if normalises_heads {
        needs.extend(require(&["attn_q_norm.weight"]));
    }
    if normalises_heads && !kind.shares_keys {
        needs.extend(require(&["attn_k_norm.weight"]));
    }
    needs
}

fn list_delta_net_needs() -> Vec<RequiredTensor> {
    let mut needs = require_or_substitute(&["attn_qkv.weight", "attn_gate.weight"], &["attn_qkv_gate.weight"]);
    needs.extend(require_or_substitute(&["ssm_beta.weight", "ssm_alpha.weight"], &["ssm_beta_alpha.weight"]));
    needs.extend(require(&["ssm_conv1d.weight", "ssm_dt.bias", "ssm_a", "ssm_norm.weight", "ssm_out.weight"]));
    needs
}

fn list_feed_forward_needs(architecture: &str, kind: BlockKind) -> Vec<RequiredTensor> {
    let mut needs = match architecture {
        "qwen35" | "qwen35moe" => require(&["post_attention_norm.weight"]),
        "gemma3" | "gemma4" => require(&["post_attention_norm.weight", "ffn_norm.weight", "post_ffw_norm.weight"]),
        _ => require(&["ffn_norm.weight"]),
    };
    if kind.has_experts {
        needs.extend(require_or_substitute(
            &["ffn_gate_exps.weight", "ffn_up_exps.weight"],
            &["ffn_gate_up_exps.weight"],
        ));
        needs.extend(require(&["ffn_gate_inp.weight", "ffn_down_exps.weight"]));
    } else {
        needs.extend(require(&["ffn_gate.weight", "ffn_up.weight", "ffn_down.weight"]));
    }
    if architecture == "qwen35moe" {
        needs.extend(require(&["ffn_gate_shexp.weight", "ffn_up_shexp.weight", "ffn_down_shexp.weight"]));
        needs.extend(require(&["ffn_gate_inp_shexp.weight"]));
    }
    needs
}

/// The embeddings and the projector of a vision part. `projector` is llama.cpp's name for its design.
pub(super) fn list_vision_needs(projector: &str) -> Vec<RequiredTensor> {
    const QWEN_MERGER: [&str; 6] =
        ["v.patch_embd.weight.1", "v.post_ln.weight", "mm.0.weight", "mm.0.bias", "mm.2.weight", "mm.2.bias"];
    let mut needs = require(&["v.patch_embd.weight"]);
    if projector.starts_with("qwen") {
        needs.extend(require(&QWEN_MERGER));
    }
    needs.extend(require(match projector {
        "qwen2vl_merger" => &["v.post_ln.bias"],
        "qwen3vl_merger" => &["v.patch_embd.bias", "v.position_embd.weight", "v.post_ln.bias"],
        "idefics3" => {
            &["v.patch_embd.bias", "v.position_embd.weight", "v.post_ln.weight", "v.post_ln.bias", "mm.model.fc.weight"]
        }
        "internvl" => &[
            "v.patch_embd.bias",
            "v.class_embd",
            "v.position_embd.weight",
            "mm.model.mlp.0.weight",
            "mm.model.mlp.0.bias",
            "mm.model.mlp.1.weight",
            "mm.model.mlp.1.bias",
            "mm.model.mlp.3.weight",
            "mm.model.mlp.3.bias",
        ],
        "gemma3" => &[
            "v.patch_embd.bias",
            "v.position_embd.weight",
            "v.post_ln.weight",
            "v.post_ln.bias",
            "mm.soft_emb_norm.weight",
            "mm.input_projection.weight",
        ],
        "gemma4v" => &["v.position_embd.weight", "mm.input_projection.weight"],
        _ => &[],
    }));
    needs
}

pub(super) fn list_vision_block_needs(projector: &str, index: usize) -> Block {
    let mut needs = require_or_substitute(&["attn_q.weight", "attn_k.weight", "attn_v.weight"], FUSED_QKV);
    needs.extend(require(&["attn_out.weight", "ln1.weight", "ln2.weight", "ffn_up.weight", "ffn_down.weight"]));
    if matches!(projector, "qwen2vl_merger" | "qwen3vl_merger" | "idefics3" | "internvl" | "gemma3") {
        needs.extend(require(&["attn_out.bias", "ln1.bias", "ln2.bias", "ffn_up.bias", "ffn_down.bias"]));
    }
    needs.extend(require(match projector {
        "qwen2.5vl_merger" | "gemma4v" => &["ffn_gate.weight"],
        "internvl" => &["ls1.weight", "ls2.weight"],
        _ => &[],
    }));
    Block { prefix: format!("v.blk.{index}."), kind: BlockKind::default(), needs, optional: &[] }
}

/// The merger through which Qwen3-VL passes the output of one vision block to the decoder.
pub(super) fn list_deepstack_needs() -> Vec<RequiredTensor> {
    require(&["norm.weight", "norm.bias", "fc1.weight", "fc1.bias", "fc2.weight", "fc2.bias"])
}
