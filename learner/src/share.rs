//! Balances the packs of a gradient batch over the ranks by their tokens, where the order of the sums does not matter.

/// Returns a bin for each item. Items are placed from the largest down, each into the bin that holds least so far.
pub(crate) fn balance(sizes: &[usize], bins: usize) -> Vec<usize> {
    let mut largest_first: Vec<usize> = (0..sizes.len()).collect();
    largest_first.sort_by_key(|&item| std::cmp::Reverse(sizes[item]));

    let mut loads = vec![0; bins.max(1)];
    let mut bin_of = vec![0; sizes.len()];
    for item in largest_first {
        let lightest = (0..loads.len()).min_by_key(|&bin| loads[bin]).unwrap_or(0);
        bin_of[item] = lightest;
        loads[lightest] += sizes[item];
    }
    bin_of
}
