//! Membership in a run: connecting, joining, heartbeats, the metrics page and shutdown signals.

mod announced;
mod error;
mod flags;
mod heartbeat;
mod link;
mod machine;
mod metrics_page;
mod page;
mod ready;
mod session;
mod token_rate;

pub use error::{ClientError, RUN_FAILED};
pub use flags::{Credentials, MemberFlags, TRY_OFFLOAD, seconds};
pub use heartbeat::{Cancellations, Heartbeat, Pulse, Vitals};
pub use link::{Auth, Link, LinkOptions};
pub use machine::{StopSignals, cores, shutdown_signal};
pub use metrics_page::{PageOptions, start_metrics};
pub use ready::{is_ready, set_ready};
pub use session::{JoinOptions, Session};
