//! Families that only PyTorch and inference servers compute. Their tensors are those of the checkpoint's files, and
//! their images go to the checkpoint's own processor, unless they have the tower of a family that we compute.
//!
//! These limits apply to them.
//!
//! - Tensors are listed from the checkpoint's files, so `plan` needs the weights to estimate memory. Its figure for
//!   activations is rough, and `--device auto` does not check that they fit.
//! - Routers get no load-balancing loss. An audio tower is exported unchanged.
//! - Gemma's images go to the checkpoint's own processor, in the server and in the learner. Pixel bounds and
//!   pan-and-scan are refused, and prompt lengths assume the most tokens an image can take. The learner holds a step's
//!   images at full size, so shrink very large ones first.
//! - Gemma's decoder computes a prompt once for each response.
//! - vLLM's CPU build attends causally inside an image, unlike transformers, so its log-probs for Gemma 3 differ from
//!   the learner's. It also misreads experts after a weight update, so Quorum refuses it for those models.

use super::{Arithmetic, Decoder, DecoderDefaults, Family, HeadDim, Tower, qwen3_5, qwen3_vl};

pub(super) static QWEN3_VL_MOE: Family =
    family("qwen3_vl_moe", Decoder { ..qwen3_vl::FAMILY.decoder }, Some(qwen3_vl::TOWER));
pub(super) static QWEN3_5_MOE: Family =
    family("qwen3_5_moe", Decoder { ..qwen3_5::FAMILY.decoder }, Some(qwen3_5::TOWER));
pub(super) static GEMMA3: Family = family("gemma3", gemma("language_model.model.", 262_208), None);
pub(super) static GEMMA4: Family = family("gemma4", gemma("model.language_model.", 262_144), None);

const fn family(model_type: &'static str, decoder: Decoder, tower: Option<Tower>) -> Family {
    Family { model_type, decoder, tower, gguf: None, arithmetic: Arithmetic::Library }
}

/// Besides the vocabulary and the positions, its sizes serve only the memory estimate.
const fn gemma(prefix: &'static str, vocab_size: usize) -> Decoder {
    let defaults = DecoderDefaults {
        vocab_size,
        num_heads: 8,
        num_kv_heads: Some(4),
        max_positions: 131_072,
        ..DecoderDefaults::WIDE
    };
    Decoder { prefix, head_dim: HeadDim::Default(256), defaults, ..qwen3_vl::FAMILY.decoder }
}
