//! The GGUF files that make up an export.

use quorum_model::Checkpoint;

/// One of the GGUF files of an export.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum GgufPart {
    Decoder,
    Vision,
}

impl GgufPart {
    pub fn list_for(model: &Checkpoint) -> &'static [Self] {
        if model.config.sees() { &[Self::Decoder, Self::Vision] } else { &[Self::Decoder] }
    }

    pub fn file_name(self) -> &'static str {
        match self {
            Self::Decoder => "model.gguf",
            Self::Vision => "mmproj.gguf",
        }
    }
}
