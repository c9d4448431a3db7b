//! The conformance suite for aggregators.

use bytes::Bytes;
use levada_extension::{Aggregator, CallBatch, Group, GroupWindow, Groups, ModuleCallError};
use levada_model::Timestamp;

use super::{MOMENT, batch, some_records};

/// Runs the suite for [`Aggregator`]. It must accept all kinds of records. Accumulators are compared by their values.
///
/// # Panics
/// At the first rule that `aggregator` breaks.
pub fn aggregator(aggregator: &dyn Aggregator) {
    let records = some_records();
    let suite = Suite { aggregator, batch: batch(&[&records[..5], &records[5..]]) };
    suite.nothing();
    suite.groups_are_apart();
    suite.every_change();
    suite.in_parts();
    suite.merged();
    suite.subtracted();
    suite.migrated();
}

struct Suite<'a> {
    aggregator: &'a dyn Aggregator,
    batch: CallBatch,
}

impl Suite<'_> {
    fn nothing(&self) {
        let none = groups(vec![]);
        assert_eq!(self.aggregator.fold(&none, &self.batch, false), Ok(vec![]), "no groups, no accumulators");
        assert_eq!(self.aggregator.fold(&none, &self.batch, true), Ok(vec![]), "no groups, no accumulators");
        assert_eq!(self.aggregator.result(&none), Ok(vec![]), "no groups, no values");
    }

    fn groups_are_apart(&self) {
        let cut = [self.all(), vec![], vec![0], vec![0, 2, 4, 6, 8], vec![1, 3], self.all()];
        let together = groups((0..).zip(&cut).map(|(i, indexes)| group(i, None, indexes)).collect());
        let accumulators = self.aggregator.fold(&together, &self.batch, false).expect("a result");
        assert_eq!(accumulators.len(), cut.len(), "one accumulator for each group");
        for (indexes, accumulator) in cut.iter().zip(accumulators) {
            let alone = self.fold(None, indexes);
            assert_eq!(self.worth(accumulator), self.worth(alone), "the groups of one call are not independent");
        }
        let again = self.aggregator.fold(&together, &self.batch, false);
        assert_eq!(again, self.aggregator.fold(&together, &self.batch, false), "equal calls had different results");
    }

    fn every_change(&self) {
        let two = groups(vec![group(0, None, &self.all()), group(1, None, &[1, 2])]);
        let changes = self.aggregator.fold(&two, &self.batch, true).expect("a result");
        assert_eq!(changes.len(), two.fold_answers(true), "one accumulator for each record");
        let all = self.all();
        for (count, change) in changes.iter().take(all.len()).enumerate() {
            let upto = self.worth(self.fold(None, &all[..=count]));
            assert_eq!(
                self.worth(change.clone()),
                upto,
                "the accumulator after record {count} is not that of the fold up to it"
            );
        }
        let last = changes.last().expect("there are changes").clone();
        assert_eq!(
            self.worth(last),
            self.worth(self.fold(None, &[1, 2])),
            "accumulators are in the order of the groups"
        );
    }

    fn in_parts(&self) {
        let all = self.all();
        let whole = self.worth(self.fold(None, &all));
        for cut in 0..=all.len() {
            let first = self.fold(None, &all[..cut]);
            let second = self.fold(Some(first), &all[cut..]);
            assert_eq!(self.worth(second), whole, "a fold in two calls, cut at {cut}, has another value");
        }
    }

    fn merged(&self) {
        let all = self.all();
        for cut in [0, 1, 4, all.len() - 1, all.len()] {
            let parts = vec![self.fold(None, &all[..cut]), self.fold(None, &all[cut..])];
            let merged = self.aggregator.merge(&groups(vec![with(parts)]));
            assert_eq!(
                self.aggregator.merge(&groups(vec![])) == Err(ModuleCallError::Unsupported),
                merged == Err(ModuleCallError::Unsupported),
                "a merge without groups shows whether the aggregator can merge"
            );
            match merged {
                Err(ModuleCallError::Unsupported) => return,
                Err(fault) => panic!("no merge: {fault}"),
                Ok(merged) => {
                    let worth = self.worth(only(merged));
                    assert_eq!(worth, self.worth(self.fold(None, &all)), "a merge, cut at {cut}, has another value");
                }
            }
        }
    }

    fn subtracted(&self) {
        let all = self.all();
        let whole = Some(self.fold(None, &all));
        let (kept, taken) = all.split_at(all.len() / 2);
        match self.aggregator.subtract(&groups(vec![group(0, whole, taken)]), &self.batch) {
            Err(ModuleCallError::Unsupported) => (),
            Err(fault) => panic!("no subtraction: {fault}"),
            Ok(rest) => {
                let worth = self.worth(only(rest));
                assert_eq!(
                    worth,
                    self.worth(self.fold(None, kept)),
                    "the rest is not the fold of the remaining records"
                );
            }
        }
    }

    fn migrated(&self) {
        let before = self.fold(None, &self.all());
        let present = self.aggregator.state_version();
        let after = self.aggregator.migrate(present, &groups(vec![with(vec![before.clone()])]));
        match after {
            Err(ModuleCallError::Unsupported) => (),
            Err(fault) => panic!("no migration: {fault}"),
            Ok(after) => {
                assert_eq!(
                    self.worth(only(after)),
                    self.worth(before),
                    "a migration from the present version changes the value"
                )
            }
        }
    }

    fn all(&self) -> Vec<u32> {
        (0..).take(self.batch.record_count()).collect()
    }

    fn fold(&self, accumulator: Option<Bytes>, indexes: &[u32]) -> Bytes {
        let groups = groups(vec![group(0, accumulator, indexes)]);
        only(self.aggregator.fold(&groups, &self.batch, false).unwrap_or_else(|fault| panic!("no fold: {fault}")))
    }

    fn worth(&self, accumulator: Bytes) -> Option<Bytes> {
        let window = Some(GroupWindow { start: Timestamp(0), end: Timestamp(10) });
        let groups = groups(vec![Group { window, ..with(vec![accumulator]) }]);
        let values = self.aggregator.result(&groups).unwrap_or_else(|fault| panic!("no value: {fault}"));
        let value = only(values);
        if let Some(json) = &value {
            serde_json::from_slice::<Box<serde_json::value::RawValue>>(json).expect("a value is JSON");
        }
        value
    }
}

fn groups(groups: Vec<Group>) -> Groups {
    Groups { moment: MOMENT, groups }
}

fn group(number: i64, accumulator: Option<Bytes>, indexes: &[u32]) -> Group {
    Group {
        key: format!("group-{number}"),
        window: None,
        accumulators: accumulator.into_iter().collect(),
        records: indexes.to_vec(),
    }
}

fn with(accumulators: Vec<Bytes>) -> Group {
    Group { accumulators, ..group(0, None, &[]) }
}

fn only<T>(mut answers: Vec<T>) -> T {
    assert_eq!(answers.len(), 1, "one item for one group");
    answers.remove(0)
}
