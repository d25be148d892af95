//! Scores a list by the F1 of its filled cells, so that neither a short list nor a long one has an advantage.

use pathfinding::kuhn_munkres::kuhn_munkres;
use pathfinding::matrix::Matrix;
use quorum_data::schema::{Item, ItemSchema};

/// The key of each filled cell.
fn list_filled(schema: &ItemSchema, item: &Item) -> Vec<Option<String>> {
    let cells = schema.columns().iter().zip(item);
    cells.map(|(column, label)| column.key_if_filled(label)).collect()
}

/// The number of equal cells, if the items of two lists are paired so that it is largest.
fn count_equal_cells(schema: &ItemSchema, first: &[Item], second: &[Item]) -> i64 {
    let [first, second] =
        [first, second].map(|items| Vec::from_iter(items.iter().map(|item| list_filled(schema, item))));
    let count_equal = |(i, j): (usize, usize)| match first.get(i).zip(second.get(j)) {
        Some((one, other)) => one.iter().zip(other).filter(|(a, b)| a.is_some() && a == b).count() as i64,
        None => 0,
    };
    if first.is_empty() || second.is_empty() {
        return 0;
    }
    let size = first.len().max(second.len());
    kuhn_munkres(&Matrix::from_fn(size, size, count_equal)).0
}

/// From 0 to 1, for two labels. No answer scores 0, and two empty lists score 1.
pub fn measure_f1(schema: &ItemSchema, answer: Option<&str>, truth: &str) -> f64 {
    let Some(answer) = answer else { return 0.0 };
    let [answer, truth] = [answer, truth].map(|label| schema.read_label(label));
    let filled = answer.iter().chain(&truth).flat_map(|item| list_filled(schema, item)).flatten().count();
    let equal = count_equal_cells(schema, &answer, &truth);
    if filled == 0 { 1.0 } else { 2.0 * equal as f64 / filled as f64 }
}
