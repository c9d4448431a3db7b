//! The dead letters of inlets. A whole request passes through the inlet's present document, and a single value returns
//! with its id.
//!
//! Any producer can forge such a letter. So all happens as the caller, and only the target of the redrive gets records.

use levada_api::{RedriveOutcome, RedriveResult};
use levada_engine_errors::{RedriveError, RedriveFailure, TopicError};
use levada_model::dead_letter::{InletOrigin, part_key};
use levada_model::{Operation, Resource, TopicName};

use super::{Letter, Run, denied, skip};
use crate::write::dead_letters::{InletDoor, Passage, RequestLetter};
use crate::write::produce::has_lasting_key;

impl Run<'_> {
    pub(super) async fn return_to_inlet<E: RedriveFailure>(
        &mut self,
        letter: &Letter,
        InletOrigin { inlet, request, id, part }: InletOrigin,
        to: TopicName,
        door: Option<&dyn InletDoor<E>>,
        result: &mut RedriveResult,
    ) -> Result<RedriveOutcome, E> {
        let image = self.engine.parts.context.metadata.image();
        let source = &letter.headers.original_topic;
        let stored = image.inlets.get(&inlet).filter(|stored| stored.topic == to || stored.topic.as_str() == source);
        let Some(head) = request else {
            let key = stored.zip(id).map(|(stored, id)| stored.key_of(&inlet, &id));
            return Ok(self.append_value(letter, &to, key, part, result).await?);
        };
        result.inlet = Some(inlet.to_string());
        let Some((stored, door)) = stored.zip(door) else {
            return Ok(skip(result, format!("it is a whole request, and {source} has no inlet {inlet} that reads it")));
        };
        result.redrive_count = Some(letter.headers.redrive_count + 1);
        if let Some(reason) = self.refusal(letter, &to, None) {
            result.reason = Some(reason);
            return Ok(RedriveOutcome::Refused);
        }
        self.note_stored(letter, &to, None);
        if self.request.dry_run {
            return Ok(RedriveOutcome::WouldBeSent);
        }
        self.throttle().await?;
        // The topic of an inlet need not exist before its first record.
        if stored.topic != to {
            self.engine.describe_topic(self.who, &to).map_err(RedriveError::from)?;
        }
        self.engine.authorize(self.who, Operation::Write, Resource::Topic(&to)).map_err(denied)?;
        let letter_key = self.key_of(letter);
        let request = RequestLetter {
            inlet,
            head,
            body: letter.record.value.clone().unwrap_or_default(),
            id: id.unwrap_or_else(|| letter_key.clone()),
            letter_key,
            redrive_count: letter.headers.redrive_count + 1,
            to,
        };
        Ok(match door.pass(self.who, request).await? {
            Passage::Stored => RedriveOutcome::Sent,
            Passage::Repeated => RedriveOutcome::SentAlready,
            Passage::Failed(reason) => skip(result, reason),
        })
    }

    /// Values that share an id cannot each be stored with it. A delivery also asks for the key of the first one.
    async fn append_value(
        &mut self,
        letter: &Letter,
        to: &TopicName,
        key: Option<String>,
        part: Option<usize>,
        result: &mut RedriveResult,
    ) -> Result<RedriveOutcome, RedriveError> {
        let Some((shared, part)) = key.as_ref().zip(part) else { return self.append(letter, to, key, result).await };
        if !self.request.dry_run
            && let Some(topic) = self.engine.parts.context.catalog.get(to)
        {
            self.engine.authorize(self.who, Operation::Write, Resource::Topic(to)).map_err(denied)?;
            if has_lasting_key(&topic, shared).await.map_err(TopicError::from)? {
                return Ok(RedriveOutcome::SentAlready);
            }
        }
        self.append(letter, to, Some(part_key(shared, part)), result).await
    }
}
