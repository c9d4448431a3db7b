//! How much a subscription may still send. The credit begins at zero, grows with each grant, and does not depend on
//! commits.

use levada_api::Credit;

/// The rest of the granted credit. Records or bytes limit only if a grant has named them. Without any grant nothing is
/// sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct CreditBalance {
    records: Option<u64>,
    bytes: Option<u64>,
}

impl CreditBalance {
    /// Adds a grant. From then on each number that it names limits, also 0.
    pub(super) fn add(&mut self, credit: Credit) {
        for (left, more) in [(&mut self.records, credit.records), (&mut self.bytes, credit.bytes)] {
            if let Some(more) = more {
                *left = Some(left.unwrap_or(0).saturating_add(more));
            }
        }
    }

    /// Whether anything may be sent.
    pub(super) fn has_credit(self) -> bool {
        let was_granted = self.records.is_some() || self.bytes.is_some();
        was_granted && self.records != Some(0) && self.bytes != Some(0)
    }

    /// Subtracts records with this many bytes, and returns whether they may be sent. A record that is larger than the
    /// rest of the bytes is still sent if it is `alone` in its frame, and uses all of the rest.
    pub(super) fn spend(&mut self, records: u64, bytes: u64, alone: bool) -> bool {
        let is_enough = self.records.is_none_or(|left| left >= records) && self.bytes.is_none_or(|left| left >= bytes);
        if !self.has_credit() || !(is_enough || alone) {
            return false;
        }
        self.subtract(records, bytes);
        true
    }

    /// Subtracts records that are sent in any case.
    pub(super) fn subtract(&mut self, records: u64, bytes: u64) {
        self.records = self.records.map(|left| left.saturating_sub(records));
        self.bytes = self.bytes.map(|left| left.saturating_sub(bytes));
    }

    /// How many records may be sent, up to `most`.
    pub(super) fn records_within(self, most: usize) -> usize {
        within(self.records, most)
    }

    /// How many bytes may be sent, up to `most`.
    pub(super) fn bytes_within(self, most: usize) -> usize {
        within(self.bytes, most)
    }
}

fn within(left: Option<u64>, most: usize) -> usize {
    left.and_then(|left| usize::try_from(left).ok()).map_or(most, |left| left.min(most))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn granted(records: Option<u64>, bytes: Option<u64>) -> CreditBalance {
        let mut credit = CreditBalance::default();
        credit.add(Credit { records, bytes });
        credit
    }

    #[test]
    fn credit_begins_at_zero_and_numbers_that_were_never_named_do_not_limit() {
        assert!(!CreditBalance::default().has_credit());
        assert!(!granted(Some(0), None).has_credit());
        assert!(!granted(Some(0), Some(7)).has_credit(), "a zero was named, so it counts");
        assert!(granted(Some(1), None).has_credit() && granted(None, Some(1)).has_credit());
    }

    #[test]
    fn a_record_larger_than_the_rest_of_the_bytes_is_sent_alone_and_uses_them_all() {
        let mut credit = granted(Some(3), Some(10));
        assert!(credit.spend(1, 4, true));
        assert!(!credit.spend(1, 7, false), "it waits for its own frame");
        assert!(credit.spend(1, 7, true));
        assert_eq!(credit, granted(Some(1), Some(0)));
        assert!(!credit.spend(1, 1, true));
    }

    #[test]
    fn sums_saturate() {
        let mut credit = granted(Some(u64::MAX - 1), None);
        credit.add(Credit { records: Some(7), bytes: None });
        assert_eq!(credit, granted(Some(u64::MAX), None));
    }

    proptest! {
        #[test]
        fn no_more_records_are_sent_than_were_granted(
            steps in prop::collection::vec(prop_oneof![
                (0..5_u64).prop_map(|n| (Some(n), 0)),
                (1..100_u64).prop_map(|bytes| (None, bytes)),
            ], 0..60),
        ) {
            let mut credit = CreditBalance::default();
            let mut granted = 0;
            let mut sent = 0;
            for (grant, bytes) in steps {
                match grant {
                    Some(n) => {
                        granted += n;
                        credit.add(Credit { records: Some(n), bytes: None });
                    }
                    None => sent += u64::from(credit.spend(1, bytes, true)),
                }
                prop_assert!(sent <= granted);
                prop_assert_eq!(credit.has_credit(), sent < granted);
            }
        }

        #[test]
        fn bytes_are_overdrawn_by_one_record_at_most(
            grants in prop::collection::vec(1..50_u64, 1..5),
            sizes in prop::collection::vec(1..100_u64, 0..40),
        ) {
            let mut credit = CreditBalance::default();
            for bytes in &grants {
                credit.add(Credit { records: None, bytes: Some(*bytes) });
            }
            let granted = grants.iter().sum::<u64>();
            let mut sent = 0;
            for size in sizes {
                let fits = sent + size <= granted;
                prop_assert_eq!(credit.spend(1, size, false), fits, "with others");
                if !fits {
                    prop_assert_eq!(credit.spend(1, size, true), sent < granted, "alone");
                    break;
                }
                sent += size;
            }
        }
    }
}
