//! A person's labels: reads them from tables, folders and reviews, finds the rows that they are about, and writes them
//! back into the files that the person keeps.
//!
//! The lines of a user's file find their rows through `matching`. Each line of a labels' file names the revision that
//! it was written from. The run keeps what was written into each cell and read from it, so that an edit counts once.
//! Changes that a spreadsheet makes by itself, such as `007` to `7`, are no edits.
//!
//! With one label for each row, a blank cell is no label, no decision and no vote, and `--test` refuses it. In a field
//! of a schema, its meaning depends on the file.
//!
//! - In an output, it means "absent" if it has a confidence, and otherwise that there is no label.
//! - It means "absent", if the schema allows that, in a cell that a person has cleared, in `--test`, and in a line of a
//!   voter's file that has not failed.
//! - In a table of known labels, it is no label. A person must write `absent` there.
//!
//! If you change the schema, a correction stays with its field as long as the field keeps its name or its description.
//! A corrected list no longer fits once you add or rename one of its columns. The command warns you of corrections that
//! have lost their field or no longer fit it.
//!
//! If you reword the question but keep the list of answers, your labels still apply, and the command warns you.
//! Otherwise it stops. If both questions do mean the same, give the review's own file instead, such as
//! `labels.csv.run/review/labels.jsonl`. Labels that are only for measuring (`--labels` and `data.train_labels`) never
//! reach label-free training.

// These macros panic when the stream is closed, and a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]

pub mod decisions;
pub mod field_table;
pub mod history;
pub mod known;
pub mod labels_file;
mod labels_table;
pub mod matching;
pub mod model_hash;
mod paths;
pub mod stored_run;

pub use model_hash::hash_model;
pub use paths::file_of;
