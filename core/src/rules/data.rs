//! The versions of `data.rules`: how files, choices and responses are read.

pub(crate) const NEWEST: u32 = 8;

/// What a version of `data.rules` understands. A file that earlier versions refuse as a whole needs no entry, because
/// no run can have begun with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DataRules {
    /// Directories: splits go by their exact names or by the card, every format counts, and so does the hub's shared
    /// store of blobs.
    pub layouts: bool,
    /// Text files: other encodings, titles, empty rows, stray quote marks, and rows as long as their images need.
    pub dialects: bool,
    /// Columns: names in any case, keys that first appear late in a file, and roles inferred from names and content.
    pub columns: bool,
    /// Prompts: Python literals, system messages, rendered templates, options, video, and rows without an image.
    pub prompts: bool,
    /// Labels: class names, lists, tags, decimal commas and option letters.
    pub labels: bool,
    /// Folders and archives: classes named like splits, thumbnails, links, COCO files, dotted names, and images in a
    /// folder beside their table.
    pub folders: bool,
    /// Rows: a broken image column is not replaced, a fixed question needs an image, blank lines and stray spaces do
    /// not count, and options go on past Z.
    pub rows: bool,
    /// Choices are put to the model in natural words, and checked against its own responses.
    pub(crate) speaks_choices: bool,
    /// A model is refused if a sub-folder holds an adapter that would not be applied.
    pub refuses_inner_adapters: bool,
    /// Fields: a value, a reply and a schema are read whole or not at all, a typed cell stays typed, and a column's
    /// format needs several cells to show it.
    pub whole_values: bool,
    /// Documents: PDF, TIFF and HEIC files are read, and an endpoint gets images at a size that suits them.
    pub documents: bool,
    /// Responses: a model's own markup is sampled and kept, and a control token that a label spells stays text.
    pub own_markup: bool,
    /// Null wins a group's vote on a field only with more than half of the answers.
    pub null_needs_majority: bool,
    /// In a group's vote on a field, the commonest spelling stands for the answers that agree.
    pub counts_spellings: bool,
    /// The response limit that a schema implies rises if the labels need more.
    pub fits_limit_to_labels: bool,
    /// An infinity in a table of fields is a value that cannot be read, and no blank.
    pub reports_infinities: bool,
    /// The words and marks around a value count wherever they stand, and printed text is not taken for a remark.
    pub checks_surroundings: bool,
    /// No part of a reply or a schema that bears on a field is passed over, and an empty list is as blank as null.
    pub checks_all_parts: bool,
    /// Items are matched by the cells that tell them apart, and their cells are read and spelled as fields are.
    pub treats_items_as_fields: bool,
    /// A template or a system prompt may be a file or Jinja, and an assistant's unfinished turn is continued.
    pub foreign_prompts: bool,
    /// Training labels are read as test labels are, and a repeated id is never matched by guess.
    pub reads_labels_as_data: bool,
    /// Steps report their accuracy where there are labels, and evaluations keep responses and tell test sets apart.
    pub audits: bool,
    /// Installed fonts stand in for missing ones, a grey TIFF may have alpha, and a name may give a range of pages.
    pub renders_more: bool,
    /// A voter's file may have stored replies, a row for each item, typed values, or any column that names the files.
    pub reads_tool_output: bool,
    /// A field with `format: time` is a time of day, and no text.
    pub reads_times: bool,
}

impl DataRules {
    /// The behaviours of this value of `data.rules`.
    pub fn new(version: u32) -> Self {
        Self {
            layouts: version >= 2,
            dialects: version >= 2,
            columns: version >= 2,
            prompts: version >= 2,
            labels: version >= 2,
            folders: version >= 3,
            rows: version >= 3,
            speaks_choices: version >= 3,
            refuses_inner_adapters: version >= 3,
            whole_values: version >= 4,
            documents: version >= 5,
            own_markup: version >= 6,
            null_needs_majority: version >= 6,
            counts_spellings: version >= 6,
            fits_limit_to_labels: version >= 6,
            reports_infinities: version >= 6,
            checks_surroundings: version >= 7,
            checks_all_parts: version >= 7,
            treats_items_as_fields: version >= 7,
            foreign_prompts: version >= 8,
            reads_labels_as_data: version >= 8,
            audits: version >= 8,
            renders_more: version >= 8,
            reads_tool_output: version >= 8,
            reads_times: version >= 8,
        }
    }

    /// How a list of choices is read as text, whatever the run's version.
    pub fn for_choice_lists() -> Self {
        Self::new(2)
    }
}

pub(crate) fn is_known(version: u32) -> bool {
    (1..=NEWEST).contains(&version)
}

/// Later versions have the digest of version 2, so that stored tables and comparisons stay valid under them.
pub(crate) fn version_in_digest(version: u32) -> u32 {
    version.min(2)
}

pub(crate) fn version_to_resume(requested: u32, stored: u32) -> u32 {
    if has_newest_digest(requested) { stored } else { requested }
}

/// The newest version with the same tokens, unless that would change the configuration's digest.
pub(crate) fn upgrade(version: u32) -> u32 {
    let stored = DataRules::new(version);
    let has_same_tokens = |&newer: &u32| {
        let newer = DataRules::new(newer);
        newer.own_markup == stored.own_markup && newer.foreign_prompts == stored.foreign_prompts
    };
    (version..=NEWEST).rfind(has_same_tokens).filter(|_| has_newest_digest(version)).unwrap_or(version)
}

fn has_newest_digest(version: u32) -> bool {
    version_in_digest(version) == version_in_digest(NEWEST)
}
