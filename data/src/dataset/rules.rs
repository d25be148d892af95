//! Every difference between the versions of `data.rules` in how files are read. All of these are off in version 1, and
//! the last two in version 2. A file that earlier versions refuse as a whole needs no entry, because no run can have
//! begun with it.

#[derive(Debug, Clone, Copy)]
pub(super) struct Rules {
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
}

impl Rules {
    pub fn of(version: u32) -> Self {
        let on = version >= 2;
        Self {
            layouts: on,
            dialects: on,
            columns: on,
            prompts: on,
            labels: on,
            folders: version >= 3,
            rows: version >= 3,
        }
    }
}
