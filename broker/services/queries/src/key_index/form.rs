//! The form in which an index knows the keys of a topic: decoded, so that all versions of a schema give one key, or as stored.
//! An index may also have a column.

use std::borrow::Cow;

use levada_engine::{Decoder, EngineHandle, Topic};
use levada_extension::CallRecord;
use levada_model::RecordPart;
use levada_processors::RouteReader;
use levada_sql::RoutingColumn;

/// What tells the indexes of one topic apart.
#[derive(Clone)]
pub(crate) struct IndexForm {
    pub(crate) keys: KeyForm,
    /// The column that it indexes besides the keys.
    pub(super) column: Option<RouteReader>,
    /// The schemas with which that column is read.
    values: Option<Decoder>,
}

/// The default is the stored form.
#[derive(Clone, Default)]
pub(crate) struct KeyForm(Option<Decoder>);

impl IndexForm {
    pub(crate) fn of_keys(keys: KeyForm) -> Self {
        Self { keys, column: None, values: None }
    }

    pub(crate) fn with_column(engine: &EngineHandle, topic: &Topic, keys: KeyForm, column: &RoutingColumn) -> Self {
        let values = engine.schemas().decoder(topic.name(), topic.state().config.schema_decode);
        Self { keys, column: Some(RouteReader::new(engine, topic.name(), column)), values }
    }

    /// Whether both are for the same index. Its schemas may have changed.
    pub(super) fn is_for(&self, other: &Self) -> bool {
        self.keys.decodes() == other.keys.decodes()
            && self.column.as_ref().map(RouteReader::column) == other.column.as_ref().map(RouteReader::column)
    }

    /// Whether both give the same keys and values.
    pub(super) fn has_schemas_of(&self, other: &Self) -> bool {
        are_same(self.keys.0.as_ref(), other.keys.0.as_ref(), RecordPart::Key)
            && are_same(self.values.as_ref(), other.values.as_ref(), RecordPart::Value)
    }
}

impl KeyForm {
    /// With the schemas that the topic decodes now.
    pub(crate) fn decoded(engine: &EngineHandle, topic: &Topic) -> Self {
        let decoder = engine.schemas().decoder(topic.name(), topic.state().config.schema_decode);
        Self(decoder.and_then(|decoder| decoder.only([true, false])))
    }

    /// Whether a key can cost much work.
    pub(crate) fn decodes(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn key_of<'a>(&mut self, record: &CallRecord<'a>) -> Option<Cow<'a, [u8]>> {
        let header = if self.decodes() { record.last_header(RecordPart::Key.frame_header()) } else { None };
        Some(self.key(record.key?, header))
    }

    /// A key that does not decode stays as it is. The query that reads its record reports it.
    pub(crate) fn key<'a>(&mut self, stored: &'a [u8], header: Option<&[u8]>) -> Cow<'a, [u8]> {
        let mut text = Vec::new();
        match self.0.as_mut().map(|decoder| decoder.decode(RecordPart::Key, stored, header, &mut text)) {
            Some(Ok(Some(_))) => text.into(),
            _ => stored.into(),
        }
    }
}

fn are_same(own: Option<&Decoder>, other: Option<&Decoder>, part: RecordPart) -> bool {
    match (own, other) {
        (Some(own), Some(other)) => own.has_schemas_of(other, part),
        (own, other) => own.is_none() && other.is_none(),
    }
}
