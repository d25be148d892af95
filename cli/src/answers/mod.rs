//! A model's answers to a data set: how they are generated, graded and summarised.

pub(crate) mod files;
pub(crate) mod generate;
pub(crate) mod judge;
pub(crate) mod metric;
pub(crate) mod results;
pub(crate) mod rows;
pub(crate) mod synthesis;
