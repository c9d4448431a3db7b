//! `INSERT` with values, and `DELETE`. They store records as a produce does, with its permissions, checks and quotas.

mod tombstones;

use levada_api::SqlDone;
use levada_engine::{Encoding, ProduceError, ProduceRecord, ProduceRequest};
use levada_model::{Operation, Record, Resource, Timestamp, TopicName};
use levada_processors::StatementChange;
use levada_sql::plan::{NewRecord, WrittenSchemas};

use super::{Answer, Attempt, Attempted, checked_name, done};
use crate::error::QueryCause;

impl Attempt<'_> {
    pub(super) async fn write(
        &self,
        is_delete: bool,
        name: String,
        topic: &str,
        records: Vec<NewRecord>,
        mut schemas: WrittenSchemas,
    ) -> Attempted {
        let topic = checked_name(TopicName::new(topic), self.span)?;
        self.authorize(Operation::Write, Resource::Topic(&topic))?;
        // A produce would create it again, without the settings of a table.
        if !self.image.topics.contains_key(&topic) {
            return Err(ProduceError::NotFound(topic).into());
        }
        let done =
            SqlDone { topic: Some(topic.clone().into()), ..done(if is_delete { "DELETE" } else { "INSERT" }, &name) };
        // An empty list, or NULL, names no key.
        if records.is_empty() {
            return Ok(Some(Answer::Done(SqlDone { rows: Some(0), ..done })));
        }
        let prepared = self.prepare_schemas(&topic, &mut schemas, None).await?;
        if !prepared.commands().is_empty() {
            let change = StatementChange { schemas: Some(prepared), ..StatementChange::default() };
            if self.apply(change, SqlDone::default()).await?.is_none() {
                return Ok(None);
            }
        }
        let encoding = Encoding { all: schemas.map(|schema| Some(schema?.sink.choice())), ..Encoding::default() };
        let encoding = (encoding.all != [None, None]).then(|| encoding.into());
        let records = records.into_iter().map(|NewRecord { key, value, timestamp }| ProduceRecord {
            record: Record { key: key.map(Into::into), value: value.map(Into::into), ..Record::default() },
            timestamp: timestamp.map(Timestamp),
            partition: None,
        });
        let request = ProduceRequest { records: records.collect(), encoding, ..ProduceRequest::default() };
        let rows = Some(request.records.len() as u64);
        if is_delete {
            self.delete(&name, &topic, request).await?;
        } else {
            self.produce(&topic, request).await?;
        }
        Ok(Some(Answer::Done(SqlDone { rows, ..done })))
    }

    async fn produce(&self, topic: &TopicName, request: ProduceRequest) -> Result<(), QueryCause> {
        let produced = self.service.engine.produce_for_client(self.who, topic, request).await?;
        produced.records.into_iter().find_map(Result::err).map_or(Ok(()), |error| Err(QueryCause::Store(error)))
    }
}
