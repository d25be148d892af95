//! Released names that have since changed, as deprecated aliases. Each module here is re-exported at its released path.

pub mod show {
    quorum_core::renamed! {
        fn say(text: &str) = crate::show::print;
    }
}
