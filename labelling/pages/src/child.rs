//! The process that renders one document into the cache.

use crate::cache::OPENING;
use crate::job::{ARGUMENT, CPU_SECONDS, Job, MEMORY_GIB, Task};
use crate::{Document, heic, pdf, tiff};
use quorum_data::pages::{DocumentFormat, UnclearField};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};
use std::io::{self, Read, Write};
use std::process::ExitCode;

/// Renders a document, if this process was started for that. It writes to its standard output only if it fails for a
/// reason that has nothing to do with the document.
pub fn render_if_asked() -> Option<ExitCode> {
    let mut arguments = std::env::args_os().skip(1);
    arguments.next().filter(|first| first == ARGUMENT)?;
    let Err(error) = run(&arguments.next()?.to_string_lossy()) else { return Some(ExitCode::SUCCESS) };
    _ = write!(io::stdout(), "{error}");
    Some(ExitCode::FAILURE)
}

fn run(job: &str) -> io::Result<()> {
    let job: Job = serde_json::from_str(job)?;
    let mut bytes = Vec::new();
    io::stdin().read_to_end(&mut bytes)?;
    renew_limits();
    let opened = match DocumentFormat::detect(&bytes) {
        Some(DocumentFormat::Pdf) => pdf::open(bytes).map(|file| render_pages(&job, pdf::PdfPages::new(&file))),
        Some(DocumentFormat::Tiff) => tiff::TiffPages::open(&bytes).map(|pages| render_pages(&job, pages)),
        Some(DocumentFormat::Heic) => Ok(render_pages(&job, heic::Photograph(&bytes))),
        None => Err("it is no PDF, TIFF or HEIC file; was it downloaded completely?".to_owned()),
    };
    opened.unwrap_or_else(|reason| job.cache.write_fatal(OPENING, &reason))
}

fn render_pages(job: &Job, mut document: impl Document) -> io::Result<()> {
    let page_count = document.count_pages() as u32;
    if page_count == 0 {
        return job.cache.write_fatal(OPENING, "it has no pages");
    }
    if job.cache.read_count().is_none() {
        job.cache.write_unclear_fields(&list_unclear_fields(&document, page_count))?;
        job.cache.write_count(page_count)?;
    }
    if job.task == Task::Nothing && job.cache.read_look().is_none() {
        renew_limits();
        job.cache.write_look(&document.hash_look().unwrap_or_default())?;
    }
    // The parent reports a selection that does not fit.
    for page in job.select_pages(page_count).unwrap_or_default() {
        let index = page as usize - 1;
        match job.task {
            Task::ListWords => job.cache.write_words(page, &document.list_words(index))?,
            Task::Render if job.cache.read_page(page).is_none() => {
                renew_limits();
                let rendered = document.render(index, job.max_pixels);
                job.cache.write_page(page, &rendered, &document.take_font_use())?;
            }
            Task::Render | Task::Nothing => {}
        }
    }
    Ok(())
}

fn list_unclear_fields(document: &impl Document, page_count: u32) -> Vec<UnclearField> {
    let mut fields = Vec::new();
    for page in 1..=page_count {
        let names = document.list_unclear_fields(page as usize - 1);
        fields.extend(names.into_iter().map(|name| UnclearField { page, name }));
    }
    fields
}

/// Has the kernel end this process if the next step takes too much time or memory. macOS does not limit the memory.
fn renew_limits() {
    let seconds = clock_gettime(ClockId::ProcessCPUTime).tv_sec.unsigned_abs() + 1 + CPU_SECONDS;
    for (resource, most) in [(Resource::Cpu, seconds), (Resource::Data, MEMORY_GIB << 30), (Resource::Core, 0)] {
        let maximum = getrlimit(resource).maximum;
        _ = setrlimit(resource, Rlimit { current: Some(most.min(maximum.unwrap_or(u64::MAX))), maximum });
    }
}
