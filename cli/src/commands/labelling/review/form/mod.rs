//! With a schema, the review is a form: a document's pages beside all of its fields, which are confirmed together.

mod confirm;
mod describe;
mod pages;

pub(super) use confirm::{Form, FormAnswer};
