//! Renders the pages that a model is about to see, if the data renders them on demand.

use quorum_core::parallel::each;
use quorum_data::{ImageBytes, Record};
use quorum_votes::ballot::{Ballot, Ballots};

/// Returns an abstention for each record that has a page that cannot be rendered.
pub(super) fn render_pages(records: &[&Record]) -> Ballots {
    let has_pages = |record: &&Record| record.images.iter().any(ImageBytes::is_rendered_on_demand);
    let with_pages = Vec::from_iter(records.iter().copied().filter(has_pages));
    // With a schema, the cells of a document follow each other.
    let documents = Vec::from_iter(with_pages.chunk_by(|one, next| one.input_row() == next.input_row()));
    let render = |cells: &&[&Record]| {
        cells[0].images.iter().try_for_each(ImageBytes::ensure_rendered).map_err(|error| error.to_string())
    };
    let outcomes = each(&documents, render, || Err("its pages could not be rendered".to_owned()));

    let mut abstentions = Ballots::new();
    for (cells, outcome) in documents.iter().zip(outcomes) {
        if let Err(reason) = outcome {
            abstentions.extend(cells.iter().map(|cell| (cell.row, Ballot::abstention(&reason))));
        }
    }
    abstentions
}
