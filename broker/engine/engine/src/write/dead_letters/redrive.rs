//! Redrive: its request, which dead letters are sent back, and as which records. Not here: the run itself, which
//! makes the calls of a client (`calls::redrive`).
//!
//! Each writer of a topic can write any headers, and a redrive has the permissions of its caller. So a header only
//! selects among the [`Origins`] that the metadata give.

use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use levada_access_control::Access;
use levada_api::RedriveRange;
use levada_metadata::{Image, StartPosition, Then};
use levada_model::dead_letter::{DeadLetter, SUFFIX, redrive_group, redriven_headers};
use levada_model::{CollectTree, InletName, Operation, Principal, Record, Resource, Timestamp, TopicName, limits};

use crate::write::produce::ProduceRecord;

/// How the header `group` begins if the hidden copy of a query, in a rebuild, has written the letter.
const OF_REBUILD: &str = "__processor.__rebuild.";

/// Which dead letters to send back, and how fast.
#[derive(Clone, Debug)]
pub struct Redrive {
    /// The maximum number of dead letters to send.
    pub max: u64,
    /// The maximum number of dead letters to send in a second.
    pub rate: Option<NonZeroU32>,
    /// A dead letter that was sent back this many times is skipped.
    pub max_redrives: u32,
    /// The topic that gets all of them, instead of their original topics or queues.
    pub to: Option<TopicName>,
    /// Whether the caller consents to records that are stored twice, and to overwriting the rows of a table.
    pub force: bool,
    /// Where a new run starts in partitions without committed progress.
    pub from: Option<StartPosition>,
    /// Whether nothing is sent or committed.
    pub dry_run: bool,
    /// The request ends after about this time, even if dead letters remain.
    pub wait: Duration,
    /// The field `remaining` in the report of the run's last request; empty for a new run.
    pub remaining: Vec<RedriveRange>,
}

/// The door through which the requests of inlets come. The engine cannot read them.
pub trait InletDoor<E>: Sync {
    /// Stores a request as the present document of its inlet says, with the permissions and quotas of `who`.
    fn pass<'a>(&'a self, who: &'a Principal, letter: RequestLetter) -> BoxFuture<'a, Result<Passage, E>>;
}

/// A dead letter that is a whole request to an inlet.
pub struct RequestLetter {
    pub inlet: InletName,
    /// The head of the request, as in [`InletOrigin::request`](levada_model::dead_letter::InletOrigin::request).
    pub head: Bytes,
    pub body: Bytes,
    /// The id to use if the document finds none.
    pub id: String,
    /// What tells this dead letter from all others.
    pub letter_key: String,
    /// How often the request was sent back, including this time.
    pub redrive_count: u32,
    /// The only topic that may get its records.
    pub to: TopicName,
}

/// What an inlet has made of a [`RequestLetter`].
pub enum Passage {
    /// The records of the request are stored, if it has any.
    Stored,
    /// The topic knows its id.
    Repeated,
    /// No record is stored, for this reason.
    Failed(String),
}

/// The topics to which the dead letters of one topic may go back.
pub(crate) enum Origins {
    /// The topic has no name of dead letters, and there is no login: its writers can write to all topics themselves.
    Any,
    Only(BTreeSet<TopicName>),
}

impl Origins {
    /// T for `T.dead-letter`, and the sources of the processors that name `topic` for their dead letters. Each reader
    /// of a topic can create such a processor, so a source counts only if the processor's owner may write to it.
    pub(crate) fn of(topic: &TopicName, image: &Image, access: &Access) -> Self {
        let named = topic.as_str().strip_suffix(SUFFIX).and_then(|name| TopicName::new(name).ok());
        if named.is_none() && !access.needs_login() {
            return Self::Any;
        }
        let mut origins: BTreeSet<_> = named.into_iter().collect_tree();
        let rule = Then::DeadLetter(Some(topic.clone()));
        for processor in image.processors.values().filter(|processor| processor.spec.on_error.then == rule) {
            let owner = access.owner(&processor.owner);
            let sources = processor.spec.sources.iter().map(|source| source.topic.clone());
            origins.extend(
                sources.filter(|source| access.check(&owner, Operation::Write, Resource::Topic(source)).is_ok()),
            );
        }
        Self::Only(origins)
    }

    pub(crate) fn is_empty(&self) -> bool {
        matches!(self, Self::Only(origins) if origins.is_empty())
    }

    fn contains(&self, topic: &TopicName) -> bool {
        match self {
            Self::Any => true,
            Self::Only(origins) => origins.contains(topic),
        }
    }
}

impl Redrive {
    /// The headers of a dead letter, or why to skip it.
    pub(crate) fn check_letter(&self, record: &Record) -> Result<DeadLetter, String> {
        let letter = DeadLetter::parse(&record.headers).ok_or("it has no original_topic")?;
        if letter.redrive_count >= self.max_redrives {
            return Err(format!("it was already sent back {} times", letter.redrive_count));
        }
        Ok(letter)
    }

    /// The topic that gets a dead letter of `topic`, or why to skip it.
    pub(crate) fn target(
        &self,
        topic: &TopicName,
        origins: &Origins,
        letter: &DeadLetter,
    ) -> Result<TopicName, String> {
        match self.to.clone().map_or_else(|| TopicName::new(&letter.original_topic), Ok) {
            Err(_) => Err("its original_topic is no valid name".to_owned()),
            Ok(to) if to == *topic => Err("it comes from this topic itself".to_owned()),
            Ok(to) if to.is_internal() && self.to.is_none() => {
                Err("it comes from the state of a processor, not from a source".to_owned())
            }
            Ok(to) if self.to.is_none() && !origins.contains(&to) => Err(format!(
                "only its header says that it comes from {to}; to send it there, reset the group {}, and name {to} as \
                 the target (to)",
                redrive_group(topic.as_str())
            )),
            Ok(to)
                if to.as_str() == letter.original_topic
                    && letter.group.as_ref().is_some_and(|group| group.starts_with(OF_REBUILD)) =>
            {
                Err("a rebuild has failed on it, and its record stays where it is: fix the query, and REBUILD again"
                    .to_owned())
            }
            Ok(to) => Ok(to),
        }
    }
}

/// The record that a dead letter is sent back as, to a topic with this `max.message.bytes`. A record that has no room
/// for the header with the count goes back without it.
pub(crate) fn original_record(record: Record, letter: &DeadLetter, bytes_max: usize) -> ProduceRecord {
    let mut record = Record { headers: redriven_headers(record.headers, letter.redrive_count + 1), ..record };
    if record.headers.len() > limits::RECORD_HEADERS_MAX || record.size_bytes() > bytes_max {
        record.headers.pop();
    }
    // A negative timestamp means none.
    let timestamp = letter.original_timestamp.filter(|time| *time >= 0).map(Timestamp);
    ProduceRecord { record, timestamp, partition: None }
}
