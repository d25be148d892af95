//! Released names that have since changed, as deprecated aliases. Each module here is re-exported at its released path.

pub mod gpus {
    #[deprecated = "renamed to `Placement`"]
    pub type Places = crate::plan::gpus::Placement;
}
