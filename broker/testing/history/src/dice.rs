//! Random numbers that are reproducible from a seed.

use levada_model::SplitMix;

/// A sequence of random numbers.
#[derive(Clone, Debug)]
pub struct Dice(SplitMix);

impl Dice {
    /// The sequence for a seed.
    pub fn new(seed: u64) -> Self {
        Self(SplitMix::new(seed))
    }

    /// A random number below `end`, which must not be 0.
    pub fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.0.draw() % end as u64).expect("below `end`, which is a usize")
    }

    /// True with a probability of `percent` percent.
    pub fn falls(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    /// A random element.
    pub fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        &from[self.below(from.len())]
    }

    /// A new sequence that is independent of the further numbers of this one.
    pub fn fork(&mut self) -> Self {
        Self::new(self.0.draw())
    }
}
