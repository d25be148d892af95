//! The `*_cool` fields of evaluations have a second name, `*_t03`, which scripts read.
//! Both are written, and either or both are read.

use super::evaluate::{EvalMetrics, Gains};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};
use serde_json::Value;

const ALIASES: [(&str, &str); 3] =
    [("mean_cool", "mean_t03"), ("mean_cool_interval", "mean_t03_interval"), ("correct_cool", "correct_t03")];

/// Adds the missing name of each aliased field in `value`.
pub(super) fn with_aliases(mut value: Value) -> Value {
    for (name, alias) in ALIASES {
        if let Some(field) = value.get(name).or_else(|| value.get(alias)).cloned() {
            value[name] = field.clone();
            value[alias] = field;
        }
    }
    value
}

/// Wraps the functions that `#[serde(remote = "Self")]` derives.
/// `#[serde(alias)]` would refuse an object with both names.
macro_rules! aliased {
    ($type:ty) => {
        impl Serialize for $type {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let value = Self::serialize(self, serde_json::value::Serializer).map_err(ser::Error::custom)?;
                with_aliases(value).serialize(serializer)
            }
        }

        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                Self::deserialize(with_aliases(Value::deserialize(deserializer)?)).map_err(de::Error::custom)
            }
        }
    };
}

aliased!(EvalMetrics);
aliased!(Gains);
