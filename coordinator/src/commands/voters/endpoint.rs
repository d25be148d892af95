//! A voter behind an OpenAI-compatible chat endpoint. Only the coordinator calls it, which keeps the key and the rate limit in one process.

use super::stored::{Replies, StoredReply};
use crate::commands::chat::{Chat, RETRIES, Reply, Unanswered};
use anyhow::{Context, anyhow, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use image::codecs::jpeg::JpegEncoder;
use quorum_cluster::foreign::printable;
use quorum_cluster::logging::notify;
use quorum_core::RunConfig;
use quorum_core::fusion::voter::{endpoint, host};
use quorum_core::parallel::parallel;
use quorum_core::spelling::names::natural;
use quorum_core::text::count;
use quorum_data::{IMAGE_PLACEHOLDER, ImageBytes, Limits, Record};
use quorum_labels::ballot::{Ballot, Ballots};
use quorum_labels::inputs::RunInputs;
use serde_json::{Value, json};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::IpAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

/// Environment variable for the bearer token. Not `OPENAI_API_KEY`, which would leak to whatever URL is given.
const KEY: &str = "QUORUM_VOTER_KEY";
/// Endpoints scale larger images down themselves, or refuse them.
const LONGEST_EDGE: u32 = 2048;
const JPEG_QUALITY: u8 = 95;
/// Minimum output token limit, because a reasoning model's thinking counts as output.
const LEAST_TOKENS: u32 = 2048;
/// If this many requests fail before any succeeds, the endpoint is at fault rather than the rows.
const FIRST_FAILURES: usize = 5;

pub(super) struct Endpoint {
    chat: Chat,
    model: String,
    /// Name of the environment variable that holds the API key.
    key: String,
}

fn is_loopback(url: &str) -> bool {
    let name = reqwest::Url::parse(url).ok().and_then(|url| Some(url.host_str()?.trim_matches(['[', ']']).to_owned()));
    name.is_some_and(|name| name == "localhost" || name.parse::<IpAddr>().is_ok_and(|address| address.is_loopback()))
}

impl Endpoint {
    pub fn new(url: &str, model: &str, config: &RunConfig) -> anyhow::Result<Self> {
        ensure!(reqwest::Url::parse(url).is_ok(), "--voter {url}: this is no URL; give https://HOST/v1#MODEL");
        ensure!(
            url.starts_with("https://") || is_loopback(url) || config.cluster.insecure,
            "--voter {url}: images and key would travel unencrypted; use https, or give --insecure"
        );
        let all = Vec::from_iter(config.teacher.voters.iter().map(|voter| endpoint(voter)));
        let numbered = format!("{KEY}_{}", all.iter().position(|&other| other == Some((url, model))).unwrap_or(0) + 1);
        let is_set = |name: &str| std::env::var_os(name).is_some();
        let one_host = all.iter().flatten().all(|(other, _)| host(other) == host(url));
        ensure!(
            one_host || !is_set(KEY),
            "the voters are at several hosts, and {KEY} would go to all of them: unset it, and put this one's key in {numbered}"
        );
        let key = if is_set(&numbered) || !one_host { numbered } else { KEY.to_owned() };
        Ok(Self { chat: Chat::new(url, model, std::env::var(&key).ok()), model: model.to_owned(), key })
    }

    /// Collects ballots, sending only uncached requests. Replies are stored in the cache directory, or in `work` if there is none.
    pub fn ballots(&self, inputs: &RunInputs, records: &[&Record], work: &Path) -> anyhow::Result<Ballots> {
        let dir = inputs.config.cache.root().unwrap_or_else(|| work.to_owned()).join("answers");
        let replies = Replies::open(&dir, &self.chat.url, &self.model)?;
        let hash = |record: &&Record| {
            let request = request(inputs, record, |image| Ok(image.hash()))?;
            Ok(blake3::hash(request.to_string().as_bytes()).to_hex().to_string())
        };
        let hashes = records.iter().map(hash).collect::<anyhow::Result<Vec<_>>>()?;
        let mut seen = HashSet::new();
        let new = hashes.iter().zip(records).filter(|(hash, _)| replies.get(hash).is_none() && seen.insert(*hash));
        let new = Vec::from_iter(new.map(|(hash, record)| (hash.as_str(), *record)));
        let images = BTreeSet::from_iter(new.iter().flat_map(|(_, record)| &record.images).map(ImageBytes::hash));
        let (images, to) = (count(images.len() as u64, "image"), host(&self.chat.url));
        let go = if is_loopback(&self.chat.url) {
            "will be sent, on this machine, to"
        } else {
            "will leave this machine for"
        };
        let (requests, stored) = (count(new.len() as u64, "request"), replies.path.display());
        notify(&format!("{images} {go} {to}, in {requests}; answers are stored in {stored} and never asked for again"));
        let replies = Mutex::new(replies);
        let failures = self.ask_all(inputs, &new, &replies)?;
        let replies = replies.into_inner().unwrap_or_else(PoisonError::into_inner);
        let ballot = |(hash, record): (&String, &&Record)| {
            let ballot = match replies.get(hash) {
                Some(StoredReply::Response(text)) => Ballot::of_response(inputs, record, text),
                Some(StoredReply::Refusal(why)) => Ballot::abstention(why),
                None => Ballot::abstention(failures.get(hash.as_str()).cloned().unwrap_or_default()),
            };
            (record.row, ballot)
        };
        Ok(hashes.iter().zip(records).map(ballot).collect())
    }

    /// Sends the requests and stores each reply on arrival. Returns the errors of failed requests, which a later command retries.
    fn ask_all<'a>(
        &self,
        inputs: &RunInputs,
        new: &[(&'a str, &Record)],
        replies: &Mutex<Replies>,
    ) -> anyhow::Result<HashMap<&'a str, String>> {
        let (stopped, [done, failed]) = (AtomicBool::new(false), [0; 2].map(AtomicUsize::new));
        // The second at which the next line of progress is due.
        let (began, due) = (std::time::Instant::now(), AtomicUsize::new(5));
        let one = |&(hash, record): &(&'a str, &Record)| match self.ask(inputs, record)? {
            Ok(reply) => {
                replies.lock().unwrap_or_else(PoisonError::into_inner).put(hash, reply)?;
                let done = done.fetch_add(1, Ordering::Relaxed) + 1;
                let (seconds, next) = (began.elapsed().as_secs_f64(), due.load(Ordering::Relaxed));
                if seconds as usize >= next && due.swap(seconds as usize + 15, Ordering::Relaxed) == next {
                    notify(&format!(
                        "{}: {}",
                        self.model,
                        quorum_core::text::progress(done as u64, new.len() as u64, seconds)
                    ));
                }
                Ok(None)
            }
            Err(why) => {
                let hopeless =
                    failed.fetch_add(1, Ordering::Relaxed) + 1 >= FIRST_FAILURES && done.load(Ordering::Relaxed) == 0;
                ensure!(!hopeless || new.len() <= FIRST_FAILURES, "{why}; does its model take images?");
                Ok(Some((hash, why)))
            }
        };
        let unless_stopped = |i: usize| match stopped.load(Ordering::Relaxed) {
            true => Ok(None),
            false => one(&new[i]).inspect_err(|_: &anyhow::Error| stopped.store(true, Ordering::Relaxed)),
        };
        let all = parallel(inputs.config.teacher.requests as usize, new.len(), |panic| anyhow!(panic), unless_stopped)?;
        Ok(all.into_iter().flatten().collect())
    }

    /// The inner error is about this row alone.
    fn ask(&self, inputs: &RunInputs, record: &Record) -> anyhow::Result<Result<StoredReply, String>> {
        let limits = Limits::from(&inputs.config.data);
        let request = match request(inputs, record, |image| data_url(image, &limits)) {
            Ok(request) => request,
            Err(error) => return Ok(Err(format!("{error:#}"))),
        };
        let reply = self.chat.ask(&request, RETRIES).map_err(|why| match why {
            Unanswered::Busy(_) => anyhow!("it {why}"),
            Unanswered::Silent(_) => anyhow!("it {why}; check the URL, and repeat the command"),
        })?;
        let message = reply.json["error"]["message"].as_str().unwrap_or(&reply.body);
        let description = format!("it answers {} `{}`", reply.status, printable(message, 300));
        match reply.status {
            _ if let Some(why) = refusal(&reply) => {
                Ok(Ok(StoredReply::Refusal(format!("it refused: {}", printable(why, 200)))))
            }
            200 if reply.json["choices"][0]["finish_reason"] == "length" => {
                Ok(Ok(StoredReply::Refusal("its response reached the token limit (rollout.max_new_tokens)".into())))
            }
            200 if let Some(text) = reply.text() => {
                Ok(Ok(StoredReply::Response(text.rsplit("</think>").next().unwrap_or_default().into())))
            }
            200 | 400 | 413 | 422 => Ok(Err(description)),
            401 | 403 => bail!("{description}; put its key in {}", self.key),
            429 if reply.is_out_of_quota() => bail!("{description}; raise the quota, and repeat the command"),
            429 => bail!("{description}; repeat the command with a lower teacher.requests"),
            500.. => bail!("{description}; repeat the command once it works again"),
            _ => bail!("{description}; check the URL and the model's name"),
        }
    }
}

/// Why the model or a content filter will not answer, if so.
fn refusal(reply: &Reply) -> Option<&str> {
    let (choice, code) = (&reply.json["choices"][0], reply.json["error"]["code"].as_str());
    let filtered = code
        .or(choice["finish_reason"].as_str())
        .filter(|why| ["content_filter", "content_policy_violation"].contains(why));
    choice["message"]["refusal"].as_str().filter(|why| !why.is_empty()).or(filtered)
}

/// Builds the request for a record, encoding images with `shown`. `data.choices` is appended; a row's own options are already in its question.
fn request(
    inputs: &RunInputs,
    record: &Record,
    shown: impl Fn(&ImageBytes) -> anyhow::Result<String>,
) -> anyhow::Result<Value> {
    let config = &inputs.config;
    let mut text = quorum_data::prompt(&record.question, &config.data.suffix);
    if inputs.uses_list(record) {
        let word = |name: &String| if config.data.speaks_choices() { natural(name) } else { name.clone() };
        let line = |names: &Vec<String>| Vec::from_iter(names.iter().map(word)).join(" / ");
        let names = Vec::from_iter(config.data.choices.iter().map(line)).join("\n");
        text += &format!("\nThe answer is one of these names:\n{names}");
    }
    let (mut parts, mut images) = (Vec::new(), record.images.iter());
    for piece in text.split(IMAGE_PLACEHOLDER) {
        parts.extend((!piece.trim().is_empty()).then(|| json!({"type": "text", "text": piece})));
        if let Some(image) = images.next() {
            parts.push(json!({"type": "image_url", "image_url": {"url": shown(image)?}}));
        }
    }
    let system = record.system.as_ref().or(Some(&config.template.system)).filter(|system| !system.is_empty());
    let system = system.map(|system| json!({"role": "system", "content": system}));
    let messages = Vec::from_iter(system.into_iter().chain([json!({"role": "user", "content": parts})]));
    Ok(json!({"messages": messages, "max_completion_tokens": config.rollout.max_new_tokens.max(LEAST_TOKENS)}))
}

/// Re-encodes the pixels that Quorum's own models see, so that file metadata such as the GPS location is never sent.
fn data_url(image: &ImageBytes, limits: &Limits) -> anyhow::Result<String> {
    let mut pixels = quorum_data::decode(&image.load()?, limits)?;
    let longest = pixels.width().max(pixels.height());
    if longest > LONGEST_EDGE {
        let [width, height] = [pixels.width(), pixels.height()]
            .map(|side| (side as usize * LONGEST_EDGE as usize).div_ceil(longest as usize));
        pixels = quorum_model::resize_bicubic(&pixels, width, height);
    }
    let mut jpeg = Vec::new();
    JpegEncoder::new_with_quality(&mut jpeg, JPEG_QUALITY)
        .encode_image(&pixels)
        .context("its image cannot be encoded")?;
    Ok(format!("data:image/jpeg;base64,{}", BASE64_STANDARD.encode(jpeg)))
}
