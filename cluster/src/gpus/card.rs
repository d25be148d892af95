//! One GPU, and whether PyTorch and vLLM can use it.

use quorum_core::footprint::SERVER_SHARE;

/// The first driver with CUDA 13, for which PyTorch and vLLM are built.
pub const OLDEST_DRIVER: u32 = 580;
/// CUDA 13 has no kernels for cards before the T4.
const OLDEST_CAPABILITY: f32 = 7.5;
const BF16_CAPABILITY: f32 = 8.0;
/// A card is taken to be in use if others hold more of it than a desktop does, in bytes.
const DESKTOP_BYTES: u64 = 3 << 30;
/// What a server leaves of the free memory, for an idle rank.
const RESERVED_BYTES: u64 = 5 << 28;
/// Ranks get equal shards, so cards train together only if each has this share of the largest one's memory.
const ALIKE_SHARE: f64 = 0.9;
const GIB: f64 = (1u64 << 30) as f64;

/// A GPU, or a MIG instance of one. Memory is in bytes.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Card {
    /// The N of `cuda:N`: its place among the visible cards.
    pub ordinal: usize,
    pub uuid: String,
    pub name: String,
    pub total: u64,
    pub free: u64,
    /// Compute capability, such as 8.9.
    pub capability: f32,
    pub driver: String,
    pub is_mig: bool,
    /// Whether its compute mode admits only one process at a time.
    pub is_exclusive: bool,
}

impl Card {
    pub fn has_bf16(&self) -> bool {
        self.capability >= BF16_CAPABILITY
    }

    pub fn is_in_use(&self) -> bool {
        self.total.saturating_sub(self.free) > DESKTOP_BYTES
    }

    /// A server's share of the card's total memory, as `--gpu-memory-utilization` takes it.
    pub fn server_share(&self) -> f64 {
        let available = self.free.saturating_sub(RESERVED_BYTES) as f64 / self.total.max(1) as f64;
        SERVER_SHARE.min((100.0 * available).floor() / 100.0)
    }

    pub fn server_bytes(&self) -> u64 {
        (self.server_share() * self.total as f64) as u64
    }

    /// Whether this card can train beside the `largest` one. NCCL does not connect MIG instances.
    pub fn can_train_with(&self, largest: &Self) -> bool {
        let is_large_enough = self.total as f64 >= ALIKE_SHARE * largest.total as f64;
        let can_connect = self.uuid == largest.uuid || !(self.is_mig || largest.is_mig);
        is_large_enough && can_connect && self.has_bf16() == largest.has_bf16()
    }

    /// Says in one line why the card cannot be used; `None` if it can.
    pub fn find_fault(&self) -> Option<String> {
        let fault = if is_driver_too_old(&self.driver) {
            format!("has driver {}; install NVIDIA's driver {OLDEST_DRIVER} or newer", self.driver)
        } else if self.capability < OLDEST_CAPABILITY {
            format!("has compute capability {:.1}, and PyTorch and vLLM need {OLDEST_CAPABILITY}", self.capability)
        } else if self.total == 0 {
            "does not report its memory; place the processes yourself, as docs/clusters/servers.md shows".to_owned()
        } else if self.is_in_use() {
            let free = self.free as f64 / GIB;
            let total = self.total as f64 / GIB;
            format!("is in use: {free:.1} of {total:.0} GiB are free (--device cuda:{} takes those)", self.ordinal)
        } else {
            return None;
        };
        Some(format!("{} {fault}", self.label()))
    }

    /// The card's name in messages, such as `cuda:1 (Tesla T4)`.
    pub fn label(&self) -> String {
        format!("cuda:{} ({})", self.ordinal, self.name)
    }
}

/// Picks the cards `cuda:N` of these numbers from all visible ones.
///
/// # Errors
/// One of them does not exist, is named twice or cannot be used.
pub fn pick_cards(cards: &[Card], ordinals: &[usize]) -> Result<Vec<Card>, String> {
    let mut picked: Vec<Card> = Vec::new();
    for &ordinal in ordinals {
        let Some(card) = cards.get(ordinal) else {
            return Err(format!("there is no cuda:{ordinal}; the visible GPUs are {}", describe_cards(cards)));
        };
        // A card that is named may be in use.
        if let Some(fault) = (Card { free: card.total, ..card.clone() }).find_fault() {
            return Err(fault);
        }
        if picked.contains(card) {
            return Err(format!("cuda:{ordinal} is named twice"));
        }
        picked.push(card.clone());
    }
    Ok(picked)
}

/// `version` is as `nvidia-smi` prints it, such as 550.54.15.
pub fn is_driver_too_old(version: &str) -> bool {
    let major = version.split('.').next().and_then(|major| major.trim().parse::<u32>().ok());
    major.is_some_and(|major| major < OLDEST_DRIVER)
}

/// Counts neighbouring cards of one kind together, as in `8 × NVIDIA H100 80GB HBM3 (80 GiB)`.
pub fn describe_cards(cards: &[Card]) -> String {
    let mut kinds = Vec::new();
    for alike in cards.chunk_by(|a, b| a.name == b.name) {
        kinds.push(format!("{} × {} ({:.0} GiB)", alike.len(), alike[0].name, alike[0].total as f64 / GIB));
    }
    kinds.join(" and ")
}
