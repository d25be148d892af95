//! The engine's errors. Every message names the cause and suggests a fix.

use thiserror::Error;

/// Errors of the engine; none of them leaves weights, gradients or moments half changed.
#[derive(Debug, Error, Clone, PartialEq)]
pub enum EngineError {
    /// The layout lacks a tensor that the configuration needs, or it has another shape.
    #[error(
        "tensor {name} should have shape {expected:?} but the layout has {found}; check that config.json belongs to \
         these weights"
    )]
    Tensor { name: String, expected: Vec<usize>, found: String },
    /// A shape that the kernels do not support.
    #[error("unsupported model shape: {0}")]
    Shape(String),
    /// A flat buffer's length does not match the layout.
    #[error("{what} has {found} elements but the layout has {expected}; load it with the same checkpoint")]
    BufferLength { what: &'static str, found: usize, expected: usize },
    /// A prompt, completion or sampling setting that cannot be used.
    #[error("bad request: {0}")]
    Request(String),
    /// Arithmetic left the finite numbers.
    #[error(
        "not a finite number in {0}; the weights are damaged or training diverged: go back to an older checkpoint or \
         lower the learning rate"
    )]
    NotFinite(String),
    /// The caller's cancel function returned true.
    #[error("cancelled by the caller")]
    Cancelled,
    /// A processor without the needed instructions.
    #[error("this CPU lacks AVX2 or FMA, which the cpu backend needs; use x86-64-v3 or newer, or 64-bit ARM")]
    Processor,
    /// A backend that this executable or this machine does not have.
    #[error("device {device} cannot be used: {reason}")]
    Unavailable { device: String, reason: String },
    /// The device refused an operation: out of memory, lost, or a defect of the backend.
    #[error("the device failed: {0}; if it is out of memory, lower rollout or learner batch sizes or use more devices")]
    Device(String),
    /// A worker thread ended abnormally (a defect of the engine).
    #[error("an engine thread ended abnormally: {0}; please report this with the prompt that caused it")]
    Thread(String),
}

/// CUDA errors after which every further call of the process fails.
const FATAL: [&str; 10] = [
    "ILLEGAL_ADDRESS",
    "LAUNCH_FAILED",
    "LAUNCH_TIMEOUT",
    "ASSERT",
    "MISALIGNED_ADDRESS",
    "ILLEGAL_INSTRUCTION",
    "INVALID_PC",
    "HARDWARE_STACK",
    "ECC_UNCORRECTABLE",
    "CONTEXT_IS_DESTROYED",
];

impl EngineError {
    /// Whether the device is unusable for the rest of this process.
    pub fn is_fatal(&self) -> bool {
        matches!(self, Self::Device(text) if FATAL.iter().any(|name| text.contains(name)))
    }
}

#[cfg(feature = "candle")]
impl From<candle_core::Error> for EngineError {
    fn from(error: candle_core::Error) -> Self {
        let text = error.to_string();
        Self::Device(text.lines().next().unwrap_or_default().to_owned())
    }
}
