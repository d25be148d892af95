//! Integration tests of whole runs with real processes, in one executable.
#![allow(clippy::unwrap_used)]

mod adapt;
mod answer;
mod auto;
mod bad_input;
mod bundled;
mod carry_over;
mod certs;
mod command_name;
mod compare;
mod compatibility;
mod damaged;
mod eval;
mod exact;
mod extend;
mod fanout;
mod feedback;
mod full_disk;
mod hosts;
mod hung;
mod judge;
mod label_files;
mod ledger;
mod manual;
mod newcomer;
mod older;
mod output;
mod partial;
mod parts;
mod peers;
mod quickstart;
mod recipes;
mod review_page;
mod signals;
mod smolvlm;
mod strangers;
