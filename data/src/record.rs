//! One question with its images, and the names of the columns it is read from.

use crate::dataset::{Demand, DocumentPage, StoredImage};
use crate::decode::{DecodeError, Limits, dimensions};
use crate::error::DataError;
use crate::prompt::IMAGE_PLACEHOLDER;
use crate::schema::FieldQuestion;
use crate::skipped::Skipped;
use quorum_core::config::DataSection;
use std::borrow::Cow;
use std::sync::Arc;

/// One encoded image, shared without copying.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageBytes {
    /// The file as it is, not decoded. Empty if [`crate::OpenOptions::lazy()`] left it on disk; [`ImageBytes::load`]
    /// works in both cases.
    pub bytes: Arc<[u8]>,
    /// Name in its data set, for messages and for the HF `path` column.
    pub path: Option<String>,
    /// Where it is, if it was left on disk.
    pub stored: Option<Arc<StoredImage>>,
}

impl ImageBytes {
    pub fn new(bytes: impl Into<Arc<[u8]>>, path: Option<String>) -> Self {
        Self { bytes: bytes.into(), path, stored: None }
    }

    /// The encoded bytes. No other method reads the disk, unless a page is rendered on demand.
    ///
    /// # Errors
    /// The image was left on disk and is not there any more as it was.
    pub fn load(&self) -> Result<Arc<[u8]>, DataError> {
        self.stored.as_ref().map_or_else(|| Ok(self.bytes.clone()), |stored| stored.load())
    }

    /// Its own file, if it was left on disk and is not stored inside a data file.
    pub fn file(&self) -> Option<&std::path::Path> {
        self.stored.as_ref()?.own_file()
    }

    pub(crate) fn page(&self) -> Option<&DocumentPage> {
        self.stored.as_ref()?.page.as_deref()
    }

    /// Whether it was rendered from a page of a PDF or TIFF.
    pub fn is_page(&self) -> bool {
        self.page().is_some_and(|page| page.page_count.is_some())
    }

    /// The document that it was rendered from, and its number there.
    pub fn locate_page(&self) -> Option<(&Self, u32)> {
        self.page().map(|page| (&page.document, page.number))
    }

    /// Whether a renderer made it, so that [`Self::hash`] is not that of its bytes.
    pub fn is_drawn(&self) -> bool {
        self.page().is_some()
    }

    /// Whether it is a page that is rendered only when its pixels or dimensions are asked for.
    pub fn is_rendered_on_demand(&self) -> bool {
        self.page().is_some_and(|page| page.deferred.is_some())
    }

    /// Renders it now with the other pages of its document, if it is rendered on demand.
    ///
    /// # Errors
    /// It cannot be rendered whole.
    pub fn ensure_rendered(&self) -> Result<(), DataError> {
        self.page().and_then(|page| page.render_on_demand(Demand::AllPages)).transpose().map(drop)
    }

    /// What the data names: the document that it is a page of, or else the image itself.
    pub fn original(&self) -> &Self {
        self.page().filter(|page| !page.stands_alone).map_or(self, |page| &page.document)
    }

    /// Number of encoded bytes.
    pub fn size(&self) -> u64 {
        self.stored.as_ref().map_or(self.bytes.len() as u64, |stored| stored.size)
    }

    /// Width and height in pixels.
    ///
    /// # Errors
    /// As [`dimensions`].
    pub fn dimensions(&self, limits: &Limits) -> Result<(u32, u32), DecodeError> {
        if let Some(file) = self.page().and_then(|page| page.render_on_demand(Demand::OnePage)) {
            return file.map(|file| file.dimensions).map_err(|error| DecodeError::Unreadable(error.to_string()));
        }
        self.stored.as_ref().map_or_else(|| dimensions(&self.bytes, limits), |stored| Ok(stored.dimensions))
    }

    /// BLAKE3 of the encoded bytes, 64 hex digits: the image's name in caches and stored labels. That of a document's
    /// page is made of the document's and the page's number, so that it outlasts the renderer.
    pub fn hash(&self) -> String {
        self.stored.as_ref().map_or_else(|| blake3::hash(&self.bytes), |stored| stored.hash).to_hex().to_string()
    }
}

/// One prompt of a data set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Record {
    /// Row in the data set as read, counted from 0 over all its files. Skipped rows count too.
    pub row: u64,
    pub id: Option<String>,
    /// Holds one `<image>` for each image, apart from those of `later_turns`.
    pub question: String,
    /// Empty for a text question.
    pub images: Vec<ImageBytes>,
    /// Reference answer, or several as [`quorum_core::answer::Label`] joins them; unlabelled data has none.
    pub answer: Option<String>,
    /// Worked solution, the target of supervised fine-tuning (SFT).
    pub response: Option<String>,
    /// The chat's turns after that response, the user's and the assistant's alternately. Only SFT reads them.
    pub later_turns: Vec<String>,
    /// The row's own system message.
    pub system: Option<String>,
    /// The texts of a multiple-choice row's options, in the order of their letters.
    pub choices: Vec<String>,
    /// With a schema: the field that it asks for.
    pub field: Option<Arc<FieldQuestion>>,
    /// The beginning of the assistant's turn, which the model continues.
    pub prefill: Option<String>,
    /// The name of the set that it belongs to, if its data has several.
    pub set: Option<String>,
    /// Its column `data_source`, which selects the reward in verl.
    pub data_source: Option<String>,
}

impl Record {
    /// A short digest of all that a model sees of it. Stored judgements and labels name their rows by it.
    pub fn content(&self) -> String {
        let images = Vec::from_iter(self.images.iter().map(ImageBytes::hash));
        let seen = match &self.prefill {
            Some(prefill) => serde_json::json!([self.question, self.system, self.choices, images, prefill]),
            None => serde_json::json!([self.question, self.system, self.choices, images]),
        };
        format!("{:.16}", blake3::hash(seen.to_string().as_bytes()).to_hex())
    }

    /// A short digest of its images alone, or `None` if it has none. It is `img-` and 16 hex digits, so that no
    /// spreadsheet takes it for a number and no other tool's hash is taken for it.
    pub fn image_hash(&self) -> Option<String> {
        if self.images.is_empty() {
            return None;
        }
        let hashes: String = self.images.iter().map(ImageBytes::hash).collect();
        Some(format!("img-{:.16}", blake3::hash(hashes.as_bytes()).to_hex()))
    }

    /// What shows that two rows are about the same thing: the hashes of its images or, if it has none, its question.
    pub fn identify(&self) -> Vec<String> {
        match &self.images[..] {
            [] => vec![self.question.trim().to_owned()],
            images => images.iter().map(ImageBytes::hash).collect(),
        }
    }

    /// Its question with one placeholder for all pages, which documents of any length have in common.
    pub fn shared_question(&self) -> Cow<'_, str> {
        let mut question = Cow::Borrowed(self.question.as_str());
        if self.images.iter().any(ImageBytes::is_page) {
            let repeated = IMAGE_PLACEHOLDER.repeat(2);
            while question.contains(&repeated) {
                question = question.replace(&repeated, IMAGE_PLACEHOLDER).into();
            }
        }
        question
    }

    /// Its first question, with only that question's images.
    #[must_use]
    pub fn to_first_question(&self) -> Self {
        let mut first = Self { later_turns: Vec::new(), ..self.clone() };
        first.images.truncate(self.question.matches(IMAGE_PLACEHOLDER).count());
        first
    }

    /// Whether it is no more than its images.
    pub fn asks_nothing(&self) -> bool {
        without_images(&self.question).is_empty()
    }

    /// What identifies the record if it is skipped. The row and the reason are filled in later.
    pub(crate) fn to_skipped(&self) -> Skipped {
        let images = self.images.iter().filter_map(|image| image.path.clone()).collect();
        Skipped { id: self.id.clone(), images, question: Some(self.question.clone()), ..Skipped::default() }
    }
}

/// The text of a question without its image placeholders.
pub fn without_images(question: &str) -> String {
    question.replace(IMAGE_PLACEHOLDER, "").trim().to_owned()
}

/// A column of a data set and what it is read as.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnUse {
    pub name: String,
    /// `None` if the column is ignored.
    pub role: Option<&'static str>,
}

/// Column names: `a|b` is the first of these that the file has, `none` is no column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Columns {
    pub image: String,
    pub question: String,
    pub answer: String,
    pub response: String,
    pub id: String,
}

impl Default for Columns {
    /// The usual names, of which all but the question's may be absent.
    fn default() -> Self {
        let usual = DataSection::default();
        Self {
            image: usual.image_column,
            question: usual.question_column,
            answer: usual.answer_column,
            response: usual.response_column,
            id: usual.id_column,
        }
    }
}
