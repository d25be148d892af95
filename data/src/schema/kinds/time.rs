//! A time of day. Its label is in ISO form, with seconds.

use super::ValueKind;
use crate::schema::read::time::read_time;
use crate::schema::read::{Context, Meanings};
use serde_json::{Value, json};
use std::borrow::Cow;

pub(super) struct Time;

impl ValueKind for Time {
    fn describe(&self) -> String {
        "a time of day as hh:mm:ss".to_owned()
    }

    fn to_property(&self) -> Value {
        // A server that enforces `time` would have the model invent a time zone.
        json!({"type": "string"})
    }

    fn read(&self, text: &str, _: &Context) -> Result<Meanings, Cow<'static, str>> {
        Ok(Meanings::only(read_time(text)?))
    }

    fn to_json(&self, labels: &[&str]) -> Option<Value> {
        read_time(labels[0]).is_ok_and(|time| time == labels[0]).then(|| labels[0].into())
    }
}
