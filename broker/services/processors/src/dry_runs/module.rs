//! Dry runs of modules. Not here: reading their records (`input`).

mod input;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use levada_engine::{EngineHandle, FetchError, ModuleError, ModuleUser, Permit, config_error, host_error, judge_each};
use levada_extension::{
    Aggregator, CallBatch, Group, Groups, KeyRecord, Keys, ModuleCallError, ModuleConfigError, ModuleVersion,
    ModuleWork, ModuleWorld, Moment, OutputRoom, Partitioner, Transform, Verdict, WithExceptions, check_partitions,
};
use levada_model::{
    CollectTree, ModuleName, ModuleRef, PartitionIndex, Principal, Timestamp, TopicName, limits, ordered,
};
use levada_threads::run_blocking;
use tokio::time::Instant;

use super::assignor::AssignorGroup;
use super::search::{Faults, collect, search};
use super::slots::DryRunSlots;
use super::types::{DryRun, DryRunInput, DryRunOutput, DryRunRecord, DryRunReport, DryRunSide};
use crate::operator::limited::LimitedAggregator;
use input::{Undecoded, decode, read_input, sections_of};

/// The number of partitions for a partitioner, if neither a number nor a topic is given.
const PARTITIONS: u32 = 12;
const NEEDS_PROCESSOR: &str = "a stateful module runs only in a processor, which has its keys and its clock; \
                               use the dry run of a processor (POST /v1/processors/{processor}/dry-run)";

/// A key, the accumulators of its earlier records, and the indexes of the records to add.
type KeyGroup<'a> = (Option<Bytes>, Vec<Bytes>, &'a [usize]);

/// Keys, each with the value of all its records.
type Values = Vec<(Option<Bytes>, Option<Bytes>)>;

/// The input of a dry run, for all versions.
struct ModuleRun {
    world: ModuleWorld,
    config: String,
    group: Option<AssignorGroup>,
    topic: TopicName,
    records: Vec<DryRunRecord>,
    undecoded: Undecoded,
    partition_count: u32,
    moment: Moment,
    /// The permit is kept here because a job of the host continues after its request was dropped.
    _slot: Permit,
}

/// Runs a version of a module on records or a group.
pub(crate) async fn dry_run_module(
    engine: &EngineHandle,
    slots: &DryRunSlots,
    who: &Principal,
    name: &ModuleName,
    request: DryRun,
) -> Result<DryRunReport, ModuleError> {
    let group = match (request.world, &request.input) {
        (ModuleWorld::Stateful, _) => return Err(ModuleError::DryRun(NEEDS_PROCESSOR.to_owned())),
        (ModuleWorld::Assignor, DryRunInput::Group(group)) => {
            group.check_size()?;
            Some(group.clone())
        }
        (ModuleWorld::Assignor, DryRunInput::Records(_) | DryRunInput::Topic { .. }) => {
            let detail = "a dry run of an assignor needs members and topics, not records";
            return Err(ModuleError::DryRun(detail.to_owned()));
        }
        (_, DryRunInput::Group(_)) => {
            let detail = "only a dry run of an assignor has members and topics";
            return Err(ModuleError::DryRun(detail.to_owned()));
        }
        _ => None,
    };
    let members = group.as_ref().map_or(0, |group| group.members.len());
    let user = &engine.dry_run_user(who);
    user.check_quota().map_err(FetchError::from)?;
    let slot = slots.acquire(who).await.map_err(|busy| ModuleError::Busy(busy.to_string()))?;
    let (topic, records, partitions) = read_input(engine, who, request.input).await?;
    let (records, undecoded) = decode(engine, who, &topic, records).await?;
    let inputs = members + records.len();
    let time = records.iter().map(|record| record.timestamp).max().unwrap_or(Timestamp(0));
    let partition_count = request.partition_count.or(partitions).unwrap_or(PARTITIONS);
    if !(1..=limits::PARTITIONS_MAX).contains(&partition_count) {
        let detail = format!("a topic has 1 to {} partitions, not {partition_count}", limits::PARTITIONS_MAX);
        return Err(ModuleError::DryRun(detail));
    }
    let world = request.world;
    let config = request.config;
    let moment = Moment { time, seed: 0 };
    let run =
        Arc::new(ModuleRun { world, config, group, topic, records, undecoded, partition_count, moment, _slot: slot });
    let tried = run_version(engine, user, name, request.version, &run).await?;
    let compared = match request.compare_with {
        Some(version) => Some(run_version(engine, user, name, Some(version), &run).await?),
        None => None,
    };
    let differences = compared.as_ref().map(|compared| differences(&run.records, inputs, &tried, compared));
    let differences = differences.unwrap_or_default();
    Ok(DryRunReport { inputs, records: run.records.clone(), tried, compared, differences })
}

async fn run_version(
    engine: &EngineHandle,
    user: &ModuleUser,
    name: &ModuleName,
    version: Option<u32>,
    run: &Arc<ModuleRun>,
) -> Result<DryRunSide, ModuleError> {
    let mut module = ModuleRef { name: name.clone(), version };
    if engine.draft_of(&module).is_none() {
        module.version = Some(engine.find_module(&module).await?.0);
    }
    let number = module.version.unwrap_or(0);
    let version = engine.load_module(&module).await?;
    if version.describe().worlds == [ModuleWorld::Stateful] {
        return Err(ModuleError::DryRun(NEEDS_PROCESSOR.to_owned()));
    }
    let engine = engine.clone();
    let version = run_blocking(move || engine.dry_run_version(&*version)).await.map_err(host_error)?;
    let started = Instant::now();
    let run = run.clone();
    let called = version.clone();
    let output = user.run(std::slice::from_ref(&version), ModuleWork::Read, move || run.call(&*called)).await;
    let elapsed = started.elapsed();
    let output = output.map_err(|busy| ModuleError::Busy(busy.reason))?;
    let (output, faults) = output.map_err(|error| config_error(module, error))?;
    let stats = version.stats();
    Ok(DryRunSide {
        version: number,
        output,
        faults,
        logs: version.logs(0, limits::MODULE_LOG_LINES_MAX).lines,
        instructions: stats.instructions.unwrap_or(0),
        memory_peak_bytes: stats.memory_peak_bytes,
        elapsed,
    })
}

impl ModuleRun {
    /// Calls a version. Returns its results, and the records on which it fails. Runs on a thread of the host.
    fn call(
        &self,
        version: &dyn ModuleVersion,
    ) -> Result<(Result<DryRunOutput, ModuleCallError>, Faults), ModuleConfigError> {
        let mut faults = Vec::new();
        let output = match self.world {
            ModuleWorld::Transform => {
                let transform = version.transform(&self.config)?;
                self.verdicts(version, &*transform, &mut faults).map(DryRunOutput::Verdicts)
            }
            ModuleWorld::Partitioner => {
                let partitioner = version.partitioner(&self.config)?;
                self.partitions(version, &*partitioner, &mut faults).map(DryRunOutput::Partitions)
            }
            ModuleWorld::Aggregator => {
                let module = version.aggregator(&self.config)?;
                let aggregator = LimitedAggregator { module, bytes_max: limits::MODULE_ACCUMULATOR_BYTES_MAX };
                self.values(version, &aggregator, &mut faults).map(DryRunOutput::Values)
            }
            ModuleWorld::Assignor => {
                let group = self.group.as_ref().expect("a dry run of an assignor has a group");
                group.call(version, &self.config)?.map(DryRunOutput::Assignment)
            }
            ModuleWorld::Stateful => unreachable!("the request was rejected"),
        };
        Ok((output, faults))
    }

    fn verdicts(
        &self,
        version: &dyn ModuleVersion,
        transform: &dyn Transform,
        faults: &mut Faults,
    ) -> Result<Vec<Verdict>, ModuleCallError> {
        // For all calls together.
        let mut room = OutputRoom::default();
        let parts = search(version, self.records.len(), |part| {
            let verdicts = judge_each(transform, &self.batch(&self.records[part.clone()])?)?;
            let mut left = room;
            for (index, verdict) in part.zip(&verdicts.results) {
                left.take(index, &self.records[index].record, verdict)?;
            }
            room = left;
            Ok(verdicts)
        });
        collect(parts, faults)
    }

    fn partitions(
        &self,
        version: &dyn ModuleVersion,
        partitioner: &dyn Partitioner,
        faults: &mut Faults,
    ) -> Result<Vec<PartitionIndex>, ModuleCallError> {
        let keys: Vec<_> = self.records.iter().map(key_record).collect();
        let parts = search(version, keys.len(), |part| {
            self.check_decoded(&self.records[part.clone()])?;
            let keys = Keys { topic: &self.topic, moment: self.moment, records: &keys[part] };
            let chosen = partitioner.place_each(&keys, self.partition_count)?;
            check_partitions(&chosen.results, keys.records.len(), self.partition_count)?;
            Ok(chosen)
        });
        collect(parts, faults)
    }

    /// The value of each key's records, without those on which the module fails.
    fn values(
        &self,
        version: &dyn ModuleVersion,
        aggregator: &dyn Aggregator,
        faults: &mut Faults,
    ) -> Result<Values, ModuleCallError> {
        let mut by_key: BTreeMap<Option<Bytes>, Vec<usize>> = BTreeMap::new();
        for (index, record) in self.records.iter().enumerate() {
            by_key.entry(record.record.key.clone()).or_default().push(index);
        }
        let all: Vec<_> = by_key.into_iter().collect();
        let parts = search(version, all.len(), |part| {
            let groups = all[part].iter().map(|(key, indexes)| (key.clone(), Vec::new(), indexes.as_slice()));
            self.fold_to_values(aggregator, groups.collect())
        });
        let mut values = Vec::new();
        for (part, result) in parts {
            match result {
                Ok(more) => values.extend(more),
                Err(busy @ ModuleCallError::Busy(_)) => return Err(busy),
                Err(fault) => {
                    let (key, indexes) = &all[part.start];
                    values.extend(self.value_without_faults(version, aggregator, key, indexes, fault, faults)?);
                }
            }
        }
        ordered::sort_by_key(faults, |(index, _)| *index);
        Ok(values)
    }

    /// The value of one key whose records fail together with `fault`; empty if none of them are left.
    fn value_without_faults(
        &self,
        version: &dyn ModuleVersion,
        aggregator: &dyn Aggregator,
        key: &Option<Bytes>,
        indexes: &[usize],
        fault: ModuleCallError,
        faults: &mut Faults,
    ) -> Result<Values, ModuleCallError> {
        let mut accumulators = Vec::new();
        let parts = search(version, indexes.len(), |part| {
            let group = (key.clone(), accumulators.clone(), &indexes[part]);
            accumulators = self.fold(aggregator, &[group])?;
            Ok(WithExceptions::none(Vec::<()>::new()))
        });
        let mut found = Vec::new();
        collect(parts, &mut found)?;
        let is_left = found.len() < indexes.len();
        let values =
            if is_left { self.results(aggregator, &[(key.clone(), accumulators, &[])]) } else { Ok(Vec::new()) };
        let values = match values {
            Err(busy @ ModuleCallError::Busy(_)) => return Err(busy),
            // The records can be added, but the module fails on the result: report the last one.
            Err(error) if found.is_empty() => {
                found.push((indexes.len() - 1, if error.stopped_by().is_some() { fault } else { error }));
                Vec::new()
            }
            // Without a failed record, the records were only too slow for one call.
            values => values.unwrap_or_default(),
        };
        faults.extend(found.into_iter().map(|(at, fault)| (indexes[at], fault)));
        Ok(values)
    }

    /// The values of groups with all their records.
    fn fold_to_values(
        &self,
        aggregator: &dyn Aggregator,
        mut groups: Vec<KeyGroup<'_>>,
    ) -> Result<Values, ModuleCallError> {
        let accumulators = self.fold(aggregator, &groups)?;
        for (group, accumulator) in groups.iter_mut().zip(accumulators) {
            (group.1, group.2) = (vec![accumulator], &[]);
        }
        self.results(aggregator, &groups)
    }

    fn fold(&self, aggregator: &dyn Aggregator, groups: &[KeyGroup<'_>]) -> Result<Vec<Bytes>, ModuleCallError> {
        let indexes = groups.iter().flat_map(|(_, _, indexes)| *indexes);
        let records: Vec<_> = indexes.map(|index| self.records[*index].clone()).collect();
        aggregator.fold(&self.groups(groups), &self.batch(&records)?, false)
    }

    fn results(&self, aggregator: &dyn Aggregator, groups: &[KeyGroup<'_>]) -> Result<Values, ModuleCallError> {
        let values = aggregator.result(&self.groups(groups))?;
        Ok(groups.iter().map(|(key, ..)| key.clone()).zip(values).collect())
    }

    /// Groups in the form for a module. Their records follow one another in the batch.
    fn groups(&self, groups: &[KeyGroup<'_>]) -> Groups {
        let mut first = 0;
        let groups = groups.iter().map(|(key, accumulators, indexes)| {
            let key = String::from_utf8_lossy(key.as_deref().unwrap_or_default()).into_owned();
            let records: Vec<u32> = (first..).take(indexes.len()).collect();
            first += u32::try_from(indexes.len()).expect("a dry run has few records");
            Group { key, window: None, accumulators: accumulators.clone(), records }
        });
        let groups = groups.collect();
        Groups { moment: self.moment, groups }
    }

    fn batch(&self, records: &[DryRunRecord]) -> Result<CallBatch, ModuleCallError> {
        self.check_decoded(records)?;
        Ok(CallBatch { moment: self.moment, sections: sections_of(&self.topic, records) })
    }

    /// Lets a call fail for a record that cannot be decoded, so that it is listed like one on which the module fails.
    fn check_decoded(&self, records: &[DryRunRecord]) -> Result<(), ModuleCallError> {
        match records.iter().find_map(|record| self.undecoded.get(&record.position?)) {
            Some(fault) => Err(ModuleCallError::Failed { reason: format!("not called: {fault}") }),
            None => Ok(()),
        }
    }
}

fn key_record(DryRunRecord { timestamp, record, .. }: &DryRunRecord) -> KeyRecord<'_> {
    let key = record.key.as_deref();
    let value = record.value.as_deref();
    KeyRecord { timestamp: *timestamp, key, value, headers: &record.headers }
}

/// The indexes of the records or members for which two versions differ.
fn differences(records: &[DryRunRecord], inputs: usize, a: &DryRunSide, b: &DryRunSide) -> Vec<usize> {
    match (by_input(records, a), by_input(records, b)) {
        (Ok(a), Ok(b)) => (0..inputs).filter(|index| a[*index] != b[*index]).collect(),
        (a, b) if a.as_ref().err() == b.as_ref().err() => Vec::new(),
        _ => (0..inputs).collect(),
    }
}

/// The result for each record or member, in a form that can be compared.
fn by_input<'a>(records: &[DryRunRecord], side: &'a DryRunSide) -> Result<Vec<String>, &'a ModuleCallError> {
    let results: Vec<String> = match side.output.as_ref()? {
        DryRunOutput::Verdicts(verdicts) => verdicts.iter().map(|verdict| format!("{verdict:?}")).collect(),
        DryRunOutput::Assignment(shares) => shares.iter().map(|share| format!("{share:?}")).collect(),
        DryRunOutput::Partitions(partitions) => partitions.iter().map(PartitionIndex::to_string).collect(),
        DryRunOutput::Values(values) => {
            let values: BTreeMap<_, _> = values.iter().map(|(key, value)| (key, value)).collect_tree();
            let indexes = side.answered(records.len());
            indexes.map(|index| format!("{:?}", values.get(&records[index].record.key))).collect()
        }
    };
    let mut by_input: BTreeMap<usize, String> =
        side.faults.iter().map(|(index, fault)| (*index, format!("fails: {fault}"))).collect_tree();
    by_input.extend(side.answered(results.len() + side.faults.len()).zip(results));
    Ok(by_input.into_values().collect())
}
