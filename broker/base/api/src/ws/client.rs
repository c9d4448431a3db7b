//! Parses client frames, applying each field's own rule. Not here: the pass that finds the fields (`members`).

mod frame;
mod members;

use std::borrow::Cow;
use std::fmt;

use bytes::Bytes;
use levada_model::limits::{IDEMPOTENCY_KEY_BYTES_MAX, JSON_INTEGER_MAX, WS_SUBSCRIPTION_TOPICS_MAX};
use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

pub use frame::{
    Authenticate, BadFrame, ClientFrame, Credit, Produce, StreamFilter, StreamForm, StreamOf, StreamQueue, StreamStart,
    Subscribe,
};

use crate::problem::echo;
use crate::record_query::{AcksWord, IsolationWord};
use crate::strict::{self, Object, Whole};
use crate::{Acknowledge, ErrorCode, GroupPlace, JoinGroup, NamedQuery, Problem, SqlRequest};
use members::{find_members, lenient_id};

/// Reads a frame.
///
/// # Errors
/// 400 `invalid-json` if the frame is not JSON, 422 `invalid-field` with a JSON pointer if a field is invalid.
///
/// # Panics
/// If `frame` is not UTF-8. The protocol guarantees this for text frames.
pub fn read_frame(frame: &Bytes) -> Result<ClientFrame, BadFrame> {
    let text = std::str::from_utf8(frame).expect("text frames are UTF-8");
    let read = Members::read(text).and_then(|mut members| {
        let read = members.frame(frame)?;
        members.finish()?;
        Ok(read)
    });
    read.map_err(|problem| BadFrame { id: lenient_id(text), problem })
}

const TYPES: &str = "subscribe, credit, commit, acknowledge, unsubscribe, produce, ping, authenticate, sync";

/// The names of the fields that configure a group member, except its topics.
const JOIN_NAMES: [&str; 7] = [
    "from",
    "assignor",
    "assignor_config",
    "session_timeout_ms",
    "rebalance_timeout_ms",
    "max_poll_interval_ms",
    "instance_id",
];

/// The fields of a frame that have not been read yet.
struct Members<'f> {
    left: Vec<(Cow<'f, str>, &'f RawValue)>,
    kind: &'static str,
}

impl<'f> Members<'f> {
    fn read(text: &'f str) -> Result<Self, Problem> {
        Ok(Self { left: find_members(text)?, kind: "" })
    }

    fn frame(&mut self, frame: &Bytes) -> Result<ClientFrame, Problem> {
        let kind: Cow<'_, str> = self.need("type")?;
        Ok(match &*kind {
            "subscribe" => {
                self.kind = "subscribe";
                if let Some(sql) = self.take("sql")? {
                    self.query(sql)?
                } else if let Some(name) = self.take("name")? {
                    self.named_query(name)?
                } else if let Some(queue) = self.take("queue")? {
                    self.queue(queue)?
                } else {
                    ClientFrame::Subscribe(Box::new(self.subscribe()?))
                }
            }
            "credit" => {
                self.kind = "credit";
                self.credit()?
            }
            "commit" => {
                self.kind = "commit";
                ClientFrame::Commit { id: self.need("id")?, cursor: self.need("cursor")? }
            }
            "acknowledge" => {
                self.kind = "queue's acknowledge";
                self.acknowledge()?
            }
            "sync" => {
                self.kind = "sync";
                let id = self.need("id")?;
                let Whole(number) = self.need("number")?;
                ClientFrame::Sync { id, number }
            }
            "unsubscribe" => {
                self.kind = "unsubscribe";
                ClientFrame::Unsubscribe { id: self.need("id")? }
            }
            "produce" => {
                self.kind = "produce";
                ClientFrame::Produce(self.produce(frame)?)
            }
            "ping" => {
                self.kind = "ping";
                ClientFrame::Ping { id: self.take("id")? }
            }
            "authenticate" => {
                self.kind = "authenticate";
                ClientFrame::Authenticate(Authenticate { id: self.take("id")?, token: self.need("token")? })
            }
            other => return Err(invalid_member("type", format!("unknown type {:?}; allowed: {TYPES}", echo(other)))),
        })
    }

    fn subscribe(&mut self) -> Result<Subscribe, Problem> {
        let id = self.need("id")?;
        let group: Option<String> = self.take("group")?;
        let filter: Option<String> = self.take("filter")?;
        let config = self.raw("filter_config").map(|raw| raw.get().to_owned());
        if config.is_some() && filter.is_none() {
            return Err(invalid_member("filter_config", "expected a filter, too"));
        }
        let isolation: IsolationWord = self.take("isolation")?.unwrap_or_default();
        let form = self.take("format")?.unwrap_or_default();
        if filter.is_some() && group.is_some() {
            return Err(invalid_member("filter", "a member of a group reads all records of its partitions"));
        }
        if filter.is_some() && form == StreamForm::Batches {
            return Err(invalid_member("filter", "stored batches cannot be filtered"));
        }
        let progress = self.take("progress")?.unwrap_or_default();
        let filter = filter.map(|module| StreamFilter { module, config });
        let of = match group {
            Some(_) if isolation != IsolationWord::ReadCommitted => {
                return Err(invalid_member("isolation", "a member of a group reads only committed records"));
            }
            Some(group) => self.member(group)?,
            None => {
                let topics: Option<Vec<String>> = self.take("topics")?;
                let topics = topics.ok_or_else(|| whole("expected topics, group, queue or sql"))?;
                check_topics(&topics)?;
                StreamOf::Topics { topics, start: self.start()? }
            }
        };
        Ok(Subscribe { id, of, isolation, form, filter, progress })
    }

    fn query(&mut self, sql: String) -> Result<ClientFrame, Problem> {
        self.kind = "query's subscribe";
        let request = SqlRequest {
            sql,
            params: self.take("params")?.unwrap_or_default(),
            from: self.take("from")?,
            idle_ms: self.take_whole("idle_ms")?,
            wait_ms: self.take_whole("wait_ms")?,
            interval_ms: self.take_whole("interval_ms")?,
            cursor: self.take("cursor")?,
            strict_changes: false,
        };
        self.skip_versions()?;
        Ok(ClientFrame::Query { id: self.need("id")?, request: Box::new(request) })
    }

    fn named_query(&mut self, name: String) -> Result<ClientFrame, Problem> {
        self.kind = "named query's subscribe";
        let request = NamedQuery {
            name,
            params: self.take("params")?.unwrap_or_default(),
            interval_ms: self.take_whole("interval_ms")?,
            cursor: self.take("cursor")?,
        };
        self.skip_versions()?;
        Ok(ClientFrame::NamedQuery { id: self.need("id")?, request: Box::new(request) })
    }

    /// Clients send `versions`, because 0.4.0 requires it for a live query.
    fn skip_versions(&mut self) -> Result<(), Problem> {
        self.take::<bool>("versions").map(drop)
    }

    fn queue(&mut self, queue: String) -> Result<ClientFrame, Problem> {
        self.kind = "queue's subscribe";
        let form = self.take("format")?.unwrap_or_default();
        if form == StreamForm::Batches {
            return Err(invalid_member("format", "a queue delivers single records: expected json, text or base64"));
        }
        Ok(ClientFrame::Queue(self.need("id")?, StreamQueue { queue, lock_ms: self.take_whole("lock_ms")?, form }))
    }

    fn acknowledge(&mut self) -> Result<ClientFrame, Problem> {
        let acknowledge = Acknowledge {
            accept: self.take("accept")?.unwrap_or_default(),
            release: self.take("release")?.unwrap_or_default(),
            delay_ms: self.take_whole("delay_ms")?,
            extend: self.take("extend")?.unwrap_or_default(),
            lock_ms: self.take_whole("lock_ms")?,
            reject: self.take("reject")?.unwrap_or_default(),
            reason: self.take("reason")?,
        };
        Ok(ClientFrame::Acknowledge(self.need("id")?, Box::new(acknowledge)))
    }

    /// A member joins with the fields of [`JoinGroup`], but `start` is called `from` here.
    fn member(&mut self, group: String) -> Result<StreamOf, Problem> {
        let topics = self.raw("topics");
        let mut json = format!("{{\"topics\":{}", topics.map_or("[]", RawValue::get));
        for name in JOIN_NAMES {
            if let Some(value) = self.raw(name) {
                let name = if name == "from" { "start" } else { name };
                json.push_str(&format!(",\"{name}\":{}", value.get()));
            }
        }
        json.push('}');
        let join = strict::from_json::<JoinGroup>(json.as_bytes()).map_err(|mut problem| {
            let error = problem.errors.first_mut().filter(|error| error.pointer == "/start");
            if let Some(error) = error {
                error.pointer = "/from".to_owned();
                problem.detail = format!("/from: {}", error.detail);
            }
            problem
        })?;
        if topics.is_some() {
            check_topics(&join.topics)?;
        }
        Ok(StreamOf::Group { group, join: Box::new(join), cursor: self.take("cursor")? })
    }

    fn start(&mut self) -> Result<StreamStart, Problem> {
        let from: Option<FromField> = self.take("from")?;
        let cursor: Option<String> = self.take("cursor")?;
        let positions: Option<Vec<Object<GroupPlace>>> = self.take("positions")?;
        Ok(match (from, cursor, positions) {
            (None, None, None) => StreamStart::Default,
            (Some(FromField::Offset(offset)), None, None) => StreamStart::At(offset),
            (Some(FromField::Word(word)), None, None) => StreamStart::From(word),
            (None, Some(cursor), None) => StreamStart::Cursor(cursor),
            (None, None, Some(positions)) => {
                StreamStart::Positions(positions.into_iter().map(|Object(position)| position).collect())
            }
            (from, ..) => {
                let second = if from.is_none() { "positions" } else { "from" };
                return Err(invalid_member(second, "expected only one of from, cursor and positions"));
            }
        })
    }

    fn credit(&mut self) -> Result<ClientFrame, Problem> {
        let id = self.need("id")?;
        let records = self.take_whole("records")?;
        let bytes = self.take_whole("bytes")?;
        if records.is_none() && bytes.is_none() {
            return Err(whole("expected records or bytes"));
        }
        Ok(ClientFrame::Credit(id, Credit { records, bytes }))
    }

    fn produce(&mut self, frame: &Bytes) -> Result<Produce, Problem> {
        let id = self.need("id")?;
        let topic = self.need("topic")?;
        let acks: AcksWord = self.take("acks")?.unwrap_or_default();
        let idempotency_key: Option<String> = self.take("idempotency_key")?;
        if idempotency_key.as_ref().is_some_and(|key| !(1..=IDEMPOTENCY_KEY_BYTES_MAX).contains(&key.len())) {
            return Err(invalid_member("idempotency_key", format!("expected 1 to {IDEMPOTENCY_KEY_BYTES_MAX} bytes")));
        }
        let expected_offset = self.take_whole("expected_offset")?;
        let transaction: Option<String> = self.take("transaction")?;
        if transaction.is_some() && idempotency_key.is_some() {
            return Err(invalid_member("idempotency_key", "transaction and idempotency_key exclude each other"));
        }
        if transaction.is_some() && acks != AcksWord::All {
            return Err(invalid_member("acks", "a produce in a transaction needs all, which is the default"));
        }
        let records = self.raw("records").ok_or_else(|| missing("records"))?;
        let records = frame.slice_ref(records.get().as_bytes());
        Ok(Produce { id, topic, acks, idempotency_key, expected_offset, transaction, records })
    }

    fn raw(&mut self, name: &str) -> Option<&'f RawValue> {
        let at = self.left.iter().position(|(other, _)| other == name)?;
        Some(self.left.swap_remove(at).1)
    }

    fn take<T: Deserialize<'f>>(&mut self, name: &str) -> Result<Option<T>, Problem> {
        self.raw(name).map(|raw| strict::member(name, raw.get())).transpose()
    }

    fn take_whole(&mut self, name: &str) -> Result<Option<u64>, Problem> {
        Ok(self.take(name)?.map(|Whole(n)| n))
    }

    fn need<T: Deserialize<'f>>(&mut self, name: &str) -> Result<T, Problem> {
        self.take(name)?.ok_or_else(|| missing(name))
    }

    fn finish(self) -> Result<(), Problem> {
        match self.left.first() {
            None => Ok(()),
            Some((name, _)) => Err(invalid_member(name, format!("unknown field in a {} frame", self.kind))),
        }
    }
}

fn check_topics(topics: &[String]) -> Result<(), Problem> {
    if !(1..=WS_SUBSCRIPTION_TOPICS_MAX).contains(&topics.len()) {
        return Err(invalid_member("topics", format!("expected 1 to {WS_SUBSCRIPTION_TOPICS_MAX} topics")));
    }
    let repeated = (1..topics.len()).find(|at| topics[..*at].contains(&topics[*at]));
    repeated.map_or(Ok(()), |at| Err(invalid_member(&format!("topics/{at}"), "the topic is repeated")))
}

fn missing(name: &str) -> Problem {
    whole(&format!("the field {name} is missing"))
}

/// An error in the frame as a whole.
fn whole(detail: &str) -> Problem {
    Problem::new(ErrorCode::InvalidField, detail).at("", detail)
}

/// An error in a field. `name` is a JSON pointer without the leading slash.
fn invalid_member(name: &str, detail: impl Into<String>) -> Problem {
    let detail = detail.into();
    Problem::new(ErrorCode::InvalidField, format!("/{name}: {detail}")).at(format!("/{name}"), detail)
}

/// The field `from`: an offset, a keyword or a cursor.
enum FromField {
    Offset(u64),
    Word(String),
}

impl<'de> Deserialize<'de> for FromField {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct FromVisitor;
        impl Visitor<'_> for FromVisitor {
            type Value = FromField;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(
                    f,
                    "an integer from 0 to {JSON_INTEGER_MAX}, \"earliest\", \"latest\", \"time:MS\", \"time:DATE\", \"tail:N\" or a cursor"
                )
            }
            fn visit_u64<E: Error>(self, n: u64) -> Result<FromField, E> {
                if n > JSON_INTEGER_MAX {
                    return Err(E::invalid_value(Unexpected::Unsigned(n), &self));
                }
                Ok(FromField::Offset(n))
            }
            fn visit_str<E>(self, text: &str) -> Result<FromField, E> {
                Ok(FromField::Word(text.to_owned()))
            }
        }
        deserializer.deserialize_any(FromVisitor)
    }
}

#[cfg(test)]
mod tests;
