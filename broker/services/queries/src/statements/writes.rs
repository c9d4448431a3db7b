//! `INSERT` with values, and `DELETE` by key. They store records as a produce does, with its permissions, checks and
//! quotas. Not here: the statements that read their rows first (`changes`).

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_api::SqlDone;
use levada_engine::{Encoding, Idempotence, Placed, ProduceError, ProduceRecord, ProduceRequest};
use levada_metadata::Image;
use levada_model::{Operation, Principal, Record, Resource, Timestamp, TopicName};
use levada_processors::{StatementChange, make_local};
use levada_sql::plan::{NewRecord, WrittenSchemas};
use levada_sql::{KeyColumns, Span, SqlError};
use levada_threads::boxed;

use super::{Answer, Attempt, Attempted, SqlWriteOptions, checked_name, done};
use crate::catalog::Planned;
use crate::error::QueryCause;
use crate::service::QueryService;
use crate::tombstones::{Search, key_form, pass_millisecond};

impl QueryService {
    /// The warnings about the target of a statement that [`run`](super::run) does not take.
    pub(crate) async fn target_warnings(
        &self,
        who: &Principal,
        planned: &Planned,
        text: &str,
        span: Span,
    ) -> Vec<String> {
        Attempt::new(self, who, planned.image.clone(), text, span).warnings(&planned.plan).await
    }

    /// Registers the new schemas of such a statement, and returns how its records are encoded. None if it must be
    /// planned again.
    pub(crate) async fn register_schemas(
        &self,
        who: &Principal,
        (image, used_names): (&Arc<Image>, &BTreeSet<String>),
        span: Span,
        topic: &TopicName,
        schemas: WrittenSchemas,
    ) -> Result<Option<Arc<Encoding>>, QueryCause> {
        let attempt = Attempt { used_names: used_names.clone(), ..Attempt::new(self, who, image.clone(), "", span) };
        attempt.register_schemas(topic, schemas).await
    }
}

impl Attempt<'_> {
    pub(super) async fn write(
        &self,
        is_delete: bool,
        name: String,
        topic: &str,
        records: Vec<NewRecord>,
        schemas: WrittenSchemas,
        options: &SqlWriteOptions,
    ) -> Attempted {
        let topic = checked_name(TopicName::new(topic), self.span)?;
        self.authorize(Operation::Write, Resource::Topic(&topic))?;
        // A produce would create it again, without the settings of a table.
        if !self.image.topics.contains_key(&topic) {
            return Err(ProduceError::NotFound(topic).into());
        }
        let SqlWriteOptions { once, expected_offset } = options.clone();
        if expected_offset.is_some() && self.image.topics[&topic].active_count() > 1 {
            let detail = format!("the header Expected-Offset needs a topic with one partition, and {topic} has more");
            return Err(SqlError::invalid(self.span, detail).into());
        }
        let done =
            SqlDone { topic: Some(topic.clone().into()), ..done(if is_delete { "DELETE" } else { "INSERT" }, &name) };
        // An empty list, or NULL, names no key.
        if records.is_empty() {
            return Ok(Some(Answer::Done(SqlDone { rows: Some(0), ..done })));
        }
        let Some(encoding) = self.register_schemas(&topic, schemas).await? else { return Ok(None) };
        let encoding = if encoding.all == [None, None] { None } else { Some(encoding) };
        let done = SqlDone { rows: Some(records.len() as u64), ..done };
        let records = records.into_iter().map(produce_record).collect();
        let request = ProduceRequest { records, encoding, once, expected_offset, ..ProduceRequest::default() };
        if is_delete {
            self.delete(&name, &topic, request).await?;
            return Ok(Some(Answer::Done(done)));
        }
        Ok(Some(Answer::Inserted(done, self.produce(&topic, request).await?)))
    }

    /// Registers the schemas that are new, and returns how the records are encoded. None if the statement must be
    /// planned again.
    async fn register_schemas(
        &self,
        topic: &TopicName,
        mut schemas: WrittenSchemas,
    ) -> Result<Option<Arc<Encoding>>, QueryCause> {
        let prepared = self.prepare_schemas(topic, &mut schemas, None).await?;
        if !prepared.commands().is_empty() {
            let change = StatementChange { schemas: Some(prepared), ..StatementChange::default() };
            if self.apply(change, SqlDone::default()).await?.is_none() {
                return Ok(None);
            }
        }
        let all = schemas.map(|schema| Some(schema?.sink.choice()));
        Ok(Some(Arc::new(Encoding { all, ..Encoding::default() })))
    }

    /// `request` has one tombstone for each key, without a partition.
    #[boxed]
    async fn delete(&self, name: &str, topic: &TopicName, request: ProduceRequest) -> Result<(), QueryCause> {
        let engine = &self.service.engine;
        let topic =
            engine.open_topic(self.image.topics[topic].id).await.ok_or(ProduceError::NotFound(topic.clone()))?;
        // A retry may find the keys in other partitions than the first attempt did.
        if let Idempotence::Key { key, body_digest } = &request.once
            && engine.find_idempotency_key(self.who, &topic, key, *body_digest).await?.is_some()
        {
            return Ok(());
        }
        let state = topic.state_full();
        let row = self.declared(name).map(|table| table.row);
        let form = key_form(engine, &topic, row.as_ref());
        let Some(search) = Search::new(&topic, form, row.as_ref().and_then(KeyColumns::of)) else {
            return self.produce(topic.name(), request).await.map(drop);
        };
        let wanted = request.records.iter().map(|new| new.record.clone()).collect();
        let encoding = request.encoding.clone().unwrap_or_default();
        let (wanted, faults) =
            engine.schemas().encode(self.who, topic.name(), &state.config, &encoding, wanted).await?;
        if !faults.is_empty() {
            // It fails, with the error of any produce.
            return self.produce(topic.name(), request).await.map(drop);
        }
        let mut records = search.run(self.service, self.who, &topic, wanted).await?.into_tombstones();
        let has_one_partition = state.partitions().count() == 1;
        if !has_one_partition {
            records.iter_mut().for_each(|tombstone| make_local(&mut tombstone.record));
        }
        match &request.once {
            Idempotence::No if !has_one_partition && records.len() > 1 => {
                engine.erase_in_transaction(self.who, topic.name(), records, None).await?;
            }
            // Also for one tombstone: two attempts at the same time must meet, whichever partitions they have found.
            Idempotence::Key { key, body_digest } if !has_one_partition => {
                let key = (format!("{key} in {}", topic.id()), *body_digest);
                engine.erase_in_transaction(self.who, topic.name(), records, Some(key)).await?;
            }
            Idempotence::No
            | Idempotence::Key { .. }
            | Idempotence::Producer { .. }
            | Idempotence::Transaction { .. } => {
                let erasure = ProduceRequest { records, encoding: None, is_erasure: true, ..request };
                self.produce(topic.name(), erasure).await?;
            }
        }
        if !has_one_partition {
            pass_millisecond().await;
        }
        Ok(())
    }

    async fn produce(&self, topic: &TopicName, request: ProduceRequest) -> Result<Vec<Placed>, QueryCause> {
        let produced = self.service.engine.produce_for_client(self.who, topic, request).await?;
        produced.records.into_iter().collect::<Result<_, _>>().map_err(QueryCause::Store)
    }
}

/// The partitioner chooses its partition.
pub(crate) fn produce_record(NewRecord { key, value, timestamp }: NewRecord) -> ProduceRecord {
    ProduceRecord {
        record: Record { key: key.map(Into::into), value: value.map(Into::into), ..Record::default() },
        timestamp: timestamp.map(Timestamp),
        partition: None,
    }
}
