//! How much the processes hold at once. Whoever allocates takes these bounds, and `coordinator plan` adds them up: neither can change alone.

/// Rows that small packs or prompts are run together in. Samples and log-probs do not depend on it.
pub const ROWS: usize = 384;
/// Logits held at once, elements.
pub const LOGITS: usize = 1 << 24;
/// Both on a GPU, where many rows at once pay.
pub const GPU_ROWS: usize = 8192;
pub const GPU_LOGITS: usize = 1 << 27;
/// Tokens of a micro-batch of the torch backend on a CPU, unless `train.micro_batch_tokens` is set.
pub const TORCH_ROWS: usize = 2048;
/// Slabs of more trainable elements are held in one version on a device: the policy or its reference, not both.
pub const GPU_LARGE_SLAB: usize = 1 << 30;
/// Own tokens of a response that a device's cache has room for at first; doubled when used up.
pub const GPU_TOKENS: usize = 64;
/// Elements of each rank's stretch that lie on a GPU at once while gradients are added over ranks.
pub const GPU_STRETCH: usize = 1 << 22;
/// Columns of a panel, in which the matrix product reads weights; the last panel of a matrix is filled up with zeros.
pub const PANEL: usize = 16;
/// Depth of a block of a matrix product.
pub const DEPTH: usize = 256;
/// Elements of the left matrix that a product copies at once, to read them again for each panel: they stay in the second cache.
pub const BLOCK: usize = 264 * DEPTH;
/// Slabs of more elements are held in one version, by workers and as an engine's panels.
pub const LARGE_SLAB: usize = 1 << 26;
/// Versions that a coordinator keeps, and a worker holds: the newest, and the one that is still in use.
pub const VERSIONS: usize = 2;
/// Versions of more bytes lie in a file of the coordinator's run directory.
pub const LARGE_VERSION: usize = 256 << 20;
/// Bytes of encoded images that a worker and a learner keep.
pub const WORKER_IMAGES: usize = 256 << 20;
pub const LEARNER_IMAGES: usize = 512 << 20;

/// Versions that a coordinator keeps where sampling runs `max_lag` steps ahead: one more than that is sampled from at once.
pub fn versions(max_lag: u32) -> usize {
    VERSIONS.max(max_lag as usize + 1)
}
