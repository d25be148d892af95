//! Writes labels as Label Studio's tasks, with the labelling interface that they fit. The labels are predictions, so
//! only what a person submits there comes back as an annotation.

mod controls;

use crate::{Inputs, Output, require_one_image};
use base64::prelude::{BASE64_STANDARD, Engine};
use controls::Control;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use quorum_cluster::foreign::printable;
use quorum_cluster::logging::notify;
use quorum_core::shell;
use quorum_data::{Dataset, ImageBytes};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::path::{Path, PathBuf};

const ESCAPED_IN_PATH: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-').remove(b'_');

pub struct LabelStudioTasks {
    tasks: Output,
    interface: Output,
}

impl LabelStudioTasks {
    pub fn new(path: &Path, inputs: &Inputs) -> anyhow::Result<Self> {
        Ok(Self { tasks: Output::fresh(path, inputs)?, interface: Output::fresh(&path.with_extension("xml"), inputs)? })
    }

    /// Refuses data that the interface cannot show.
    pub fn check(&self, data: &Dataset) -> anyhow::Result<()> {
        if let Some(list) = data.schema().and_then(|schema| schema.list_tables().pop()) {
            anyhow::bail!(
                "Label Studio's form cannot hold the list `{}`; write a table, and correct it with quorum review",
                list.field.name
            );
        }
        require_one_image(data, "Label Studio's tasks", <[ImageBytes]>::len)
    }

    /// Writes a task for each usable row of `data`, and returns instructions for importing them. `lines` are the
    /// labels as JSON lines have them. Without `choices` or a schema, the form has a text box.
    pub fn write(&self, data: &Dataset, lines: &[Value], choices: Vec<String>) -> anyhow::Result<String> {
        let controls = match data.schema() {
            Some(schema) => schema.fields.iter().map(|field| Control::for_field(field)).collect(),
            None => vec![Control::for_label(choices)],
        };
        if let Some(choice) = controls.iter().find_map(Control::find_variable) {
            notify(&format!(
                "warning: Label Studio takes the `$` in the answer `{}` for a variable, and shows another text; put a \
                 space after the `$` in your list, or use `quorum review`",
                printable(choice, 80)
            ));
        }
        let images = locate_images(data)?;
        let folder = find_common_folder(images.values());
        // Label Studio serves only from folders below its document root.
        let root = folder.as_deref().and_then(Path::parent).unwrap_or(Path::new("/"));
        let mut tasks = Vec::new();
        for line in lines {
            if let Some(image) = line["row"].as_u64().and_then(|row| images.get(&row)) {
                tasks.push(make_task(line, &make_url(image, root)?, &controls));
            }
        }
        let form: String = controls.iter().map(Control::to_xml).collect();
        let image = r#"<Image name="image" value="$image" zoomControl="true"/>"#;
        self.tasks.write(serde_json::to_string_pretty(&tasks)? + "\n")?;
        self.interface.write(format!("<View>\n  {image}\n{form}</View>\n"))?;
        Ok(self.explain_import(folder.as_deref(), root))
    }

    fn explain_import(&self, folder: Option<&Path>, root: &Path) -> String {
        let interface = shell::path(&self.interface.path);
        let tasks = shell::path(&self.tasks.path);
        let import = format!("paste {interface} into the project's Labeling Interface, and import {tasks}");
        let Some(folder) = folder else { return import };
        format!(
            "start Label Studio with LABEL_STUDIO_LOCAL_FILES_SERVING_ENABLED=true and \
             LABEL_STUDIO_LOCAL_FILES_DOCUMENT_ROOT={}\nadd {} to a project as Local Files storage, but do not sync \
             it\n{import}",
            shell::path(root),
            shell::path(folder)
        )
    }
}

fn make_task(line: &Value, url: &str, controls: &[Control]) -> Value {
    let mut data = json!({"image": url, "file_name": line["image"], "image_hash": line["image_hash"]});
    if let Some(question) = line.get("question") {
        data["question"] = question.clone();
    }
    let results = Vec::from_iter(controls.iter().filter_map(|control| control.predict(line)));
    if results.is_empty() {
        return json!({"data": data});
    }
    // Sorting by the score then brings up the images with a doubtful field.
    let score = controls.iter().filter_map(|control| line[&control.confidence_column].as_f64()).reduce(f64::min);
    json!({"data": data, "predictions": [{"model_version": "quorum", "score": score, "result": results}]})
}

/// Where the image of a row is.
enum ImageLocation<'a> {
    /// A file of its own, with links resolved.
    File(PathBuf),
    /// Inside a data file.
    Embedded(&'a ImageBytes),
}

/// The image of each row, by the row's number.
fn locate_images(data: &Dataset) -> anyhow::Result<HashMap<u64, ImageLocation<'_>>> {
    let mut locations = HashMap::new();
    for record in data.input_rows().records() {
        let Some(image) = record.images.first() else { continue };
        let location = match image.file() {
            Some(file) => ImageLocation::File(file.canonicalize()?),
            None => ImageLocation::Embedded(image),
        };
        locations.insert(record.row, location);
    }
    Ok(locations)
}

/// The innermost folder that has all of the images that are files.
fn find_common_folder<'a>(images: impl Iterator<Item = &'a ImageLocation<'a>>) -> Option<PathBuf> {
    let mut common: Option<PathBuf> = None;
    for image in images {
        let ImageLocation::File(file) = image else { continue };
        let mut folder = file.clone();
        folder.pop();
        let common = common.get_or_insert_with(|| folder.clone());
        while !folder.starts_with(&*common) {
            common.pop();
        }
    }
    common
}

/// An image that is stored inside a data file travels in its URL.
fn make_url(image: &ImageLocation, root: &Path) -> anyhow::Result<String> {
    match image {
        ImageLocation::File(file) => {
            let relative = file.strip_prefix(root)?.as_os_str().as_encoded_bytes();
            Ok(format!("/data/local-files/?d={}", percent_encode(relative, ESCAPED_IN_PATH)))
        }
        ImageLocation::Embedded(image) => {
            if let Err(error) = image.ensure_rendered() {
                notify(&format!("warning: a task has no image: {error}"));
                return Ok(String::new());
            }
            let bytes = image.load()?;
            let media_type = image::guess_format(&bytes)?.to_mime_type();
            Ok(format!("data:{media_type};base64,{}", BASE64_STANDARD.encode(bytes)))
        }
    }
}
