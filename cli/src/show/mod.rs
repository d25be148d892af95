//! What the user sees: progress while a run goes, a table and report.json at its end.

pub mod card;
mod changes;
pub(crate) mod frame;
pub(crate) mod json_lines;
mod line;
mod live;
pub(crate) mod logs;
mod measures;
mod metric_lines;
mod print;
mod progress;
pub(crate) mod report;
pub(crate) mod runs;
pub(crate) mod stages;
mod table;

pub(crate) use line::terminal_width;
pub(crate) use live::{render_screen, render_status_line, status_fingerprint};
pub use print::{flush, print};
pub use progress::{Progress, Start, Style};
pub use report::{Report, report};
pub use table::table;
