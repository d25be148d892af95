//! Why a GGUF file cannot be imported, sorted by what helps: the same file again, another file of the model, or another
//! model.

/// What stands behind the file's name in the message.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum GgufError {
    /// Bytes are missing, or a number that counts them is wrong.
    #[error("is truncated or damaged: {0}; download it again")]
    Truncated(String),
    /// The file is complete, but contains an impossible value.
    #[error("is damaged: {0}; download it again")]
    Damaged(String),
    /// One part of the file contradicts the rest.
    #[error("has {0}; download it again")]
    Contradiction(String),
    /// A metadata key has a value that is none for it.
    #[error("`{key}` is {problem}")]
    Value { key: String, problem: String },
    #[error("has no `{key}`; it was made by an old or unfinished conversion, so take another file of this model")]
    MissingKey { key: String },
    /// Whoever converted the model made something that no tool can use.
    #[error("has {0}; take another file of this model")]
    Conversion(String),
    #[error(
        "has tensor {tensor} of type {id} ({name}), which is not read; take a file quantised as Q4_0…Q8_0, Q2_K…Q6_K, \
         F16, BF16 or F32"
    )]
    TensorType { tensor: String, id: u32, name: &'static str },
    #[error("holds a model of architecture {name:?}, which is not supported; take one of {known}")]
    Architecture { name: String, known: String },
    #[error(
        "has {heads} heads, {kv_heads} key-value heads and head size {head_dim}; the second must divide the first and \
         the third be even, so download it again"
    )]
    Heads { heads: usize, kv_heads: usize, head_dim: usize },
    /// The file may be good, but not for this import.
    #[error("{what}; {remedy}")]
    Unsupported { what: String, remedy: &'static str },
    /// The other parts of a split model are not where they can be found.
    #[error("is part {number} of {count} of a split model (split.count), {problem}")]
    Part { number: usize, count: usize, problem: String },
    /// The parts of a split model do not belong together.
    #[error("has {0}; download them again")]
    Parts(String),
}

impl GgufError {
    pub(crate) fn missing(key: &str) -> Self {
        Self::MissingKey { key: key.to_owned() }
    }

    pub(crate) fn value(key: &str, problem: impl Into<String>) -> Self {
        Self::Value { key: key.to_owned(), problem: problem.into() }
    }

    pub(crate) fn unsupported(what: impl Into<String>, remedy: &'static str) -> Self {
        Self::Unsupported { what: what.into(), remedy }
    }
}
