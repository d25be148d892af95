//! Images of records: loading and checking each once.
//! With `data.image_root` or in a data set from the hub, a name leaves its directory only through a link inside it.
//!
//! An image cell holds a path, bytes, base64, a `{bytes, path}` object or a list of these, or the `index` of the row
//! that has the image. `<img>PATH</img>` in a question works too. A JPEG, PNG or WebP extension may be left out. URLs
//! are not fetched. Paths are relative to the data file or `data.image_root`, and can leave that directory only through
//! a link in it. If the files are not there, the one folder up to two levels below that has them is used. A row with
//! neither an image nor `<image>` is a text question.
//!
//! Images stay on disk until a worker needs them, except embedded ones of up to 1 KB. If one has changed by then, the
//! run stops and names the file; restore it and resume.

use super::documents::Document;
use super::kinds::is_document;
use super::name::quoted;
use super::picture::{ImageCell, is_image};
use super::stored::{MAX_INLINE_BYTES, Reread, StoredImage, read_file};
use super::{ImageCheck, OpenOptions};
use crate::decode::{DecodeError, check, dimensions};
use crate::fault::Fault;
use crate::pages::{DocumentFormat, PageSelection, split_page_name, split_range_name};
use crate::record::ImageBytes;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::panic::AssertUnwindSafe;
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

/// Tried in this order where a name leaves its extension out.
const EXTENSIONS: [&str; 7] = ["jpg", "jpeg", "png", "webp", "JPG", "JPEG", "PNG"];

/// The file and the row from which an image can be read again.
type Origin = (Arc<Path>, Option<Reread>);

pub(super) enum LoadedFile<'a> {
    Image(ImageBytes),
    Document(Document<'a>),
}

impl LoadedFile<'_> {
    pub fn into_images(self) -> Result<Vec<ImageBytes>, Fault> {
        match self {
            Self::Image(image) => Ok(vec![image]),
            Self::Document(document) => document.join_pages(),
        }
    }
}

/// Loads the images that one file names or holds.
pub(super) struct Loader<'a> {
    file: Arc<Path>,
    /// Directory of that file.
    base: &'a Path,
    /// Directory of the data set: paths are tried from here next.
    root: &'a Path,
    pub options: &'a OpenOptions,
    /// Many rows may name one image.
    known: Mutex<HashMap<String, Vec<ImageBytes>>>,
    /// A folder below `base` in which paths are tried last.
    pub folder: Option<PathBuf>,
    /// The real paths of the files that were opened.
    opened: Mutex<HashSet<PathBuf>>,
    /// Those of them that lie outside `root`.
    outside: Mutex<BTreeSet<PathBuf>>,
}

impl<'a> Loader<'a> {
    pub fn new(file: &'a Path, root: &'a Path, options: &'a OpenOptions) -> Self {
        let base = file.parent().unwrap_or(Path::new(""));
        Self {
            file: file.into(),
            base,
            root,
            options,
            known: Mutex::default(),
            folder: None,
            opened: Mutex::default(),
            outside: Mutex::default(),
        }
    }

    pub fn take_opened(&mut self) -> HashSet<PathBuf> {
        std::mem::take(self.opened.get_mut().unwrap_or_else(PoisonError::into_inner))
    }

    /// One of the opened files that lie outside the data's folder.
    pub fn take_outside(&mut self) -> Option<PathBuf> {
        self.outside.get_mut().unwrap_or_else(PoisonError::into_inner).pop_first()
    }

    /// The file of this name, if it exists and may be read.
    pub fn locate(&self, name: &str) -> Option<PathBuf> {
        resolve(name, self).ok().map(|file| file.path).filter(|path| path.is_file())
    }

    /// Loads image number `index` of a row.
    pub fn load(&self, cell: ImageCell, index: usize, row: Option<&Reread>) -> Result<Vec<ImageBytes>, Fault> {
        match cell {
            ImageCell::Loaded(image) => Ok(vec![image]),
            ImageCell::Bytes(bytes, name) => {
                let origin =
                    row.filter(|_| bytes.len() > MAX_INLINE_BYTES).map(|row| (self.file.clone(), Some(row.clone())));
                let shown = name.clone().unwrap_or_else(|| format!("image {index}"));
                self.load_bytes(bytes, name, origin, &shown)?.into_images()
            }
            ImageCell::Path(name) => {
                let known = || self.known.lock().unwrap_or_else(PoisonError::into_inner);
                if let Some(image) = known().get(&name) {
                    return Ok(image.clone());
                }
                self.load_named(&name).inspect(|image| drop(known().insert(name, image.clone())))
            }
        }
    }

    /// Loads a file that a table names, or some pages of it.
    fn load_named(&self, name: &str) -> Result<Vec<ImageBytes>, Fault> {
        if let Some((file, page)) = split_page_name(name) {
            let document = self.open_pages(file, PageSelection::only(page))?;
            return document.split_pages().map(|(_, image)| image).collect();
        }
        if let Some((file, selection)) = split_range_name(name) {
            return self.open_pages(file, selection)?.join_range(name);
        }
        self.load_file(name, name)?.into_images()
    }

    fn open_pages(&self, name: &str, selection: PageSelection) -> Result<Document<'a>, Fault> {
        let (bytes, path) = self.read(name, name)?;
        let file = keep_document(&bytes, Some(name.to_owned()), Some((path, None)));
        Document::open(file, &bytes, Some(selection), self.options)
    }

    /// Loads the file at `path` as the image or document `name`.
    pub fn load_file(&self, path: &str, name: &str) -> Result<LoadedFile<'a>, Fault> {
        let (bytes, path) = self.read(path, name)?;
        self.load_bytes(bytes, Some(name.to_owned()), Some((path, None)), name)
    }

    /// A file's content and its real path.
    fn read(&self, path: &str, name: &str) -> Result<(Vec<u8>, Arc<Path>), Fault> {
        let fault = |kind, reason: String| Fault::new(kind, format!("image {}: {reason}", quoted(name)));
        let FoundFile { path, is_outside } = resolve(path, self)?;
        self.outside.lock().unwrap_or_else(PoisonError::into_inner).extend(is_outside.then(|| path.clone()));
        let max = self.options.limits.max_bytes;
        self.opened.lock().unwrap_or_else(PoisonError::into_inner).insert(path.clone());
        let bytes = read_file(&path, max).map_err(|e| fault(Fault::IMAGE_PATH, e.to_string()))?;
        if bytes.len() as u64 > max {
            return Err(fault(Fault::IMAGE_TOO_LARGE, format!("more than data.max_image_bytes = {max} bytes")));
        }
        Ok((bytes, path.into()))
    }

    fn load_bytes(
        &self,
        bytes: Vec<u8>,
        name: Option<String>,
        origin: Option<Origin>,
        shown: &str,
    ) -> Result<LoadedFile<'a>, Fault> {
        let is_misnamed = is_document(Path::new(shown)) && !is_image(&bytes);
        if DocumentFormat::detect(&bytes).is_some() || is_misnamed {
            let file = keep_document(&bytes, name, origin);
            return Document::open(file, &bytes, None, self.options).map(LoadedFile::Document);
        }
        self.check(bytes, name, origin).map(LoadedFile::Image).map_err(|error| undecodable(shown, &error))
    }

    fn check(&self, bytes: Vec<u8>, name: Option<String>, origin: Option<Origin>) -> Result<ImageBytes, DecodeError> {
        let limits = &self.options.limits;
        let dimensions = match &self.options.check {
            ImageCheck::Header => dimensions(&bytes, limits)?,
            ImageCheck::Unless(decoded) if decoded.contains(&blake3::hash(&bytes)) => {
                dimensions(&bytes, limits).or_else(|_| check(&bytes, limits))?
            }
            ImageCheck::Full | ImageCheck::Unless(_) => check(&bytes, limits)?,
        };
        // The header alone may be unreadable where the whole decodes. Such an image has no entry to answer for it.
        let origin =
            origin.filter(|_| self.options.lazy && crate::decode::dimensions(&bytes, limits) == Ok(dimensions));
        let Some(origin) = origin else { return Ok(ImageBytes::new(bytes, name)) };
        Ok(leave_on_disk(&bytes, name, origin, dimensions))
    }
}

/// A document's own file, which has no dimensions.
fn keep_document(bytes: &[u8], name: Option<String>, origin: Option<Origin>) -> ImageBytes {
    match origin {
        Some(origin) => leave_on_disk(bytes, name, origin, (0, 0)),
        None => ImageBytes::new(bytes, name),
    }
}

fn leave_on_disk(bytes: &[u8], name: Option<String>, (file, row): Origin, dimensions: (u32, u32)) -> ImageBytes {
    let hash = blake3::hash(bytes);
    let size = bytes.len() as u64;
    let row = AssertUnwindSafe(row);
    let stored = StoredImage { hash, size, dimensions, file, row, page: None, finder: AssertUnwindSafe(None) };
    ImageBytes { bytes: Arc::default(), path: name, stored: Some(Arc::new(stored)) }
}

fn undecodable(name: &str, error: &DecodeError) -> Fault {
    let kind = if matches!(error, DecodeError::Unreadable(_)) { Fault::IMAGE_DECODE } else { Fault::IMAGE_TOO_LARGE };
    Fault::new(kind, format!("{}: {error}", quoted(name)))
}

struct FoundFile {
    /// Without any links.
    path: PathBuf,
    is_outside: bool,
}

/// The file that `name` means: relative to `data.image_root`, else to the file that names it, else to the data set.
fn resolve(name: &str, loader: &Loader) -> Result<FoundFile, Fault> {
    let options = loader.options;
    let fault = |reason: String| Fault::new(Fault::IMAGE_PATH, format!("image {}: {reason}", quoted(name)));
    let root = options.image_root.as_deref().unwrap_or(loader.root);
    let mut starts = if options.image_root.is_some() { vec![root] } else { vec![loader.base, root] };
    starts.extend(loader.folder.as_deref());
    // Files from Windows have their own separator.
    let slashed = name.replace('\\', "/");
    let find = |name: &str| starts.iter().map(|start| start.join(name)).find(|path| path.exists());
    let mut completed = EXTENSIONS.iter().map(|end| format!("{slashed}.{end}"));
    let path = find(name).or_else(|| find(&slashed)).or_else(|| completed.find_map(|name| find(&name)));
    let Some(path) = path else {
        let tried = starts.first().map(|s| quoted(&s.join(name).display().to_string())).unwrap_or_default();
        if name.contains("#page") {
            return Err(fault("write its pages as in #page=2, #page=1-3 or #page=2-last".to_owned()));
        }
        return Err(fault(format!("{tried} does not exist; paths start at the data file, or at data.image_root")));
    };
    let real = path.canonicalize().map_err(|e| fault(e.to_string()))?;
    if is_written_inside(&path, root) {
        return Ok(FoundFile { path: real, is_outside: false });
    }
    let home = as_directory(root).canonicalize().map_err(|e| fault(format!("{}: {e}", root.display())))?;
    // A data file that was found through a link to a directory has its images there.
    let linked = options.image_root.is_none() && loader.base.starts_with(root);
    let base = as_directory(loader.base).canonicalize().ok().filter(|_| linked);
    let is_inside = real.starts_with(&home) || base.is_some_and(|b| real.starts_with(b)) || is_hub_blob(&real, &home);
    // A stranger's data must not reach into this machine's files.
    let may_leave = options.image_root.is_none() && find_hub_repository(&home).is_none();
    if is_inside || may_leave {
        return Ok(FoundFile { path: real, is_outside: !is_inside });
    }
    Err(fault(format!("leads out of {}; set data.image_root to a directory that holds all images", home.display())))
}

/// Whether `path` is below `root` as it is written, so that only a link in the user's own folder can lead elsewhere.
fn is_written_inside(path: &Path, root: &Path) -> bool {
    let (Ok(path), Ok(root)) = (std::path::absolute(path), std::path::absolute(as_directory(root))) else {
        return false;
    };
    path.strip_prefix(root).is_ok_and(|inside| inside.components().all(|part| part != Component::ParentDir))
}

/// `""`, the parent of a bare file name, is the working directory.
fn as_directory(path: &Path) -> &Path {
    if path.as_os_str().is_empty() { Path::new(".") } else { path }
}

/// In the hub's cache, files of `datasets--x/snapshots/<revision>` are links into `datasets--x/blobs`, or into the
/// `blobs` that repositories share.
fn is_hub_blob(real: &Path, home: &Path) -> bool {
    let repository = home.ancestors().find(|a| a.file_name().is_some_and(|n| n == "snapshots")).and_then(Path::parent);
    let cache = find_hub_repository(home).and_then(Path::parent);
    repository.into_iter().chain(cache).any(|dir| real.starts_with(dir.join("blobs")))
}

fn find_hub_repository(home: &Path) -> Option<&Path> {
    home.ancestors().find(|dir| dir.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"datasets--")))
}
