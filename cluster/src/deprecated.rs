//! Released names that have since changed, as deprecated aliases. Each module here is re-exported at its released path.

use std::path::{Path, PathBuf};
use std::time::Duration;

pub mod listen {
    #[deprecated = "renamed to `ListenerKind`"]
    pub use crate::listen::ListenerKind as Purpose;
}

pub mod logging {
    quorum_core::renamed! {
        fn tell(text: &str) = crate::logging::notify;
    }
}

pub mod weights {
    #[deprecated = "renamed to `IncomingVersion`"]
    pub type Incoming = crate::weights::IncomingVersion;
}

impl crate::certificate::Holder {
    quorum_core::renamed! {
        fn of(call: &tonic::Extensions) -> Self = Self::identify;
    }
}

impl crate::member::MemberFlags {
    quorum_core::renamed! {
        fn join_patience(self: &Self) -> Duration = Self::join_timeout;
        fn reconnect_patience(self: &Self) -> Duration = Self::reconnect_timeout;
    }
}

impl crate::member::Session {
    quorum_core::renamed! {
        fn relay_patience(self: &Self) -> Duration = Self::relay_timeout;
    }
}

impl crate::weights::Shards {
    quorum_core::renamed! {
        fn place(run_dir: &Path, version: u64, digest: &str) -> PathBuf = Self::version_dir;
    }
}
