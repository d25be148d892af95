//! Decides which revision a saved file began as, and where another one would explain it too. Pure.

use super::lineage::Descent;
use super::revisions::Revisions;

/// How much each finding counts against a revision. People change labels, but hardly their confidence or source.
const OTHER_PROVENANCE: usize = 10;
const OTHER_MODEL_LABEL: usize = 3;
const OTHER_PERSONS_LABEL: usize = 1;
const OUTDATED: usize = 1;
/// So many labels of an older revision may be a person's typing, and as many again for each that has stayed new.
const TYPED_BACK: usize = 5;

/// A line beside what one revision had for its row.
pub(super) struct Comparison {
    pub revision: usize,
    pub row: usize,
    pub has_provenance: bool,
    pub has_list_hash: bool,
    pub has_label: bool,
    /// Whether a voter's column in the line has the revision's label.
    pub is_voted: bool,
    pub by_person: bool,
    /// Whether it is a list that has no line in its own file, and so no provenance.
    pub lacks_items: bool,
}

impl Comparison {
    fn cost(&self) -> usize {
        match self {
            Self { has_provenance: false, .. } => OTHER_PROVENANCE,
            Self { has_label: true, .. } => 0,
            Self { by_person: true, .. } => OTHER_PERSONS_LABEL,
            Self { by_person: false, .. } => OTHER_MODEL_LABEL,
        }
    }
}

pub(super) struct Base {
    revision: usize,
    /// A revision that is not outdated and whose provenance fits as well, if an older one was chosen.
    rival: Option<usize>,
    /// The older revisions whose provenance fits all lines that have items.
    possible: Vec<usize>,
    /// The oldest revision that explains the file as well as the chosen one.
    oldest_tied: Option<usize>,
}

impl Base {
    /// `lines` has the comparisons of each line of one file.
    pub fn find(lines: &[&[Comparison]], revisions: &Revisions) -> Self {
        let sum_costs = |&revision: &usize| {
            let costs = lines.iter().map(|line| select(line, revision).map_or(OTHER_PROVENANCE, Comparison::cost));
            costs.sum::<usize>() + if revision < revisions.published { OUTDATED } else { 0 }
        };
        let find_cheapest = |first: usize| (first..revisions.all.len()).rev().min_by_key(sum_costs).unwrap_or(first);
        let count_marked = |revision: usize| lines.iter().filter(|line| has_provenance(line, revision)).count();
        let cheapest = find_cheapest(0);
        let current = find_cheapest(revisions.published);
        let possible = (0..revisions.published).filter(|&revision| fits_items(lines, revision)).collect();
        let choose = |revision: usize, rival| {
            let allowance = if revision < revisions.published { 0 } else { OUTDATED };
            let most = sum_costs(&revision) + allowance;
            Self { revision, rival, possible, oldest_tied: (0..revision).find(|older| sum_costs(older) <= most) }
        };
        if cheapest == current || count_marked(cheapest) > count_marked(current) {
            return choose(cheapest, None);
        }
        let count_rows = |revision: usize| revisions.all[revision].cells.len();
        let has_older_rows = lines.len() == count_rows(cheapest) && lines.len() < count_rows(current);
        if has_older_rows || has_older_labels(lines, cheapest, current) {
            return choose(cheapest, Some(current));
        }
        choose(current, None)
    }

    pub fn trace_line(&self, line: &[Comparison]) -> Option<Descent> {
        let is_base = |comparison: &Comparison| comparison.revision == self.revision;
        // A line may have been pasted in from another copy.
        let likeliest =
            line.iter().max_by_key(|c| (c.has_provenance && is_base(c), c.has_provenance, c.has_label, is_base(c)))?;
        let rival = self.rival.and_then(|rival| select(line, rival));
        let is_added_later = self.possible.iter().any(|&revision| select(line, revision).is_none());
        Some(Descent {
            revision: likeliest.revision,
            row: likeliest.row,
            may_be_typed: likeliest.has_label && rival.is_some_and(|rival| !rival.has_label),
            tied_revision: self.oldest_tied.filter(|&tied| select(line, tied).is_some_and(|c| c.row == likeliest.row)),
            may_be_missing: likeliest.lacks_items && is_added_later,
        })
    }
}

fn select(line: &[Comparison], revision: usize) -> Option<&Comparison> {
    line.iter().find(|comparison| comparison.revision == revision)
}

fn has_provenance(line: &[Comparison], revision: usize) -> bool {
    select(line, revision).is_some_and(|comparison| comparison.has_provenance)
}

fn fits_items(lines: &[&[Comparison]], revision: usize) -> bool {
    let mut telling = lines.iter().filter(|line| line.iter().any(|c| c.has_provenance && !c.lacks_items));
    telling.all(|line| has_provenance(line, revision)) && lines.iter().any(|line| has_provenance(line, revision))
}

/// Whether the labels of the `older` revision came with a copy of it, and were not typed into the `current` one.
fn has_older_labels(lines: &[&[Comparison]], older: usize, current: usize) -> bool {
    let pairs = lines.iter().filter_map(|line| select(line, older).zip(select(line, current)));
    let by_models = Vec::from_iter(pairs.filter(|(old, new)| !old.by_person && !new.by_person));
    let old_votes = by_models.iter().filter(|(old, _)| old.is_voted).count();
    let new_votes = by_models.iter().filter(|(_, new)| new.is_voted).count();
    if old_votes != new_votes {
        return old_votes > new_votes;
    }
    let reverted = by_models.iter().filter(|(old, new)| old.has_label && !new.has_label).count();
    let kept = by_models.iter().filter(|(old, new)| new.has_label && !old.has_label).count();
    // If no model's label is back, several of a person's are, and taking those would undo later corrections.
    reverted == 0 || reverted > TYPED_BACK * (kept + 1)
}
