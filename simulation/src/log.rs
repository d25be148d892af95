//! The hosts' logs: printed in simulated time, and parsed for the replies that workers received, which are not
//! observable otherwise.

use crate::world::world;
use std::fmt;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

pub fn init(show: bool) {
    let now: fn(&mut Writer<'_>) -> fmt::Result = |to| write!(to, "{:8.2}", world(|w| w.now.as_secs_f64()));
    let ours = Targets::new().with_default(Level::INFO).with_target("quorum", Level::DEBUG);
    let shown = tracing_subscriber::fmt::layer().with_timer(now).with_target(false).with_ansi(false);
    let answers = Answers.with_filter(Targets::new().with_target("quorum_rollout_worker::submit", Level::DEBUG));
    tracing_subscriber::registry().with(answers).with(show.then(|| shown.with_filter(ours))).init();
}

struct Answers;

impl<S: Subscriber> Layer<S> for Answers {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut line = Line::default();
        event.record(&mut line);
        world(|w| {
            w.history.fingerprint.update(format!("{:?} {line:?}", w.now).as_bytes());
            if line.message == "group accepted" {
                w.history.check(|history| history.accepted(line.lease));
            }
        });
    }
}

#[derive(Debug, Default)]
struct Line {
    message: String,
    lease: u64,
}

impl Visit for Line {
    fn record_u64(&mut self, field: &Field, value: u64) {
        if field.name() == "lease" {
            self.lease = value;
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "message" {
            self.message = format!("{value:?}");
        }
    }
}
