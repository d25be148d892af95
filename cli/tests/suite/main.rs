//! Integration tests of the coordinator and its libraries, in one executable.
#![allow(clippy::unwrap_used)]

mod cli;
mod cluster;
mod executable;
mod fake;
mod finished;
mod fuzz;
mod group;
mod intake;
mod kills;
mod manual;
mod mishaps;
mod rewind;
mod sentinel;
mod shorthands;
mod side_votes;
mod storage;
mod tls;
mod traces;
mod watch;
mod wire;
mod wiring;
