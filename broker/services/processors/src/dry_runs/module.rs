//! Dry runs of modules.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_engine::{
    EngineHandle, FetchError, FetchRequest, ModuleError, ModuleUser, Permit, ReadForm, SchemaFault, config_error,
    host_error, judge,
};
use levada_extension::{
    Aggregator, CallBatch, CallSection, Group, Groups, KeyRecord, Keys, ModuleCallError, ModuleConfigError,
    ModuleVersion, ModuleWork, ModuleWorld, Moment, OutputRoom, Partitioner, Transform, Verdict, check_partitions,
};
use levada_metadata::StartPosition;
use levada_model::{ModuleName, ModuleRef, Offset, PartitionIndex, Principal, Timestamp, TopicName, limits};
use levada_partition::Isolation;
use levada_threads::{CpuWork, run_blocking, run_for};
use tokio::time::Instant;

use super::assignor::AssignorRun;
use super::search::{Faults, collect, search};
use super::slots::DryRunSlots;
use super::types::{DryRun, DryRunInput, DryRunOutput, DryRunRecord, DryRunReport, DryRunSide};
use crate::operator::limited::LimitedAggregator;

/// The number of partitions for a partitioner, if neither a number nor a topic is given.
const PARTITIONS: u32 = 12;
/// The topic of records that are not stored.
const NO_TOPIC: &str = "dry-run";
const NEEDS_PROCESSOR: &str = "a stateful module runs only in a processor, which has its keys and its clock; \
                               use the dry run of a processor (POST /v1/processors/{processor}/dry-run)";

/// A key, the accumulators of its earlier records, and the indexes of the records to add.
type KeyGroup<'a> = (Option<Bytes>, Vec<Bytes>, &'a [usize]);

/// Keys, each with the value of all its records.
type Values = Vec<(Option<Bytes>, Option<Bytes>)>;

/// The records that cannot be decoded, by their places. No module gets them.
type Undecoded = BTreeMap<(PartitionIndex, Offset), SchemaFault>;

/// The input of a dry run, for all versions.
struct ModuleRun {
    world: ModuleWorld,
    config: String,
    group: Option<AssignorRun>,
    topic: TopicName,
    records: Vec<DryRunRecord>,
    undecoded: Undecoded,
    partition_count: u32,
    moment: Moment,
    /// Here, because a job of the host continues after its request was dropped.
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
        (ModuleWorld::Assignor, DryRunInput::Group { members, topics }) => Some(AssignorRun::new(members, topics)?),
        (ModuleWorld::Assignor, DryRunInput::Records(_) | DryRunInput::Topic { .. }) => {
            let detail = "a dry run of an assignor needs members and topics, not records";
            return Err(ModuleError::DryRun(detail.to_owned()));
        }
        (_, DryRunInput::Group { .. }) => {
            let detail = "only a dry run of an assignor has members and topics";
            return Err(ModuleError::DryRun(detail.to_owned()));
        }
        _ => None,
    };
    let members = if let DryRunInput::Group { members, .. } = &request.input { members.len() } else { 0 };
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

/// The records of a dry run, their topic, and its number of partitions if it exists.
async fn read_input(
    engine: &EngineHandle,
    who: &Principal,
    input: DryRunInput,
) -> Result<(TopicName, Vec<DryRunRecord>, Option<u32>), ModuleError> {
    let no_topic = TopicName::new(NO_TOPIC).expect("a valid name");
    match input {
        DryRunInput::Records(given) if given.len() > limits::DRY_RUN_RECORDS_MAX => {
            Err(ModuleError::DryRun(format!("a dry run has at most {} records", limits::DRY_RUN_RECORDS_MAX)))
        }
        DryRunInput::Records(given) => {
            let given = given.into_iter();
            let records = given.map(|(timestamp, record)| DryRunRecord { place: None, timestamp, record });
            Ok((no_topic, records.collect(), None))
        }
        DryRunInput::Group { .. } => Ok((no_topic, Vec::new(), None)),
        DryRunInput::Topic { topic, from, max_records } => {
            let count = engine.readable_topic(who, &topic).await?.state().active_count;
            let max_records = max_records.min(limits::DRY_RUN_RECORDS_MAX);
            let records = read_stored(engine, who, &topic, from, max_records).await?;
            Ok((topic, records, Some(count)))
        }
    }
}

/// Stored records, the same number from each partition.
async fn read_stored(
    engine: &EngineHandle,
    who: &Principal,
    name: &TopicName,
    from: StartPosition,
    max_records: usize,
) -> Result<Vec<DryRunRecord>, ModuleError> {
    let state = engine.readable_topic(who, name).await?.state_full();
    let partitions: Vec<_> = state.partitions().map(|partition| partition.index()).collect();
    let share = max_records.div_ceil(partitions.len().max(1));
    let bytes = limits::DRY_RUN_BYTES_MAX / partitions.len().max(1);
    let mut records = Vec::new();
    for partition in partitions {
        let mut from = from;
        let mut left = share.min(max_records - records.len());
        let mut bytes_left = bytes;
        while left > 0 && bytes_left > 0 {
            let request = FetchRequest {
                from,
                max_records: left,
                max_bytes: bytes_left,
                wait: Duration::ZERO,
                isolation: Isolation::ReadCommitted,
                filter: None,
                form: ReadForm::Records,
            };
            let topic = engine.readable_topic(who, name).await?;
            let mut fetched = engine.fetch_from(&topic, partition, request).await?;
            if from == StartPosition::Offset(fetched.next_offset) {
                break;
            }
            from = StartPosition::Offset(fetched.next_offset);
            for record in fetched.take_records().filter_map(Result::ok) {
                left = left.saturating_sub(1);
                bytes_left = bytes_left.saturating_sub(record.record.size_bytes());
                let place = Some((partition, record.offset));
                records.push(DryRunRecord { place, timestamp: record.timestamp, record: record.record });
            }
        }
    }
    Ok(records)
}

/// Decodes stored records, as far as their text fits the limit of a dry run.
async fn decode(
    engine: &EngineHandle,
    who: &Principal,
    name: &TopicName,
    mut records: Vec<DryRunRecord>,
) -> Result<(Vec<DryRunRecord>, Undecoded), FetchError> {
    let mut undecoded = Undecoded::new();
    let is_stored = records.first().is_some_and(|record| record.place.is_some());
    if !is_stored {
        return Ok((records, undecoded));
    }
    let Some(topic) = engine.topic(name) else { return Ok((records, undecoded)) };
    let setting = topic.state().config.schema_decode;
    let sections = sections_of(name, &records);
    let Some(mut decoder) = engine.schemas().decoder_for(name, setting, &sections).await? else {
        return Ok((records, undecoded));
    };
    let decode_all = move || {
        records.retain_mut(|DryRunRecord { place, record, .. }| {
            if decoder.work_bytes() > limits::DRY_RUN_BYTES_MAX {
                return false;
            }
            match decoder.decode_record(record) {
                Ok(Some(decoded)) => *record = decoded,
                Ok(None) => {}
                Err(fault) => undecoded.extend(place.map(|place| (place, fault))),
            }
            true
        });
        (records, undecoded)
    };
    Ok(run_for(who, CpuWork::Unpack, usize::MAX, decode_all).await)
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
            let verdicts = judge(transform, &self.batch(&self.records[part.clone()])?)?;
            let mut left = room;
            for (index, verdict) in part.zip(&verdicts) {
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
            let chosen = partitioner.place(&keys, self.partition_count)?;
            check_partitions(&chosen, keys.records.len(), self.partition_count)?;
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
        faults.sort_by_key(|(index, _)| *index);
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
            Ok(Vec::<()>::new())
        });
        let mut found = Vec::new();
        collect(parts, &mut found)?;
        if found.is_empty() {
            // The records can be added, but the module fails on the result: report the last one.
            found.push((indexes.len() - 1, fault));
        }
        let is_left = found.len() < indexes.len();
        faults.extend(found.into_iter().map(|(at, fault)| (indexes[at], fault)));
        if !is_left {
            return Ok(Vec::new());
        }
        match self.results(aggregator, &[(key.clone(), accumulators, &[])]) {
            Err(busy @ ModuleCallError::Busy(_)) => Err(busy),
            values => Ok(values.unwrap_or_default()),
        }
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
        match records.iter().find_map(|record| self.undecoded.get(&record.place?)) {
            Some(fault) => Err(ModuleCallError::Failed { reason: format!("not called: {fault}") }),
            None => Ok(()),
        }
    }
}

/// Records in the form for a module: sections with dense offsets.
fn sections_of(topic: &TopicName, records: &[DryRunRecord]) -> Vec<CallSection> {
    let sections = records.chunk_by(is_next).map(|records| {
        let (partition, base_offset) = records[0].place.unwrap_or((PartitionIndex(0), Offset(0)));
        let is_stored = records[0].place.is_some();
        let given: Vec<_> = records.iter().map(|record| (record.timestamp, record.record.clone())).collect();
        CallSection { base_offset, is_stored, ..CallSection::unstored(topic.clone(), partition, &given) }
    });
    sections.collect()
}

/// Whether `b` follows `a` in the same section.
fn is_next(a: &DryRunRecord, b: &DryRunRecord) -> bool {
    match (a.place, b.place) {
        (None, None) => true,
        (Some((p, a)), Some((q, b))) => p == q && a.advance(1) == b,
        _ => false,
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
            let values: BTreeMap<_, _> = values.iter().map(|(key, value)| (key, value)).collect();
            let indexes = side.answered(records.len());
            indexes.map(|index| format!("{:?}", values.get(&records[index].record.key))).collect()
        }
    };
    let mut by_input: BTreeMap<usize, String> =
        side.faults.iter().map(|(index, fault)| (*index, format!("fails: {fault}"))).collect();
    by_input.extend(side.answered(results.len() + side.faults.len()).zip(results));
    Ok(by_input.into_values().collect())
}
