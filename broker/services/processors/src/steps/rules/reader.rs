//! Reads a rules topic, and keeps the latest value of each key. After the first read, it reads only the new records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use levada_engine::{ANSWER_WAIT_MAX, Decoder, EngineHandle, PartitionHandle, Topic, refresh_marks};
use levada_extension::{CallSection, ModuleConfigError};
use levada_model::json::read_tree;
use levada_model::limits::{
    MODULE_CALL_BYTES_MAX, MODULE_RULES_BYTES_MAX, MODULE_RULES_READ_BYTES_MAX, READ_BYTES_DEFAULT,
};
use levada_model::{CollectTree, LeaderEpoch, ModuleRef, Offset, Principal, TopicName};
use levada_partition::Isolation;
use levada_threads::{CpuWork, run_for};
use serde_json::value::RawValue;
use thiserror::Error;
use tokio::sync::{Mutex, Notify, OwnedMutexGuard};
use tokio::time::{Instant, timeout, timeout_at};

use crate::steps::input::Input;

/// How long a call waits for an open transaction in the topic. That is enough for the commit of a processor that writes
/// the rules.
const TRANSACTION_WAIT: Duration = Duration::from_millis(250);
/// The wait before a partition that could not be read is read again from its start.
const REREAD_WAIT: Duration = Duration::from_secs(10);
/// The memory of a rule, besides its key and value.
const RULE_OVERHEAD_BYTES: usize = 48;
/// A message quotes this much of a key.
const QUOTED_KEY_BYTES_MAX: usize = 100;

/// New values of rules, by key. None deletes a rule.
type RuleChanges = BTreeMap<String, Option<Box<RawValue>>>;

/// Why a module cannot get its rules.
#[derive(Clone, Debug, Error)]
pub(crate) enum RulesError {
    /// The rules are not the cause. A retry may succeed.
    #[error("{0}")]
    Busy(String),
    /// A user must fix the rules. The reason may quote them.
    #[error("the rules in {topic} cannot be used: {reason}")]
    Unusable { topic: TopicName, reason: String },
}

/// The offsets before which a topic has all rules that were acknowledged at some moment.
pub(crate) struct RulesEnd {
    topic: Arc<Topic>,
    partitions: Vec<(Arc<PartitionHandle>, Offset)>,
}

/// The rules of a topic, as far as they are read.
#[derive(Default)]
pub(crate) struct RulesReader(Arc<Mutex<Rules>>);

#[derive(Default)]
struct Rules {
    partitions: Vec<PartitionRules>,
    /// All rules as a JSON object, or why they are invalid. None after a change.
    json: Option<Result<Arc<str>, String>>,
}

struct PartitionRules {
    partition: Arc<PartitionHandle>,
    /// This field and the next two have their values from the start of the read.
    log_start: Offset,
    dropped_end: Offset,
    leader_epoch: LeaderEpoch,
    next: Offset,
    values: BTreeMap<Box<[u8]>, RuleValue>,
    memory_bytes: usize,
    /// Why the read does not continue, and since when.
    obstacle: Option<(String, Instant)>,
}

/// The value of a rule, or why its schema does not decode it.
type RuleValue = Result<Box<[u8]>, Box<str>>;

impl RulesError {
    /// The error for a module that does not start with the rules of a topic.
    pub(crate) fn of_module(topic: &TopicName, module: &ModuleRef, error: ModuleConfigError) -> Self {
        match error {
            ModuleConfigError::Busy(busy) => Self::Busy(busy.reason),
            error => Self::Unusable { topic: topic.clone(), reason: format!("module {module}: {error}") },
        }
    }

    /// Why a task waits. Users without the permission to read the rules see this text, so it quotes none.
    pub(crate) fn into_wait_reason(self) -> String {
        match self {
            Self::Busy(reason) => reason,
            Self::Unusable { topic, .. } => format!("the rules in {topic} cannot be used"),
        }
    }

    fn busy(topic: &TopicName, cause: impl std::fmt::Display) -> Self {
        Self::Busy(format!("the rules in {topic} cannot be read now: {cause}"))
    }
}

impl RulesEnd {
    /// Asks the leaders of the topic for its end.
    pub(crate) async fn find(engine: &EngineHandle, name: &TopicName) -> Result<Self, RulesError> {
        let Some(topic) = engine.topic(name) else {
            return Err(match engine.image().topics.contains_key(name) {
                true => RulesError::busy(name, "the topic is being opened"),
                false => RulesError::Unusable { topic: name.clone(), reason: "the topic was deleted".to_owned() },
            });
        };
        if !keeps_rules(&topic) {
            let reason =
                "retention can delete them: write missing rules again, and set cleanup.policy to compact alone";
            return Err(RulesError::Unusable { topic: name.clone(), reason: reason.to_owned() });
        }
        let handles: Vec<_> = topic.state().partitions().cloned().collect();
        let refreshed = timeout(ANSWER_WAIT_MAX, refresh_marks(&handles)).await;
        let refreshed = refreshed.map_err(|_| RulesError::busy(name, "a partition has no leader that answers"))?;
        refreshed.map_err(|error| RulesError::busy(name, error))?;
        let deadline = Instant::now() + TRANSACTION_WAIT;
        let mut partitions = Vec::with_capacity(handles.len());
        for partition in handles {
            let end = timeout_at(deadline, decided_end(&partition)).await;
            partitions.push((partition, end.map_err(|_| RulesError::busy(name, "the topic has an open transaction"))?));
        }
        Ok(Self { topic, partitions })
    }
}

impl RulesReader {
    /// The rules at an end or later, as a JSON object that is sorted by key. Unchanged rules are the same `Arc`. After
    /// `time_max` it fails as busy, and the next call continues.
    pub(crate) async fn read_to(
        &self,
        engine: &EngineHandle,
        who: &Principal,
        RulesEnd { topic, partitions }: &RulesEnd,
        time_max: Duration,
    ) -> Result<Arc<str>, RulesError> {
        let deadline = Instant::now() + time_max;
        let mut rules = self.0.clone().lock_owned().await;
        if !rules
            .partitions
            .iter()
            .map(|known| Arc::as_ptr(&known.partition))
            .eq(partitions.iter().map(|(partition, ..)| Arc::as_ptr(partition)))
        {
            let partitions = partitions.iter().map(|(partition, _)| PartitionRules::new(partition.clone())).collect();
            *rules = Rules { partitions, json: None };
        }
        for (index, (_, end)) in partitions.iter().enumerate() {
            rules.restart_if_outdated(index);
            while rules.partitions[index].obstacle.is_none() && rules.partitions[index].next < *end {
                if Instant::now() > deadline {
                    return Err(RulesError::busy(topic.name(), "the topic has more records to read"));
                }
                rules = read_next(engine, who, topic, rules, index, *end).await?;
            }
        }
        let json = match rules.json.clone() {
            Some(json) => json,
            None => {
                run_for(who, CpuWork::Parse, rules.memory_bytes(), move || {
                    let json = rules.to_json(&RuleChanges::new());
                    rules.json = Some(json.clone());
                    json
                })
                .await
            }
        };
        json.map_err(|reason| RulesError::Unusable { topic: topic.name().clone(), reason })
    }

    /// The rules that are read, after changes. The stored value of a changed rule need not be valid.
    pub(crate) async fn with_changes(
        self,
        who: &Principal,
        topic: &TopicName,
        changes: RuleChanges,
    ) -> Result<Arc<str>, RulesError> {
        let rules = self.0.lock_owned().await;
        let json = run_for(who, CpuWork::Parse, usize::MAX, move || rules.to_json(&changes)).await;
        json.map_err(|reason| RulesError::Unusable { topic: topic.clone(), reason })
    }
}

impl Rules {
    /// Forgets the rules of a partition if a read from its start could give others. Returns whether it has done so.
    fn restart_if_outdated(&mut self, index: usize) -> bool {
        let read = &mut self.partitions[index];
        let partition = &read.partition;
        let has_missed_tombstones = partition.dropped_end() != read.dropped_end && read.next < partition.dropped_end();
        let is_outdated = has_missed_tombstones
            || partition.log_start() != read.log_start
            || partition.is_unclean_since(read.leader_epoch)
            || read.obstacle.as_ref().is_some_and(|(_, since)| since.elapsed() > REREAD_WAIT);
        if is_outdated {
            *read = PartitionRules::new(partition.clone());
            self.json = None;
        }
        is_outdated
    }

    /// Applies the next records of a partition.
    fn apply(&mut self, index: usize, input: &Input, mut decoder: Option<Decoder>) {
        let read = &mut self.partitions[index];
        let mut has_changed = false;
        let mut damaged = input.gaps.first().or(input.broken.as_ref()).map(|offsets| offsets.start);
        let mut next = input.next;
        for section in &input.batch.sections {
            let Some((is_change, rest)) = read.apply_section(section, decoder.as_mut()) else {
                damaged = Some(read.next);
                break;
            };
            has_changed |= is_change;
            if let Some(rest) = rest {
                next = rest;
                break;
            }
        }
        read.next = next;
        let partition = read.partition.index();
        if let Some(offset) = damaged {
            let remedy = "write all rules again, and truncate the partition before them";
            self.give_up(
                index,
                format!("partition {partition} has damaged records at offset {offset} or later: {remedy}"),
            );
        } else if self.memory_bytes() > MODULE_RULES_READ_BYTES_MAX {
            let remedy = "delete rules and compact the topic, or truncate it";
            self.give_up(
                index,
                format!("they have far more than the {MODULE_RULES_BYTES_MAX} bytes that are allowed: {remedy}"),
            );
        } else if has_changed {
            self.json = None;
        }
    }

    fn give_up(&mut self, index: usize, reason: String) {
        let read = &mut self.partitions[index];
        read.values.clear();
        read.memory_bytes = 0;
        read.obstacle = Some((reason, Instant::now()));
        self.json = None;
    }

    fn memory_bytes(&self) -> usize {
        self.partitions.iter().map(|read| read.memory_bytes).sum()
    }

    fn to_json(&self, changes: &RuleChanges) -> Result<Arc<str>, String> {
        if let Some((reason, _)) = self.partitions.iter().find_map(|read| read.obstacle.as_ref()) {
            return Err(reason.clone());
        }
        let mut all: BTreeMap<&str, &RawValue> =
            changes.iter().filter_map(|(key, value)| Some((key.as_str(), value.as_deref()?))).collect_tree();
        for read in &self.partitions {
            for (key, value) in &read.values {
                let text = str::from_utf8(key).map_err(|_| describe_rule(key, "its key is not UTF-8"))?;
                if changes.contains_key(text) {
                    continue;
                }
                let value = value.as_ref().map_err(|fault| describe_rule(key, fault))?;
                let value: &RawValue = serde_json::from_slice(value)
                    .map_err(|error| describe_rule(key, &format!("its value is not JSON: {error}")))?;
                if all.insert(text, value).is_some() {
                    let partition = read.partition.index();
                    let detail = format!("it is in partition {partition} and in another one: delete it in one of them");
                    return Err(describe_rule(key, &detail));
                }
            }
        }
        check_rules_size(&all)?;
        all.iter().try_for_each(|(key, value)| check_value(key, value))?;
        Ok(serde_json::to_string(&all).expect("the keys are texts").into())
    }
}

impl PartitionRules {
    fn new(partition: Arc<PartitionHandle>) -> Self {
        let log_start = partition.log_start();
        Self {
            log_start,
            dropped_end: partition.dropped_end(),
            leader_epoch: partition.leader_epoch(),
            next: log_start,
            values: BTreeMap::new(),
            memory_bytes: 0,
            obstacle: None,
            partition,
        }
    }

    /// Returns whether a rule has changed, and the first offset for which the decoder had no room. None for a malformed
    /// record.
    fn apply_section(&mut self, stored: &CallSection, decoder: Option<&mut Decoder>) -> Option<(bool, Option<Offset>)> {
        let decoded = decoder.map(|decoder| decoder.decode_section(stored, MODULE_CALL_BYTES_MAX));
        let faults = decoded.as_ref().map_or(&[][..], |decoded| &decoded.faults[..]);
        let mut has_changed = false;
        for record in decoded.as_ref().map_or(stored, |decoded| &decoded.section).read() {
            let record = record.ok()?;
            // Only a record from before the topic was compacted can lack a key.
            let key = record.key.unwrap_or_default();
            let value = match faults.binary_search_by_key(&record.offset, |(offset, _)| *offset) {
                Ok(found) if record.value.is_some() => Some(Err(faults[found].1.to_string().into())),
                _ => record.value.map(|value| Ok(value.into())),
            };
            has_changed |= self.set(key, value);
        }
        Some((has_changed, decoded.as_ref().and_then(|decoded| decoded.rest)))
    }

    /// Stores or deletes a rule. Returns whether that is a change.
    fn set(&mut self, key: &[u8], value: Option<RuleValue>) -> bool {
        let old = self.values.remove(key);
        let has_changed = old != value;
        self.memory_bytes -= old.map_or(0, |old| rule_memory_bytes(key, &old));
        if let Some(value) = value {
            self.memory_bytes += rule_memory_bytes(key, &value);
            self.values.insert(key.into(), value);
        }
        has_changed
    }
}

/// Whether the latest value of each key stays in a topic, however old it is.
pub(crate) fn keeps_rules(topic: &Topic) -> bool {
    let cleanup = topic.state().config.cleanup;
    cleanup.compact && !cleanup.delete
}

/// Checks the limit for the keys and values of all rules.
///
/// # Errors
/// The reason why they are too large.
fn check_rules_size(rules: &BTreeMap<&str, &RawValue>) -> Result<(), String> {
    let bytes: usize = rules.iter().map(|(key, value)| key.len() + value.get().len()).sum();
    if bytes <= MODULE_RULES_BYTES_MAX {
        return Ok(());
    }
    Err(format!(
        "their keys and values have {bytes} bytes, and at most {MODULE_RULES_BYTES_MAX} are allowed: delete rules, or join a \
         large table in SQL before the module"
    ))
}

/// Checks that a config can have this value. The syntax of JSON allows more: `1e999`, half of a surrogate pair, and any
/// depth.
fn check_value(key: &str, value: &RawValue) -> Result<(), String> {
    // In the config, a rule is two levels deep. A module's `serde_json` reads one level less than `read_tree`.
    let Err(error) = read_tree(format!("[[[{value}]]]")) else { return Ok(()) };
    let cause = error.cause();
    Err(describe_rule(key.as_bytes(), &format!("a config cannot have its value: {cause}")))
}

/// Waits until all transactions before the high watermark have ended, and returns the end of the decided records. An
/// acknowledged rule can be behind an open transaction, or in one whose marker is not written yet.
async fn decided_end(partition: &PartitionHandle) -> Offset {
    let high_watermark = partition.high_watermark();
    loop {
        let end = partition.last_stable_offset();
        if end >= high_watermark {
            return end;
        }
        let woken = Arc::new(Notify::new());
        let _waiter = partition.waiters().register(Isolation::ReadCommitted, end, &woken);
        if partition.last_stable_offset() == end {
            woken.notified().await;
        }
    }
}

/// Reads and applies one batch of a partition. The job that applies it keeps the lock, also if the caller is stopped.
async fn read_next(
    engine: &EngineHandle,
    who: &Principal,
    topic: &Topic,
    mut rules: OwnedMutexGuard<Rules>,
    index: usize,
    end: Offset,
) -> Result<OwnedMutexGuard<Rules>, RulesError> {
    let name = topic.name();
    let partition = rules.partitions[index].partition.clone();
    let from = rules.partitions[index].next;
    let input = Input::read(engine, who, topic, &partition, from, Some(end), READ_BYTES_DEFAULT).await;
    // The read has renewed what this node knows about removed records.
    if rules.restart_if_outdated(index) {
        return Ok(rules);
    }
    let input = input.map_err(|error| RulesError::busy(name, error))?;
    if input.next <= from && input.broken.is_none() {
        return Err(RulesError::busy(name, "a replica lacks the newest records"));
    }
    let setting = topic.state().config.schema_decode;
    let decoder = engine.schemas().decoder_for(name, setting, &input.batch.sections).await;
    let decoder = decoder.map_err(|error| RulesError::busy(name, error))?;
    // The work of a decoder does not follow from the stored bytes.
    let bytes = if decoder.is_some() {
        usize::MAX
    } else {
        input.batch.sections.iter().map(|section| section.records.len()).sum()
    };
    let applied = run_for(who, CpuWork::Parse, bytes, move || {
        rules.apply(index, &input, decoder);
        rules
    });
    Ok(applied.await)
}

fn rule_memory_bytes(key: &[u8], value: &RuleValue) -> usize {
    RULE_OVERHEAD_BYTES + key.len() + value.as_ref().map_or_else(|fault| fault.len(), |value| value.len())
}

fn describe_rule(key: &[u8], detail: &str) -> String {
    let key = String::from_utf8_lossy(&key[..key.len().min(QUOTED_KEY_BYTES_MAX)]);
    format!("rule {key:?}: {detail}")
}
