//! A voter behind an OpenAI-compatible chat endpoint. Only the coordinator calls it, which keeps the key and the rate
//! limit in one process.
//!
//! Images are sent as JPEGs of at most 2,048 pixels a side and `data.max_pixels` in all, without their metadata. Plain
//! HTTP to another machine needs `--insecure`, and a private certificate authority needs `SSL_CERT_FILE`. A page that
//! is at least three times as high as it is wide is cut into strips.
//!
//! Quorum asks for the answer alone. If the model replies with a sentence anyway, that counts as a vote for the one
//! listed answer that it names. Refusals never become labels, but they are recognised mainly in English. A very small
//! model tends to pick the first name of a list, so run such a model locally instead.
//!
//! The field `max_tokens` of `teacher.extra_body` raises the limit of 2,048 tokens, which includes thinking. A schema
//! with lists gets up to 8,192. To keep whole sentences as answers, raise `rollout.max_new_tokens` above 32.

mod images;
mod job;
pub(super) mod object;
mod request;
mod stored;

use super::local::VoterTurn;
use crate::show::stages;
use anyhow::{anyhow, ensure};
use job::{EndpointJob, Question};
use quorum_chat::{Chat, ChatSettings, Fields, check_encryption, is_loopback};
use quorum_cluster::logging::notify;
use quorum_core::RunConfig;
use quorum_core::fusion::voter::{endpoint, extra_body, host};
use quorum_core::text::count;
use quorum_data::{ImageBytes, Record};
use quorum_votes::ballot::{Ballot, Ballots};
use quorum_votes::inputs::RunInputs;
use request::Prompt;
use serde_json::json;
use std::collections::{BTreeSet, HashSet};
use std::path::Path;
use std::time::Duration;
use stored::ReplyCache;

/// Environment variable for the bearer token. Not `OPENAI_API_KEY`, which would leak to whatever URL is given.
const KEY_VARIABLE: &str = "QUORUM_VOTER_KEY";

pub(super) struct Endpoint {
    chat: Chat,
    model: String,
}

impl Endpoint {
    pub fn new(url: &str, model: &str, config: &RunConfig) -> anyhow::Result<Self> {
        ensure!(reqwest::Url::parse(url).is_ok(), "--voter {url}: this is no URL; give https://HOST/v1#MODEL");
        check_encryption(url, config.cluster.insecure).map_err(|reason| anyhow!("--voter {url}: {reason}"))?;

        let extra = extra_body(config).map_err(anyhow::Error::msg)?;
        let settings = ChatSettings {
            key_variable: find_key_variable(url, model, config)?,
            timeout: Duration::try_from_secs_f64(config.teacher.timeout_seconds)?,
            fields: Fields::new(Some(request::default_token_limit(config)), extra),
            rate_remedy: "repeat the command with a lower teacher.requests",
            timeout_remedy: "raise teacher.timeout_seconds, or lower teacher.requests",
        };
        Ok(Self { chat: Chat::new(url, model, settings), model: model.to_owned() })
    }

    /// Collects ballots, and asks only for replies that are not stored. They are stored in the cache directory, or in
    /// `work` if there is none. Where a reply is not there, its row keeps any ballot that is `paid` for already.
    pub fn collect_ballots(
        &self,
        inputs: &RunInputs,
        records: &[&Record],
        work: &Path,
        mut paid: Ballots,
    ) -> anyhow::Result<Ballots> {
        let has_answer = |cell: &Record| paid.get(&cell.row).is_some_and(|ballot| ballot.answer().is_some());
        let is_paid = |row: &Record| inputs.train().cells_in(row.input_row()).iter().any(has_answer);
        let asked = self.ask_for_cells(inputs, records, work, &is_paid)?;
        paid.extend(asked);
        Ok(paid)
    }

    fn ask_for_cells(
        &self,
        inputs: &RunInputs,
        records: &[&Record],
        work: &Path,
        is_paid: &dyn Fn(&Record) -> bool,
    ) -> anyhow::Result<Ballots> {
        let Some(schema) = inputs.train().schema() else { return self.ask(inputs, records, work, is_paid) };

        // With a schema, each record is one field of an image, and one request asks for all of the image's fields.
        let rows = BTreeSet::from_iter(records.iter().map(|cell| cell.input_row()));
        let images: Vec<_> = rows.into_iter().filter_map(|row| inputs.train().input_rows().by_row(row.0)).collect();
        let by_image = self.ask(inputs, &images, work, is_paid)?;

        let mut ballots = Ballots::new();
        for image in images {
            if let Some(whole) = by_image.get(&image.row) {
                ballots.extend(object::split_by_field(inputs, schema, image, whole));
            }
        }
        Ok(ballots)
    }

    /// Collects a ballot for each row of the input. Rows with the same content share one request.
    fn ask(
        &self,
        inputs: &RunInputs,
        records: &[&Record],
        work: &Path,
        is_paid: &dyn Fn(&Record) -> bool,
    ) -> anyhow::Result<Ballots> {
        let dir = inputs.config.cache.root().unwrap_or_else(|| work.to_owned()).join("answers");
        let replies = ReplyCache::open(&dir, self.chat.url(), &self.model)?;

        let mut keys = Vec::new();
        let mut seen = HashSet::new();
        let mut questions = Vec::new();
        for &record in records {
            let prompt = Prompt { inputs, record };
            let key = prompt.key(self.chat.fields().extra());
            let stored = self.find_stored(&replies, &key, &prompt);
            if (stored.is_some() || !is_paid(record)) && seen.insert(key.clone()) {
                questions.push(Question { key: key.clone(), prompt, stored });
            }
            keys.push(key);
        }

        self.announce(&questions, &replies);
        let job = EndpointJob::new(&self.chat, &self.model, questions, replies);
        let by_key = job.run(inputs.config.teacher.requests)?;

        let mut ballots = Ballots::new();
        for (record, key) in records.iter().zip(keys) {
            if let Some(ballot) = by_key.get(&key) {
                ballots.insert(record.row, ballot.clone());
            }
        }
        Ok(ballots)
    }

    /// The ballot of a reply that has been paid for already.
    fn find_stored(&self, replies: &ReplyCache, key: &str, prompt: &Prompt) -> Option<Ballot> {
        if replies.is_empty() {
            return None;
        }
        let find_full_size =
            || prompt.list_full_size_keys(self.chat.fields().extra()).iter().find_map(|key| replies.get(key));
        if let Some(reply) = replies.get(key).or_else(find_full_size) {
            return Some(reply.to_ballot(prompt));
        }
        if !self.chat.fields().extra().is_empty() {
            return None;
        }
        let mut limited_replies = prompt.list_limited_keys().filter_map(|key| replies.get(&key));
        let reply = limited_replies.find(|reply| reply.is_still_usable(prompt))?;
        Some(reply.to_ballot(prompt))
    }

    /// Says what will be sent where, before anything is.
    fn announce(&self, questions: &[Question], replies: &ReplyCache) {
        let new: Vec<_> = questions.iter().filter(|question| question.stored.is_none()).collect();
        let images: HashSet<_> =
            new.iter().flat_map(|question| &question.prompt.record.images).map(ImageBytes::hash).collect();

        let url = self.chat.url();
        let will_go_to =
            if is_loopback(url) { "will be sent, on this machine, to" } else { "will leave this machine for" };
        stages::announce(&format!(
            "{} {will_go_to} {}, in {}; answers are stored in {} and never asked for again",
            count(images.len() as u64, "image"),
            host(url),
            count(new.len() as u64, "request"),
            replies.path.display()
        ));
        let may_be_ollama = is_loopback(url) || url.contains(":11434");
        if may_be_ollama && new.iter().any(|question| question.prompt.may_overflow_ollama()) {
            notify(
                "warning: some requests may exceed 4,096 tokens; if the server is Ollama, raise OLLAMA_CONTEXT_LENGTH, \
                 because it drops images that do not fit without saying so",
            );
        }
    }
}

/// The answers that the endpoint at `source` gave to these records in earlier runs that asked it in the same way.
pub(super) fn find_paid_ballots(source: &str, turn: &VoterTurn, records: &[&Record]) -> anyhow::Result<Ballots> {
    let describe_asking = |config: &RunConfig| {
        let data = &config.data;
        let prompt = json!([data.suffix, data.choices, data.schema, config.template.system]);
        json!([prompt, data.max_pixels, config.vote.extract, config.teacher.extra_body])
    };
    let mut paid = Ballots::new();
    for earlier in turn.earlier_runs {
        let Some(index) = earlier.run.find_voter(source) else { continue };
        if describe_asking(&earlier.run.config) == describe_asking(&turn.inputs.config) {
            let mut stored = earlier.read_ballots(index)?;
            paid.extend(records.iter().filter_map(|record| stored.remove_entry(&record.row)));
        }
    }
    Ok(paid)
}

/// The name of the environment variable that holds this voter's API key.
fn find_key_variable(url: &str, model: &str, config: &RunConfig) -> anyhow::Result<String> {
    let endpoints: Vec<_> = config.teacher.voters.iter().map(|voter| endpoint(voter)).collect();
    let position = endpoints.iter().position(|&other| other == Some((url, model))).unwrap_or(0);
    let numbered = format!("{KEY_VARIABLE}_{}", position + 1);

    let is_set = |name: &str| std::env::var_os(name).is_some();
    let one_host = endpoints.iter().flatten().all(|(other, _)| host(other) == host(url));
    ensure!(
        one_host || !is_set(KEY_VARIABLE),
        "the voters are at several hosts, and {KEY_VARIABLE} would go to all of them: unset it, and put this one's \
         key in {numbered}"
    );
    Ok(if is_set(&numbered) || !one_host { numbered } else { KEY_VARIABLE.to_owned() })
}
