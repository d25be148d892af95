//! What the user is told about the documents of a data set.

use super::documents::Deferred;
use super::name::quoted;
use super::stored::DocumentPage;
use super::{Dataset, OpenOptions};
use crate::record::{ImageBytes, Record};
use quorum_core::text::count;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

/// A warning names at most this many documents, and this many fields of each.
const MAX_NAMED: usize = 10;

impl Dataset {
    /// The name and a digest of each installed font that its pages were rendered with. `None` if it has no pages.
    pub fn list_installed_fonts(&self) -> Option<String> {
        let mut pages = list_pages(self.records()).peekable();
        pages.peek()?;
        let fonts = BTreeSet::from_iter(pages.flat_map(|page| &page.fonts).map(String::as_str));
        Some(Vec::from_iter(fonts).join(", "))
    }
}

/// A line that counts the documents and their pages, and any warnings about them.
pub(super) fn describe_documents(records: &[Record], options: &OpenOptions) -> Vec<String> {
    let lines = [count_pages(records, options), describe_unopened(records), warn_of_unclear_fields(records)];
    lines.into_iter().flatten().collect()
}

fn list_pages(records: &[Record]) -> impl Iterator<Item = &DocumentPage> {
    records.iter().flat_map(|record| &record.images).filter_map(ImageBytes::page)
}

fn name_document(page: &DocumentPage) -> String {
    quoted(page.document.path.as_deref().unwrap_or("a document"))
}

/// A line on the documents of these records and their pages, if there are any.
fn count_pages(records: &[Record], options: &OpenOptions) -> Option<String> {
    let mut page_counts = HashMap::new();
    let mut read = HashSet::new();
    for image in records.iter().flat_map(|record| &record.images) {
        if let Some(DocumentPage { document, page_count: Some(page_count), .. }) = image.page() {
            page_counts.insert((&document.path, document.hash()), u64::from(*page_count));
            read.insert((&document.path, image.hash()));
        }
    }
    let all: u64 = page_counts.values().sum();
    let found = format!("{} with {}", count(page_counts.len() as u64, "document"), count(all, "page"));
    let selection = if options.pages.is_empty() { String::new() } else { format!(" (--pages {})", options.pages) };
    match all.saturating_sub(read.len() as u64) {
        0 => (all > 0).then_some(found),
        unread => Some(format!("{found}; {} left out{selection}", count(unread, "page"))),
    }
}

fn describe_unopened(records: &[Record]) -> Option<String> {
    let mut reasons = BTreeMap::new();
    for page in list_pages(records) {
        if let Some(Deferred::Refuse(reason)) = &page.deferred {
            reasons.insert(name_document(page), reason);
        }
    }
    let (name, reason) = reasons.first_key_value()?;
    let documents = count(reasons.len() as u64, "document");
    let names = join_first(reasons.keys().cloned().collect(), ", ");
    Some(format!("warning: only files can vote on {documents} that cannot be rendered ({names}); {name}: {reason}"))
}

fn warn_of_unclear_fields(records: &[Record]) -> Option<String> {
    let mut by_document = BTreeMap::<String, BTreeSet<String>>::new();
    for page in list_pages(records) {
        for field in &page.unclear_fields {
            by_document.entry(name_document(page)).or_default().insert(format!("`{}`", quoted(field)));
        }
    }
    if by_document.is_empty() {
        return None;
    }
    let name_fields = |(document, fields): (String, BTreeSet<String>)| {
        format!("{} in {document}", join_first(Vec::from_iter(fields), ", "))
    };
    Some(format!(
        "warning: these form fields may be rendered with another text than their value: {}. Check them, or renew them \
         with `qpdf --generate-appearances OLD.pdf NEW.pdf`",
        join_first(by_document.into_iter().map(name_fields).collect(), "; ")
    ))
}

fn join_first(mut names: Vec<String>, separator: &str) -> String {
    if names.len() > MAX_NAMED {
        let others = names.split_off(MAX_NAMED).len();
        names.push(format!("and {others} more"));
    }
    names.join(separator)
}
