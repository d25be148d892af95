//! Learned positions of a tower, interpolated to the grid of an image.

use quorum_model::VisionConfig;

/// Rows of the learned position table, with weights, for the patch at `position` (row, column) of a grid of `size`
/// patches.
pub fn learned(v: &VisionConfig, position: [usize; 2], size: [usize; 2]) -> Option<[(usize, f32); 4]> {
    (v.num_position_embeddings > 0).then(|| taps(v.position_grid(), position, size))
}

/// The four cells of a learned table of `side` × `side` around a patch's position when the table is stretched over
/// `size` patches, corners on corners, with their bilinear weights, in the reference's order of roundings.
fn taps(side: usize, position: [usize; 2], size: [usize; 2]) -> [(usize, f32); 4] {
    let [rows, columns] = [0, 1].map(|axis| axis_taps(side, position[axis], size[axis]));
    [(0, 0), (0, 1), (1, 0), (1, 1)].map(|(i, j)| (rows[i].0 * side + columns[j].0, rows[i].1 * columns[j].1))
}

fn axis_taps(side: usize, position: usize, size: usize) -> [(usize, f32); 2] {
    let last = side.saturating_sub(1);
    let at = position as f32 * last as f32 / size.saturating_sub(1).max(1) as f32;
    let low = at.floor();
    let weight = |offset: f32| (1.0 - (at - low - offset).abs()).max(0.0);
    let cell = |c: f32| (c as usize).min(last);
    [(cell(low), weight(0.0)), (cell(low + 1.0), weight(1.0))]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn taps_hit_corners_and_sum_to_one() {
        assert_eq!(taps(8, [0, 0], [4, 6])[0], (0, 1.0));
        assert_eq!(taps(8, [3, 5], [4, 6])[0], (63, 1.0));
        for i in 0..4 {
            for j in 0..6 {
                let t = taps(8, [i, j], [4, 6]);
                assert!((t.iter().map(|x| x.1).sum::<f32>() - 1.0).abs() < 1e-6);
                let row: f32 = t.iter().map(|x| (x.0 / 8) as f32 * x.1).sum();
                assert!((row - i as f32 * 7.0 / 3.0).abs() < 1e-5);
            }
        }
        assert_eq!(taps(8, [0, 0], [1, 1])[0], (0, 1.0));
    }
}
