//! Quantised weights, which are refused by the name of the method, with the way to a checkpoint that is read.

use crate::error::ModelError;
use crate::json::{Object, Value};

/// The keys that mark a checkpoint's weights as quantised, as written by transformers, compressed-tensors and MLX.
const KEYS: [&str; 3] = ["quantization_config", "compression_config", "quantization"];

/// Refuses a quantised model.
pub(super) fn refuse(c: &Object) -> Result<(), ModelError> {
    let Some((key, value)) = KEYS.iter().find_map(|key| Some((*key, c.get(key)?))) else { return Ok(()) };
    let named = ["quant_method", "quant_algo", "format"].iter().find_map(|k| value.get(k)?.as_str());
    let method = match (named, key) {
        (Some(method), _) => method.to_owned(),
        (None, "quantization") => "MLX".to_owned(),
        (None, _) if is_set(value, "load_in_4bit") || is_set(value, "load_in_8bit") => "bitsandbytes".to_owned(),
        (None, _) => "an unnamed method".to_owned(),
    };
    let way = match method.as_str() {
        "bitsandbytes" => {
            "load it in Python, call model.dequantize(), delete quantization_config from model.config and \
             save_pretrained(DIR), or take the checkpoint in bf16 it was made of"
        }
        _ => {
            "take the checkpoint in bf16, f16 or f32 that it was made of (usually the same name without the suffix \
             -GPTQ, -AWQ, -FP8, -bnb-4bit, …); of quantised weights only GGUF files of text models are read, by \
             `quorum import`"
        }
    };
    Err(c.error(key, format!("says that the weights are quantised ({method}), which is not supported; {way}")))
}

fn is_set(value: &Value, key: &str) -> bool {
    value.get(key).and_then(Value::as_bool) == Some(true)
}
