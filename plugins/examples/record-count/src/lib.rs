//! Counts the records of each group and window: the shortest aggregator.

use levada_plugin::{Aggregator, Fault, Fields, Group, Module, NoConfig, Record};

/// The aggregator.
pub struct RecordCount;

impl Module for RecordCount {
    type Config = NoConfig;
    const FIELDS: Fields = Fields::empty();

    fn new(_: NoConfig) -> Result<Self, String> {
        Ok(Self)
    }
}

impl Aggregator for RecordCount {
    type Accumulator = u64;
    type Value = u64;

    fn add(&self, count: &mut u64, _: &Record<'_>, _: &Group<'_>) {
        *count += 1;
    }

    fn value(&self, count: &u64, _: &Group<'_>) -> Option<u64> {
        Some(*count)
    }

    fn merge(&self, count: &mut u64, later: u64) -> Result<(), Fault> {
        *count += later;
        Ok(())
    }
}

levada_plugin::export!(RecordCount: aggregator);

#[cfg(test)]
mod tests {
    use levada_plugin::testing::{TestRecord, aggregate};

    use super::RecordCount;

    #[test]
    fn each_record_counts_also_a_tombstone() {
        let records = [TestRecord::value("{}"), TestRecord::value("words"), TestRecord::default()];
        assert_eq!(aggregate(&RecordCount, "A", &records), [1, 2, 3].map(|count| Some(count.into())));
    }
}
