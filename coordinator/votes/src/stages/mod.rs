//! The stages that turn a teacher's answers into labels. They are pure, and work on one [`crate::table::Table`] in
//! this order: [`fuse`], [`pool`], [`known`] and [`store`].

pub(crate) mod fuse;
pub(crate) mod known;
pub(crate) mod notes;
pub(crate) mod pool;
mod readings;
mod responses;
pub(crate) mod store;
mod ties;
