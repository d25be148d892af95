//! What the child is asked to do, and its limits.

use crate::cache::DocumentCache;
use quorum_core::text::count;
use quorum_data::pages::{PageRequest, PageSelection};
use serde::{Deserialize, Serialize};
use std::io;

/// The child's first argument. The second is the job as JSON, and its standard input is the document.
pub(crate) const ARGUMENT: &str = "--render-pages";
/// For opening a document, and for each page. CPU time does not depend on how busy the machine is.
pub(crate) const CPU_SECONDS: u64 = 20;
pub(crate) const MEMORY_GIB: u64 = 2;

#[derive(Serialize, Deserialize)]
pub(crate) struct Job {
    pub cache: DocumentCache,
    pub selection: PageSelection,
    pub max_pages: u32,
    pub max_pixels: u64,
    pub task: Task,
}

/// What is done with the selected pages, after the document has been opened and its pages counted.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Task {
    Nothing,
    Render,
    ListWords,
}

impl Job {
    pub fn new(request: &PageRequest, task: Task) -> io::Result<Self> {
        Ok(Self {
            cache: DocumentCache::locate(request)?,
            selection: request.selection.clone(),
            max_pages: request.max_pages,
            max_pixels: request.max_pixels,
            task,
        })
    }

    /// The numbers of the pages to render, unless there are none or too many.
    pub fn select_pages(&self, page_count: u32) -> Result<Vec<u32>, String> {
        let pages = self.selection.list(page_count);
        if pages.is_empty() {
            return Err(format!("it has {}, and none of those that are asked for", count(page_count.into(), "page")));
        }
        if pages.len() > self.max_pages as usize {
            return Err(format!(
                "it has {} to read, more than data.max_pages = {}; raise that, or choose some with --pages",
                count(pages.len() as u64, "page"),
                self.max_pages
            ));
        }
        Ok(pages)
    }
}
