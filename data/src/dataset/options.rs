//! How a data set is read: the settings of `[data]` as this crate needs them.

use super::{ChoiceList, SheetRequest};
use crate::decode::Limits;
use crate::record::Columns;
use quorum_core::config::{AnswerForm, DataSection, ImagePlacement};
use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::Arc;

/// What a command needs for a cell of a schema, in bytes, if it holds all answers of a few voters in memory.
const CELL_BYTES: u64 = 7 << 10;

/// How thoroughly images are looked at on opening.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum ImageCheck {
    /// Check that each decodes, so that no damaged image is met in the middle of a run.
    #[default]
    Full,
    /// The same, unless it has one of these hashes, with which it has been checked before.
    Unless(Arc<HashSet<blake3::Hash>>),
    /// Size and header only.
    Header,
}

/// How a data set is read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenOptions {
    pub columns: Columns,
    pub placement: ImagePlacement,
    /// As `data.template`.
    pub template: String,
    /// As `data.add_columns`.
    pub add_columns: bool,
    /// As `data.all_turns`, but off unless the data is opened for SFT.
    pub all_turns: bool,
    pub answer_form: AnswerForm,
    /// Where image paths start, and what they may not leave; `None` = the directory of the data.
    pub image_root: Option<PathBuf>,
    pub limits: Limits,
    /// Largest text of a record, bytes.
    pub max_record_bytes: u64,
    /// Named in messages about columns.
    pub preset: String,
    pub check: ImageCheck,
    /// Leave images on disk until [`crate::ImageBytes::load`] asks for them.
    pub lazy: bool,
    /// As `data.choices` and `data.choice_ids`.
    pub choices: ChoiceList,
    /// As `data.schema`.
    pub schema: String,
    /// As `data.locale`.
    pub locale: String,
    /// As `data.pages`.
    pub pages: String,
    /// As `data.split_pages`.
    pub split_pages: bool,
    /// As `data.max_pages`.
    pub max_pages: u32,
    /// As `data.render_on_demand`.
    pub render_on_demand: bool,
    /// The bytes that the cells of a schema may take, if there is a limit.
    pub memory: Option<u64>,
    /// The bytes that the command needs for each of them, beside its question.
    pub cell_bytes: u64,
    pub sheet: SheetRequest,
}

impl OpenOptions {
    /// Longest row of a text file: its text, and its images in base64.
    pub(super) fn max_row_bytes(&self) -> u64 {
        let images = (self.limits.max_bytes / 3).saturating_mul(4);
        self.max_record_bytes.saturating_add(images)
    }

    /// The same options with images left on disk.
    #[must_use]
    pub fn lazy(self) -> Self {
        Self { lazy: true, ..self }
    }
}

impl Default for OpenOptions {
    fn default() -> Self {
        Self::from(&DataSection::default())
    }
}

impl From<&Columns> for OpenOptions {
    fn from(columns: &Columns) -> Self {
        Self { columns: columns.clone(), ..Self::default() }
    }
}

impl From<&DataSection> for OpenOptions {
    fn from(section: &DataSection) -> Self {
        Self {
            columns: Columns {
                image: section.image_column.clone(),
                question: section.question_column.clone(),
                answer: section.answer_column.clone(),
                response: section.response_column.clone(),
                id: section.id_column.clone(),
            },
            placement: section.image_placement,
            template: section.template.clone(),
            add_columns: section.add_columns,
            all_turns: false,
            answer_form: section.answer_form,
            image_root: (!section.image_root.is_empty()).then(|| PathBuf::from(&section.image_root)),
            limits: Limits::from(section),
            max_record_bytes: section.max_record_bytes,
            preset: section.preset.clone(),
            check: ImageCheck::Full,
            lazy: false,
            choices: ChoiceList { answers: section.choices.clone(), ids: section.choice_ids.clone() },
            schema: section.schema.clone(),
            locale: section.locale.clone(),
            pages: section.pages.clone(),
            split_pages: section.split_pages,
            max_pages: section.max_pages,
            render_on_demand: section.render_on_demand,
            memory: None,
            cell_bytes: CELL_BYTES,
            sheet: SheetRequest::default(),
        }
    }
}
