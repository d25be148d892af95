//! `[data]`: questions, images, answers, and how a question is shown to the model.

use serde::{Deserialize, Serialize};

/// Where image placeholders stand in a question.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ImagePlacement {
    /// As the text has them, one `<image>` an image; a text without any gets all images before it.
    #[default]
    FirstIfNone,
    /// The text must hold one `<image>` an image.
    AsWritten,
    /// All images go before the text, wherever it has them.
    First,
}

/// What is taken out of an answer cell. A cell without it counts as it is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AnswerForm {
    /// The whole cell.
    #[default]
    AsWritten,
    /// What stands in the last `<answer>…</answer>`.
    Tagged,
    /// What stands in the last `\boxed{…}`.
    Boxed,
    /// What follows the last `####`.
    AfterHashes,
    /// The letter of the choice (of those the template shows) that equals the cell.
    Letter,
}

/// `[data]`: questions, images, answers, and how a question is shown to the model.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct DataSection {
    /// Training questions: a file (.parquet, .jsonl, .csv), a directory, or `DIR#SPLIT`; `coordinator --data PATH` sets it. Needs no answers. Not part
    /// of the digest: the content hash is recorded instead.
    pub train: String,
    /// Answers of the training questions, read only with `rollout.reward = "ground_truth"`. Empty = none.
    pub train_labels: String,
    /// Labelled questions for the evaluation before and after training; `coordinator --test PATH` sets it. Empty = no evaluation.
    pub test: String,
    /// Layout of a published data set, which sets the keys below that are not set explicitly. Empty = none.
    pub preset: String,
    /// Column with the question: text, or a conversation whose first user turn it is. In every column key `a|b` is the first of these that the file has,
    /// "none" is no column, and `a.b` or `a[0].b` leads inside.
    pub question_column: String,
    /// Column with the image or list of images; with none the data is text. `image_*` is image_1, image_2, … as far as a row fills them, `a+b` both columns.
    pub image_column: String,
    /// Column with the answer, where there is one.
    pub answer_column: String,
    /// Column with a worked response, for `objective.kind = "sft"`.
    pub response_column: String,
    /// Column with a name for each record.
    pub id_column: String,
    /// Where the images stand in the prompt.
    pub image_placement: ImagePlacement,
    /// Question as shown: `{question}` and `{COLUMN}` (or `{a|b|none}`) are filled in; a list becomes lines `(A) …`; a line of empty columns alone is left out.
    /// `coordinator --question TEXT` sets it to one question for all records.
    pub template: String,
    /// Appended to every question. "method" = the method's, which asks for reasoning and an answer in `\boxed{}`: a new line, then "Please reason step
    /// by step, and put your final answer within \boxed{}." Empty = nothing. Whatever it asks for must be what `vote.extract` reads.
    pub suffix: String,
    /// Other ways to put a question, each with `{question}` in it, which stands for question and suffix, e.g. ["Look closely. {question}"]. View i of a prompt
    /// (`view.count`, `teacher.views`) reads it in the words of number i, in turn; view 0 and evaluations as it is. So text has views, too. Empty = all read the same.
    pub paraphrases: Vec<String>,
    /// What is taken out of the answer column.
    pub answer_form: AnswerForm,
    /// A list in the answer column holds accepted answers, any of which is correct. false = records with a list of several are set aside, for data whose
    /// lists are the parts of one answer. Not part of the digest: the content hash is recorded instead.
    pub answer_lists: bool,
    /// Directory that image paths are relative to and may not leave. Empty = that of the data. Not part of the digest.
    pub image_root: String,
    /// Smaller images are enlarged to so many pixels (width × height) for the model, whatever its processor says; 0 = the processor's own bound. The method: 262144.
    pub min_pixels: u64,
    /// Larger images are shrunk to so many pixels for the model, whatever its processor says; 0 = the processor's own bound. The method: 1204224.
    pub max_pixels: u64,
    /// Split images into tiles where the checkpoint's processor does (SmolVLM). false = one view of the whole image, which is much faster and shows less detail.
    pub tiles: bool,
    /// Images with more pixels are refused: a guard against damaged or hostile files.
    pub max_image_pixels: u64,
    /// Encoded images with more bytes are refused.
    pub max_image_bytes: u64,
    /// Records with more bytes of text are refused.
    pub max_record_bytes: u64,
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
            id_column: "id|pid|none".into(),
            image_placement: ImagePlacement::FirstIfNone,
            template: "{question}".into(),
            suffix: "method".into(),
            paraphrases: Vec::new(),
            answer_form: AnswerForm::AsWritten,
            answer_lists: true,
            image_root: String::new(),
            min_pixels: 0,
            max_pixels: 0,
            tiles: true,
            max_image_pixels: 64 << 20,
            max_image_bytes: 32 << 20,
            max_record_bytes: 4 << 20,
        }
    }
}
