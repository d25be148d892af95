//! A JSON Schema (`data.schema`): the fields to read from each image, and their types.
//!
//! Each field is one question, or one for each tag. A data set has a row, called a *cell*, for each image and question.
//! A cell's label is text in a canonical form, which [`FieldQuestion::read`] gives and [`SchemaField::to_json`] types.
//! The fields of a nested object have dotted names, and a list is one field.
//!
//! A nested field is a field with a dotted name, and only prompts, replies and outputs know its objects
//! (`schema/shape.rs`). A list's label is the whole list as JSON, and its items have a schema of their own (`list/`).
//!
//! A schema is parsed once (`parse/`), and each kind of field has one file in `kinds/`. Its reader (`read/`) takes
//! months, digits and separators from ICU4X, which has no parsers of its own. It accounts for every character of a
//! text, and gives the text's value under each notation that it fits. The column's format then chooses among those. A
//! canonical label has one meaning, and a ballot records whether its value had a type, so neither is guessed at again.

mod cell;
mod kinds;
mod limits;
mod list;
mod object;
mod parse;
mod read;
mod reply;
mod shape;
#[cfg(test)]
mod tests;

pub use cell::{CellNumber, InputRow};
pub use kinds::{NO_TAGS, text_key};
pub(crate) use kinds::{is_exact, plain_text, restore_identifier};
pub use list::{
    DocumentKey, EMPTY_LIST, ID_COLUMN, Item, ItemProvenance, ItemSchema, ItemShares, ListTable, MAX_ITEMS,
    REVISION_COLUMN, WrittenItem, WrittenValue, is_disputed,
};
pub use object::{CellLabels, ObjectText};
pub use read::date::{read_month, shorten_date_like};
pub use read::marks::strip_mark;
pub(crate) use read::marks::{MERGED, PARTLY_HIDDEN};
pub(crate) use read::number::write_label as write_number_label;
pub use read::{ColumnFormat, ColumnNote, Reading, WrittenCell, is_ambiguous};
pub use reply::ReplyFields;
pub(crate) use reply::fold_key;
pub use shape::ColumnShape;

use kinds::Behaviour;
use limits::ValueLimits;
use quorum_core::config::DataSection;
use read::locale::Locale;
use serde_json::{Value, json};
use shape::Member;
use std::sync::{Arc, Mutex, PoisonError};

/// The label of a field that the image does not have.
pub const ABSENT: &str = "null";
/// The labels of a boolean, and of each tag.
const YES: &str = "yes";
const NO: &str = "no";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schema {
    /// In the order of the file.
    pub fields: Vec<Arc<SchemaField>>,
    /// Those of one field follow one another.
    pub questions: Vec<Arc<FieldQuestion>>,
    /// Which of its keywords are not followed.
    pub(crate) notes: Vec<String>,
    members: Arc<[Member]>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaField {
    pub name: String,
    /// The keys that its name is made of. There is at least one.
    path: Vec<String>,
    /// Its description, or else a question made of its name.
    pub question: String,
    pub kind: FieldKind,
    pub is_nullable: bool,
    /// Whether the schema lists the required fields, and this is none of them.
    is_optional: bool,
    behaviour: Behaviour,
    limits: ValueLimits,
    locale: Option<Arc<Locale>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FieldKind {
    Text,
    Number,
    Integer,
    Boolean,
    Date,
    /// One of these strings or numbers.
    Enumeration(Vec<Value>),
    /// Any of these.
    Tags(Vec<String>),
    /// A date with a time of day.
    DateTime,
    /// Any number of values or objects, in order.
    List(ItemSchema),
    /// A time of day.
    Time,
}

/// The type of a field's column in a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnType {
    /// Also dates, and lists as JSON.
    Text,
    Real,
    Whole,
    Truth,
}

impl ColumnType {
    pub fn is_number(self) -> bool {
        matches!(self, Self::Real | Self::Whole)
    }
}

/// What one cell of each image asks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldQuestion {
    /// Its place in [`Schema::questions`].
    pub index: usize,
    pub field: Arc<SchemaField>,
    pub tag: Option<String>,
    cells_per_row: u64,
}

/// The settings that a schema is made from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaSource {
    pub text: String,
    pub locale: String,
}

impl From<&DataSection> for SchemaSource {
    fn from(data: &DataSection) -> Self {
        Self { text: data.schema.clone(), locale: data.locale.clone() }
    }
}

impl Schema {
    fn new(members: Vec<Member>, notes: Vec<String>) -> Self {
        let fields = Vec::from_iter(members.iter().flat_map(Member::list_fields).cloned());
        let cells_per_row = fields.iter().map(|field| field.count_questions() as u64).sum();
        let mut questions = Vec::new();
        for field in &fields {
            for at in 0..field.count_questions() {
                let tag = field.tags().get(at).cloned();
                let question = FieldQuestion { index: questions.len(), field: field.clone(), tag, cells_per_row };
                questions.push(Arc::new(question));
            }
        }
        Self { fields, questions, notes, members: members.into() }
    }

    /// The schema of these settings, if they have a valid one.
    pub fn from_section(data: &DataSection) -> Option<Self> {
        if data.schema.is_empty() { None } else { Self::load(&data.into()).ok() }
    }

    /// # Errors
    /// The text is no JSON Schema that Quorum reads. The message names the field and the fix.
    pub fn parse(text: &str) -> Result<Self, String> {
        parse::parse(text, None)
    }

    /// Settings hold a schema as text, so the last one is kept, and a process parses its own once.
    ///
    /// # Errors
    /// As for [`Self::parse`], or the locale is unknown.
    pub fn load(source: &SchemaSource) -> Result<Self, String> {
        static LAST: Mutex<Option<(SchemaSource, Schema)>> = Mutex::new(None);
        let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((known, schema)) = &*last
            && known == source
        {
            return Ok(schema.clone());
        }
        let locale = if source.locale.is_empty() { None } else { Some(Locale::parse(&source.locale)?) };
        let schema = parse::parse(&source.text, locale.map(Arc::new))?;
        *last = Some((source.clone(), schema.clone()));
        Ok(schema)
    }

    /// A schema's text without its layout.
    ///
    /// # Errors
    /// It is not JSON.
    pub fn compact(text: &str) -> Result<String, String> {
        parse::read_json(text).map(|file| file.to_string())
    }

    /// # Errors
    /// The value of `data.locale` names no locale.
    pub fn check_locale(name: &str) -> Result<(), String> {
        Locale::parse(name).map(drop)
    }

    /// Whether a field takes the name of a table's column, which may be in any case.
    pub fn has_field(&self, column: &str) -> bool {
        self.fields
            .iter()
            .any(|field| [&field.name, field.top_key()].iter().any(|name| name.eq_ignore_ascii_case(column)))
    }

    pub fn has_lists(&self) -> bool {
        self.fields.iter().any(|field| field.items().is_some())
    }

    /// Pairs each field with its part of `cells`, which has an item for each question.
    pub fn by_field<'a, T>(&'a self, mut cells: &'a [T]) -> impl Iterator<Item = (&'a SchemaField, &'a [T])> {
        self.fields.iter().map(move |field| (&**field, cells.split_off(..field.count_questions()).unwrap_or_default()))
    }

    /// Whether a field must be read from the image, which takes more detail than recognising what it shows.
    pub fn has_open_fields(&self) -> bool {
        self.fields.iter().any(|field| field.is_open())
    }

    /// The schema in the strict form that chat endpoints take: no references, and every field required.
    pub fn to_strict_json(&self) -> Value {
        shape::to_strict_object(&self.members)
    }
}

impl SchemaField {
    /// Whether its answers are not listed.
    pub fn is_open(&self) -> bool {
        self.behaviour.choices().is_empty()
    }

    /// Whether a value has many spellings, none of which is canonical.
    pub fn is_free_text(&self) -> bool {
        self.behaviour.is_free_text()
    }

    /// What its items are, if it is a list other than one of tags.
    pub fn items(&self) -> Option<&ItemSchema> {
        if let FieldKind::List(items) = &self.kind { Some(items) } else { None }
    }

    /// The tags of a list; none for any other field.
    pub fn tags(&self) -> &[String] {
        self.behaviour.tags()
    }

    /// Its possible values as a table shows them, or its tags; none for an open field.
    pub fn list_values(&self) -> Vec<String> {
        if !self.tags().is_empty() {
            return self.tags().to_vec();
        }
        let values = self.behaviour.choices().iter().filter_map(|label| self.behaviour.to_json(&[label]));
        values.map(|value| plain_text(&value)).collect()
    }

    fn count_questions(&self) -> usize {
        self.tags().len().max(1)
    }

    pub fn column_type(&self) -> ColumnType {
        self.behaviour.column_type()
    }

    /// The name of the column with its confidence.
    pub fn confidence_column(&self) -> String {
        format!("{}_confidence", self.name)
    }

    /// What its value must be, in words for a model or a person.
    pub fn describe_type(&self) -> String {
        self.behaviour.describe()
    }

    fn to_property(&self) -> Value {
        let property = self.behaviour.to_property();
        // An absent list is an empty one.
        if self.is_nullable && self.items().is_none() {
            json!({"anyOf": [property, {"type": "null"}]})
        } else {
            property
        }
    }

    /// Splits a value from a table or a reply into a text for each of the field's questions. Null gives [`ABSENT`].
    ///
    /// # Errors
    /// It is a list or an object where one value belongs, or has a tag that the schema lacks.
    pub fn split(&self, value: &Value) -> Result<Vec<String>, String> {
        let texts = self.split_unchecked(value)?;
        if !self.tags().is_empty() && !value.is_null() {
            let tags = self.to_json(&Vec::from_iter(texts.iter().map(|text| Some(text.as_str())))).unwrap_or_default();
            self.limits.check(&tags).map_err(|why| format!("{} {why}", read::quote(&tags.to_string())))?;
        }
        Ok(texts)
    }

    /// The same without the limits of a list of tags, which a fused list need not keep.
    ///
    /// # Errors
    /// As for [`Self::split`].
    pub fn split_unchecked(&self, value: &Value) -> Result<Vec<String>, String> {
        if self.items().is_some() {
            return self.behaviour.split(value);
        }
        let value = reply::unwrap_value(value, !self.tags().is_empty());
        match value.as_f64().filter(|_| value.is_f64()) {
            Some(number) => self.behaviour.split(&self.clean_float(number)?),
            None => self.behaviour.split(&value),
        }
    }

    /// Whether its values can be written in several ways, among which a [`ColumnFormat`] chooses.
    pub fn has_formats(&self) -> bool {
        !self.behaviour.notations().is_empty()
    }

    /// A label as a table has it. A tag's label, and one without a value, stay as they are.
    pub fn show_label(&self, label: &str) -> String {
        match self.to_json(&[Some(label)]).filter(|_| self.tags().is_empty()) {
            Some(Value::Number(number)) if number.is_f64() => number.as_f64().unwrap_or_default().to_string(),
            Some(value) => plain_text(&value),
            None => label.to_owned(),
        }
    }

    /// The typed value of its questions' labels. `None` if one of them is missing or is no value of the type.
    pub fn to_json(&self, labels: &[Option<&str>]) -> Option<Value> {
        let labels: Vec<&str> = labels.iter().copied().collect::<Option<_>>()?;
        if *labels.first()? == ABSENT && self.tags().is_empty() {
            return Some(Value::Null);
        }
        self.behaviour.to_json(&labels)
    }
}

impl FieldQuestion {
    /// What a model that answers one field at a time is asked.
    pub fn text(&self) -> String {
        let question = &self.field.question;
        let instruction = self.field.behaviour.instruction();
        match &self.tag {
            Some(tag) => format!("{question}\nDoes \"{tag}\" apply?{instruction}"),
            None => format!("{question}{instruction}"),
        }
    }

    /// `total`, or `tags: ripe`.
    pub fn name(&self) -> String {
        match &self.tag {
            Some(tag) => format!("{}: {tag}", self.field.name),
            None => self.field.name.clone(),
        }
    }

    /// Its possible labels, apart from [`ABSENT`]; none for an open field.
    pub fn choices(&self) -> Vec<String> {
        self.field.behaviour.choices().to_vec()
    }

    pub fn is_enumeration(&self) -> bool {
        matches!(self.field.kind, FieldKind::Enumeration(_))
    }

    /// The [key](Self::key) of a label, unless that says that the value is absent.
    pub fn key_if_filled(&self, label: &str) -> Option<String> {
        (label != self.absent_label()).then(|| self.key(label))
    }

    /// What two of its canonical labels must share to be the same answer.
    pub fn key(&self, label: &str) -> String {
        // A curly quote that closes nothing stands for inches, as a straight one does.
        if self.field.is_free_text() && !label.contains(['“', '„']) {
            return self.field.behaviour.key(&label.replace('”', "\""));
        }
        self.field.behaviour.key(label)
    }
}
