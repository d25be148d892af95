//! A row's images, in the forms that pages, sheets and judges need.

use anyhow::Context;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorum_data::Record;
use quorum_server::web::image_type;
use std::sync::Arc;

/// A media type and bytes.
pub(crate) type TypedImage = (&'static str, Arc<[u8]>);

/// A row's images.
pub(crate) fn load_images(record: &Record) -> anyhow::Result<Vec<TypedImage>> {
    let typed = |bytes: Arc<[u8]>| (image_type(&bytes).unwrap_or("application/octet-stream"), bytes);
    let images: Result<_, _> = record.images.iter().map(|image| image.load().map(typed)).collect();
    images.with_context(|| format!("cannot show row {}", record.row))
}

/// A row's images as `data:` URLs.
pub(crate) fn encode_image_urls(record: &Record) -> anyhow::Result<Vec<String>> {
    Ok(load_images(record)?
        .iter()
        .map(|(kind, bytes)| format!("data:{kind};base64,{}", BASE64_STANDARD.encode(bytes)))
        .collect())
}
