//! The one table of what can go wrong with a chat request, and of what is done about it.

use std::ops::RangeInclusive;
use std::time::Duration;

/// What became of a request that brought no usable reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Event {
    /// An error, with its HTTP status or the one that a body with status 200 reports.
    Status(u16),
    NoConnection,
    /// The connection broke before the reply was whole.
    Dropped,
    Timeout,
    /// The server asks for a pause that is too long to wait for.
    LongPause,
    /// The body is no chat completion.
    NoCompletion,
    /// The reply has no text, or only thoughts.
    Empty,
    /// The reply reached the token limit.
    CutOff,
    /// The server refuses a field that the user added.
    ExtraField,
}

/// What is done once the retries are used up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// A content filter has had its say, and asking again would change nothing.
    Refuse,
    /// The row goes without a reply for now, and the others go on.
    Skip,
    /// No other row would fare better.
    Stop,
}

enum When {
    Is(Event),
    Status(RangeInclusive<u16>),
}

/// One line of the table. It applies if the event fits and the error has one of the words, or there are none.
struct Rule {
    when: When,
    /// In lower case.
    words: &'static [&'static str],
    /// The pauses double from one second, so six retries outlast a rate limit that counts by the minute.
    retries: u32,
    action: Action,
    /// The client fills in `{key}`, `{url}`, `{rate}` and `{timeout}`.
    remedy: &'static str,
}

const fn rule(when: When, words: &'static [&'static str], retries: u32, action: Action, remedy: &'static str) -> Rule {
    Rule { when, words, retries, action, remedy }
}

const FILTERED: &[&str] = &[
    "content_filter",
    "content_policy_violation",
    "responsibleaipolicyviolation",
    "prohibited_content",
    "data_inspection_failed",
    "safety system",
    "was flagged",
    "\"reasons\":[",
];
/// Not the bare word `quota`, which Gemini also uses for a limit that passes within the minute.
const NO_CREDIT: &[&str] = &[
    "insufficient_quota",
    "insufficient credit",
    "insufficient balance",
    "credit balance",
    "credits are depleted",
    "billing_hard_limit",
    "api usage limits",
    "key limit exceeded",
    "perday",
    "per-day",
];
const WRONG_KEY: &[&str] = &["api key", "api_key", "api-key", "authorization header"];
const WRONG_MODEL: &[&str] = &["model_not_found", "invalid_model", "invalid model", "not a valid model"];
const NO_VISION: &[&str] = &[
    "image input is not supported",
    "support image input",
    "does not support images",
    "does not support vision",
    "does not support multimodal",
    "not a multimodal model",
    "only supported by certain models",
    "required for image input",
];
const NO_ROOM: &[&str] = &[
    "context size",
    "context length",
    "context_length",
    "context window",
    "maximum model length",
    "prompt is too long",
    "too many images",
    "number of images",
    "max allowed size",
    "image(s) may be provided",
    "exceeds the maximum number of tokens",
];
/// One request exceeds the tokens of a whole minute, so waiting does not help.
const OVER_RATE: &[&str] = &["request too large for"];
const NO_ROUTE: &[&str] = &["unexpected endpoint"];
const CERTIFICATE: &[&str] = &["certificate"];
const NO_TLS: &[&str] = &["corrupt message"];
const ANY: &[&str] = &[];

const ADD_CREDIT: &str = "raise the quota or add credit, and repeat the command";
const TRUST: &str = "if a private authority signed its certificate, put that authority's PEM file in SSL_CERT_FILE";
const USE_VISION: &str = "choose a model that takes images, or start llama-server with --mmproj";
const CHECK_MODEL: &str = "{url}, and check the model's name";
const LATER: &str = "repeat the command once it works again";
const SEND_LESS: &str = "send fewer pages (--pages or --split-pages) or smaller images (--set data.max_pixels=1000000), \
                         or enlarge the server's context (OLLAMA_CONTEXT_LENGTH, llama-server -c, or vLLM's \
                         --max-model-len and --limit-mm-per-prompt)";
const FIT_RATE: &str = "send fewer pages (--pages or --split-pages) or smaller images (--set data.max_pixels=1000000), \
                        or have the provider raise your limit of tokens a minute";
const CHECK_IMAGES: &str =
    "does its model take images? If it takes only a few, send fewer pages (--pages or --split-pages)";
const RAISE_LIMIT: &str = "give it more tokens with --set 'teacher.extra_body={\"max_tokens\": 16000}', or let it \
                           think less with the field reasoning_effort. If the server's context is full, enlarge that, \
                           or send fewer pages (--pages or --split-pages)";

/// The first line that applies decides.
const TABLE: [Rule; 27] = {
    use Action::{Refuse, Skip, Stop};
    use When::{Is, Status};
    [
        rule(Is(Event::NoConnection), CERTIFICATE, 0, Stop, TRUST),
        rule(Is(Event::NoConnection), NO_TLS, 0, Stop, "it does not speak TLS, so use http://"),
        rule(Is(Event::NoConnection), ANY, 6, Stop, "check the URL and that the server runs, and repeat the command"),
        rule(Is(Event::Dropped), ANY, 6, Skip, LATER),
        // The abandoned reply may be billed all the same.
        rule(Is(Event::Timeout), ANY, 1, Skip, "{timeout}"),
        rule(Is(Event::LongPause), ANY, 0, Stop, "repeat the command then"),
        rule(Is(Event::NoCompletion), ANY, 1, Skip, "{url}"),
        rule(Is(Event::Empty), ANY, 2, Skip, LATER),
        rule(Is(Event::CutOff), ANY, 0, Skip, RAISE_LIMIT),
        rule(Is(Event::ExtraField), ANY, 0, Stop, "change or remove that field of teacher.extra_body"),
        rule(Status(400..=599), NO_ROUTE, 0, Stop, "{url}"),
        rule(Status(400..=599), NO_VISION, 0, Stop, USE_VISION),
        rule(Status(400..=499), FILTERED, 0, Refuse, ""),
        rule(Status(400..=499), NO_CREDIT, 0, Stop, ADD_CREDIT),
        rule(Status(402..=402), ANY, 0, Stop, ADD_CREDIT),
        rule(Status(400..=400), WRONG_KEY, 0, Stop, "{key}"),
        rule(Status(401..=403), ANY, 0, Stop, "{key}"),
        rule(Status(400..=400), WRONG_MODEL, 0, Stop, "check the model's name"),
        rule(Status(404..=407), ANY, 0, Stop, CHECK_MODEL),
        rule(Status(408..=409), ANY, 6, Skip, LATER),
        rule(Status(413..=429), OVER_RATE, 0, Skip, FIT_RATE),
        rule(Status(429..=429), ANY, 6, Stop, "{rate}"),
        rule(Status(400..=500), NO_ROOM, 0, Skip, SEND_LESS),
        rule(Status(413..=413), ANY, 0, Skip, SEND_LESS),
        rule(Status(400..=499), ANY, 0, Skip, CHECK_IMAGES),
        // Mostly a fault with one input, which waiting does not fix.
        rule(Status(500..=501), ANY, 3, Skip, LATER),
        rule(Status(502..=599), ANY, 6, Skip, LATER),
    ]
};
/// For redirects, which are not followed, and statuses that no server should send.
const OTHERWISE: Rule = rule(When::Status(0..=999), ANY, 0, Action::Stop, CHECK_MODEL);

/// A request that brought no usable reply.
#[derive(Debug, Clone)]
pub struct Failure {
    pub(crate) event: Event,
    /// What the endpoint did, to follow its name: `answers 500`.
    pub description: String,
    /// The whole error in lower case, in which the table looks for its words.
    pub(crate) details: String,
    pub(crate) retry_after: Option<Duration>,
}

impl Failure {
    pub(crate) fn new(event: Event, description: impl Into<String>) -> Self {
        let description = description.into();
        Self { event, details: description.to_lowercase(), description, retry_after: None }
    }

    pub(crate) fn mentions(&self, words: &[&str]) -> bool {
        words.iter().any(|word| self.details.contains(word))
    }

    /// By how many tokens the request alone exceeds a rate limit, from `Limit 8000, Requested 9000`.
    pub(crate) fn count_excess_tokens(&self) -> Option<u64> {
        if !self.mentions(OVER_RATE) {
            return None;
        }
        let (before, after) = self.details.split_once(", requested ")?;
        let allowed: u64 = before.rsplit(' ').next()?.parse().ok()?;
        let requested: u64 = after.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()?;
        requested.checked_sub(allowed)
    }

    fn rule(&self) -> &'static Rule {
        let applies = |rule: &&Rule| {
            let fits = match &rule.when {
                When::Is(event) => *event == self.event,
                When::Status(range) => matches!(self.event, Event::Status(status) if range.contains(&status)),
            };
            fits && (rule.words.is_empty() || self.mentions(rule.words))
        };
        TABLE.iter().find(applies).unwrap_or(&OTHERWISE)
    }

    pub fn action(&self) -> Action {
        self.rule().action
    }

    pub(crate) fn retries(&self) -> u32 {
        self.rule().retries
    }

    pub(crate) fn remedy(&self) -> &'static str {
        self.rule().remedy
    }

    /// Whether the server may be down for every row. One request cannot show whether it is.
    pub fn may_be_outage(&self) -> bool {
        self.action() == Action::Skip && self.retries() > 0 && self.event != Event::Empty
    }
}
