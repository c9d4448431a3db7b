//! Stateful modules, which have a state and a timer for each key. Not here: the JSON form of their calls
//! (`layout::events`).

use std::borrow::Cow;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{Call, Emitted, Fault, Module, Pointer};

/// Handles the records and timers of keys. The broker stores a state and one timer for each key. It passes both in with
/// an event, and stores what the module returns. The module keeps no state between calls.
///
/// This module passes the first record of each key, and then no other for a minute:
///
/// ```
/// use levada_plugin::{Emitted, Event, Fault, Fields, Module, NoConfig, Reaction, Stateful};
///
/// struct Throttle;
///
/// impl Module for Throttle {
///     type Config = NoConfig;
///     const FIELDS: Fields = Fields::empty();
///
///     fn new(_: NoConfig) -> Result<Self, String> {
///         Ok(Self)
///     }
/// }
///
/// impl Stateful for Throttle {
///     /// The number of records that were held back.
///     type State = u64;
///
///     fn handle(&self, event: Event<'_, u64>) -> Result<Reaction<u64>, Fault> {
///         Ok(match (event.record, event.state) {
///             (Some(_), None) => Reaction::new().state(0).timer_ms(event.time_ms + 60_000).emit(Emitted::new()),
///             (Some(_), Some(count)) => Reaction::new().state(count + 1),
///             (None, _) => Reaction::new().remove_state(),
///         })
///     }
/// }
///
/// levada_plugin::export!(Throttle: stateful);
/// # use levada_plugin::testing::{TestKey, TestRecord};
/// let mut key = TestKey::new(&Throttle, "door-1");
/// assert_eq!(key.record(&TestRecord::value("1").at(1_000)).len(), 1);
/// assert_eq!(key.record(&TestRecord::value("2").at(2_000)).len(), 0);
/// assert_eq!((key.state.clone(), key.timer_ms), (Some(1.into()), Some(61_000)));
/// key.fire_timer();
/// assert_eq!(key.state, None);
/// ```
pub trait Stateful: Module {
    /// The state of a key. The broker stores it as JSON, by default of up to 64 KiB, which queries and dead letters
    /// show. Its JSON must not be `null`, so use neither `()` nor an `Option`.
    type State: Serialize + DeserializeOwned;

    /// Returns the reaction to a record or a timer. It must depend only on the event: the broker may send an event
    /// again.
    ///
    /// # Errors
    /// When the module cannot handle the event. The event then changes nothing, and the processor's `on_error` decides.
    fn handle(&self, event: Event<'_, Self::State>) -> Result<Reaction<Self::State>, Fault>;

    /// Reads the JSON text of a state that another version of the module wrote, with `from_version` as its
    /// [`STATE_VERSION`](Module::STATE_VERSION).
    ///
    /// # Errors
    /// By default [`Fault::Unsupported`] for all versions except the present one.
    fn migrate(&self, from_version: u32, json: &str) -> Result<Self::State, Fault> {
        if from_version == Self::STATE_VERSION { Ok(serde_json::from_str(json)?) } else { Err(Fault::Unsupported) }
    }
}

/// What happens to one key: a record arrives, or its timer fires.
#[derive(Clone, Debug)]
pub struct Event<'a, S> {
    /// The group key.
    pub key: &'a str,
    /// The event time of the record, or the time of the timer, in milliseconds since 1970 (UTC).
    pub time_ms: i64,
    /// The key's state, if it has one.
    pub state: Option<S>,
    /// The key's timer. None in the event of that timer, because a timer that fires is gone.
    pub timer_ms: Option<i64>,
    /// The record that has arrived; `None` in the event of a timer.
    pub record: Option<&'a EventRecord<'a>>,
    /// The clock and the random seed of this call.
    pub call: Call,
}

/// The record of an event. Parts that [`Module::FIELDS`] does not name are none, empty or 0.
#[derive(Clone, Debug, Default)]
pub struct EventRecord<'a> {
    /// The name of its source in the processor's document. Every module gets it.
    pub source: Cow<'a, str>,
    /// The record's own key, which may differ from the group key.
    pub key: Option<Cow<'a, str>>,
    /// The record's value as JSON text. A record without a value is a tombstone.
    pub value: Option<&'a str>,
    /// The record's headers in order.
    pub headers: Vec<(String, Option<String>)>,
    /// The record's topic.
    pub topic: Cow<'a, str>,
    /// The record's partition.
    pub partition: u32,
    /// The record's offset.
    pub offset: u64,
}

/// What a module does for one event. The key keeps the state and the timer that a reaction does not name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "a reaction has an effect only if `handle` returns it"]
pub struct Reaction<S> {
    pub(crate) state: Update<S>,
    pub(crate) timer_ms: Update<i64>,
    /// Each with the name of its output, or none for the sink.
    pub(crate) emit: Vec<(Option<String>, Emitted)>,
}

/// What happens to a stored value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Update<T> {
    Keep,
    Remove,
    Set(T),
}

impl<'a> EventRecord<'a> {
    /// Parses its value. Fields of the type `&str` borrow from the record.
    ///
    /// # Errors
    /// When the record has no value, or the value is not of this type.
    pub fn json<T: Deserialize<'a>>(&self) -> Result<T, serde_json::Error> {
        serde_json::from_str(self.value.unwrap_or_default())
    }

    /// Returns the field at `pointer` in its value, or none.
    ///
    /// # Errors
    /// When the record has no value, or the field is not of this type.
    pub fn json_at<T: Deserialize<'a>>(&self, pointer: &Pointer) -> Result<Option<T>, serde_json::Error> {
        pointer.find(self.value.unwrap_or_default().as_bytes())
    }

    /// The value of its first header with this name.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(own, _)| own == name).and_then(|(_, value)| value.as_deref())
    }
}

impl<S> Reaction<S> {
    /// Creates a reaction that changes nothing.
    pub fn new() -> Self {
        Self { state: Update::Keep, timer_ms: Update::Keep, emit: Vec::new() }
    }

    /// Stores this state. The span of the processor's `ttl_ms` begins again, also if the state is the same.
    pub fn state(self, state: S) -> Self {
        Self { state: Update::Set(state), ..self }
    }

    /// Removes the state. The timer stays.
    pub fn remove_state(self) -> Self {
        Self { state: Update::Remove, ..self }
    }

    /// Sets the key's only timer, in milliseconds since 1970 (UTC). The event of a timer may only set a later one.
    pub fn timer_ms(self, time_ms: i64) -> Self {
        Self { timer_ms: Update::Set(time_ms), ..self }
    }

    /// Removes the timer.
    pub fn remove_timer(self) -> Self {
        Self { timer_ms: Update::Remove, ..self }
    }

    /// Adds a record for the sink. A reaction has up to 100 records. Their values must be JSON, and their keys and
    /// headers UTF-8.
    ///
    /// Parts that are not set are those of the event's record, so `Emitted::new()` passes that record. For a timer,
    /// they are the group key, no headers and the timer's time, and the record needs a value or must be a tombstone.
    pub fn emit(mut self, record: Emitted) -> Self {
        self.emit.push((record.to.clone(), record));
        self
    }

    /// Like [`emit`](Self::emit), but adds the record for one of the processor's `outputs`.
    pub fn emit_to(mut self, output: impl Into<String>, record: Emitted) -> Self {
        self.emit.push((Some(output.into()), record));
        self
    }
}

impl<S> Default for Reaction<S> {
    fn default() -> Self {
        Self::new()
    }
}

/// This conversion lets `record.json()?` fail the event.
impl From<serde_json::Error> for Fault {
    fn from(error: serde_json::Error) -> Self {
        Self::Failed(error.to_string())
    }
}
