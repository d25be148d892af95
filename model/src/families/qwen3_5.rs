//! Qwen3.5, dense: Qwen3-VL's tower without deepstack, and a decoder in which three layers of four are Gated DeltaNet.

use super::{Arithmetic, Decoder, DecoderDefaults, Family, HeadDim, Tower, VisionDesign, qwen_vision, qwen3_vl};

pub(super) static FAMILY: Family = Family {
    model_type: "qwen3_5",
    decoder: Decoder {
        head_dim: HeadDim::Default(256),
        hybrid: true,
        defaults: DecoderDefaults {
            vocab_size: 248_320,
            intermediate_size: 12_288,
            num_heads: 16,
            num_kv_heads: Some(4),
            mrope_section: &[11, 11, 10],
            ..DecoderDefaults::WIDE
        },
        ..qwen3_vl::FAMILY.decoder
    },
    tower: Some(TOWER),
    gguf: None,
    arithmetic: Arithmetic::Cpu,
};

const TOKENS: &[(&str, u32)] = &[
    ("image_token_id", 248_056),
    ("video_token_id", 248_057),
    ("vision_start_token_id", 248_053),
    ("vision_end_token_id", 248_054),
];

pub(super) const TOWER: Tower =
    Tower { design: VisionDesign { tokens: TOKENS, ..qwen_vision::DESIGN }, deepstack: false, ..qwen3_vl::TOWER };
