//! Converts flat parameters to candle variables under their hub names, and gradients back to a flat buffer.
//! No arithmetic.

use super::error::CandleError;
use candle_core::backprop::GradStore;
use candle_core::{DType, Device, Tensor, Var};
use quorum_engine::EngineError;
use quorum_model::{Layout, ModelConfig, RopeScaling};
use std::sync::Arc;

/// One variable a layout entry, in layout order.
pub(super) struct Weights {
    layout: Arc<Layout>,
    vars: Vec<Var>,
}

impl Weights {
    /// Copies `params` to `device` as `dtype`. Fails if they or the layout do not match `config`.
    pub fn new(
        config: &ModelConfig,
        layout: Arc<Layout>,
        params: &[f32],
        device: &Device,
        dtype: DType,
    ) -> Result<Self, CandleError> {
        check(config, &layout)?;
        check_length("the parameter buffer", params.len(), layout.total())?;
        let vars = layout.entries().iter().map(|entry| {
            let values = Tensor::from_slice(&params[entry.range.clone()], entry.shape.as_slice(), device)?;
            Var::from_tensor(&values.to_dtype(dtype)?)
        });
        let vars = vars.collect::<Result<_, _>>()?;
        Ok(Self { layout, vars })
    }

    /// The variable of that hub name, attached to the graph.
    pub fn get(&self, name: &str) -> Result<&Tensor, CandleError> {
        let index = self.layout.entries().iter().position(|entry| entry.name == name);
        let var = index.and_then(|i| self.vars.get(i));
        Ok(var.ok_or_else(|| EngineError::Tensor {
            name: name.to_owned(),
            expected: Vec::new(),
            found: "no such tensor".to_owned(),
        })?)
    }

    /// Adds the gradients of all variables to `flat`, in layout order.
    /// A variable that the loss does not depend on adds nothing.
    pub fn add_gradients(&self, gradients: &GradStore, flat: &mut [f32]) -> Result<(), CandleError> {
        check_length("the gradient buffer", flat.len(), self.layout.total())?;
        for (entry, var) in self.layout.entries().iter().zip(&self.vars) {
            let Some(gradient) = gradients.get(var) else { continue };
            let values = gradient.to_dtype(DType::F32)?.flatten_all()?.to_vec1::<f32>()?;
            for (sum, value) in flat[entry.range.clone()].iter_mut().zip(values) {
                *sum += value;
            }
        }
        Ok(())
    }

    pub fn len(&self) -> usize {
        self.layout.total()
    }
}

/// The reference knows one decoder and one tower; the fixtures are the oracle of the other families.
fn check_supported(config: &ModelConfig) -> Result<(), EngineError> {
    let t = &config.text;
    let known = ["qwen2_5_vl", "qwen2"].contains(&config.family.model_type);
    if known && t.qkv_bias && !t.o_bias && !t.qk_norm && t.rope_scaling == RopeScaling::None {
        return Ok(());
    }
    Err(EngineError::Shape(format!(
        "the candle reference cannot run this {} configuration; use a checkpoint of qwen2_5_vl or qwen2 without rope \
         scaling, or the cpu backend",
        config.family.model_type
    )))
}

/// Every tensor that `config` implies is in `layout`, in its shape.
fn check(config: &ModelConfig, layout: &Layout) -> Result<(), EngineError> {
    check_supported(config)?;
    for required in Layout::from_config(config).entries() {
        let found = layout.get(&required.name);
        if found.is_none_or(|entry| entry.shape != required.shape) {
            return Err(EngineError::Tensor {
                name: required.name.clone(),
                expected: required.shape.clone(),
                found: found.map_or_else(|| "no such tensor".to_owned(), |entry| format!("{:?}", entry.shape)),
            });
        }
    }
    Ok(())
}

fn check_length(what: &'static str, found: usize, expected: usize) -> Result<(), EngineError> {
    if found == expected { Ok(()) } else { Err(EngineError::BufferLength { what, found, expected }) }
}
