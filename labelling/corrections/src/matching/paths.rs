//! Compares the paths in a file with those of the data's images, however a tool wrote them. Pure.

use percent_encoding::percent_decode_str;
use quorum_data::pages::split_range_name;
use std::cell::OnceCell;
use std::collections::HashMap;
use unicode_normalization::UnicodeNormalization;

const IMAGE_EXTENSIONS: [&str; 13] =
    ["png", "jpg", "jpeg", "jpe", "jfif", "webp", "gif", "bmp", "tif", "tiff", "heic", "heif", "pdf"];
/// Folders above the data's own that are compared.
const OUTER_FOLDERS: usize = 4;
/// Bounds the work on a cell that is no path, such as an image in base64.
const MAX_FOLDERS: usize = 32;

pub(super) fn has_image_extension(name: &str) -> bool {
    let name = split_range_name(name).map_or(name, |(document, _)| document);
    name.rsplit_once('.').is_some_and(|(_, extension)| IMAGE_EXTENSIONS.contains(&extension.to_lowercase().as_str()))
}

/// A path's folder, with its last separator, and its file name.
pub(super) fn split_folder(path: &str) -> (&str, &str) {
    path.split_at(path.rfind(['/', '\\']).map_or(0, |at| at + 1))
}

/// The folders and the file name. Several images of one folder count as one file.
fn split_path(path: &str) -> Vec<String> {
    let (folder, _) = split_folder(path.split("; ").next().unwrap_or_default());
    let path = path.replace(&format!("; {folder}"), "; ");
    let mut parts = Vec::new();
    for part in path.split(['/', '\\']) {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            _ => parts.push(part.nfc().collect()),
        }
    }
    parts
}

/// The ways in which a tool may have written a name, the most faithful first.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Spelling {
    Exact,
    /// Percent-encoded, or in another case.
    Loose,
    WithoutEnding,
    /// Renamed by Label Studio or Roboflow, which also drop the folders.
    Uploaded,
}

impl Spelling {
    const ALL: [Self; 4] = [Self::Exact, Self::Loose, Self::WithoutEnding, Self::Uploaded];

    fn spell_ours(self, path: &str) -> Vec<String> {
        match self {
            Self::Exact => split_path(path),
            Self::Loose => split_path(&path.to_lowercase()),
            Self::WithoutEnding if split_range_name(path).is_some() => Self::Loose.spell_ours(path),
            Self::WithoutEnding => {
                let stem = path.rsplit_once('.').filter(|_| has_image_extension(path)).map_or(path, |(stem, _)| stem);
                Self::Loose.spell_ours(stem)
            }
            Self::Uploaded => split_path(path).iter().map(|part| sanitise(part)).collect(),
        }
    }

    fn spell_theirs(self, path: &str) -> Option<Vec<String>> {
        match self {
            Self::Exact => Some(split_path(path.split_once("?d=").map_or(path, |(_, local)| local))),
            Self::Loose | Self::WithoutEnding => Some(split_path(&decode_url(path).to_lowercase())),
            Self::Uploaded => Some(vec![sanitise(&name_before_upload(&decode_url(path))?)]),
        }
    }
}

fn decode_url(url: &str) -> String {
    let path = match url.split_once('?') {
        Some((path, query)) => query.strip_prefix("d=").unwrap_or(path),
        None => url,
    };
    percent_decode_str(path).decode_utf8_lossy().into_owned()
}

/// The words of a name, since uploads replace or drop what stands between them.
fn sanitise(name: &str) -> String {
    let kept = String::from_iter(name.nfc().filter(|c| c.is_alphanumeric() || " _-.".contains(*c)));
    Vec::from_iter(kept.split([' ', '_', '-', '.']).filter(|word| !word.is_empty())).join("_")
}

/// The `a.jpg` of Label Studio's `3fa9c1d2-a.jpg` or of Roboflow's `a_jpg.rf.HASH.jpg`.
fn name_before_upload(path: &str) -> Option<String> {
    let (folder, name) = split_folder(path);
    if let Some((original, _)) = name.split_once(".rf.") {
        return Some(original.to_owned());
    }
    let (prefix, original) = name.split_once('-')?;
    let is_hex = prefix.len() == 8 && prefix.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_date_or_count =
        matches!(prefix.parse(), Ok(0..=9999_u32 | 19_700_101..=20_991_231)) && !folder.contains("upload");
    (is_hex && !is_date_or_count).then(|| original.to_owned())
}

/// The rows that a path may name.
pub(super) struct PathFit<'a> {
    pub rows: &'a [usize],
    /// Whether it has all of the path within the data, and no folder that differs.
    pub is_whole: bool,
    pub is_respelled: bool,
    /// How many of the folders that hold the data it names too.
    pub outer_folders: usize,
    /// Whether it has another folder in place of the data's own.
    pub has_other_root: bool,
    /// Whether the first folders that differ do so only in their numbers, as `week1` and `week2` do.
    pub is_of_sibling: bool,
}

/// Rows by the ends of their paths.
#[derive(Default)]
struct Suffixes {
    /// By the path within the data, after none, one or more of the outer folders.
    whole: [HashMap<String, Vec<usize>>; OUTER_FOLDERS + 1],
    /// By less than the path within the data.
    short: HashMap<String, Vec<usize>>,
}

pub(super) struct Paths {
    /// The data's folder.
    root: String,
    /// Each row's path within it.
    names: Vec<Option<String>>,
    by_spelling: [OnceCell<Suffixes>; Spelling::ALL.len()],
}

impl Paths {
    pub fn new(root: String, names: Vec<Option<String>>) -> Self {
        Self { root, names, by_spelling: Default::default() }
    }

    pub fn name(&self, row: usize) -> Option<&str> {
        self.names[row].as_deref()
    }

    pub fn absolute(&self, row: usize) -> String {
        let name = self.name(row).unwrap_or_default();
        if name.starts_with('/') { name.to_owned() } else { format!("{}/{name}", self.root) }
    }

    fn suffixes(&self, spelling: Spelling) -> &Suffixes {
        self.by_spelling[spelling as usize].get_or_init(|| {
            let mut suffixes = Suffixes::default();
            for (row, name) in self.names.iter().enumerate() {
                let Some(name) = name else { continue };
                let parts = spelling.spell_ours(&self.absolute(row));
                let within = split_path(name).len();
                for length in 1..=parts.len().min(within + OUTER_FOLDERS) {
                    let map = match length.checked_sub(within) {
                        Some(outer) => &mut suffixes.whole[outer],
                        None => &mut suffixes.short,
                    };
                    map.entry(parts[parts.len() - length..].join("/")).or_default().push(row);
                }
            }
            suffixes
        })
    }

    pub fn find(&self, path: &str) -> Option<PathFit<'_>> {
        Spelling::ALL.into_iter().find_map(|spelling| self.find_as(spelling, &spelling.spell_theirs(path)?))
    }

    /// Looks for the longest end of the path that the data has.
    fn find_as(&self, spelling: Spelling, parts: &[String]) -> Option<PathFit<'_>> {
        let suffixes = self.suffixes(spelling);
        let fit = |rows| PathFit {
            rows,
            is_whole: false,
            is_respelled: spelling != Spelling::Exact,
            outer_folders: 0,
            has_other_root: false,
            is_of_sibling: false,
        };
        for start in parts.len().saturating_sub(MAX_FOLDERS)..parts.len() {
            let suffix = parts[start..].join("/");
            let whole = suffixes.whole.iter().enumerate().find_map(|(outer, map)| Some((outer, map.get(&suffix)?)));
            let short = suffixes.short.get(&suffix).filter(|_| start == 0);
            match (whole, short) {
                // An upload may have come from any folder.
                (Some(_), Some(_)) if spelling == Spelling::Uploaded => return None,
                (Some((outer_folders, rows)), _) => {
                    let ours = spelling.spell_ours(&self.absolute(rows[0]));
                    let differing = ours.iter().rev().zip(parts.iter().rev()).find(|(ours, theirs)| ours != theirs);
                    return Some(PathFit {
                        is_whole: differing.is_none() && spelling != Spelling::Uploaded,
                        outer_folders,
                        has_other_root: start > 0 && outer_folders == 0,
                        is_of_sibling: differing.is_some_and(|(ours, theirs)| differ_in_numbers(ours, theirs)),
                        ..fit(rows)
                    });
                }
                (None, Some(rows)) => return Some(fit(rows)),
                (None, None) => {}
            }
        }
        None
    }
}

fn differ_in_numbers(ours: &str, theirs: &str) -> bool {
    let words = |name: &str| name.replace(char::is_numeric, "");
    words(ours) == words(theirs) && [ours, theirs].iter().all(|name| name.contains(char::is_numeric))
}
