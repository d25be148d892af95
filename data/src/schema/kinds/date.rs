//! A date, with or without a time of day. Its label is in ISO form.

use super::{SCALAR_TOKENS, TEXT_TOKENS, ValueKind};
use crate::schema::read::date::{is_iso_date, read_date};
use crate::schema::read::{Context, Meanings, Notation, pattern};
use serde_json::{Value, json};
use std::borrow::Cow;

pub(super) struct Date {
    pub has_time: bool,
}

impl ValueKind for Date {
    fn describe(&self) -> String {
        if self.has_time { "a date and time as YYYY-MM-DDThh:mm:ss" } else { "a date as YYYY-MM-DD" }.to_owned()
    }

    fn to_property(&self) -> Value {
        // A server that enforces `date-time` would have the model invent a time zone.
        if self.has_time { json!({"type": "string"}) } else { json!({"type": "string", "format": "date"}) }
    }

    fn max_tokens(&self) -> usize {
        if self.has_time { TEXT_TOKENS } else { SCALAR_TOKENS }
    }

    fn notations(&self) -> &'static [Notation] {
        &[Notation::DayFirst, Notation::MonthFirst, Notation::YearFirst]
    }

    fn read(&self, text: &str, context: &Context) -> Result<Meanings, Cow<'static, str>> {
        // Parquet keeps a local midnight as a time in UTC, which may be of the day before.
        if !self.has_time && text.ends_with(" +00:00") && !text.contains(" 00:00:00") {
            return Err("it is stored as a time in UTC, whose local day may be another; store it as a date".into());
        }
        Ok(read_date(text, self.has_time, context)?)
    }

    fn to_json(&self, labels: &[&str]) -> Option<Value> {
        let (date, time) = labels[0].split_at_checked("YYYY-MM-DD".len())?;
        let iso_time = pattern!(r"^T([01][0-9]|2[0-3])(:[0-5][0-9]){2}(\.[0-9]+)?(Z|[+-][0-9]{2}:[0-9]{2})?$");
        let has_its_time = if self.has_time { iso_time.is_match(time).unwrap_or(false) } else { time.is_empty() };
        (has_its_time && is_iso_date(date)).then(|| labels[0].into())
    }
}
