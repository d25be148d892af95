//! A row's images, in the forms that pages, sheets and judges need.

use anyhow::Context;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorum_coordinator::web::image_type;
use quorum_data::Record;
use std::sync::Arc;

pub(super) struct TypedImage {
    /// Such as `image/png`.
    pub media_type: &'static str,
    pub bytes: Arc<[u8]>,
}

impl TypedImage {
    fn to_data_url(&self) -> String {
        format!("data:{};base64,{}", self.media_type, BASE64_STANDARD.encode(&self.bytes))
    }
}

/// A row's images.
pub(super) fn load_images(record: &Record) -> anyhow::Result<Vec<TypedImage>> {
    let mut images = Vec::new();
    for image in &record.images {
        let bytes = image.load().with_context(|| format!("cannot show row {}", record.row))?;
        let media_type = image_type(&bytes).unwrap_or("application/octet-stream");
        images.push(TypedImage { media_type, bytes });
    }
    Ok(images)
}

/// A row's images as `data:` URLs.
pub(crate) fn encode_image_urls(record: &Record) -> anyhow::Result<Vec<String>> {
    let images = load_images(record)?;
    Ok(images.iter().map(TypedImage::to_data_url).collect())
}
