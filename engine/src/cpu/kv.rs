//! Keys and values of decoding: one prefix a group, shared by its rows, and each row's own continuation.

use crate::cpu::delta::Memory;
use crate::kernels::attention::{Heads, Segment};
use crate::kernels::buffer::Buffer;
use crate::kernels::gemm::{NR, Panels, padded};
use crate::kernels::panels::{pack_rows, pack_transposed};
use std::sync::atomic::{AtomicUsize, Ordering};

/// Response tokens stored, and the capacity for them, over all batches that this process is decoding.
static STORED: AtomicUsize = AtomicUsize::new(0);
static CAPACITY: AtomicUsize = AtomicUsize::new(0);

/// Share of the rooms for keys and values of responses that is filled, over all batches of this process; 0 while
/// nothing is decoded.
pub fn kv_usage_ratio() -> f64 {
    let stored = STORED.load(Ordering::Relaxed);
    let capacity = CAPACITY.load(Ordering::Relaxed);
    if capacity == 0 { 0.0 } else { (stored as f64 / capacity as f64).min(1.0) }
}

/// The part of one batch in [`kv_usage_ratio`], for as long as it lives.
pub(crate) struct KvCount {
    stored: usize,
    capacity: usize,
}

impl KvCount {
    /// Registers a capacity of `tokens` tokens.
    pub fn new(tokens: usize) -> Self {
        CAPACITY.fetch_add(tokens, Ordering::Relaxed);
        Self { stored: 0, capacity: tokens }
    }

    /// `tokens` more are stored.
    pub fn add(&mut self, tokens: usize) {
        self.stored += tokens;
        STORED.fetch_add(tokens, Ordering::Relaxed);
    }
}

impl Drop for KvCount {
    fn drop(&mut self) {
        STORED.fetch_sub(self.stored, Ordering::Relaxed);
        CAPACITY.fetch_sub(self.capacity, Ordering::Relaxed);
    }
}

/// Keys and values of a prompt, per layer and kv head, ready for the attention kernel.
#[derive(Default)]
pub struct PrefixKv {
    pub len: usize,
    layers: Vec<Buffer>,
    /// Of the DeltaNet layers, which `layers` leaves out.
    pub memories: Vec<Memory>,
}

fn prefix_sizes(h: Heads, len: usize) -> (usize, usize) {
    (padded(len) * h.hd, padded(h.hd) * len)
}

impl PrefixKv {
    /// Adds the next layer from rows of q|k|v (`ld` apart) that start at the prefix.
    pub fn push(&mut self, h: Heads, len: usize, qkv: &[f32], ld: usize) {
        let (ks, vs) = prefix_sizes(h, len);
        self.len = len;
        let mut layer = Buffer::zeros((ks + vs) * h.kv_heads);
        for (g, out) in layer.chunks_exact_mut(ks + vs).enumerate() {
            let (k, v) = out.split_at_mut(ks);
            pack_transposed(h.hd, len, &qkv[(h.heads + g) * h.hd..], ld, k);
            pack_rows(len, h.hd, &qkv[(h.heads + h.kv_heads + g) * h.hd..], ld, v);
        }
        self.layers.push(layer);
    }

    /// The start of a response of up to `limit` tokens.
    pub fn fork(&self, heads: Heads, limit: usize) -> OwnKv {
        OwnKv { memories: self.memories.clone(), ..OwnKv::new(heads, self.layers.len(), limit) }
    }

    /// The segment of one layer and kv head.
    #[inline]
    pub fn segment(&self, h: Heads, layer: usize, g: usize) -> Segment<'_> {
        let (ks, vs) = prefix_sizes(h, self.len);
        let (k, v) = self.layers[layer][g * (ks + vs)..(g + 1) * (ks + vs)].split_at(ks);
        Segment { k: Panels::new(k, h.hd), v: Panels::new(v, self.len), len: self.len, first: None }
    }
}

/// Initial capacity of a response, in tokens.
const PAGE: usize = 64;

/// Keys and values of the tokens that one row generated.
/// Capacity starts at one page and doubles up to the length limit, so memory follows what is sampled.
pub struct OwnKv {
    heads: Heads,
    layers: usize,
    /// In tokens: the number stored, the current capacity and the maximum.
    len: usize,
    capacity: usize,
    limit: usize,
    /// Keys, then values, of each kv head of each layer.
    store: Buffer,
    count: KvCount,
    /// Of the DeltaNet layers; at first the prompt's.
    pub memories: Vec<Memory>,
}

/// Where the keys and the values of one kv head begin in an [`OwnKv`], and where the values end.
struct HeadOffsets {
    k_at: usize,
    v_at: usize,
    end: usize,
}

impl OwnKv {
    /// For up to `limit` tokens. Nothing is allocated yet.
    pub fn new(heads: Heads, layers: usize, limit: usize) -> Self {
        Self {
            heads,
            layers,
            len: 0,
            capacity: 0,
            limit,
            store: Buffer::default(),
            count: KvCount::new(limit),
            memories: Vec::new(),
        }
    }

    /// Grows by one token, which [`Self::set`] then stores layer by layer.
    pub fn push(&mut self) {
        if self.len == self.capacity {
            self.grow((2 * self.capacity).max(PAGE).min(padded(self.limit)));
        }
        self.count.add(1);
        self.len += 1;
    }

    fn grow(&mut self, capacity: usize) {
        let hd = self.heads.hd;
        let before = std::mem::replace(&mut self.capacity, capacity);
        let token = hd + padded(hd);
        let old =
            std::mem::replace(&mut self.store, Buffer::zeros(self.layers * self.heads.kv_heads * capacity * token));
        if before == 0 {
            return;
        }
        for (from, to) in old.chunks_exact(before * token).zip(self.store.chunks_exact_mut(capacity * token)) {
            let (keys, values) = from.split_at(before * hd);
            let (to_keys, to_values) = to.split_at_mut(capacity * hd);
            to_keys[..keys.len()].copy_from_slice(keys);
            for (from, to) in values.chunks_exact(before * NR).zip(to_values.chunks_exact_mut(capacity * NR)) {
                to[..from.len()].copy_from_slice(from);
            }
        }
    }

    fn offsets(&self, layer: usize, g: usize) -> HeadOffsets {
        let ks = self.capacity * self.heads.hd;
        let vs = self.capacity * padded(self.heads.hd);
        let at = (layer * self.heads.kv_heads + g) * (ks + vs);
        HeadOffsets { k_at: at, v_at: at + ks, end: at + ks + vs }
    }

    /// Stores key and value of the newest token from its q|k|v.
    pub fn set(&mut self, layer: usize, qkv: &[f32]) {
        let Heads { heads, kv_heads, hd } = self.heads;
        let t = self.len - 1;
        for g in 0..kv_heads {
            let HeadOffsets { k_at, v_at, .. } = self.offsets(layer, g);
            let key = &qkv[(heads + g) * hd..][..hd];
            let value = &qkv[(heads + kv_heads + g) * hd..][..hd];
            let panel = &mut self.store[k_at + (t / NR) * hd * NR..][..hd * NR];
            for (line, &x) in panel.chunks_exact_mut(NR).zip(key) {
                line[t % NR] = x;
            }
            let (whole, rest) = value.as_chunks::<NR>();
            let line = |p: usize| v_at + (p * self.capacity + t) * NR;
            for (p, part) in whole.iter().enumerate() {
                self.store[line(p)..][..NR].copy_from_slice(part);
            }
            if !rest.is_empty() {
                self.store[line(whole.len())..][..rest.len()].copy_from_slice(rest);
            }
        }
    }

    /// All tokens of one layer and kv head.
    #[inline]
    pub fn segment(&self, layer: usize, g: usize) -> Segment<'_> {
        let HeadOffsets { k_at, v_at, end } = self.offsets(layer, g);
        let values = Panels::new(&self.store[v_at..end], self.capacity);
        Segment { k: Panels::new(&self.store[k_at..v_at], self.heads.hd), v: values, len: self.len, first: None }
    }
}
