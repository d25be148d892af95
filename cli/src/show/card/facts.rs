//! What a model card says about a run.

use crate::show::card::lineage::Lineage;
use crate::show::report::LossReport;
use quorum_core::health::rollback::Rollback;
use quorum_votes::evaluate::{EvalMetrics, Gains};
use quorum_votes::forgetting::Forgetting;
use quorum_votes::fusion::Fusion;
use quorum_votes::known::Summary;
use quorum_votes::outcome::Outcome;

/// A kind of text that the data's rows may have, such as a system message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum RowText {
    #[default]
    None,
    /// All rows have this one.
    Shared(String),
    /// Rows have their own, which may be private.
    Own,
}

/// The model card's content, apart from the configuration.
#[derive(Debug, Clone, Default)]
pub struct Facts {
    /// Steps contained in the weights.
    pub steps: u64,
    /// Whether they are the start model's, which only gets the run's prompt.
    pub is_start_model: bool,
    /// Rollbacks within those steps.
    pub rollbacks: Vec<Rollback>,
    pub samples: u64,
    /// SHA-256 of the exported version's flat f32 parameters; `start_sha256` is the same for the start model.
    pub weights_sha256: String,
    pub start_sha256: String,
    pub config_digest: String,
    pub run_id: String,
    /// BLAKE3 of model files and data.
    pub model_files: String,
    pub data_train: String,
    pub data_test: String,
    /// Rows used, as far as they are known.
    pub train_rows: String,
    pub test_rows: String,
    pub skipped: u64,
    pub before: Option<EvalMetrics>,
    pub after: Option<EvalMetrics>,
    pub gain: Option<Gains>,
    pub held_out_loss: Option<LossReport>,
    /// The test rows that are also in the training data.
    pub trained_test_rows: u64,
    pub outcome: Outcome,
    /// Whether this step was chosen for its accuracy on the test.
    pub is_chosen_by_test: bool,
    /// Outcomes of `quorum compare` for these weights, newest last.
    pub compared: Vec<Outcome>,
    /// What these weights changed on other questions, if that was checked.
    pub forgetting: Option<Forgetting>,
    /// The run's checks for drift.
    pub drift: Option<quorum_core::drift::Drift>,
    /// How the voters were weighed, in a run that had any.
    pub fusion: Option<Fusion>,
    /// What a person's labels did, in a run that had any.
    pub known_labels: Option<Summary>,
    /// Whether the prior correction, the neighbours and the selection each applied to any row, if that is known.
    pub pool_steps: Option<[bool; 3]>,
    /// For GGUF files: the commands that serve them with llama.cpp and Ollama. One that would not answer as the run did
    /// is empty.
    pub served: Option<[String; 2]>,
    /// Sentences that go with those commands.
    pub serving_notes: Vec<String>,
    /// Reasons why the served model's answers may differ from the run's.
    pub serving_warnings: Vec<String>,
    /// Whether the model takes images.
    pub images: bool,
    /// The directory holds low-rank adapters instead of a whole model.
    pub adapter: bool,
    /// Element type of the weights beside the card.
    pub dtype: String,
    /// Share of the update that survives rounding, if the weights were rounded.
    pub update_kept: Option<f64>,
    /// Whether the reward functions could read columns that may give the label away.
    pub has_open_columns: bool,
    /// Whether the questions came with lettered options.
    pub has_options: bool,
    pub row_system: RowText,
    /// The beginning of an assistant's turn that the model continued.
    pub row_prefill: RowText,
    pub quorum_version: String,
    /// All runs that have trained these weights.
    pub lineage: Lineage,
    /// The keys of the start model's card that name its licence, with their values.
    pub licence: Vec<(&'static str, String)>,
    /// Whether the run may have read PDFs or TIFFs.
    pub has_documents: bool,
    /// Whether the model has layers of Gated DeltaNet, as Qwen3.5 does.
    pub has_delta_net: bool,
}

impl Facts {
    /// The commands of [`Self::served`] that are recommended.
    pub(crate) fn serving_commands(&self) -> Vec<&str> {
        self.served.iter().flatten().map(String::as_str).filter(|command| !command.is_empty()).collect()
    }
}
