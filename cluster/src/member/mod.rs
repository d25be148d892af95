//! Membership in a run: connecting, joining, heartbeats, the metrics page and shutdown signals.

mod announced;
mod error;
mod flags;
mod handshake;
mod heartbeat;
mod link;
mod machine;
mod metrics_page;
mod page;
mod pinned;
mod ready;
mod session;
mod token_rate;

pub use error::{ClientError, RUN_FAILED};
pub use flags::{Credentials, MemberFlags, TRY_OFFLOAD, seconds};
pub use heartbeat::{Cancellations, Heartbeat, Pulse, Vitals};
pub use link::{Auth, Link, LinkOptions};
pub use link::{CONNECTION_WINDOW, STREAM_WINDOW};
pub use machine::{StopSignals, cores, shutdown_signal};
pub use metrics_page::{LARGEST_PACKED_PAGE, unpack_metrics};
pub use metrics_page::{PageOptions, start_metrics};
pub use ready::{is_ready, set_ready};
pub use session::MemberFailure;
pub use session::{JoinOptions, Session};
