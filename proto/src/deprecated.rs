//! Released names that have since changed, as deprecated aliases. Each module here is re-exported at its released path.

pub mod wire {
    quorum_core::renamed! {
        fn purpose(value: i32) -> Result<quorum_core::TaskKind, crate::wire::WireError> = crate::wire::task_kind;
    }
}
