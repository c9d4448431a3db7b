//! The document's rule for a record that has failed: skip it, store its dead letter, or pause.

use std::{mem, slice};

use levada_engine::{DeadLetterError, DeadLetterTopic, Origin, RecordLocation};
use levada_metadata::Then;
use levada_model::{Header, Record, TopicName, WarningCode, dead_letter, limits};

use super::Task;
use crate::document::wording::in_words_of;
use crate::registry::processors::Processors;
use crate::steps::findings::{WarningRule, short_reason};
use crate::steps::outcome::Rejection;
use crate::task_error::Halt;
use crate::types::FailedRecord;

/// The dead letters of an iteration are stored when they reach this size, or when it ends.
const WAITING_BYTES_MAX: usize = 1 << 20;

/// A dead letter that is not stored yet.
pub(super) struct Letter {
    failed: FailedRecord,
    to: DeadLetterTopic,
    record: Record,
    reason: String,
}

/// Dead letters that wait to share an append, which costs far more than one of them.
#[derive(Default)]
pub(super) struct WaitingLetters {
    letters: Vec<Letter>,
    bytes: usize,
}

impl WaitingLetters {
    pub(super) fn add(&mut self, letter: Option<Letter>) {
        if let Some(letter) = letter {
            self.bytes += letter.record.size_bytes();
            self.letters.push(letter);
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= WAITING_BYTES_MAX
    }
}

impl Task {
    /// Skips a record that failed, stores its dead letter, or stops the processor.
    pub(crate) async fn apply_rule(
        &mut self,
        processors: &Processors,
        source: usize,
        failed: &FailedRecord,
        rejection: &Rejection,
    ) -> Result<(), Halt> {
        if let Some(letter) = self.letter_by_rule(processors, source, failed, rejection)? {
            self.store_letters(processors, source, &[letter]).await??;
        }
        Ok(())
    }

    /// Applies the rule, but only returns the dead letter. Returns `None` if the record is skipped.
    pub(super) fn letter_by_rule(
        &mut self,
        processors: &Processors,
        source: usize,
        failed: &FailedRecord,
        Rejection { module, step, attempts, reason, .. }: &Rejection,
    ) -> Result<Option<Letter>, Halt> {
        let spec = &self.plan.spec;
        let location = location_of(failed);
        let reason = in_words_of(spec, reason);
        let (named, (timestamp, record)) = match (&spec.on_error.then, &failed.record) {
            (Then::Skip, _) => {
                let findings = &mut self.sources[source].counts.findings;
                let cause = "failed, and skipped by on_error";
                findings
                    .count(WarningCode::Failed, cause, WarningRule::Recent, 1, || (location, short_reason(&reason)));
                return Ok(None);
            }
            (Then::Pause, _) | (_, None) => return Err(Halt::failed(reason)),
            (Then::DeadLetter(named), Some(record)) => (named.clone(), record.clone()),
        };
        let to = self.topic_for(&failed.topic, named)?;
        let origin = Origin {
            location: &location,
            timestamp,
            group: &self.plan.group,
            error: &reason.chars().take(limits::REJECT_REASON_CHARS_MAX).collect::<String>(),
            module: module.as_ref(),
            attempts: Some(*attempts),
            step: if spec.steps.len() > 1 { *step } else { None },
        };
        let mut record = origin.add_to(record);
        let image = processors.engine.image();
        let epoch = image.reset_epoch(&self.plan.definition.name);
        if epoch > 0 {
            let value = Some(epoch.to_string().into());
            record.headers.push(Header { name: dead_letter::RESET_EPOCH.to_owned(), value });
        }
        Ok(Some(Letter { failed: failed.clone(), to, record, reason }))
    }

    /// The topic for a dead letter whose record comes from `origin`. `named` is the topic in the definition.
    fn topic_for(&self, origin: &TopicName, named: Option<TopicName>) -> Result<DeadLetterTopic, Halt> {
        let spec = &self.plan.spec;
        let own = dead_letter::topic_of(origin);
        // The planner names the topic of one source for a later stage, although that stage may read another source too.
        let is_foreign = spec.reads_earlier_stage() && named.is_some() && named.as_ref() != own.as_ref().ok();
        if (origin.is_internal() || is_foreign)
            && let Some(topic) = spec.state_dead_letter_topic(&self.plan.definition.name)
        {
            return Ok(DeadLetterTopic::OfState(topic));
        }
        Ok(DeadLetterTopic::Granted(named.map_or(own, Ok).map_err(Halt::failed)?))
    }

    /// Stores the dead letters in order. An error names the record whose dead letter was not stored.
    pub(super) async fn store_waiting_letters(
        &mut self,
        processors: &Processors,
        source: usize,
        waiting: &mut WaitingLetters,
    ) -> Result<(), Halt> {
        let letters = mem::take(waiting).letters;
        let mut rest = &letters[..];
        while let Some(first) = rest.first() {
            let count = rest.iter().take_while(|letter| letter.failed.topic == first.failed.topic).count();
            let (of_topic, later) = rest.split_at(count);
            rest = later;
            match self.store_letters(processors, source, of_topic).await {
                Ok(Ok(())) => {}
                // None of them is stored, and only single letters show which one the topic refuses.
                Ok(Err(DeadLetterError::Refused { .. } | DeadLetterError::Keyless(_))) if count > 1 => {
                    for letter in of_topic {
                        let stored = self.store_letters(processors, source, slice::from_ref(letter)).await?;
                        stored.map_err(|error| Halt::from(error).with_record(letter.failed.clone()))?;
                    }
                }
                Ok(Err(error)) => return Err(Halt::from(error).with_record(first.failed.clone())),
                Err(halt) => return Err(halt.with_record(first.failed.clone())),
            }
        }
        Ok(())
    }

    /// Stores and counts the dead letters of one topic's records. The inner error is that of the dead-letter topic.
    async fn store_letters(
        &mut self,
        processors: &Processors,
        source: usize,
        letters: &[Letter],
    ) -> Result<Result<(), DeadLetterError>, Halt> {
        let Letter { failed, to, .. } = &letters[0];
        self.sources[source].is_whole = false;
        let transaction = self.session.output_transaction(processors).await?;
        let owner = self.owner(processors)?;
        let records: Vec<_> =
            letters.iter().map(|letter| (letter.record.clone(), location_of(&letter.failed))).collect();
        if let Err(error) = processors.engine.store_dead_letters(&owner, to, records, transaction).await {
            return Ok(Err(error));
        }
        let remedy = match &self.plan.spec.sql.query {
            Some(query) => format!(": remove the cause, and REBUILD {}", query.writes),
            None if failed.topic.is_internal() => String::new(),
            None => ": remove the cause, and redrive them".to_owned(),
        };
        let cause = format!("failed, and went to the dead letters in {}{remedy}", to.name());
        let counts = &mut self.sources[source].counts;
        for letter in letters {
            counts.dead_letters += 1;
            counts.findings.count(WarningCode::DeadLettered, &cause, WarningRule::Recent, 1, || {
                (location_of(&letter.failed), short_reason(&letter.reason))
            });
        }
        Ok(Ok(()))
    }
}

fn location_of(failed: &FailedRecord) -> RecordLocation {
    (failed.topic.clone(), failed.partition, failed.offset)
}
