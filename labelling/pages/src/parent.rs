//! Takes a document's pages from the cache, and starts a child to render those that are not there.

use crate::cache::OPENING;
use crate::heic;
use crate::job::{ARGUMENT, CPU_SECONDS, Job, MEMORY_GIB, Task};
use crate::words::Word;
use quorum_cluster::os::Signal;
use quorum_cluster::os::dies_with_us;
use quorum_cluster::process::Child;
use quorum_data::ImageBytes;
use quorum_data::pages::{
    DocumentFormat, Inspection, PageFile, PageRequest, PageSelection, RenderedDocument, RenderedPage,
};
use std::io::{self, Seek, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

/// For a child that finishes no page and yet stays within its CPU time.
const STALL: Duration = Duration::from_secs(600);
/// The exit status of a Rust program that panics.
const PANICKED: i32 = 101;

enum Lookup {
    Found(RenderedDocument),
    /// The first page that has not been tried, or [`OPENING`].
    Lacks(u32),
}

/// This refusal is not stored, because another build may share the cache.
fn lacks_decoder(request: &PageRequest) -> bool {
    DocumentFormat::detect(request.bytes) == Some(DocumentFormat::Heic) && !cfg!(feature = "heic")
}

pub(crate) fn render(request: &PageRequest) -> Result<RenderedDocument, String> {
    if lacks_decoder(request) {
        return Err(heic::NOT_BUILT.to_owned());
    }
    let job = Job::new(request, Task::Render).map_err(explain_io)?;
    if let Lookup::Found(document) = look_up(&job, |page| job.cache.read_page(page))? {
        return Ok(document);
    }
    let status = run_child(&job, request.bytes).map_err(explain_io)?;
    let read_page = |page| job.cache.read_page(page).or_else(|| job.cache.read_lack_of_font(page).map(Err));
    match look_up(&job, read_page)? {
        Lookup::Found(document) => Ok(document),
        Lookup::Lacks(page) => Err(record_failure(&job, page, status)),
    }
}

/// Counts a document's pages without rendering any.
pub(crate) fn inspect(request: &PageRequest) -> Result<Inspection, String> {
    if lacks_decoder(request) {
        return Ok(Inspection::Refused { reason: heic::NOT_BUILT.to_owned(), page_count: None });
    }
    let job = Job::new(request, Task::Nothing).map_err(explain_io)?;
    let is_untried = || job.cache.read_count().is_none() && job.cache.read_fatal(OPENING).is_none();
    if is_untried() {
        let status = run_child(&job, request.bytes).map_err(explain_io)?;
        let failure = is_untried().then(|| record_failure(&job, OPENING, status));
        // A failure that was not recorded is not the document's fault.
        if let Some(failure) = failure.filter(|_| is_untried()) {
            return Err(failure);
        }
    }

    let Some(page_count) = job.cache.read_count() else {
        let reason = job.cache.read_fatal(OPENING).unwrap_or_default();
        return Ok(Inspection::Refused { reason, page_count: None });
    };
    match job.select_pages(page_count) {
        Ok(selected) => {
            Ok(Inspection::Opened { page_count, selected, unclear_fields: job.cache.read_unclear_fields() })
        }
        Err(reason) if job.selection.list(page_count).is_empty() => Err(reason),
        Err(reason) => Ok(Inspection::Refused { reason, page_count: Some(page_count) }),
    }
}

/// The words of a PDF's page. They are only a help, so there are none if anything fails.
pub fn read_words(image: &ImageBytes, max_pixels: u64) -> Vec<Word> {
    let Some((document, page)) = image.locate_page() else { return Vec::new() };
    let Ok(job) = make_reading_job(document, page, max_pixels, Task::ListWords) else { return Vec::new() };
    if let Some(words) = job.cache.read_words(page) {
        return words;
    }
    let Ok(bytes) = document.load() else { return Vec::new() };
    if run_child(&job, &bytes).is_ok_and(|status| !status.success()) {
        // A page that takes too long is not tried again.
        _ = job.cache.write_words(page, &[]);
    }
    job.cache.read_words(page).unwrap_or_default()
}

/// A digest of what the pages of this page's PDF show, which its title and its encryption do not change.
pub fn read_look(image: &ImageBytes, max_pixels: u64) -> Option<String> {
    let (document, page) = image.locate_page()?;
    let job = make_reading_job(document, page, max_pixels, Task::Nothing).ok()?;
    if job.cache.read_look().is_none() && !run_child(&job, &document.load().ok()?).ok()?.success() {
        // A document that takes too long is not tried again.
        _ = job.cache.write_look("");
    }
    job.cache.read_look().filter(|look| !look.is_empty())
}

fn make_reading_job(document: &ImageBytes, page: u32, max_pixels: u64, task: Task) -> io::Result<Job> {
    let request = PageRequest {
        bytes: &[],
        hash: &document.hash(),
        selection: &PageSelection::only(page),
        max_pages: 1,
        max_pixels,
    };
    Job::new(&request, task)
}

fn explain_io(error: io::Error) -> String {
    format!("its pages cannot be rendered into the cache ({error}); QUORUM_CACHE_DIR or cache.dir names another folder")
}

fn look_up(job: &Job, read_page: impl Fn(u32) -> Option<Result<PageFile, String>>) -> Result<Lookup, String> {
    let lack = |page: u32| job.cache.read_fatal(page).map_or(Ok(Lookup::Lacks(page)), Err);
    let Some(page_count) = job.cache.read_count() else { return lack(OPENING) };
    let mut pages = Vec::new();
    for number in job.select_pages(page_count)? {
        let Some(image) = read_page(number) else { return lack(number) };
        pages.push(RenderedPage { number, image });
    }
    Ok(Lookup::Found(RenderedDocument { page_count, pages, unclear_fields: job.cache.read_unclear_fields() }))
}

fn run_child(job: &Job, bytes: &[u8]) -> io::Result<ExitStatus> {
    let dir = job.cache.create()?;
    let mut input = tempfile::tempfile_in(dir)?;
    input.write_all(bytes)?;
    input.rewind()?;

    let mut command = Command::new(std::env::current_exe()?);
    command.arg(ARGUMENT).arg(serde_json::to_string(job)?);
    command.stdin(input).stdout(Stdio::piped()).stderr(Stdio::null());
    dies_with_us(&mut command, Signal::KILL);
    #[cfg(target_os = "linux")]
    allow_huge_pages(&mut command);
    // Ctrl-C must not reach it, or the document would seem to be at fault.
    let mut child = Child::spawn_group(&mut command)?;
    let status = loop {
        let files = dir.read_dir()?.count();
        match child.wait(STALL) {
            Some(status) => break status,
            None if dir.read_dir()?.count() > files => {}
            None => return Err(io::ErrorKind::TimedOut.into()),
        }
    };
    let complaint = child.stdout.take().map(io::read_to_string).transpose()?.unwrap_or_default();
    if complaint.is_empty() { Ok(status) } else { Err(io::Error::other(complaint)) }
}

/// Without them, a quarter of a page's time goes on page faults. Our allocator turns them off, for children too.
#[cfg(target_os = "linux")]
fn allow_huge_pages(command: &mut Command) {
    use std::os::unix::process::CommandExt;
    const ZERO: libc::c_ulong = 0;
    command.env("MIMALLOC_ALLOW_THP", "1");
    // SAFETY: the closure makes one system call without pointers, which is safe between fork and exec.
    unsafe {
        command.pre_exec(|| {
            libc::prctl(libc::PR_SET_THP_DISABLE, ZERO, ZERO, ZERO, ZERO);
            Ok(())
        });
    }
}

/// Says why the child ended at a page. If the document is at fault, later commands do not try it again.
fn record_failure(job: &Job, page: u32, status: ExitStatus) -> String {
    let has_crashed = matches!(status.signal(), Some(libc::SIGABRT | libc::SIGSEGV | libc::SIGBUS | libc::SIGILL));
    let failure = if status.signal() == Some(libc::SIGXCPU) {
        format!("took more than {CPU_SECONDS} CPU seconds")
    } else if has_crashed || status.code() == Some(PANICKED) {
        format!("crashed the renderer, or took more than {MEMORY_GIB} GiB of memory")
    } else {
        return format!("the renderer was stopped ({status}); repeat the command");
    };
    let step = if page == OPENING { "opening it".to_owned() } else { format!("page {page}") };
    let reason = format!("{step} {failure}; save the file again with another program");
    job.cache.write_fatal(page, &reason).map_or_else(explain_io, |()| reason)
}
