//! `INSERT` with values, and `DELETE`. They store records as a produce does, with its permissions, checks and quotas.

use levada_api::SqlDone;
use levada_engine::{ProduceError, ProduceRecord};
use levada_model::{Operation, Record, Resource, Timestamp, TopicName};
use levada_sql::plan::NewRecord;

use super::{Answer, Attempt, checked_name, done};
use crate::error::QueryCause;

impl Attempt<'_> {
    pub(super) async fn write(
        &self,
        is_delete: bool,
        name: String,
        topic: &str,
        records: Vec<NewRecord>,
    ) -> Result<Answer, QueryCause> {
        let topic = checked_name(TopicName::new(topic), self.span)?;
        self.authorize(Operation::Write, Resource::Topic(&topic))?;
        // A produce would create it again, without the settings of a table.
        if !self.image.topics.contains_key(&topic) {
            return Err(ProduceError::NotFound(topic).into());
        }
        let records = records.into_iter().map(|NewRecord { key, value, timestamp }| ProduceRecord {
            record: Record { key: key.map(Into::into), value: value.map(Into::into), ..Record::default() },
            timestamp: timestamp.map(Timestamp),
            partition: None,
        });
        let produced = self.service.engine.produce_for_client(self.who, &topic, records.collect()).await?;
        let rows = Some(produced.records.len() as u64);
        if let Some(error) = produced.records.into_iter().find_map(Result::err) {
            return Err(QueryCause::Store(error));
        }
        let done = done(if is_delete { "DELETE" } else { "INSERT" }, &name);
        Ok(Answer::Done(SqlDone { topic: Some(topic.into()), rows, ..done }))
    }
}
