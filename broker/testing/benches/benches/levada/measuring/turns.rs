//! A comparison of several subjects on a machine whose speed changes.

use std::fmt;

use super::median;

/// One figure, as each turn has measured it. It prints as the median.
#[derive(Clone)]
pub(crate) struct Turns(Vec<f64>);

impl Turns {
    pub(crate) fn of<T>(turns: &[T], figure: impl Fn(&T) -> f64) -> Self {
        Self(turns.iter().map(figure).collect())
    }

    /// For a measurement that runs only once.
    pub(crate) fn single(figure: f64) -> Self {
        Self(vec![figure])
    }

    pub(crate) fn map(&self, convert: impl Fn(f64) -> f64) -> Self {
        Self::of(&self.0, |figure| convert(*figure))
    }

    /// Divides each turn by the same turn of the baseline.
    pub(crate) fn ratio_to(&self, baseline: &Self) -> Self {
        assert_eq!(self.0.len(), baseline.0.len(), "both sides have the same turns");
        Self(self.0.iter().zip(&baseline.0).map(|(ours, theirs)| ours / theirs).collect())
    }

    /// The lowest and the highest turn, with this number of decimals.
    pub(crate) fn spread(&self, decimals: usize) -> String {
        if self.0.len() == 1 {
            return "one turn".to_owned();
        }
        let lowest = self.0.iter().copied().fold(f64::INFINITY, f64::min);
        let highest = self.0.iter().copied().fold(f64::NEG_INFINITY, f64::max);
        format!("{lowest:.decimals$} to {highest:.decimals$}")
    }
}

impl fmt::Display for Turns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        median(self.0.clone()).fmt(f)
    }
}

/// For each figure, the turns of each subject. They take turns, so that a change of the machine's load affects all.
pub(crate) fn in_turns<T, const N: usize>(
    subjects: &[T],
    turns: u64,
    measure: impl Fn(&T) -> [f64; N],
) -> [Vec<Turns>; N] {
    let seen: Vec<Vec<_>> = (0..turns).map(|_| subjects.iter().map(&measure).collect()).collect();
    std::array::from_fn(|figure| {
        (0..subjects.len()).map(|subject| Turns::of(&seen, |turn| turn[subject][figure])).collect()
    })
}
