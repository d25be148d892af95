//! A run is private to its owner: its listeners, its folders, and the files that are made to be shared.
//! Only root can act as a second account, so for others these tests check just the owner's side.

mod folders;
mod listeners;
mod sharing;

use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(180);
