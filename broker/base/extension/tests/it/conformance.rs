//! Tests of the conformance suites: each one finds the errors of a wrong implementation.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use levada_extension::{
    Aggregator, CallBatch, Groups, ModuleCallError, NativeAggregator, Transform, Verdict, Verdicts,
};
use levada_fake_host::conformance;

/// The message of the failed suite.
fn message(run: impl FnOnce()) -> String {
    let panic = catch_unwind(AssertUnwindSafe(run)).expect_err("the suite found nothing");
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).expect("a text")
}

struct FnTransform<F>(F);

impl<F: Fn(&CallBatch) -> Result<Verdicts, ModuleCallError> + Send + Sync> Transform for FnTransform<F> {
    fn transform(&self, batch: &CallBatch) -> Result<Verdicts, ModuleCallError> {
        self.0(batch)
    }
}

fn judge(judge: &(dyn Fn(&CallBatch) -> Result<Verdicts, ModuleCallError> + Send + Sync)) -> String {
    message(|| conformance::transform(&FnTransform(judge)))
}

#[test]
fn the_suite_finds_wrong_transforms() {
    let calls = AtomicU32::new(0);
    let too_many = |batch: &CallBatch| Ok(Verdicts::Each(vec![Verdict::Pass; batch.record_count() + 1]));
    assert!(judge(&too_many).contains("a valid result"));
    let unstable = |batch: &CallBatch| {
        let verdict =
            if calls.fetch_add(1, Ordering::Relaxed).is_multiple_of(2) { Verdict::Pass } else { Verdict::Drop };
        Ok(Verdicts::Each(vec![verdict; batch.record_count()]))
    };
    assert!(judge(&unstable).contains("equal calls"));
    let first = |batch: &CallBatch| Ok(Verdicts::Keep(if batch.record_count() > 0 { vec![0] } else { vec![] }));
    assert!(judge(&first).contains("depends on the records around it"));
    let sections = |batch: &CallBatch| match batch.sections.len() {
        0 | 1 => Ok(Verdicts::Each(vec![Verdict::Pass; batch.record_count()])),
        _ => Ok(Verdicts::Keep(vec![])),
    };
    assert!(judge(&sections).contains("cut into sections"));
    assert!(judge(&|_| Err(ModuleCallError::Unsupported)).contains("no result"));
}

/// A count with one error.
struct Bad {
    count: std::sync::Arc<dyn Aggregator>,
    error: &'static str,
}

impl Bad {
    fn breaks(&self, error: &str) -> bool {
        self.error == error
    }
}

impl Aggregator for Bad {
    fn state_version(&self) -> u32 {
        self.count.state_version()
    }

    fn fold(&self, groups: &Groups, batch: &CallBatch, each_record: bool) -> Result<Vec<Bytes>, ModuleCallError> {
        let mut groups = groups.clone();
        if self.breaks("in two calls") {
            groups.groups.iter_mut().for_each(|group| group.accumulators.clear());
        }
        if self.breaks("not independent") {
            let last = groups.groups.last().map(|group| group.records.clone()).unwrap_or_default();
            groups.groups.iter_mut().for_each(|group| group.records.clone_from(&last));
        }
        self.count.fold(&groups, batch, each_record && !self.breaks("one accumulator for each record"))
    }

    fn result(&self, groups: &Groups) -> Result<Vec<Option<Bytes>>, ModuleCallError> {
        match self.breaks("a value is JSON") {
            true => Ok(vec![Some(Bytes::from_static(b"words")); groups.groups.len()]),
            false => self.count.result(groups),
        }
    }

    fn merge(&self, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        let mut groups = groups.clone();
        if self.breaks("a merge without groups") && !groups.groups.is_empty() {
            return Err(ModuleCallError::Unsupported);
        }
        if self.breaks("a merge") {
            groups.groups.iter_mut().for_each(|group| group.accumulators.truncate(1));
        }
        self.count.merge(&groups)
    }

    fn subtract(&self, groups: &Groups, batch: &CallBatch) -> Result<Vec<Bytes>, ModuleCallError> {
        match self.breaks("the rest is not") {
            true => Ok(groups.groups.iter().flat_map(|group| group.accumulators.clone()).collect()),
            false => self.count.subtract(groups, batch),
        }
    }

    fn migrate(&self, from_version: u32, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        match self.breaks("a migration from the present version") {
            true => Ok(vec![Bytes::from_static(&[0; 8]); groups.groups.len()]),
            false => self.count.migrate(from_version, groups),
        }
    }
}

#[test]
fn the_suite_finds_wrong_aggregators() {
    let errors = [
        "in two calls",
        "not independent",
        "one accumulator for each record",
        "a value is JSON",
        "a merge",
        "the rest is not",
        "a merge without groups",
        "a migration from the present version",
    ];
    for error in errors {
        let bad = Bad { count: NativeAggregator::Count.build(), error };
        let message = message(|| conformance::aggregator(&bad));
        assert!(message.contains(error), "{error}: {message}");
    }
}
