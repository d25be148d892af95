//! A vision tower that is not trained: it runs on one image or tile at a time, so its output depends on nothing else
//! and can be cached.

use crate::error::EngineError;
use crate::kernels::isa::instruction_set;
use crate::kernels::numbers::Element;
use crate::plan::VisionPlan;
use quorum_model::feature_cache::{FeatureCache, Key};
use quorum_model::memo::Memo;
use quorum_model::{EncodedImage, Entry, ModelConfig, Partition, RawTensor, VisionConfig};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Stands for the kernels in every key: the digest of the fixtures' outputs, which a test keeps current.
/// Entries of a release that rounds differently are thus never read.
const ARITHMETIC: &str = "1c14226b5d081e1e";
/// The same for towers in 8 bits.
const INT8_ARITHMETIC: &str = "b25be854eabe7a65";
/// Elements of a tensor hashed at once.
const PIECE: usize = 1 << 14;

/// Vectors of embeddings, or why they could not be computed.
pub type Embeddings = Result<Vec<Vec<f32>>, EngineError>;

/// The frozen tower of an engine.
#[derive(Debug)]
pub struct FrozenTower {
    config: VisionConfig,
    /// With the hash of all that outputs depend on besides the image.
    cache: Option<(Arc<FeatureCache>, Key)>,
    /// The digest of all frozen weights, if it is known.
    weights_digest: Option<String>,
    passes: AtomicU64,
}

/// A frozen tower in full precision, beside the same tower in 8 bits.
#[derive(Debug)]
pub struct FullPrecisionTower {
    pub vision: VisionPlan,
    pub frozen: FrozenTower,
}

impl FrozenTower {
    /// The tokens of all images, `[tokens, hidden]` for the main projector and then for each deepstack one.
    /// `run` computes the same for each image that is not cached, projector after projector.
    pub fn outputs(&self, images: &[&EncodedImage], run: impl FnOnce(&[&EncodedImage]) -> Embeddings) -> Embeddings {
        let v = &self.config;
        let projectors = 1 + self.config.deepstack_blocks.len();
        let tokens = |image: &EncodedImage| image.patches.numbers() / v.patch_dim() / v.spatial_merge_size.pow(2);
        let mut outputs = vec![Vec::new(); projectors];
        for values in self.cached(images, |image| tokens(image) * v.out_hidden_size * projectors, run)? {
            let parts = values.chunks(values.len() / projectors);
            outputs.iter_mut().zip(parts).for_each(|(all, own)| all.extend_from_slice(own));
        }
        Ok(outputs)
    }

    /// The embedding of each image by a contrastive model. `run` computes those that are not cached.
    pub fn embeddings(&self, images: &[&EncodedImage], run: impl FnOnce(&[&EncodedImage]) -> Embeddings) -> Embeddings {
        self.cached(images, |_| self.config.out_hidden_size, run)
    }

    /// The embedding of each text by the other tower of a contrastive `model`. `run` computes the uncached ones.
    pub fn embed_texts(
        &self,
        model: &ModelConfig,
        texts: &[&[u32]],
        run: impl FnOnce(&[&[u32]]) -> Embeddings,
    ) -> Embeddings {
        let (Some((cache, tower)), Some(weights)) = (&self.cache, &self.weights_digest) else { return run(texts) };
        let model = format!("{} {weights} {:?} {:?}", env!("CARGO_PKG_VERSION"), model.text, model.spec().layers);
        let model = blake3::keyed_hash(tower.as_bytes(), model.as_bytes());
        let key = |text: &[u32]| blake3::keyed_hash(model.as_bytes(), format!("{text:?}").as_bytes());

        let mut all = Vec::from_iter(texts.iter().map(|text| cache.get(&key(text), self.config.out_hidden_size)));
        let missing = Vec::from_iter((0..all.len()).filter(|&i| all[i].is_none()));
        let computed = run(&Vec::from_iter(missing.iter().map(|&i| texts[i])))?;
        for (i, values) in missing.into_iter().zip(computed) {
            cache.put(&key(texts[i]), &values);
            all[i] = Some(values);
        }
        Ok(all.into_iter().flatten().collect())
    }

    /// The `len` values of each image. `run` gets the images that the cache lacks, equal ones only once.
    fn cached(
        &self,
        images: &[&EncodedImage],
        len: impl Fn(&EncodedImage) -> usize,
        run: impl FnOnce(&[&EncodedImage]) -> Embeddings,
    ) -> Embeddings {
        let entry = |image: &&EncodedImage| self.cache.as_ref().map(|(cache, tower)| (cache, image.key(tower)));
        let entries = Vec::from_iter(images.iter().map(entry));
        let read = |i: usize| entries[i].and_then(|(cache, key)| cache.get(&key, len(images[i])));
        let mut all = Vec::from_iter((0..images.len()).map(read));
        let mut missing: Vec<Vec<usize>> = Vec::new();
        for i in (0..all.len()).filter(|&i| all[i].is_none()) {
            match missing.iter_mut().find(|equal| images[equal[0]] == images[i]) {
                Some(equal) => equal.push(i),
                None => missing.push(vec![i]),
            }
        }
        let distinct = Vec::from_iter(missing.iter().map(|equal| images[equal[0]]));
        for (equal, values) in missing.iter().zip(run(&distinct)?) {
            self.passes.fetch_add(1, Ordering::Relaxed);
            if let Some((cache, key)) = entries[equal[0]] {
                cache.put(&key, &values);
            }
            for &duplicate in &equal[1..] {
                all[duplicate] = Some(values.clone());
            }
            all[equal[0]] = Some(values);
        }
        Ok(all.into_iter().flatten().collect())
    }

    /// Images and tiles that it has computed.
    pub fn passes(&self) -> u64 {
        self.passes.load(Ordering::Relaxed)
    }
}

/// Hashes a frozen tower's weights while they are loaded.
pub struct TowerLoader {
    config: VisionConfig,
    pub cache: Option<Arc<FeatureCache>>,
    /// Whether matrices are held as bf16.
    bf16: bool,
    tensors: BTreeMap<String, Option<Key>>,
    known: Option<KnownWeights>,
}

/// Frozen weights whose digest the caller vouches for, so that their tensors are hashed only once on a machine.
struct KnownWeights {
    digest: String,
    memo: Memo,
    memo_key: String,
    /// The tensors' hashes, as an earlier process listed them.
    hashes: Option<String>,
}

impl TowerLoader {
    /// `None` if the model has no tower, or any of it is trained.
    pub fn new(model: &ModelConfig, parts: &Partition, bf16: bool) -> Option<Self> {
        let config = model.vision.clone()?;
        let frozen = |name: &str| {
            (parts.frozen.get(name).is_some() && parts.adapter(name).is_none()).then(|| (name.to_owned(), None))
        };
        let tensors = model.spec().vision_names().into_iter().map(frozen).collect::<Option<_>>()?;
        Some(Self { config, cache: None, bf16, tensors, known: None })
    }

    pub fn recall_hashes(&mut self, digest: &str, parts: &Partition, memo: Memo) {
        let memo_key = format!("tower {digest} {} {:?}", self.bf16, parts.frozen.entries());
        self.known = Some(KnownWeights { digest: digest.to_owned(), hashes: memo.get(&memo_key), memo, memo_key });
    }

    /// `None` if the cache was attached after some tensors were loaded, so that this tower cannot be told from another.
    fn list_hashes(&self) -> Option<String> {
        if let Some(KnownWeights { hashes: Some(hashes), .. }) = &self.known {
            return Some(hashes.clone());
        }
        let hashes = self.tensors.values().all(Option::is_some).then(|| format!("{:?}", self.tensors))?;
        if let Some(known) = &self.known {
            known.memo.put(&known.memo_key, &hashes);
        }
        Some(hashes)
    }

    /// Hashes the values as the engine holds them: a learner reads them from the model's files, and a worker gets them
    /// converted.
    pub fn put(&mut self, entry: &Entry, tensor: &RawTensor) {
        if self.known.as_ref().is_some_and(|known| known.hashes.is_some()) {
            return;
        }
        let (Some(hash), Some(_)) = (self.tensors.get_mut(&entry.name), &self.cache) else { return };
        let mut hasher = blake3::Hasher::new();
        let mut values = vec![0.0; PIECE];
        let mut bytes = Vec::new();
        let narrow = self.bf16 && entry.shape.len() > 1;
        for from in (0..tensor.len()).step_by(PIECE) {
            let values = &mut values[..PIECE.min(tensor.len() - from)];
            tensor.read(from, values);
            bytes.clear();
            bytes.extend(values.iter().map(|&x| if narrow { u16::round(x).widen() } else { x }.to_le_bytes()));
            hasher.update(bytes.as_flattened());
        }
        *hash = Some(hasher.finalize());
    }

    /// The tower, computing in 8 bits or not.
    pub fn build(&self, int8: bool) -> FrozenTower {
        let config = &self.config;
        let isa = instruction_set();
        let arithmetic = if int8 { INT8_ARITHMETIC } else { ARITHMETIC };
        let to_key = |hashes| blake3::hash(format!("{arithmetic} {isa} {config:?} {hashes}").as_bytes());
        let cache = self.cache.clone().zip(self.list_hashes().map(to_key));
        let weights_digest = self.known.as_ref().map(|known| known.digest.clone());
        FrozenTower { config: config.clone(), cache, weights_digest, passes: AtomicU64::new(0) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CpuEngine, Engine, HostWeights};
    use quorum_model::{Checkpoint, FrozenSource};
    use std::path::Path;

    fn digest_of_outputs(int8: bool) -> String {
        let mut hasher = blake3::Hasher::new();
        for family in ["qwen2_vl", "qwen2_5_vl", "qwen3_vl", "smolvlm", "internvl", "qwen3_5"] {
            let model = Checkpoint::open(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures").join(family))
                .unwrap();
            let image = image::RgbImage::from_fn(300, 280, |x, y| [x as u8, y as u8, (x * y) as u8].into());
            let image = model.processor.image_processor().unwrap().encode(&image).unwrap();
            let parts = Partition::all_frozen(model.layout.clone());
            let source = FrozenSource::new(model.stored().unwrap(), &parts);
            let mut loader = CpuEngine::loader(&model.config, parts, false, 1).unwrap().with_int8(int8);
            source.visit(|e, tensor| loader.put(&e.name, &tensor).map_err(Box::<dyn std::error::Error>::from)).unwrap();
            for x in loader.finish().unwrap().image_features(&HostWeights::default(), &[&image]).unwrap() {
                hasher.update(&x.to_le_bytes());
            }
        }
        hasher.finalize().to_hex()[..16].into()
    }

    #[test]
    fn keys_change_with_the_arithmetic() {
        let digests = [false, true].map(digest_of_outputs);
        assert_eq!(digests, [ARITHMETIC, INT8_ARITHMETIC], "the towers give other bits: update the constant");
    }
}
