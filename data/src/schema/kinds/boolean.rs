//! A boolean. Its label is `yes` or `no`.

use super::ValueKind;
use crate::schema::read::chars::{is_in, normalize};
use crate::schema::read::{Context, Meanings};
use crate::schema::{ColumnType, NO, YES};
use serde_json::{Value, json};
use std::borrow::Cow;

/// As people, spreadsheets and the readers of check boxes write them. A bare cross may mean either.
const YES_WORDS: &str = "yes true y 1 1.0 1,0 on selected checked ticked marked [x] (x) ☑ ☒ ✓ ✔ ✅ ja oui sí si sì sim tak \
                         да evet 是 はい 예 네 wahr vrai verdadero verdadeiro vero waar истина";
const NO_WORDS: &str = "no false n 0 0.0 0,0 off unselected notselected unchecked notchecked unticked unmarked [] () ☐ □ \
                        nein non não nee nie нет hayır 否 いいえ 아니요 아니오 falsch faux falso onwaar ложь";

pub(super) struct Boolean {
    labels: [String; 2],
}

impl Boolean {
    pub fn new() -> Self {
        Self { labels: [YES, NO].map(str::to_owned) }
    }
}

impl ValueKind for Boolean {
    fn describe(&self) -> String {
        "true or false".to_owned()
    }

    fn ask_by_name(&self, words: &str) -> String {
        format!("Is this true of the image: {words}?")
    }

    fn instruction(&self) -> Cow<'static, str> {
        "\nAnswer yes or no.".into()
    }

    fn to_property(&self) -> Value {
        json!({"type": "boolean"})
    }

    fn column_type(&self) -> ColumnType {
        ColumnType::Truth
    }

    fn choices(&self) -> &[String] {
        &self.labels
    }

    fn read(&self, text: &str, _: &Context) -> Result<Meanings, Cow<'static, str>> {
        let word = normalize(text).trim_matches(['.', ':', '*']).to_lowercase().replace([' ', '_', '\u{fe0f}'], "");
        if is_in(YES_WORDS, &word) {
            Ok(Meanings::only(YES.to_owned()))
        } else if is_in(NO_WORDS, &word) {
            Ok(Meanings::only(NO.to_owned()))
        } else {
            Err("".into())
        }
    }

    fn to_json(&self, labels: &[&str]) -> Option<Value> {
        match labels[0] {
            YES => Some(true.into()),
            NO => Some(false.into()),
            _ => None,
        }
    }
}
