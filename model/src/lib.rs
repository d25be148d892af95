//! What a checkpoint is, without arithmetic: shapes, parameter layout, tokenizer, chat template, image geometry,
//! weights in and out.

// They panic where nothing can be written; a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]

pub mod adapter;
pub mod checkpoint;
pub mod config;
mod durable;
pub mod error;
pub mod families;
pub mod feature_cache;
pub mod frozen;
pub mod gguf;
mod hints;
mod json;
pub mod layout;
pub mod memo;
pub mod partition;
pub mod pixels;
pub mod positions;
pub mod processor;
mod projection;
pub mod rounding;
pub mod spec;
pub mod template;
pub mod tokens;
pub mod weights;

pub use adapter::{merged, save_adapter};
pub use checkpoint::{Checkpoint, SaveOptions};
pub use config::{ModelConfig, RopeScaling, TextConfig, VisionConfig};
pub use durable::remove_own_drafts;
pub use error::ModelError;
pub use families::{Activation, Arithmetic, Family, Tower, TowerMlp};
pub use feature_cache::FeatureCache;
pub use frozen::{FrozenError, FrozenSink, FrozenSource};
pub use json::parse_json;
pub use layout::{Entry, Layout};
pub use partition::{Lora, Part, Partition};
pub use pixels::{AlphaMode, EncodedImage, ImageProcessor, Patches, resize_bicubic, smart_resize, to_rgb};
pub use processor::Turns;
pub use processor::{EncodedPrompt, Processor, PromptLength, TemplateOptions};
pub use projection::Projection;
pub use template::{ChatTemplate, PromptFrame};
pub use tokens::TextTokenizer;
pub use weights::{
    RawTensor, SaveDtype, StoredWeights, load_buffers, load_model, load_safetensors, random_weights, save_buffers,
    save_safetensors,
};
