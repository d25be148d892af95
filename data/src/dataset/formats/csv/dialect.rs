//! The one guess of how a CSV file is laid out: its `sep=` line, its delimiter and its header row.

/// The usual delimiters, the likeliest first.
pub(super) const DELIMITERS: &[u8] = b",;\t|";

/// One way to split a file into cells.
#[derive(Clone, Copy)]
pub(super) struct Split {
    pub delimiter: u8,
    /// Where the text after a `sep=` declaration begins, or 0.
    pub offset: usize,
}

/// A header row, and how well it fits what its reader expects.
pub(super) struct Candidate<Header, Rank> {
    pub header: Header,
    pub rank: Rank,
}

/// Finds the header of the UTF-8 text that begins with `start`. A delimiter that a `sep=` line declares is taken if it
/// gives a header. Otherwise the best header under any of `delimiters` wins, and the first of them in a tie.
pub(super) fn guess<Header, Rank: Ord, Error>(
    start: &[u8],
    delimiters: &[u8],
    mut find_header: impl FnMut(Split) -> Result<Option<Candidate<Header, Rank>>, Error>,
) -> Result<Option<Header>, Error> {
    if let Some(declared) = find_declaration(start)
        && let Some(found) = find_header(declared)?
    {
        return Ok(Some(found.header));
    }
    let mut best: Option<Candidate<Header, Rank>> = None;
    for &delimiter in delimiters {
        if let Some(found) = find_header(Split { delimiter, offset: 0 })?
            && best.as_ref().is_none_or(|best| found.rank > best.rank)
        {
            best = Some(found);
        }
    }
    Ok(best.map(|best| best.header))
}

/// Excel takes the delimiter from a first line such as `sep=;`.
fn find_declaration(start: &[u8]) -> Option<Split> {
    let (&delimiter, rest) = start.strip_prefix(b"sep=")?.split_first()?;
    let ends_line = matches!(rest.first(), Some(b'\r' | b'\n'));
    ends_line.then_some(Split { delimiter, offset: start.len() - rest.len() })
}
