//! A comparison of several subjects on a machine whose speed changes.

use std::fmt;

use super::median;

/// The values of one result, one for each round of a benchmark. They print as their median.
#[derive(Clone)]
pub(crate) struct Samples(Vec<f64>);

impl Samples {
    pub(crate) fn of<T>(rounds: &[T], figure: impl Fn(&T) -> f64) -> Self {
        Self(rounds.iter().map(figure).collect())
    }

    /// The samples of a measurement that runs only once.
    pub(crate) fn single(figure: f64) -> Self {
        Self(vec![figure])
    }

    pub(crate) fn map(&self, convert: impl Fn(f64) -> f64) -> Self {
        Self::of(&self.0, |figure| convert(*figure))
    }

    /// Divides each sample by the baseline's sample of the same round.
    pub(crate) fn ratio_to(&self, baseline: &Self) -> Self {
        assert_eq!(self.0.len(), baseline.0.len(), "both sides have the same number of samples");
        Self(self.0.iter().zip(&baseline.0).map(|(ours, theirs)| ours / theirs).collect())
    }

    /// The lowest and the highest sample, with this number of decimals.
    pub(crate) fn spread(&self, decimals: usize) -> String {
        if self.0.len() == 1 {
            return "single run".to_owned();
        }
        let lowest = self.0.iter().copied().fold(f64::INFINITY, f64::min);
        let highest = self.0.iter().copied().fold(f64::NEG_INFINITY, f64::max);
        format!("{lowest:.decimals$} to {highest:.decimals$}")
    }
}

impl fmt::Display for Samples {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        median(self.0.clone()).fmt(f)
    }
}

/// Returns the samples of each subject, for each of the `N` results. Every round measures each subject once, so that a
/// change of the machine's load affects all subjects.
pub(crate) fn measure_interleaved<T, const N: usize>(
    subjects: &[T],
    rounds: u64,
    measure: impl Fn(&T) -> [f64; N],
) -> [Vec<Samples>; N] {
    let seen: Vec<Vec<_>> = (0..rounds).map(|_| subjects.iter().map(&measure).collect()).collect();
    std::array::from_fn(|figure| {
        (0..subjects.len()).map(|subject| Samples::of(&seen, |round| round[subject][figure])).collect()
    })
}
