//! Sums of doubles that round only their result. So the order of the additions does not matter, and sliding windows can
//! share them.
//!
//! A sum is a list of doubles whose bits do not overlap (Shewchuk, "Adaptive Precision Floating-Point Arithmetic and
//! Fast Robust Geometric Predicates", 1997). Usual numbers need two.

use super::{Fold, SUM_BYTES, Sum, Sums};
use crate::CallRecord;

/// Accumulator: that of [`Sum`] with the rounded sum of the doubles. Then f64s, each the rounded rest after those
/// before it.
pub(super) struct ExactSum(pub(super) Sum);

/// The partial sums, the smallest first.
#[derive(Clone, Default)]
pub(super) struct Parts(Vec<f64>);

impl Fold for ExactSum {
    /// The parts have the sum of the doubles.
    type State = (Sums, Parts);

    fn of_record(&self, record: &CallRecord<'_>) -> Self::State {
        let sums = self.0.of_record(record);
        let mut parts = Parts::default();
        parts.add(sums.doubles);
        (sums, parts)
    }

    fn read(&self, bytes: &[u8]) -> Option<Self::State> {
        let sums = self.0.read(bytes)?;
        let mut parts = Parts::default();
        parts.add(sums.doubles);
        bytes[SUM_BYTES..].as_chunks().0.iter().for_each(|rest| parts.add(f64::from_le_bytes(*rest)));
        Some((sums, parts))
    }

    fn write(&self, (sums, parts): &Self::State, out: &mut Vec<u8>) {
        let mut rest = parts.clone();
        let mut rounded = parts.rounded();
        self.0.write(&Sums { doubles: rounded, ..*sums }, out);
        while rounded.is_finite() {
            rest.add(-rounded);
            if rest.0.is_empty() {
                break;
            }
            rounded = rest.rounded();
            out.extend_from_slice(&rounded.to_le_bytes());
        }
    }

    fn merge(&self, (sums, parts): &mut Self::State, later: &Self::State) {
        self.0.merge(sums, &later.0);
        later.1.0.iter().for_each(|part| parts.add(*part));
    }

    /// A sum that overflows on the way stays infinite, which depends on the order.
    fn is_associative(&self, (sums, _): &Self::State) -> bool {
        sums.doubles.abs() < 1e280
    }

    fn remove(&self, (sums, parts): &mut Self::State, added: &Self::State) -> Option<()> {
        added.1.0.iter().for_each(|part| parts.add(-part));
        self.0.remove(sums, &added.0)
    }

    fn value(&self, (sums, parts): &Self::State, out: &mut Vec<u8>) {
        self.0.value(&Sums { doubles: parts.rounded(), ..*sums }, out);
    }
}

impl Parts {
    fn add(&mut self, mut number: f64) {
        self.0.retain_mut(|part| {
            (number, *part) = add_exactly(number, *part);
            *part != 0.0
        });
        if !number.is_finite() {
            self.0.clear();
        }
        if number != 0.0 {
            self.0.push(number);
        }
    }

    /// The nearest double, and the even one of two.
    fn rounded(&self) -> f64 {
        let mut smaller = self.0.iter().rev();
        let mut sum = 0.0;
        while let Some(part) = smaller.next() {
            let error;
            (sum, error) = add_exactly(sum, *part);
            if error != 0.0 {
                // After a tie, the next part decides.
                let other = sum + 2.0 * error;
                let is_tie = (other - sum).to_bits() == (2.0 * error).to_bits();
                let is_beyond = smaller.next().is_some_and(|next| next.is_sign_negative() == error.is_sign_negative());
                return if is_tie && is_beyond { other } else { sum };
            }
        }
        sum
    }
}

/// The rounded sum, and what it lacks (Knuth's two-sum).
fn add_exactly(a: f64, b: f64) -> (f64, f64) {
    let sum = a + b;
    let of_b = sum - a;
    (sum, (a - (sum - of_b)) + (b - of_b))
}

#[cfg(test)]
mod tests {
    use super::super::Worth;
    use super::*;

    fn sum() -> Sum {
        Sum { pointer: "".parse().unwrap(), worth: Worth::Total }
    }

    #[test]
    fn each_order_gives_the_same_bytes_and_a_plain_sum_reads_them() {
        let exact = ExactSum(sum());
        let mut numbers = [1e16, 1.0, 1e-16];
        let mut all = Vec::new();
        for _ in 0..numbers.len() {
            numbers.rotate_left(1);
            let (mut state, mut bytes) = Default::default();
            for doubles in numbers {
                let record = (Sums { doubles, double_count: 1, ..Sums::default() }, Parts(vec![doubles]));
                assert!(exact.is_associative(&record), "ranges may share its additions");
                exact.merge(&mut state, &record);
            }
            exact.write(&state, &mut bytes);
            all.push(bytes);
        }
        assert!(all.iter().all(|bytes| *bytes == all[0]));
        // The smallest number decides the tie.
        assert_eq!(sum().read(&all[0]).unwrap().doubles.to_bits(), (1e16_f64 + 2.0).to_bits());
    }
}
