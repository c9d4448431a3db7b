//! Stateful modules: they get the state of one key and one event, and return a new state, a timer and records. Not
//! here: the rules of time (`levada_streams`), and the JSON form (`layout`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_model::limits::{JSON_INTEGER_MAX, MODULE_OUTPUT_BYTES_MAX, TIMER_STEPS_BEHIND_MAX};
use levada_model::{Header, Offset, PartitionIndex, Timestamp, TopicName};

use crate::layout::at_most_in_all;
use crate::transform::{check_timestamp, held};
use crate::{Aggregator, CallBatch, EmittedPart, EmittedRecord, Groups, ModuleCallError, ModuleResultError, Moment};

/// Handles the events of keys.
///
/// Rules for implementations: no state between calls, so that each call can be repeated. The result has one item for
/// each event or state, in order, and has passed [`check_reactions`].
pub trait Stateful: Send + Sync {
    /// The version of the states.
    fn state_version(&self) -> u32;

    /// The reaction to each event.
    ///
    /// # Errors
    /// If the call has no result. One event may be the cause; smaller calls find it.
    fn handle(&self, events: &Events<'_>) -> Result<Vec<Reaction>, ModuleCallError>;

    /// The states, as JSON text, in the present version. `from_version` wrote them.
    ///
    /// # Errors
    /// If the call has no result. [`Unsupported`](ModuleCallError::Unsupported) if the module cannot read that version.
    fn migrate(&self, moment: Moment, from_version: u32, states: &[&[u8]]) -> Result<Vec<Bytes>, ModuleCallError>;

    /// Like [`ModuleVersion::thread_cpu`](crate::ModuleVersion::thread_cpu). It tells a caller when to end its job.
    fn thread_cpu(&self) -> Duration {
        Duration::ZERO
    }
}

/// The events of one call. No two have the same key.
#[derive(Clone, Copy, Debug)]
pub struct Events<'a> {
    /// The time and the random seed.
    pub moment: Moment,
    /// The topic aliases of the processor.
    pub names: &'a TopicAliases,
    /// The largest state that a reaction may set.
    pub state_bytes_max: usize,
    /// The events: at most [`STATEFUL_CALL_EVENTS_MAX`](levada_model::limits::STATEFUL_CALL_EVENTS_MAX).
    pub events: &'a [Event<'a>],
}

/// The names by which a module knows the topics of its processor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicAliases {
    /// The source aliases, in the order of the definition. A source without an entry has the name of its topic.
    pub sources: Vec<(TopicName, String)>,
    /// The outputs besides the sink.
    pub outputs: Vec<String>,
}

/// What happens to one key.
#[derive(Clone, Copy, Debug)]
pub struct Event<'a> {
    /// The group key.
    pub key: &'a str,
    /// The event time of the record, or the time of the timer.
    pub time: Timestamp,
    /// The key's state, as JSON text.
    pub state: Option<&'a [u8]>,
    /// The key's timer. It is also `None` in the event that this timer causes.
    pub timer: Option<Timestamp>,
    /// The record; `None` in a timer's event.
    pub record: Option<EventRecord<'a>>,
    /// The number of records that the steps have made of the same stored record before this one.
    pub place: u32,
    /// The time that timers must reach. Set only after a long chain of timers that were all due when they were set.
    pub must_reach: Option<Timestamp>,
}

/// The record of an event, with its place in its source. Its timestamp is the event's time.
#[derive(Clone, Copy, Debug)]
pub struct EventRecord<'a> {
    /// The name of its topic.
    pub topic: &'a str,
    pub partition: PartitionIndex,
    pub offset: Offset,
    /// The record's own key, which may differ from the group key.
    pub key: Option<&'a [u8]>,
    /// The value; `None` is a tombstone.
    pub value: Option<&'a [u8]>,
    /// The headers, in order.
    pub headers: &'a [Header],
}

/// What a module does for one event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reaction {
    /// The change of the key's state, which is JSON text.
    pub state: Update<Bytes>,
    /// The key's only timer.
    pub timer: Update<Timestamp>,
    /// The records in order, each with the index of its [output](TopicAliases::outputs), or `None` for the sink.
    pub emit: Vec<(Option<usize>, EmittedRecord)>,
}

/// What happens to a stored value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Update<T> {
    /// The value stays as it is.
    #[default]
    Keep,
    /// The value is removed.
    Remove,
    /// The value is replaced or created.
    Set(T),
}

/// A stateful module in the place of a processor's aggregator. The state of a key is its accumulator, which is empty if
/// the key has only a timer. So both kinds of modules have the same versions and migrations.
pub struct StatefulAggregator {
    pub module: Arc<dyn Stateful>,
    /// The topic aliases for the module's calls.
    pub names: TopicAliases,
    /// The largest state of a key, also after a migration.
    pub state_bytes_max: usize,
}

impl TopicAliases {
    /// The name of the source with this topic.
    pub fn source_of<'a>(&'a self, topic: &'a str) -> &'a str {
        self.sources.iter().find(|(source, _)| source.as_str() == topic).map_or(topic, |(_, name)| name)
    }

    /// Returns the index of the source with this topic in the processor's definition.
    pub fn index_of(&self, topic: &str) -> usize {
        self.sources.iter().position(|(source, _)| source.as_str() == topic).unwrap_or(0)
    }
}

impl Reaction {
    /// The memory of its records, with what they share with the event's record.
    pub fn output_bytes(&self, event: &Event<'_>) -> usize {
        let (key, value, headers) =
            event.record.map_or((None, None, &[][..]), |record| (record.key, record.value, record.headers));
        let sizes = self.emit.iter().map(|(_, emitted)| {
            held(
                if let EmittedPart::Given(given) = &emitted.key { given.as_deref() } else { key },
                if let EmittedPart::Given(given) = &emitted.value { given.as_deref() } else { value },
                if let EmittedPart::Given(given) = &emitted.headers { given } else { headers },
            )
        });
        sizes.sum()
    }
}

impl Aggregator for StatefulAggregator {
    fn state_version(&self) -> u32 {
        self.module.state_version()
    }

    fn fold(&self, _: &Groups, _: &CallBatch, _: bool) -> Result<Vec<Bytes>, ModuleCallError> {
        Err(ModuleCallError::Unsupported)
    }

    fn result(&self, _: &Groups) -> Result<Vec<Option<Bytes>>, ModuleCallError> {
        Err(ModuleCallError::Unsupported)
    }

    fn migrate(&self, from_version: u32, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        let accumulators = groups.groups.iter().map(|group| &group.accumulators[0][..]);
        let states: Vec<_> = accumulators.clone().filter(|state| !state.is_empty()).collect();
        let migrated = self.module.migrate(groups.moment, from_version, &states)?;
        migrated.iter().try_for_each(|state| check_state(state, self.state_bytes_max))?;
        let mut migrated = migrated.into_iter();
        Ok(accumulators.map(|old| if old.is_empty() { None } else { migrated.next() }.unwrap_or_default()).collect())
    }

    fn as_stateful(&self) -> Option<&StatefulAggregator> {
        Some(self)
    }
}

/// Checks the reactions to some events.
///
/// # Errors
/// The first error in them.
pub fn check_reactions(events: &Events<'_>, reactions: &[Reaction]) -> Result<(), ModuleResultError> {
    if reactions.len() != events.events.len() {
        return Err(ModuleResultError::Count { expected: events.events.len(), got: reactions.len() });
    }
    let mut output_bytes = 0;
    for (item, (event, reaction)) in events.events.iter().zip(reactions).enumerate() {
        if let Update::Set(state) = &reaction.state {
            check_state(state, events.state_bytes_max)?;
        }
        if let Update::Set(timer) = reaction.timer {
            check_timer(event, timer)?;
        }
        for (_, emitted) in &reaction.emit {
            check_timestamp(item, emitted)?;
            if event.record.is_none() && emitted.value == EmittedPart::Input {
                return Err(ModuleResultError::TimerWithoutValue);
            }
        }
        output_bytes += reaction.output_bytes(event);
        at_most_in_all(item, "bytes of records", output_bytes, MODULE_OUTPUT_BYTES_MAX)?;
    }
    Ok(())
}

fn check_state(state: &[u8], bytes_max: usize) -> Result<(), ModuleResultError> {
    let bytes = state.len();
    if bytes > bytes_max { Err(ModuleResultError::StateTooLarge { bytes, bytes_max }) } else { Ok(()) }
}

fn check_timer(event: &Event<'_>, timer: Timestamp) -> Result<(), ModuleResultError> {
    if timer.0 > JSON_INTEGER_MAX.cast_signed() {
        return Err(ModuleResultError::TimerTooLate { timer });
    }
    if event.record.is_some() {
        return Ok(());
    }
    if timer <= event.time {
        return Err(ModuleResultError::TimerNotLater { fired: event.time, timer });
    }
    let step_ms = timer.0 - event.time.0;
    match event.must_reach.map(|time| time.0 - timer.0) {
        Some(behind_ms) if behind_ms / step_ms > TIMER_STEPS_BEHIND_MAX => {
            Err(ModuleResultError::TimersWithoutEnd { step_ms, behind_ms })
        }
        _ => Ok(()),
    }
}
