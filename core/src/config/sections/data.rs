//! `[data]`: questions, images, answers, and how a question is shown to the model.

use crate::spelling::names;
use serde::{Deserialize, Serialize};

/// Where image placeholders stand in a question.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ImagePlacement {
    /// At the `<image>` markers, or before the text if it has none.
    #[default]
    FirstIfNone,
    /// The text must have one `<image>` per image.
    AsWritten,
    /// Always before the text.
    First,
}

/// What is taken out of an answer cell. A cell without it counts as it is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AnswerForm {
    /// The whole cell, unless markup or options show which answer it means.
    #[default]
    AsWritten,
    /// The last `<answer>…</answer>`.
    Tagged,
    /// The last `\boxed{…}`.
    Boxed,
    /// The text after the last `####`.
    AfterHashes,
    /// The letter of the displayed choice that equals the cell.
    Letter,
    /// The letter of the choice at this position, counted from 0.
    Index,
    /// The same, counted from 1.
    IndexFromOne,
}

/// `[data]`: questions, images, answers, and how a question is shown to the model.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct DataSection {
    /// Training questions (`--data`): a .parquet, .jsonl, .csv, .xlsx or .tar file, a directory, `DIR#SPLIT`, or a list
    /// of these. No labels are needed. On resume the path may change, but not the content.
    pub train: String,
    /// Labels of the training questions, if the data itself has none. They are charted against the pseudo-labels.
    /// Training sees them only if `rollout.reward` is "ground_truth", or a "function" that gets the label.
    pub train_labels: String,
    /// Labelled questions for evaluation (`--test`), or a list of such sets. Empty = no evaluation.
    pub test: String,
    /// Layout of a published data set, which supplies defaults for the keys below.
    pub preset: String,
    /// Column with the question, or with a conversation whose first user turn is the question. In all column keys,
    /// `a|b` means the first that exists, "none" means no column, and `a.b` or `a[0].b` selects a nested value.
    pub question_column: String,
    /// Column with an image or a list of images. `image_*` means image_1, image_2, …, and `a+b` means both columns.
    pub image_column: String,
    /// Column with the label, if any.
    pub answer_column: String,
    /// Column with the response that SFT learns.
    pub response_column: String,
    /// SFT learns every response of a chat, as with `--recipe sft`. Otherwise it learns only the first, and
    /// `response_column` replaces that.
    pub all_turns: bool,
    /// Column with a name for each record.
    pub id_column: String,
    /// Where images go in the prompt.
    pub image_placement: ImagePlacement,
    /// Prompt template (`--question`). `{question}`, `{COLUMN}` and `{a|b|none}` are filled in, a list becomes lines
    /// `(A) …`, and lines with only empty columns are omitted. So is a line with `{?COLUMN}` that the question already
    /// has. It may also be Jinja around `{{ content }}`, or the name of a file with either.
    pub template: String,
    /// Show the model the columns `context`, `hint`, `choices`, `system` and their like, although the template does not
    /// name them. Jinja and another trainer's configuration switch it off.
    pub add_columns: bool,
    /// Text appended to every question. "method" = MM-UPT's: a new line, then "Please reason step by step, and put your
    /// final answer within \boxed{}." The format it asks for must match `vote.extract`. It is empty by default
    /// if your own template shows the question.
    pub suffix: String,
    /// Text augmentations, e.g. ["Look closely. {question}"], where `{question}` includes the suffix. Augmented views
    /// (`view.count`, `teacher.views`) cycle through them; view 0 and evaluation use the original.
    pub paraphrases: Vec<String>,
    /// The possible answers (`--choices`), each a list of synonyms, e.g. [["apple"], ["eggplant", "aubergine"]].
    /// Synonyms count as the first name in votes and grading. A row's own options take precedence.
    pub choices: Vec<Vec<String>>,
    /// The ids of `data.choices`, in its order, if the list has any.
    /// A label may be an id, and outputs get a column with it.
    pub choice_ids: Vec<String>,
    /// A JSON Schema of the fields to read from each image, as text (`--schema`; docs/labelling/invoices.md).
    pub schema: String,
    /// How the numbers and dates of a schema's fields are written, as a language and a country such as "de-DE"
    /// (`--locale`). Empty = infer it from each column.
    pub locale: String,
    /// The pages of each PDF or TIFF that are read, such as "1-3,last" (`--pages`). Empty = all.
    pub pages: String,
    /// Make each page of the documents in a folder a row of its own (`--split-pages`).
    pub split_pages: bool,
    /// Documents with more pages to read are refused.
    pub max_pages: u32,
    /// Render a page only when a model or a person needs it, and keep the documents that cannot be rendered. `label`
    /// sets this if a file votes. Training ignores it.
    pub render_on_demand: bool,
    /// Which part of the answer column is the label.
    pub answer_form: AnswerForm,
    /// Shuffle the rows in each epoch. With false, they come in the order of the data.
    pub shuffle: bool,
    /// A command refuses to start if over this share of the rows, and at least five, cannot be used; 1 = never.
    pub max_skipped: f64,
    /// Directory that image paths are relative to and must stay inside. Empty = they start at the data's directory, and
    /// may leave it unless the data comes from the hub or a hosted model gets the images.
    pub image_root: String,
    /// Enlarge smaller images to this many pixels; 0 = the image processor's limit. MM-UPT uses 262144.
    pub min_pixels: u64,
    /// Shrink larger images to this many pixels; 0 = the image processor's limit, or less if prompts would be too long
    /// otherwise. MM-UPT uses 1204224.
    pub max_pixels: u64,
    /// Split images into tiles where the checkpoint's processor does (SmolVLM). false = one view of the whole image,
    /// which is much faster and shows less detail.
    pub tiles: bool,
    /// The most tiles of an image, beside the view of the whole; 0 = the checkpoint's limit, or fewer if prompts would
    /// be too long otherwise. SmolVLM rounds it down to a square number.
    pub max_tiles: u32,
    /// Images with more pixels are refused: a guard against damaged or hostile files.
    pub max_image_pixels: u64,
    /// Encoded images and documents with more bytes are refused.
    pub max_image_bytes: u64,
    /// Records with more bytes of text are refused.
    pub max_record_bytes: u64,
}

impl DataSection {
    /// Whether the prompt adds to each question a text that could be left out.
    pub fn has_instruction(&self) -> bool {
        self.schema.is_empty() && (!self.suffix.is_empty() || self.has_instruction_in_template())
    }

    /// Whether that text is the user's, who may ask for a format that only their reward functions read.
    pub fn has_own_instruction(&self) -> bool {
        self.suffix != Self::default().suffix || self.has_instruction_in_template()
    }

    /// Whether the template only puts fixed words around the question. One that shows other columns is needed.
    pub fn has_instruction_in_template(&self) -> bool {
        let around = self.template.replace("{question}", "").replace("<image>", "");
        let names_column = around.split('{').skip(1).any(|rest| rest.starts_with(char::is_alphabetic));
        self.template.contains("{question}") && around.contains(char::is_alphabetic) && !names_column
    }

    /// The name under which each of `choices` is taught.
    pub fn taught_names(&self) -> Vec<String> {
        self.choices.iter().filter_map(|listed| names::spoken(listed).into_iter().next()).collect()
    }

    /// The id of the listed answer with this name.
    pub fn choice_id(&self, name: &str) -> Option<&String> {
        self.choice_ids.get(self.choices.iter().position(|names| names.first().is_some_and(|first| first == name))?)
    }
}

impl Default for DataSection {
    fn default() -> Self {
        Self {
            train: String::new(),
            train_labels: String::new(),
            test: String::new(),
            preset: String::new(),
            question_column: "problem|question|query|prompt|messages|conversations".into(),
            image_column: "images|decoded_image|image|image_path|image_paths|file_name|file_names|image_*|image*|none"
                .into(),
            answer_column: "answer|ground_truth|reward_model.ground_truth|none".into(),
            response_column: "response|solution|none".into(),
            all_turns: false,
            id_column: "id|pid|none".into(),
            image_placement: ImagePlacement::FirstIfNone,
            template: "{question}".into(),
            add_columns: true,
            suffix: "method".into(),
            paraphrases: Vec::new(),
            choices: Vec::new(),
            choice_ids: Vec::new(),
            schema: String::new(),
            locale: String::new(),
            pages: String::new(),
            split_pages: false,
            max_pages: 100,
            render_on_demand: false,
            answer_form: AnswerForm::AsWritten,
            shuffle: true,
            max_skipped: 0.2,
            image_root: String::new(),
            min_pixels: 0,
            max_pixels: 0,
            tiles: true,
            max_tiles: 0,
            max_image_pixels: 64 << 20,
            max_image_bytes: 32 << 20,
            max_record_bytes: 4 << 20,
        }
    }
}
