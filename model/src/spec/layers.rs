//! The parts that decoders and vision encoders are made of, with the names and shapes of their tensors.

use crate::families::Activation;

/// A tensor of the checkpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tensor {
    /// Hub name.
    pub name: String,
    /// Row-major.
    pub shape: Vec<usize>,
}

impl Tensor {
    pub(crate) fn weight(module: &str, shape: &[usize]) -> Self {
        Self { name: format!("{module}.weight"), shape: shape.to_vec() }
    }

    fn bias(module: &str, width: usize) -> Self {
        Self { name: format!("{module}.bias"), shape: vec![width] }
    }

    /// The first dimension.
    pub fn rows(&self) -> usize {
        self.shape.first().copied().unwrap_or(1)
    }
}

/// y = x·Wᵀ + b. Modules that read the same input (q, k and v; gate and up) are one layer: their rows follow each
/// other.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Linear {
    pub weights: Vec<Tensor>,
    /// One for each weight, or none.
    pub biases: Vec<Tensor>,
}

impl Linear {
    /// One module whose weight has `shape`, outputs first.
    pub(crate) fn new(module: &str, shape: &[usize], bias: bool) -> Self {
        let weight = Tensor::weight(module, shape);
        Self { biases: Vec::from_iter(bias.then(|| Tensor::bias(module, weight.rows()))), weights: vec![weight] }
    }

    /// Several modules as one layer.
    pub(crate) fn fused<const N: usize>(parts: [Self; N]) -> Self {
        let (weights, biases): (Vec<_>, Vec<_>) = parts.into_iter().map(|part| (part.weights, part.biases)).unzip();
        Self { weights: weights.concat(), biases: biases.concat() }
    }

    /// Width of the input.
    pub fn n_in(&self) -> usize {
        self.weights.first().map_or(0, |weight| weight.shape.iter().skip(1).product())
    }

    /// Width of the output.
    pub fn n_out(&self) -> usize {
        self.weights.iter().map(Tensor::rows).sum()
    }

    pub(super) fn tensors(&self) -> impl Iterator<Item = &Tensor> {
        self.weights.iter().chain(&self.biases)
    }
}

/// LayerNorm if it has a bias, otherwise RMSNorm.
#[derive(Debug, Clone, PartialEq)]
pub struct Norm {
    pub weight: Tensor,
    pub bias: Option<Tensor>,
    pub eps: f32,
    /// An RMSNorm that scales by 1 + weight.
    pub zero_centred: bool,
}

impl Norm {
    pub(crate) fn rms(module: &str, width: usize, eps: f32) -> Self {
        Self { weight: Tensor::weight(module, &[width]), bias: None, eps, zero_centred: false }
    }

    pub(crate) fn layer(module: &str, width: usize, eps: f32) -> Self {
        Self { bias: Some(Tensor::bias(module, width)), ..Self::rms(module, width, eps) }
    }

    pub(super) fn tensors(&self) -> impl Iterator<Item = &Tensor> {
        std::iter::once(&self.weight).chain(&self.bias)
    }
}

/// What mixes tokens between the two projections of an [`Attention`].
#[derive(Debug, Clone, PartialEq)]
pub enum Mixer {
    /// Grouped-query attention on q|k|v.
    Softmax,
    /// The same, times a sigmoid gate. Each head of q is followed by its gate.
    Gated,
    /// On q|k|v|z|b|a. `heads` and `head_dim` are those of v, and `kv_heads` counts those of q and of k.
    Delta(Box<DeltaNet>),
}

/// Gated DeltaNet (arXiv 2412.06464).
#[derive(Debug, Clone, PartialEq)]
pub struct DeltaNet {
    pub key_dim: usize,
    /// The causal convolution of q|k|v, `[channels, 1, kernel]`.
    pub conv: Tensor,
    /// A head's state decays by exp(−exp(a_log) · softplus(a + dt_bias)).
    pub a_log: Tensor,
    pub dt_bias: Tensor,
    /// Of each head's output, before SiLU(z) gates it.
    pub norm: Norm,
}

/// Softmax or linear attention.
#[derive(Debug, Clone, PartialEq)]
pub struct Attention {
    pub qkv: Linear,
    /// RMSNorms over each head of q and of k, before rope.
    pub qk_norm: Option<[Norm; 2]>,
    pub out: Linear,
    pub heads: usize,
    pub kv_heads: usize,
    pub head_dim: usize,
    pub causal: bool,
    pub mixer: Mixer,
}

impl Attention {
    /// That of a vision encoder: every patch sees the others, and each head has its own keys.
    pub(crate) fn bidirectional(qkv: Linear, out: Linear, heads: usize) -> Self {
        let head_dim = out.n_in() / heads.max(1);
        Self { qkv, qk_norm: None, out, heads, kv_heads: heads, head_dim, causal: false, mixer: Mixer::Softmax }
    }
}

/// down(activation(up(x))).
#[derive(Debug, Clone, PartialEq)]
pub struct Mlp {
    pub up: Linear,
    /// `None` is SwiGLU, for which `up` holds the gate and then the up projection.
    pub activation: Option<Activation>,
    pub down: Linear,
}

impl Mlp {
    /// SwiGLU under its usual names inside `module`.
    pub(crate) fn swiglu(module: &str, width: usize, inner: usize, bias: bool) -> Self {
        let linear = |name: &str, shape: [usize; 2]| Linear::new(&format!("{module}.{name}"), &shape, bias);
        let up = Linear::fused(["gate_proj", "up_proj"].map(|name| linear(name, [inner, width])));
        Self { up, activation: None, down: linear("down_proj", [width, inner]) }
    }
}

/// A pre-norm transformer layer.
#[derive(Debug, Clone, PartialEq)]
pub struct Layer {
    /// Before the attention, and before the MLP.
    pub norms: [Norm; 2],
    pub attention: Attention,
    pub mlp: Mlp,
    /// Layer scale: factors on the attention's and the MLP's output.
    pub scales: Option<[Tensor; 2]>,
}

impl Layer {
    pub(super) fn tensors(&self) -> impl Iterator<Item = &Tensor> {
        let Self { norms: [first, second], attention: Attention { qkv, qk_norm, out, mixer, .. }, mlp, scales } = self;
        let attention = qkv.tensors().chain(qk_norm.iter().flatten().flat_map(Norm::tensors)).chain(out.tensors());
        let delta =
            if let Mixer::Delta(d) = mixer { vec![&d.conv, &d.a_log, &d.dt_bias, &d.norm.weight] } else { Vec::new() };
        first
            .tensors()
            .chain(attention)
            .chain(delta)
            .chain(second.tensors())
            .chain(mlp.up.tensors())
            .chain(mlp.down.tensors())
            .chain(scales.iter().flatten())
    }
}
