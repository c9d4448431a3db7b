//! A comparison of several subjects on a machine whose speed changes.

use super::median;

/// For each figure, the median of each subject. They take turns, so that a change of the machine's load affects all.
pub(crate) fn in_turns<T, const N: usize>(
    subjects: &[T],
    turns: u64,
    measure: impl Fn(&T) -> [f64; N],
) -> [Vec<f64>; N] {
    let seen: Vec<Vec<_>> = (0..turns).map(|_| subjects.iter().map(&measure).collect()).collect();
    std::array::from_fn(|figure| {
        (0..subjects.len()).map(|subject| median(seen.iter().map(|turn| turn[subject][figure]).collect())).collect()
    })
}
