//! The decoder's rotary positions in config.json.

use crate::config::RopeScaling;
use crate::error::ModelError;
use crate::families::Decoder;
use crate::json::Object;

pub(super) struct Rope {
    pub theta: f64,
    pub section: Vec<usize>,
    pub interleaved: bool,
    pub scaling: RopeScaling,
    pub share: f64,
}

impl Rope {
    /// 5.x keeps everything in `rope_parameters`, older files in `rope_theta` and `rope_scaling`; of both, the latter
    /// is taken.
    pub fn read(c: &Object, decoder: &Decoder, head_dim: usize, max_positions: usize) -> Result<Self, ModelError> {
        let older = c.object("rope_scaling", "rope_scaling.")?.filter(|s| !s.is_empty());
        let source = match older {
            Some(s) => Some(s),
            None => c.object("rope_parameters", "rope_parameters.")?,
        };
        let share = share(c, source.as_ref(), decoder, head_dim)?;
        let defaults = &decoder.defaults;
        let theta = theta(c, source.as_ref(), defaults.rope_theta)?;
        let scaling = match &source {
            None => RopeScaling::None,
            Some(s) => scaling(s, max_positions)?,
        };
        let section = match (defaults.mrope_section, &source) {
            ([], _) => Vec::new(),
            (default, source) => section(source.as_ref().unwrap_or(c), default, decoder, head_dim)?,
        };
        Ok(Self { theta, section, interleaved: decoder.interleaved_rope, scaling, share })
    }
}

/// The share of a head that turns. The rope's own parameters win over the decoder's.
fn share(c: &Object, parameters: Option<&Object>, decoder: &Decoder, head_dim: usize) -> Result<f64, ModelError> {
    const KEY: &str = "partial_rotary_factor";
    let source = parameters.filter(|p| p.get(KEY).is_some()).unwrap_or(c);
    let share = source.number(KEY)?.unwrap_or(if decoder.hybrid { 0.25 } else { 1.0 });
    if share != 1.0 && !decoder.hybrid {
        return Err(source.error(KEY, format!("is {share}; only heads that turn as a whole are supported")));
    }
    let turned = (head_dim as f64 * share) as usize;
    if !(2..=head_dim).contains(&turned) || !turned.is_multiple_of(2) {
        return Err(
            source.error(KEY, format!("is {share}; it must give an even number of a head's {head_dim} elements"))
        );
    }
    Ok(share)
}

/// The three mrope sections, checked against the head size.
fn section(s: &Object, default: &[usize], decoder: &Decoder, head_dim: usize) -> Result<Vec<usize>, ModelError> {
    let section = s.list("mrope_section")?.unwrap_or_else(|| default.to_vec());
    // Its sections only bound the turns of each axis, however few pairs there are.
    if decoder.hybrid && section.len() == 3 {
        return Ok(section);
    }
    let pairs = head_dim / 2;
    if section.len() != 3 || section.iter().sum::<usize>() != pairs {
        return Err(s.error(
            "mrope_section",
            format!("is {section:?}; it must be three numbers whose sum is half the head size, {pairs}"),
        ));
    }
    // Height and width take every third pair, so a longer section would run past the head.
    if decoder.interleaved_rope && (3 * section[1] > pairs + 1 || 3 * section[2] > pairs) {
        return Err(s.error(
            "mrope_section",
            format!("is {section:?}; interleaved, height and width can have a third of the {pairs} pairs each"),
        ));
    }
    Ok(section)
}

fn theta(c: &Object, parameters: Option<&Object>, default: f64) -> Result<f64, ModelError> {
    let source = parameters.filter(|p| p.get("rope_theta").is_some()).unwrap_or(c);
    let value = if source.has("rope_theta") { source.positive("rope_theta")? } else { default };
    if value <= 1.0 {
        return Err(source.error("rope_theta", format!("is {value}; it must be greater than 1")));
    }
    Ok(value)
}

/// The kind of scaling and its numbers.
fn scaling(s: &Object, max_positions: usize) -> Result<RopeScaling, ModelError> {
    let key = if s.get("rope_type").is_some() { "rope_type" } else { "type" };
    let at_least_one = |key: &str| match s.positive(key)? {
        x if x >= 1.0 => Ok(x),
        x => Err(s.error(key, format!("is {x}; it must be at least 1"))),
    };
    let original = || match s.size_opt("original_max_position_embeddings", 1 << 30)? {
        Some(n) => Ok::<_, ModelError>(n as f64),
        None => Ok(max_positions as f64),
    };
    match s.string(key)? {
        None | Some("default" | "mrope") => Ok(RopeScaling::None),
        // It stretches nothing within the model's positions, and longer prompts are refused.
        Some("dynamic") => at_least_one("factor").map(|_| RopeScaling::None),
        Some("linear") => Ok(RopeScaling::Linear { factor: at_least_one("factor")? }),
        Some("llama3") => {
            let low = s.positive("low_freq_factor")?;
            let high = s.positive("high_freq_factor")?;
            if low >= high {
                return Err(s.error("low_freq_factor", format!("is {low}; it must be below high_freq_factor {high}")));
            }
            Ok(RopeScaling::Llama3 {
                factor: at_least_one("factor")?,
                low_freq_factor: low,
                high_freq_factor: high,
                original_max_positions: original()?,
            })
        }
        Some("yarn") => {
            let original = original()?;
            // Written as `null`, it is the ratio of the two lengths.
            let ratio = s.has("factor") && s.get("factor").is_none();
            yarn(s, if ratio { max_positions as f64 / original } else { at_least_one("factor")? }, original)
        }
        Some(other) => Err(s.error(
            key,
            format!(
                "is {other:?}, which is not supported (default, dynamic, linear, llama3 and yarn are); use another \
                 checkpoint"
            ),
        )),
    }
}

fn yarn(s: &Object, factor: f64, original_max_positions: f64) -> Result<RopeScaling, ModelError> {
    let growth = |scale: f64| if factor <= 1.0 { 1.0 } else { 0.1 * scale * factor.ln() + 1.0 };
    let amplitude = match (s.number("mscale")?, s.number("mscale_all_dim")?) {
        (Some(one), Some(all)) if one != 0.0 && all != 0.0 => growth(one) / growth(all),
        _ => growth(1.0),
    };
    let or = |key: &str, default: f64| if s.get(key).is_some() { s.positive(key) } else { Ok(default) };
    let beta_fast = or("beta_fast", 32.0)?;
    let beta_slow = or("beta_slow", 1.0)?;
    if beta_slow >= beta_fast {
        return Err(s.error("beta_slow", format!("is {beta_slow}; it must be below beta_fast {beta_fast}")));
    }
    Ok(RopeScaling::Yarn {
        factor,
        attention_factor: or("attention_factor", amplitude)?,
        beta_fast,
        beta_slow,
        truncate: s.boolean("truncate")?.unwrap_or(true),
        original_max_positions,
    })
}
