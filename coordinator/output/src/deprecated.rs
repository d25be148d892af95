//! Released names that have since changed, as deprecated aliases.

impl crate::Inputs {
    quorum_core::renamed! {
        fn of(config: &quorum_core::RunConfig) -> Self = Self::from_config;
    }
}
