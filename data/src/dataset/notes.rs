//! Notes for the user about how rows were interpreted, counted over a data set.

use super::PREFILL;
use quorum_core::text::count;
use std::collections::BTreeMap;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Note {
    LaterQuestions,
    MentionedImage,
    TextOnly,
    Rendered,
    /// With the column.
    Replaced(String),
    /// The same in data without labels, where it is usually meant, and gets no line.
    ReplacedUnlabelled(String),
    /// With the column.
    Shadowed(String),
    /// With the column.
    OtherResponses(String),
    Continued,
    AssistantLeftOut,
    /// With the columns.
    Added(String),
    /// With the columns, and the lines of a template that shows them.
    HiddenChoices(String, String),
    HiddenContext(String),
    /// With the column.
    NotAdded(String),
    GuessedLabel(String),
    /// With the value of `data.answer_form`.
    Unwrapped(&'static str),
    DecimalComma,
    UnclearComma,
    /// With the first position.
    Positions(usize),
    NumericOptions,
    NoOption,
}

impl Note {
    fn text(&self) -> String {
        match self {
            Self::LaterQuestions => "conversations with several questions: the first of each is read".into(),
            Self::MentionedImage => {
                "a `<image>` within a sentence is read as a word, and not as the place of an image".into()
            }
            Self::TextOnly => "rows without an image are asked as text questions".into(),
            Self::Rendered => "prompts hold a chat template already; it is replaced by the model's own".into(),
            Self::Replaced(column) => format!(
                "--question (data.template) replaces the questions in column `{column}`, so the labels must answer \
                 it; to evaluate a run on the file's own questions: quorum eval RUN_DIR --set \
                 'data.template={{question}}'"
            ),
            Self::ReplacedUnlabelled(_) => String::new(),
            Self::Shadowed(column) => format!(
                "column `{column}` differs from the question and is ignored; to use it, set data.question_column = \
                 \"{column}\""
            ),
            Self::OtherResponses(column) => format!(
                "the chat's responses are learned, and column `{column}` is ignored; to learn it, set \
                 data.response_column = \"{column}\""
            ),
            Self::Continued => "the prompt ends inside the assistant's turn, which the model continues".into(),
            Self::AssistantLeftOut => format!(
                "the assistant's text in the prompt looks finished, so it is dropped from the prompt; the model \
                 continues any text in a column `{PREFILL}`"
            ),
            Self::Added(columns) => format!("the prompt includes {columns}; data.template sets another layout"),
            Self::HiddenChoices(columns, lines) => {
                format!(
                    "the choices in {columns} are not shown to the model: set data.template = \"{{question}}{lines}\""
                )
            }
            Self::HiddenContext(name) => {
                format!("column `{name}` is not shown to the model: add {{{name}}} to data.template")
            }
            Self::NotAdded(name) => format!("column `{name}` is not shown to the model (data.add_columns)"),
            Self::GuessedLabel(name) => {
                format!("labels are read from column `{name}`; data.answer_column names another")
            }
            Self::Unwrapped(form) => {
                format!("labels are taken out of their markup, as with data.answer_form = \"{form}\"")
            }
            Self::DecimalComma => {
                "labels such as 12,5 are read as 12.5, because semicolons separate the columns".into()
            }
            Self::UnclearComma => {
                "a comma between a label's digits is not read as a decimal comma; if it is one, write a point".into()
            }
            Self::Positions(first) => format!(
                "labels are read as positions of options, counted from {first}; data.answer_form = \"index\", \
                 \"index_from_one\" or \"letter\" (an option's text) decides it"
            ),
            Self::NumericOptions => "numeric labels are read as the text of an option; if they are positions, set \
                                     data.answer_form = \"index\""
                .into(),
            Self::NoOption => {
                "labels are not one of their row's options; check data.answer_column and data.answer_form".into()
            }
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Notes(BTreeMap<Note, u64>);

impl Notes {
    /// Counts the notes of one row.
    pub fn add(&mut self, mut notes: Vec<Note>) {
        notes.sort();
        notes.dedup();
        notes.into_iter().for_each(|note| *self.0.entry(note).or_default() += 1);
    }

    pub fn lines(&self) -> impl Iterator<Item = String> {
        let shown = self.0.iter().filter(|(note, _)| !matches!(note, Note::ReplacedUnlabelled(_)));
        shown.map(|(note, rows)| format!("{}: {}", count(*rows, "row"), note.text()))
    }

    /// The column whose questions a fixed template replaces.
    pub fn find_replaced_column(&self) -> Option<String> {
        self.0.keys().find_map(|note| match note {
            Note::Replaced(column) | Note::ReplacedUnlabelled(column) => Some(column.clone()),
            _ => None,
        })
    }
}
