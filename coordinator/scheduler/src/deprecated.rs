//! Released names that have since changed, as deprecated aliases.

#[deprecated = "renamed to `CommitOutcome`"]
pub use crate::CommitOutcome as CommitVerdict;
#[deprecated = "renamed to `InvalidGroupAction`"]
pub use crate::InvalidGroupAction as Spoilt;
#[deprecated = "renamed to `PublishOutcome`"]
pub use crate::PublishOutcome as PublishVerdict;

impl crate::Waiting {
    #[deprecated = "renamed to `DISK_SPACE`"]
    pub const ROOM: &str = Self::DISK_SPACE;
}

impl crate::Phase {
    quorum_core::renamed! {
        fn told(self: Self) -> (&'static str, Option<(&'static str, u64)>) = Self::name_and_number;
    }
}

impl crate::RunState {
    quorum_core::renamed! {
        fn pays_nobody(self: &mut Self, task: crate::Task) = Self::mark_no_signal;
    }
}
