//! The form in which an index knows the keys of a topic: decoded, so that all versions of a schema give one key, or as
//! stored. An index may also have a column, a time column, and an order.

use std::borrow::Cow;
use std::sync::Arc;

use levada_engine::{Decoder, EngineHandle, Topic};
use levada_extension::{CallBatch, CallRecord};
use levada_model::{ClusterError, Principal, RecordPart};
use levada_processors::RouteReader;
use levada_sql::{KeyColumns, RoutedRecord, RoutingColumn};

/// What tells the indexes of one topic apart.
#[derive(Clone)]
pub(crate) struct IndexForm {
    pub(super) kind: IndexKind,
    pub(crate) keys: KeyForm,
    /// The column that it indexes besides the keys.
    pub(super) column: Option<RouteReader>,
    /// The column of which it finds ranges.
    pub(super) time: Option<RouteReader>,
    /// The column by whose ranks it has the records of each value in order.
    pub(super) order: Option<RouteReader>,
    /// The schemas with which these columns are read.
    values: Option<Decoder>,
}

/// The records of its topic that an index finds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IndexKind {
    /// The last one of each key.
    Rows,
    Stream,
    /// All records of a table, by their keys.
    KeyVersions,
}

/// The default is the stored form.
#[derive(Clone, Default)]
pub(crate) struct KeyForm {
    decoder: Option<Decoder>,
    /// The columns that decide the [`Spelling`] of a key without a schema.
    columns: Option<Arc<KeyColumns>>,
}

/// How a key is stored. Two equal keys with one spelling have the same bytes, unless it is `Other`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Spelling {
    /// The key is stored as SQL writes it.
    Plain,
    /// The key has a schema. The start of its frame names the version.
    Framed { start: [u8; 5], is_in_header: bool },
    /// The key is stored in another way, or in several ways.
    Other,
}

impl IndexForm {
    pub(crate) fn of_keys(keys: KeyForm) -> Self {
        Self { kind: IndexKind::Rows, keys, column: None, time: None, order: None, values: None }
    }

    pub(crate) fn with_columns(
        engine: &EngineHandle,
        topic: &Topic,
        keys: KeyForm,
        column: Option<&RoutingColumn>,
        time: Option<&RoutingColumn>,
    ) -> Self {
        let values = engine.schemas().decoder(topic.name(), topic.state().config.schema_decode);
        let [column, time] = [column, time].map(|column| Some(RouteReader::new(engine, topic.name(), column?)));
        Self { kind: IndexKind::Rows, keys, column, time, order: None, values }
    }

    pub(crate) fn in_order_of(self, engine: &EngineHandle, topic: &Topic, column: &RoutingColumn) -> Self {
        Self { order: Some(RouteReader::new(engine, topic.name(), column)), ..self }
    }

    pub(crate) fn has_column(&self) -> bool {
        self.column.is_some() || self.time.is_some() || self.order.is_some()
    }

    /// The form of another index that has all that this form needs, and also knows the spellings of its keys.
    pub(super) fn served_by(&self, other: &Self) -> Option<Self> {
        if self.keys.has_spellings() || !other.keys.has_spellings() {
            return None;
        }
        let mut form = self.clone();
        form.keys.columns.clone_from(&other.keys.columns);
        form.is_for(other).then_some(form)
    }

    /// Whether both are for the same index. Its schemas may have changed.
    pub(super) fn is_for(&self, other: &Self) -> bool {
        self.kind == other.kind
            && self.keys.decoder.is_some() == other.keys.decoder.is_some()
            && self.keys.columns == other.keys.columns
            && self.time.as_ref().map(RouteReader::column) == other.time.as_ref().map(RouteReader::column)
            && self.order.as_ref().map(RouteReader::column) == other.order.as_ref().map(RouteReader::column)
            && self.column.as_ref().map(RouteReader::column) == other.column.as_ref().map(RouteReader::column)
    }

    /// Whether both give the same keys and values.
    pub(super) fn has_schemas_of(&self, other: &Self) -> bool {
        are_same(self.keys.decoder.as_ref(), other.keys.decoder.as_ref(), RecordPart::Key)
            && are_same(self.values.as_ref(), other.values.as_ref(), RecordPart::Value)
    }
}

impl KeyForm {
    /// Returns the form with the schemas that the topic decodes now.
    pub(crate) fn decoded(engine: &EngineHandle, topic: &Topic) -> Self {
        let decoder = engine.schemas().decoder(topic.name(), topic.state().config.schema_decode);
        Self { decoder: decoder.and_then(|decoder| decoder.only([true, false])), columns: None }
    }

    /// Returns the form for an index that tells the spellings of these columns apart.
    pub(crate) fn with_spellings_of(self, columns: Option<&KeyColumns>) -> Self {
        Self { columns: columns.filter(|columns| columns.has_spellings()).cloned().map(Arc::new), ..self }
    }

    /// Whether a key can cost much work.
    pub(crate) fn decodes(&self) -> bool {
        self.decoder.is_some()
    }

    pub(crate) fn has_spellings(&self) -> bool {
        self.columns.is_some()
    }

    /// Whether two spellings of one key are surely meant as one row.
    pub(crate) fn can_have_duplicates(&self) -> bool {
        self.columns.as_ref().is_some_and(|columns| !columns.is_guessed())
    }

    /// A result of [`key`](Self::key) as SQL writes it. None unless that differs.
    pub(crate) fn respelled(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.columns.as_ref()?.respell(key).filter(|respelled| respelled != key)
    }

    pub(crate) fn key_of<'a>(&mut self, record: &CallRecord<'a>) -> Option<Cow<'a, [u8]>> {
        Some(self.key(record.key?, self.header_of(record)))
    }

    /// The header that may have the frame of the key.
    pub(super) fn header_of<'a>(&self, record: &CallRecord<'a>) -> Option<&'a [u8]> {
        self.decoder.as_ref().and_then(|_| record.last_header(RecordPart::Key.frame_header()))
    }

    /// `key` is the result of [`key`](Self::key).
    pub(crate) fn spelling(&self, stored: &[u8], header: Option<&[u8]>, key: &[u8]) -> Spelling {
        if self.decoder.is_some() && key != stored {
            let start = header.unwrap_or(stored).first_chunk();
            return start
                .map_or(Spelling::Other, |start| Spelling::Framed { start: *start, is_in_header: header.is_some() });
        }
        if self.respelled(key).is_some() { Spelling::Other } else { Spelling::Plain }
    }

    /// A key that does not decode stays as it is. The query that reads its record reports it.
    pub(crate) fn key<'a>(&mut self, stored: &'a [u8], header: Option<&[u8]>) -> Cow<'a, [u8]> {
        let mut text = Vec::new();
        match self.decoder.as_mut().map(|decoder| decoder.decode(RecordPart::Key, stored, header, &mut text)) {
            Some(Ok(Some(_))) => text.into(),
            _ => stored.into(),
        }
    }
}

/// Computes the routes of a batch, or returns `None` without a column.
pub(super) async fn read_routes(
    column: Option<&RouteReader>,
    who: &Principal,
    batch: &CallBatch,
) -> Result<Option<Vec<RoutedRecord>>, ClusterError> {
    let Some(column) = column else { return Ok(None) };
    column.read(who, batch).await.map(Some)
}

fn are_same(own: Option<&Decoder>, other: Option<&Decoder>, part: RecordPart) -> bool {
    match (own, other) {
        (Some(own), Some(other)) => own.has_schemas_of(other, part),
        (own, other) => own.is_none() && other.is_none(),
    }
}
