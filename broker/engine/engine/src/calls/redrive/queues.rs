//! The return of a dead letter to its queue alone: the queue opens the original record again, so no other reader gets
//! anything.

use levada_api::{RedriveOutcome, RedriveResult};
use levada_coordinator::ReturnedRecord;
use levada_engine_errors::RedriveError;
use levada_extension::TopicPartition;
use levada_log::RecordRef;
use levada_model::dead_letter::DeadLetter;
use levada_model::{GroupName, Operation, Record, Resource, TopicName};
use levada_reads::key_hash;
use levada_running_coordinators::queue_result;

use super::{Letter, Original, Run, denied};
use crate::topics::KnownReader;

impl Run<'_> {
    /// The queue that a dead letter names, with the original topic, if that queue reads the topic and the request names
    /// no other target.
    pub(super) async fn queue_of(&mut self, letter: &Record) -> Result<Option<(GroupName, TopicName)>, RedriveError> {
        if self.request.to.is_some() {
            return Ok(None);
        }
        let Some(headers) = DeadLetter::parse(&letter.headers) else { return Ok(None) };
        let Ok(source) = TopicName::new(&headers.original_topic) else { return Ok(None) };
        let Some(Ok(group)) = headers.group.as_deref().map(GroupName::new) else { return Ok(None) };
        let readers = self.readers_of(&source).await?;
        let is_queue = readers.contains(&KnownReader::Queue(group.clone()))
            || readers.contains(&KnownReader::Webhook(group.clone()));
        Ok(is_queue.then_some((group, source)))
    }

    /// Returns a dead letter to its queue; `None` if the topic no longer has its record. Needs the permissions of a
    /// reset, which can also redeliver a record.
    pub(super) async fn return_to_queue(
        &mut self,
        letter: &Letter,
        queue: &GroupName,
        source: &TopicName,
        result: &mut RedriveResult,
    ) -> Result<Option<RedriveOutcome>, RedriveError> {
        let redrives = letter.headers.redrive_count + 1;
        result.to = Some(source.to_string());
        result.queue = Some(queue.to_string());
        result.redrive_count = Some(redrives);
        self.engine.authorize(self.who, Operation::Alter, Resource::Group(queue)).map_err(denied)?;
        if self.was_handled(letter) {
            return Ok(Some(RedriveOutcome::SentAlready));
        }
        let Some((partition, found)) = self.find_record(letter, source).await? else {
            result.queue = None;
            return Ok(None);
        };
        if self.request.dry_run {
            return Ok(Some(RedriveOutcome::WouldBeSent));
        }
        self.throttle().await?;
        let record = ReturnedRecord {
            partition,
            offset: found.offset,
            size_bytes: found.record.size_bytes().try_into().unwrap_or(u32::MAX),
            key: key_hash(&found.record),
            redrives,
        };
        let route = self.engine.parts.queues.route(queue).await?;
        let reply = route.return_record(queue.clone(), record).await;
        let is_new = queue_result(queue, reply)?;
        // A queue forgets what it has finished, so only the progress keeps the next run from returning the record
        // again.
        self.commit(vec![(letter.partition, letter.offset.advance(1))]).await.map_err(RedriveError::Uncommitted)?;
        Ok(Some(if is_new { RedriveOutcome::Sent } else { RedriveOutcome::SentAlready }))
    }

    /// The record of a dead letter. In a topic that was created again, its place can have another one.
    async fn find_record(
        &self,
        letter: &Letter,
        source: &TopicName,
    ) -> Result<Option<(TopicPartition, RecordRef)>, RedriveError> {
        let Some(location) = letter.original_place() else { return Ok(None) };
        let topic = self.engine.describe_topic(self.who, source)?.id;
        let Original::Found(found) = self.read_original(source, location).await? else { return Ok(None) };
        let is_same = letter.headers.original_timestamp == Some(found.timestamp.0)
            && (&found.record.key, &found.record.value) == (&letter.record.key, &letter.record.value);
        Ok(is_same.then_some((TopicPartition { topic, partition: location.0 }, found)))
    }
}
