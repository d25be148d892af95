//! Lines of a voter's file that match no row of the data.

use quorum_cluster::foreign::printable;
use quorum_core::text::count;
use quorum_preflight::prepare::matching::Matches;

pub(super) fn describe_strays(matches: &Matches) -> Option<String> {
    let first = printable(&matches.strays.first()?.name, 200);
    let lines = count(matches.strays.len() as u64, "line");
    Some(format!("no usable row of the data fits {lines}, such as that of `{first}`"))
}
