//! Binds the parts of a model's description, and their adapters, to ranges of the frozen and trainable parameters.
//! It checks shapes and knows no tensor's name.

use crate::error::EngineError;
use crate::kernels::attention::Heads;
use crate::plan::{Act, Adapter, Block, DeltaNet, Linear, Matrix, Mixer, Mlp, Norm, Param, Projector, QkNorm, Step};
use quorum_model::spec::{self, Tensor};
use quorum_model::{Entry, Part, Partition};

/// Element counts of the flat parameters and of the panels.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Sizes {
    /// The trainable parameters.
    pub trainable: usize,
    /// Panels of the trainable matrices.
    pub panels: usize,
    pub frozen_panels: usize,
}

/// Looks tensors up and hands out panel space.
pub struct Finder<'a> {
    parts: &'a Partition,
    sizes: Sizes,
}

impl<'a> Finder<'a> {
    /// Creates a finder over a run's frozen and trainable layouts.
    pub fn new(parts: &'a Partition) -> Self {
        Self { parts, sizes: Sizes { trainable: parts.trainable.total(), ..Sizes::default() } }
    }

    /// What was handed out.
    pub fn sizes(&self) -> Sizes {
        self.sizes
    }

    /// A tensor that is no linear layer, or an embedding read row by row.
    pub fn tensor(&self, Tensor { name, shape }: &Tensor) -> Result<Param, EngineError> {
        let wrong = |found: String| EngineError::Tensor { name: name.to_owned(), expected: shape.to_vec(), found };
        let (part, entry) = self.parts.get(name).ok_or_else(|| wrong("no such tensor".into()))?;
        let same = entry.shape.iter().product::<usize>() == shape.iter().product::<usize>()
            && entry.shape.first() == shape.first();
        if same { Ok(Param { part, range: entry.range.clone() }) } else { Err(wrong(format!("{:?}", entry.shape))) }
    }

    /// Side-by-side tensors as one range.
    fn joined(&self, parts: &[Tensor]) -> Result<Param, EngineError> {
        let mut all: Option<Param> = None;
        for tensor in parts {
            let p = self.tensor(tensor)?;
            all = Some(match all {
                None => p,
                Some(a) if a.part == p.part && a.range.end == p.range.start => {
                    Param { part: a.part, range: a.range.start..p.range.end }
                }
                Some(_) => {
                    return Err(EngineError::Shape(format!(
                        "{} must follow {} in the layout",
                        tensor.name, parts[0].name
                    )));
                }
            });
        }
        all.ok_or_else(|| EngineError::Shape("a layer without tensors".into()))
    }

    pub fn linear(&mut self, linear: &spec::Linear) -> Result<Linear, EngineError> {
        let n_out = linear.n_out();
        let n_in = linear.n_in();
        let bias = if linear.biases.is_empty() { None } else { Some(self.joined(&linear.biases)?) };
        let weight = self.matrix(self.joined(&linear.weights)?, n_out, n_in);
        let mut adapters = Vec::new();
        let mut first = 0;
        for part in &linear.weights {
            adapters.extend(self.adapter(&part.name, part.rows(), n_in, first)?);
            first += part.rows();
        }
        Ok(Linear { weight, bias, n_out, n_in, adapters })
    }

    pub fn norm(&self, norm: &spec::Norm) -> Result<Norm, EngineError> {
        let weight = self.tensor(&norm.weight)?;
        let eps = norm.eps;
        Ok(match &norm.bias {
            None => Norm::Rms { weight, eps, zero_centred: norm.zero_centred },
            Some(bias) => Norm::Layer { weight, bias: self.tensor(bias)?, eps },
        })
    }

    pub fn blocks(&mut self, layers: &[spec::Layer]) -> Result<Vec<Block>, EngineError> {
        layers.iter().map(|layer| self.block(layer)).collect()
    }

    fn block(&mut self, spec::Layer { norms, attention, mlp, scales }: &spec::Layer) -> Result<Block, EngineError> {
        let qk_norm = match &attention.qk_norm {
            Some([q, k]) => Some(QkNorm {
                q: self.tensor(&q.weight)?,
                k: self.tensor(&k.weight)?,
                eps: q.eps,
                zero_centred: q.zero_centred,
            }),
            None => None,
        };
        let heads = Heads { heads: attention.heads, kv_heads: attention.kv_heads, hd: attention.head_dim };
        let mixer = match &attention.mixer {
            spec::Mixer::Softmax => Mixer::Softmax,
            spec::Mixer::Gated => Mixer::Gated,
            spec::Mixer::Delta(d) => Mixer::Delta(DeltaNet {
                heads,
                key_dim: d.key_dim,
                conv: self.tensor(&d.conv)?,
                a_log: self.tensor(&d.a_log)?,
                dt_bias: self.tensor(&d.dt_bias)?,
                norm: self.tensor(&d.norm.weight)?,
                eps: d.norm.eps,
            }),
        };
        Ok(Block {
            norm1: self.norm(&norms[0])?,
            qkv: self.linear(&attention.qkv)?,
            qk_norm,
            out: self.linear(&attention.out)?,
            norm2: self.norm(&norms[1])?,
            mlp: self.mlp(mlp)?,
            heads,
            mixer,
            causal: attention.causal,
            scales: scales.iter().flatten().map(|scale| self.tensor(scale)).collect::<Result<_, _>>()?,
        })
    }

    pub fn mlp(&mut self, mlp: &spec::Mlp) -> Result<Mlp, EngineError> {
        let act = mlp.activation.map_or(Act::SwiGlu, Act::from);
        Ok(Mlp { up: self.linear(&mlp.up)?, act, down: self.linear(&mlp.down)? })
    }

    pub fn projector(&mut self, described: &[spec::Step]) -> Result<Projector, EngineError> {
        let mut steps = Vec::new();
        for step in described {
            steps.push(match step {
                spec::Step::Norm(norm) => Step::Norm(self.norm(norm)?),
                spec::Step::Linear(linear) => Step::Linear(self.linear(linear)?),
                spec::Step::Act(activation) => Step::Act((*activation).into()),
                // The patches of a token are neighbouring rows already.
                spec::Step::Shuffle => continue,
            });
        }
        Ok(Projector { steps })
    }

    fn adapter(&mut self, name: &str, rows: usize, n_in: usize, first: usize) -> Result<Option<Adapter>, EngineError> {
        let (Some(lora), Some((a, b))) = (&self.parts.lora, self.parts.adapter(name)) else { return Ok(None) };
        for (e, shape) in [(a, [lora.rank, n_in]), (b, [rows, lora.rank])] {
            if e.shape != shape {
                let name = e.name.clone();
                let found = format!("{:?}", e.shape);
                return Err(EngineError::Tensor { name, expected: shape.to_vec(), found });
            }
        }
        Ok(Some(self.bound_adapter(a, b, first, lora.scale())))
    }

    /// The adapter on the projector's output, if the run has one.
    pub fn projector_adapter(&mut self) -> Option<Adapter> {
        self.parts.projector_adapter().map(|(a, b, scale)| self.bound_adapter(a, b, 0, scale))
    }

    fn bound_adapter(&mut self, a: &Entry, b: &Entry, first: usize, scale: f32) -> Adapter {
        let part = if self.parts.trainable.get(&a.name).is_some() { Part::Trainable } else { Part::Frozen };
        let [down, up] = [a, b].map(|e| self.matrix(Param { part, range: e.range.clone() }, e.shape[0], e.shape[1]));
        Adapter { first, down, up, scale }
    }

    fn matrix(&mut self, param: Param, n_out: usize, n_in: usize) -> Matrix {
        let next = if param.trained() { &mut self.sizes.panels } else { &mut self.sizes.frozen_panels };
        let m = Matrix { param, n_out, n_in, at: *next, int8: false };
        *next += m.panel_len();
        m
    }
}
