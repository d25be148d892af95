//! The dashboard's data sources: the ledger (read concurrently with its writer), the run's questions and images, and
//! the live coordinator, if any.

use super::columns::Columns;
use super::headline::{describe_answering, describe_method, list_suspect_settings, name_model, summarize_evaluations};
use super::news::News;
use super::snapshots::Snapshots;
use super::visits::Visits;
use crate::run::Handle;
use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use quorum_core::RunConfig;
use quorum_core::drift::DriftVerdict;
use quorum_core::health::rollback::Rollbacks;
use quorum_core::health::{Health, Probe, assess_with_fields};
use quorum_data::dataset::AcceptedRows;
use quorum_store::findings::Findings;
use quorum_store::findings::answers::{AnswerReader, AnswerSet, AnswersError, LoadedAnswers};
use quorum_store::ledger::{
    Browser, Contradiction, History, Ledger, LedgerError, Recovery, recover, supervised_per_step,
};
use quorum_votes::inputs::RunInputs;
use quorum_votes::outcome::Outcome;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Semaphore;

/// Maximum concurrent event stream clients.
pub(super) const LISTENERS: usize = 64;

/// Maximum concurrent ledger reads; others wait, and give up after `READ_TIMEOUT`.
const READERS: usize = 4;
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Steps read in one go when the history is loaded.
const PORTION: usize = 1000;

/// Why an API request failed.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    #[error("{0}")]
    NotFound(String),
    #[error("{0}")]
    Bad(String),
    #[error("the dashboard is busy: {READERS} reads of the ledger are under way; ask again")]
    Busy,
    #[error(
        "{LISTENERS} listeners are connected, and no more are served: close pages that are open elsewhere, or ask for \
         /api/v1/run from time to time instead"
    )]
    Crowded,
    #[error("the API is read-only: use GET")]
    ReadOnly,
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    #[error(transparent)]
    Contradiction(#[from] Contradiction),
    #[error(transparent)]
    Answers(#[from] AnswersError),
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status = match &self {
            Self::NotFound(_) => StatusCode::NOT_FOUND,
            Self::Bad(_) => StatusCode::BAD_REQUEST,
            Self::Busy | Self::Crowded => StatusCode::SERVICE_UNAVAILABLE,
            Self::ReadOnly => StatusCode::METHOD_NOT_ALLOWED,
            Self::Ledger(_) | Self::Contradiction(_) | Self::Answers(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        (status, Json(json!({ "error": self.to_string() }))).into_response()
    }
}

fn is_running(status: &Value) -> bool {
    status["state"] == "running"
}

/// How far a run had come when its ledger was read.
#[derive(PartialEq)]
struct Progress {
    steps: usize,
    /// Finished checks for drift.
    checks: usize,
    has_ended: bool,
}

/// Read access to one run.
pub struct Source {
    pub(super) ledger: Browser,
    ledger_path: PathBuf,
    pub(super) inputs: Arc<RunInputs>,
    pub(super) run_id: String,
    pub(super) run_dir: String,
    live: Option<Handle>,
    /// Evaluations by version, for a run that is not live.
    evaluations: Value,
    columns: Mutex<Columns>,
    visits: Mutex<Visits>,
    findings: Mutex<Option<(Progress, Arc<Findings>)>>,
    /// The rows of the comparison that was listed last, for their images.
    compared_rows: Mutex<Option<Arc<AcceptedRows>>>,
    readers: Semaphore,
    pub(crate) snapshots: Arc<Snapshots>,
    news: tokio::sync::Mutex<Option<Arc<News>>>,
    /// What cannot be shown, and why.
    pub(super) note: Option<String>,
    /// Why the sentinel halted the run, for a run that is not live.
    halted: Option<String>,
}

impl Source {
    /// A source for a live run.
    pub fn live(ledger: &Path, inputs: Arc<RunInputs>, run_id: &str, run: Handle) -> Arc<Self> {
        let run_dir = inputs.config.run.dir.clone();
        Arc::new(Self { live: Some(run), ..Self::new(ledger, inputs, run_id, run_dir) })
    }

    /// A source for a finished or stopped run.
    /// `note` explains what cannot be shown, and `halted` why the sentinel ended it, if it did.
    pub fn at_rest(
        ledger: &Path,
        inputs: Arc<RunInputs>,
        run_id: &str,
        run_dir: &Path,
        evaluations: Value,
        note: Option<String>,
        halted: Option<String>,
    ) -> Arc<Self> {
        let run_dir = run_dir.display().to_string();
        Arc::new(Self { evaluations, note, halted, ..Self::new(ledger, inputs, run_id, run_dir) })
    }

    fn new(ledger: &Path, inputs: Arc<RunInputs>, run_id: &str, run_dir: String) -> Self {
        Self {
            ledger: Browser::new(ledger),
            ledger_path: ledger.to_owned(),
            inputs,
            run_id: run_id.to_owned(),
            run_dir,
            live: None,
            evaluations: Value::Null,
            columns: Mutex::default(),
            visits: Mutex::default(),
            findings: Mutex::default(),
            compared_rows: Mutex::default(),
            readers: Semaphore::new(READERS),
            snapshots: Snapshots::new(),
            news: tokio::sync::Mutex::default(),
            note: None,
            halted: None,
        }
    }

    /// Runs `work` on a blocking thread.
    pub(super) async fn read<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let _permit = match tokio::time::timeout(READ_TIMEOUT, self.readers.acquire()).await {
            Ok(Ok(permit)) => permit,
            _ => return Err(ApiError::Busy),
        };
        let source = self.clone();
        quorum_cluster::network::blocking(move || work(&source))
            .await
            .map_err(|e| ApiError::Bad(format!("the read broke off: {e}")))?
    }

    /// The columns, brought up to date with the ledger.
    pub(super) fn columns(&self) -> Result<MutexGuard<'_, Columns>, ApiError> {
        let mut columns = self.columns.lock().unwrap_or_else(PoisonError::into_inner);
        // After a rewind to a checkpoint, the cached steps are stale.
        if let Some(last) = columns.next().checked_sub(1)
            && self.ledger.steps(last, 1)?.first().is_none_or(|row| row.digest != columns.digest())
        {
            *columns = Columns::default();
            *self.visits.lock().unwrap_or_else(PoisonError::into_inner) = Visits::default();
        }
        loop {
            let before = columns.len();
            for row in self.ledger.steps(columns.next(), PORTION)? {
                columns.push(&row);
            }
            if columns.len() < before + PORTION {
                return Ok(columns);
            }
        }
    }

    /// Preloads the metrics of the steps so far, so that the first request need not wait for them.
    pub async fn warm(self: Arc<Self>) {
        // A later request will report any error.
        let _ = self.read(|source| source.columns().map(drop)).await;
    }

    /// The index of groups by question, brought up to date with the ledger.
    pub(super) fn visits(&self) -> Result<MutexGuard<'_, Visits>, ApiError> {
        let mut visits = self.visits.lock().unwrap_or_else(PoisonError::into_inner);
        let from = visits.next();
        for (step, prompt_index, prompt) in self.ledger.visits(from)? {
            visits.push(step, prompt_index, prompt);
        }
        Ok(visits)
    }

    /// The live coordinator's status; null if there is none.
    pub async fn status(&self) -> Value {
        match &self.live {
            Some(run) => run.status().await.unwrap_or_default(),
            None => Value::Null,
        }
    }

    pub(super) fn is_live(&self) -> bool {
        self.live.is_some()
    }

    /// Metrics of the held-out evaluations by version, from the current `status` or else the stored ones.
    pub fn evaluations(&self, status: &Value) -> Value {
        match status.get("evaluations") {
            Some(found) => found.clone(),
            None => self.evaluations.clone(),
        }
    }

    /// Returns the number of committed steps, the newest weights' digest, and the run's health given these evaluations.
    pub async fn judged(self: &Arc<Self>, evaluations: Value) -> Result<(usize, String, Health), ApiError> {
        self.read(move |source| {
            let columns = source.columns()?;
            let drift = source.inputs.assess_drift(&Rollbacks::from_points(columns.points()), &[]);
            let health = judge(&columns, &evaluations, &source.inputs.config).with_drift(drift.as_ref());
            Ok((columns.len(), columns.digest().to_owned(), health))
        })
        .await
    }

    /// What the ledger shows about the run's models. It is read again only after the run has gone on.
    fn load_findings(&self, has_ended: bool) -> Result<Arc<Findings>, ApiError> {
        let checks = self.inputs.drift.lock_log().list_checks().len();
        let progress = Progress { steps: self.columns()?.len(), checks, has_ended };
        let mut cached = self.findings.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, findings)) = cached.as_ref().filter(|(read_at, _)| *read_at == progress) {
            return Ok(findings.clone());
        }

        let history = Ledger::inspect(&self.ledger_path)?;
        let recovery = recover(&history, supervised_per_step(&self.inputs.config))?;
        let findings = self.make_findings(&history, &recovery);
        *cached = Some((progress, findings.clone()));
        Ok(findings)
    }

    fn make_findings(&self, history: &History, recovery: &Recovery) -> Arc<Findings> {
        Arc::new(Findings::new(Path::new(&self.run_dir), &self.inputs.config, history, recovery))
    }

    /// Takes the ledger of a run that is not live from a caller that has read it already.
    pub fn remember(&self, history: &History, recovery: &Recovery) {
        let progress =
            Progress { steps: history.steps.len(), checks: recovery.drift.list_checks().len(), has_ended: true };
        *self.findings.lock().unwrap_or_else(PoisonError::into_inner) =
            Some((progress, self.make_findings(history, recovery)));
    }

    /// Which model to use instead, if the run has drifted and no test overrules that.
    fn advise_on_drift(&self, has_ended: bool) -> Result<Option<String>, ApiError> {
        let findings = self.load_findings(has_ended)?;
        let drift = findings.find_standing_drift();
        Ok(drift.map(|drift| drift.advise_with_command(Path::new(&self.run_dir))))
    }

    /// What the evaluations so far show. This reads nothing from the disk.
    pub(crate) fn summarize(&self, evaluations: &Value) -> Outcome {
        if self.inputs.sample_only.is_some() {
            return describe_answering();
        }
        let outcome = summarize_evaluations(evaluations, &self.inputs.config, self.inputs.count_trained_test_rows());
        outcome.in_run(Path::new(&self.run_dir))
    }

    /// Whether the model improved. While the run is in progress, that is the result of its newest evaluation.
    pub async fn find_outcome(self: &Arc<Self>, status: &Value) -> Result<Outcome, ApiError> {
        if is_running(status) {
            return Ok(self.summarize(&self.evaluations(status)));
        }
        self.read(|source| Ok(source.load_findings(true)?.conclude())).await
    }

    /// The outcome of the model that commands take from the run, which need not be its newest.
    pub(super) async fn find_usable_outcome(self: &Arc<Self>, status: &Value) -> Result<Outcome, ApiError> {
        if is_running(status) {
            return self.find_outcome(status).await;
        }
        let conclude = |findings: Arc<Findings>| match findings.find_good_step() {
            Some(step) if step > 0 && !findings.awaits_test(step) => findings.conclude_step(step),
            _ => findings.conclude(),
        };
        self.read(move |source| Ok(conclude(source.load_findings(true)?))).await
    }

    fn open_answers(&self) -> AnswerReader<'_> {
        AnswerReader { dir: Path::new(&self.run_dir), ledger: &self.ledger, inputs: &self.inputs }
    }

    /// The sets of answers that can be compared with the start model's, the most telling first.
    pub(super) async fn list_answer_sets(
        self: &Arc<Self>,
        status: &Value,
        outcome: &Outcome,
    ) -> Result<Vec<AnswerSet>, ApiError> {
        let evaluations = self.evaluations(status);
        let steps = evaluations.as_object().into_iter().flatten().filter_map(|(step, _)| step.parse().ok());
        let tested = Vec::from_iter(steps.filter(|_| self.inputs.sample_only.is_none()));
        let checked = Vec::from_iter(self.inputs.drift.lock_log().list_checks().iter().map(|check| check.step));
        let main_step = outcome.step;
        self.read(move |source| Ok(source.open_answers().list(&tested, &checked, main_step)?)).await
    }

    pub(super) fn load_answers(&self, set: AnswerSet) -> Result<LoadedAnswers<'_>, ApiError> {
        let answers = self.open_answers().load(set)?;
        if let Some(rows) = &answers.rows.compared {
            *self.compared_rows.lock().unwrap_or_else(PoisonError::into_inner) = Some(rows.clone());
        }
        Ok(answers)
    }

    /// An image of the run's data or of a comparison, by its hash. Blocks while it is read.
    pub(super) fn read_image(&self, hash: &str) -> Option<Arc<[u8]>> {
        let compared = self.compared_rows.lock().unwrap_or_else(PoisonError::into_inner).clone();
        compared.and_then(|rows| rows.find_seen_image(hash)?.load().ok()).or_else(|| self.inputs.blob(hash))
    }

    /// The overview for event stream clients, cached briefly so that they share it.
    pub(super) async fn news(self: &Arc<Self>) -> Result<Arc<News>, ApiError> {
        let mut latest = self.news.lock().await;
        if let Some(news) = latest.as_ref().filter(|n| n.is_fresh()) {
            return Ok(news.clone());
        }
        let news = Arc::new(News::from_overview(&self.overview().await?));
        *latest = Some(news.clone());
        Ok(news)
    }

    /// The run in one object: identity, progress and health.
    pub(super) async fn overview(self: &Arc<Self>) -> Result<Value, ApiError> {
        let status = self.status().await;
        let evaluations = self.evaluations(&status);
        // Take the count from the evaluations, since the test data is not opened for a run that is not live.
        let evaluated =
            evaluations.as_object().into_iter().flatten().filter_map(|(_, f)| f.get("n")?.as_u64()).max().unwrap_or(0);
        let (steps, digest, health) = self.judged(evaluations.clone()).await?;
        let outcome = self.find_outcome(&status).await?;
        let drift_checks = self.inputs.drift.lock_log().list_checks();
        let answer_sets = self.list_answer_sets(&status, &outcome).await?;
        let drift = self.inputs.assess_drift(&Rollbacks::default(), &[]);
        let drift_caveat = drift.filter(|drift| drift.verdict == DriftVerdict::CannotTell && steps > 0);
        let drift_advice = if health.reasons.iter().any(|reason| reason.rule == "drift") {
            let has_ended = !is_running(&status);
            self.read(move |source| source.advise_on_drift(has_ended)).await?
        } else {
            None
        };
        let now = status.get("reason").filter(|_| status.get("state").is_some_and(|state| state == "halted"));
        let halted = now.and_then(Value::as_str).or(self.halted.as_deref());
        Ok(json!({
            "run_id": self.run_id,
            "run_dir": self.run_dir,
            "model": name_model(&self.inputs.config.model.path),
            "method": self.inputs.sample_only.is_none().then(|| describe_method(&self.inputs.config)),
            "live": self.is_live(),
            "quorum_version": env!("CARGO_PKG_VERSION"),
            "config_digest": self.inputs.config_digest,
            "weights_sha256": digest,
            "steps": self.inputs.config.run.steps,
            "committed": steps,
            "extended_from": self.inputs.config.run.extended_from,
            "group_size": self.inputs.config.rollout.group_size,
            "train_questions": self.inputs.train_len(),
            "test_questions": evaluated.max(u64::from(self.inputs.questions())),
            "outcome": outcome,
            "suspect_settings": list_suspect_settings(&health, &outcome, &self.inputs.config),
            "verdict": health,
            "learning_rate": self.inputs.config.optim.learning_rate,
            "quoted_dir": quorum_core::shell::word(&self.run_dir),
            "answer_sets": answer_sets,
            "drift_caveat": drift_caveat.map(|drift| drift.line),
            "note": self.note,
            "halted": halted,
            "evaluations": evaluations,
            "drift_checks": drift_checks,
            "drift_advice": drift_advice,
            "status": status,
        }))
    }
}

/// Assesses the run's health from the columns and the evaluations (`EvalMetrics` by version).
fn judge(columns: &Columns, evaluations: &Value, config: &RunConfig) -> Health {
    let mut probes: Vec<Probe> = Vec::new();
    for (version, metrics) in evaluations.as_object().into_iter().flatten() {
        let get = |key: &str| metrics.get(key).and_then(Value::as_f64);
        if let (Ok(version), Some(n), Some(greedy), Some(mean)) =
            (version.parse(), get("n"), get("greedy"), get("mean"))
        {
            probes.push(Probe { version, n, greedy, mean });
        }
    }
    probes.sort_by_key(|probe| probe.version);
    assess_with_fields(columns.points(), &columns.field_shares, &probes, config)
}
