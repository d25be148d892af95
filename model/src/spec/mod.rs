//! A model described by its parts. A family writes the description; the parameter layout, the engine's plan and the
//! memory estimate are read from it, so a tensor's name and shape are defined only once.

mod contrast;
mod layers;

pub use contrast::{AttentionPool, Contrast};
pub use layers::{Attention, DeltaNet, Layer, Linear, Mixer, Mlp, Norm, Tensor};

use crate::families::Activation;
use std::collections::HashSet;

/// All parts of one model; see [`crate::ModelConfig::spec`].
#[derive(Debug, Clone)]
pub struct ModelSpec {
    pub vision: Option<VisionSpec>,
    /// `[vocabulary, hidden]`.
    pub embedding: Tensor,
    pub layers: Vec<Layer>,
    pub norm: Norm,
    /// Its weight is the embedding where the two are tied.
    pub head: Linear,
    pub positions: PositionKind,
    /// Of a contrastive model, whose `layers` encode text and whose `head` gives a text's embedding.
    pub contrast: Option<Contrast>,
}

impl ModelSpec {
    /// Every tensor once, in the order of the parameter buffer. Stored runs depend on this order.
    pub fn tensors(&self) -> impl Iterator<Item = &Tensor> {
        let decoder = self.layers.iter().flat_map(Layer::tensors).chain(self.norm.tensors());
        let head = self.head.tensors().filter(|tensor| **tensor != self.embedding);
        let contrast = self.contrast.iter().flat_map(Contrast::other_tensors);
        self.vision_tensors().chain([&self.embedding]).chain(decoder).chain(head).chain(contrast)
    }

    fn vision_tensors(&self) -> impl Iterator<Item = &Tensor> {
        let contrast = self.contrast.iter().flat_map(Contrast::vision_tensors);
        self.vision.iter().flat_map(VisionSpec::tensors).chain(contrast)
    }

    /// Names of the tensors of the vision tower: its encoder and projectors.
    pub fn vision_names(&self) -> HashSet<&str> {
        self.vision_tensors().map(|tensor| tensor.name.as_str()).collect()
    }

    /// Whether rows of this tensor are looked up: the token embedding, or learned positions.
    pub fn is_table(&self, name: &str) -> bool {
        let positions = self.vision.iter().flat_map(|vision| &vision.encoder.positions);
        positions.chain([&self.embedding]).any(|tensor| tensor.name == name)
    }
}

/// How the decoder numbers the tokens of a prompt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PositionKind {
    /// 0, 1, 2, …, image tokens included.
    Sequential,
    /// Three axes. An image token's position comes from its coordinates in the image's grid.
    MRope,
}

/// The vision tower: from pixels to tokens of the decoder's width.
#[derive(Debug, Clone)]
pub struct VisionSpec {
    pub images: ImageLayout,
    pub encoder: Encoder,
    /// Reads the encoder's last layer; its output replaces the embeddings of the image tokens.
    pub projector: Vec<Step>,
    /// (encoder layer, projector of its output). Number j is added to the image tokens' states after decoder layer j.
    pub deepstack: Vec<(usize, Vec<Step>)>,
}

impl VisionSpec {
    /// The main projector, then those of `deepstack`.
    pub fn projectors(&self) -> impl Iterator<Item = &Vec<Step>> {
        std::iter::once(&self.projector).chain(self.deepstack.iter().map(|(_, steps)| steps))
    }

    fn tensors(&self) -> impl Iterator<Item = &Tensor> {
        let Encoder { patch, class_token, positions, layers, .. } = &self.encoder;
        let projectors = self.projectors().flatten().flat_map(Step::tensors);
        patch
            .tensors()
            .chain(class_token)
            .chain(positions)
            .chain(layers.iter().flat_map(Layer::tensors))
            .chain(projectors)
    }
}

/// How an image becomes inputs of the encoder. The sizes come from the checkpoint's image processor.
#[derive(Debug, Clone, Copy)]
pub enum ImageLayout {
    /// One grid of patches, as close to the image's own size as the pixel bounds allow.
    Dynamic,
    /// Square tiles and a thumbnail of the whole image, each a pass of the encoder. `markup` writes the text of an
    /// image with the given rows and columns of tiles, with one image token for each pass. `by_aspect`: the grid is the
    /// one nearest to the image's aspect ratio, not the one that covers it.
    Tiled { markup: fn([usize; 2]) -> String, by_aspect: bool },
}

/// A vision transformer.
#[derive(Debug, Clone)]
pub struct Encoder {
    /// The patch convolution, as a matrix on flattened patches.
    pub patch: Linear,
    /// A learned row before the patches of each image. It has the first position, and no projector sees it.
    pub class_token: Option<Tensor>,
    /// Learned positions `[side², hidden]`, interpolated to each grid.
    pub positions: Option<Tensor>,
    /// Base of the 2-D rotary positions, if it has them.
    pub rope_theta: Option<f64>,
    pub layers: Vec<Layer>,
}

/// One step of a projector.
#[derive(Debug, Clone, PartialEq)]
pub enum Step {
    Norm(Norm),
    /// Pixel shuffle: each square of `spatial_merge_size`² patches becomes one row, in raster order.
    Shuffle,
    Linear(Linear),
    Act(Activation),
}

impl Step {
    fn tensors(&self) -> Vec<&Tensor> {
        match self {
            Self::Norm(norm) => norm.tensors().collect(),
            Self::Linear(linear) => linear.tensors().collect(),
            Self::Shuffle | Self::Act(_) => Vec::new(),
        }
    }
}
