//! The voters of a run: the start model and those in `teacher.voters`, with their names and configured weights.

use super::RunConfig;
use serde_json::{Map, Value};

/// Stands for the start model in `teacher.weights`.
const START: &str = "start";
/// Maximum number of voters, since every voter's answers are stored with every row.
const MAX_VOTERS: usize = 16;

/// One voter of a run.
#[derive(Debug, Clone, PartialEq)]
pub struct Voter {
    /// The model, URL or file as written in the configuration.
    pub source: String,
    /// A unique name without directories, for outputs and model cards.
    pub name: String,
    /// Whether it is the model that the run starts from.
    pub is_start: bool,
    /// Its share of the vote, if configured.
    pub weight: Option<f32>,
}

/// The URL and the model of an endpoint; `None` for another kind of voter.
pub fn endpoint(source: &str) -> Option<(&str, &str)> {
    let is_url = source.starts_with("http://") || source.starts_with("https://");
    is_url.then(|| source.split_once('#').unwrap_or((source, "")))
}

/// The host and port of a URL.
pub fn host(url: &str) -> &str {
    url.split('/').nth(2).unwrap_or_default()
}

/// The fields of `teacher.extra_body`.
///
/// # Errors
/// It is no JSON object, or sets a field that Quorum must set itself.
pub fn extra_body(config: &RunConfig) -> Result<Map<String, Value>, String> {
    let text = Some(config.teacher.extra_body.trim()).filter(|text| !text.is_empty()).unwrap_or("{}");
    let fields: Map<String, Value> = serde_json::from_str(text).map_err(|error| {
        format!(r#"teacher.extra_body must be a JSON object such as {{"reasoning_effort": "low"}} ({error})"#)
    })?;
    for (name, value) in &fields {
        if ["model", "messages", "stream"].contains(&name.as_str()) {
            return Err(format!("teacher.extra_body cannot set `{name}`; remove it"));
        }
        let is_limit = ["max_tokens", "max_completion_tokens"].contains(&name.as_str());
        if is_limit && !value.is_null() && value.as_u64().is_none_or(|limit| limit == 0) {
            return Err(format!("teacher.extra_body: `{name}` must be a whole number above 0, or null for no limit"));
        }
    }
    Ok(fields)
}

/// Derives a voter's display name from its source.
pub fn name(source: &str) -> String {
    if let Some((url, model)) = endpoint(source) {
        return format!("{model} at {}", host(url));
    }
    let path = source.trim_start_matches("hf://").trim_end_matches('/');
    let cached = path.rsplit_once("/snapshots/").and_then(|(folder, _)| folder.rsplit_once("/models--"));
    match cached {
        Some((_, repository)) => repository.replace("--", "/"),
        None if path.starts_with(['/', '.']) => path.rsplit('/').next().unwrap_or(path).to_owned(),
        None => path.to_owned(),
    }
}

impl Voter {
    /// Lists the voters in ballot order: the start model, if there is one, then `teacher.voters`.
    ///
    /// # Errors
    /// `teacher.voters` or `teacher.weights` is invalid.
    pub fn all(config: &RunConfig) -> Result<Vec<Self>, String> {
        let start = Some(&config.model.path).filter(|path| !path.is_empty());
        let mut all: Vec<Self> = Vec::new();
        for (source, is_start) in
            start.map(|s| (s, true)).into_iter().chain(config.teacher.voters.iter().map(|s| (s, false)))
        {
            check(source)?;
            let mut name = name(source);
            if all.iter().any(|other| other.source == *source) {
                return Err(format!(
                    "--voter {name} would vote twice; give each voter once, and leave the start model out"
                ));
            }
            if all.iter().any(|other| other.name == name) {
                name = format!("{name} ({})", all.len() + 1);
            }
            all.push(Self { source: source.clone(), name, is_start, weight: None });
        }
        if all.len() > MAX_VOTERS {
            return Err(format!("there are {} voters; give at most {MAX_VOTERS}", all.len()));
        }
        config.teacher.weights.iter().try_for_each(|setting| set_weight(&mut all, setting))?;
        let sum: f32 = all.iter().filter_map(|voter| voter.weight).sum();
        match all.iter().all(|voter| voter.weight.is_some()) {
            true if sum > 0.0 => Ok(all),
            true => Err("--voter-weight gives every voter the share 0; raise one".into()),
            false if sum <= 1.0 + 1e-6 => Ok(all),
            false => Err(format!("the shares of --voter-weight add up to {sum}; lower them to 1 at most")),
        }
    }
}

fn check(source: &str) -> Result<(), String> {
    match endpoint(source) {
        _ if source.trim().is_empty() => Err("--voter is empty; give a model, a URL or a file".into()),
        // These messages omit the URL, which may contain an API key.
        Some((url, _)) if url.contains("api-version=") => Err("--voter: for Azure, give \
                                                               https://RESOURCE.openai.azure.com/openai/v1#DEPLOYMENT, \
                                                               which needs no api-version"
            .into()),
        Some((url, _)) if url.contains(['@', '?']) => Err("--voter: the URL has a user name or a query, which would \
                                                           be stored with the run; remove it, and put the key in \
                                                           QUORUM_VOTER_KEY"
            .into()),
        Some((url, model)) if model.is_empty() || host(url).is_empty() => {
            Err(format!("--voter {source}: give the endpoint and its model as https://HOST/v1#MODEL"))
        }
        _ => Ok(()),
    }
}

fn set_weight(all: &mut [Voter], setting: &str) -> Result<(), String> {
    let share = |(name, share): (&str, &str)| {
        Some((name.trim().to_owned(), share.trim().parse::<f32>().ok().filter(|share| (0.0..=1.0).contains(share))?))
    };
    let (part, share) = setting.rsplit_once('=').and_then(share).ok_or_else(|| {
        format!("--voter-weight {setting}: give NAME=SHARE with a share from 0 to 1, such as {START}=0.2")
    })?;
    let those = |fits: &dyn Fn(&Voter) -> bool| Vec::from_iter((0..all.len()).filter(|&i| fits(&all[i])));
    let mut found = those(&|voter| voter.name == part || voter.name == name(&part) || voter.is_start && part == START);
    if found.is_empty() {
        found =
            those(&|voter| voter.name.to_lowercase().contains(&part.to_lowercase()) || voter.source.ends_with(&part));
    }
    let [one] = found[..] else {
        let names = Vec::from_iter(all.iter().map(|voter| voter.name.as_str())).join(", ");
        return Err(format!("--voter-weight {setting}: `{part}` must name exactly one of {names}"));
    };
    all[one].weight = Some(share);
    Ok(())
}
