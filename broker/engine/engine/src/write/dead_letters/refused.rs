//! The dead letters of a produce: records that their topic has never stored, so they have no partition and no offset.

use levada_access::Quota;
use levada_model::dead_letter::{RefusedOrigin, RefusedRecord};
use levada_model::{Header, Principal, TopicName, dead_letter, limits};

use super::{DeadLetterError, DeadLetters};
use crate::write::produce::{Acks, Idempotence, ProduceRecord, ProduceRequest, Produced, check_replicas};

impl DeadLetters {
    /// Stores records that `source` refuses, each with its reason.
    pub(crate) async fn store_refused(
        &self,
        who: &Principal,
        source: &TopicName,
        letters: Vec<RefusedRecord>,
        once: Idempotence,
    ) -> Result<Produced, DeadLetterError> {
        // A wrong name must not create a topic.
        self.writer.writable_topic(who, source).await?;
        let name = dead_letter::topic_of(source).map_err(|error| refusal(source, error.to_string()))?;
        let owner = self.context.access.image().owner(who);
        let owner = owner.map_err(|absence| refusal(&name, format!("{who} {absence}")))?;
        let target = self.target(&owner, source, &name).await?;
        let state = target.topic.state_full();
        self.context.disks.check_topic(&state)?;
        check_replicas(&state, Acks::All)?;
        if state.config.cleanup.compact && letters.iter().any(|refused| refused.record.key.is_none()) {
            return Err(DeadLetterError::Keyless(name));
        }
        // The records themselves have counted with their request.
        self.context.access.meter(who).charge(Quota::BytesIn, letters.iter().map(|refused| refused.reason.len()).sum());
        let records = letters.into_iter().map(|refused| letter(refused, source)).collect();
        let once = if matches!(once, Idempotence::Key { .. }) { once } else { Idempotence::No };
        let request = ProduceRequest { records, once, ..ProduceRequest::default() };
        let produced = self.writer.produce_unchecked(who, &target.topic, request).await?;
        if !produced.duplicate {
            self.context.counters.dead_letters.add(produced.records.iter().flatten().count() as u64);
        }
        Ok(produced)
    }
}

fn letter(RefusedRecord { mut record, timestamp, reason, origin }: RefusedRecord, source: &TopicName) -> ProduceRecord {
    record.headers.truncate(limits::RECORD_HEADERS_MAX);
    let added = [(dead_letter::ERROR, reason), (dead_letter::ORIGINAL_TOPIC, source.to_string())];
    let added = added.into_iter().chain(timestamp.map(|time| (dead_letter::ORIGINAL_TIMESTAMP, time.0.to_string())));
    record.headers.extend(added.map(|(name, value)| Header { name: name.to_owned(), value: Some(value.into()) }));
    record.headers.extend(origin.into_iter().flat_map(RefusedOrigin::into_headers));
    ProduceRecord { record, timestamp: None, partition: None }
}

fn refusal(topic: &TopicName, reason: String) -> DeadLetterError {
    DeadLetterError::Refused { topic: topic.clone(), reason }
}
