//! Scores a list by the F1 of its filled cells, so that neither a short list nor a long one has an advantage.

use pathfinding::kuhn_munkres::kuhn_munkres;
use pathfinding::matrix::Matrix;
use quorum_data::schema::{Item, ItemSchema};

/// Two items with some equal cells.
#[derive(Debug, Clone, Copy)]
pub struct ItemPair {
    pub first: usize,
    pub second: usize,
    equal_cells: i64,
}

/// The key of each filled cell.
fn list_filled(schema: &ItemSchema, item: &Item) -> Vec<Option<String>> {
    let cells = schema.columns().iter().zip(item);
    cells.map(|(column, label)| column.key_if_filled(label)).collect()
}

/// Pairs the items of two lists in any order, so that the most cells are equal. Of equal items, near ones are paired.
pub fn match_items(schema: &ItemSchema, first: &[Item], second: &[Item]) -> Vec<ItemPair> {
    let [first, second] =
        [first, second].map(|items| Vec::from_iter(items.iter().map(|item| list_filled(schema, item))));
    let count_equal = |i: usize, j: usize| match first.get(i).zip(second.get(j)) {
        Some((one, other)) => one.iter().zip(other).filter(|(a, b)| a.is_some() && a == b).count() as i64,
        None => 0,
    };
    if first.is_empty() || second.is_empty() {
        return Vec::new();
    }
    let size = first.len().max(second.len());
    // All distances together are worth less than one cell.
    let weigh = |(i, j): (usize, usize)| count_equal(i, j) * (size as i64).pow(3) - (i.abs_diff(j) as i64).pow(2);
    let (_, partners) = kuhn_munkres(&Matrix::from_fn(size, size, weigh));
    let to_pair = |(first, second)| ItemPair { first, second, equal_cells: count_equal(first, second) };
    partners.into_iter().enumerate().map(to_pair).filter(|pair| pair.equal_cells > 0).collect()
}

/// From 0 to 1, for two labels. No answer scores 0, and two empty lists score 1.
pub fn measure_f1(schema: &ItemSchema, answer: Option<&str>, truth: &str) -> f64 {
    let Some(answer) = answer else { return 0.0 };
    let [answer, truth] = [answer, truth].map(|label| schema.read_label(label));
    let filled = answer.iter().chain(&truth).flat_map(|item| list_filled(schema, item)).flatten().count();
    let equal: i64 = match_items(schema, &answer, &truth).iter().map(|pair| pair.equal_cells).sum();
    if filled == 0 { 1.0 } else { 2.0 * equal as f64 / filled as f64 }
}
