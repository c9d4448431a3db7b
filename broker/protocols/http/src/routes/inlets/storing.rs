//! Stores the contents of a delivery once.
//!
//! The id is the idempotency key of one append, which comes last. So a partition knows an id only when all of one attempt is stored,
//! and no transaction is needed. Usually that append has all records. Dead letters and the records of other partitions come before
//! it, with a key of the id and their own bytes: the same body continues a failed attempt, and another body begins a new attempt.

use std::collections::{BTreeMap, HashSet};
use std::mem::take;

use bytes::Bytes;
use levada_api::{Effect, ErrorCode, InletCounts, Problem};
use levada_engine::{EngineHandle, Idempotence, ProduceError, ProduceRecord, ProduceRequest, Produced, RequestLetter};
use levada_inlets::{OpenInlet, Place};
use levada_model::dead_letter::{InletOrigin, RefusedRecord, count_header, part_key};
use levada_model::limits::INLET_VALUE_IDS_MAX;
use levada_model::{Feature, Record};
use levada_threads::{CpuWork, run_for};
use sha2::{Digest, Sha256};

use super::contents::{Contents, EVENT_ID, label};
use crate::problems::cluster;
use crate::problems::produce::{append, line_record, no_pointer, problem};
use crate::routes::produce::{Target, add_part, store_letters};

/// Records that are checked together. After each record on which a validator fails, the others are checked again.
const CHECKED_RECORDS_MAX: usize = 64;
/// Appends of one delivery that wait at the same time. They leave room in the queue of a partition.
const OPEN_APPENDS_MAX: usize = 256;

/// A delivery while it is stored.
pub(super) struct Storing<'a> {
    pub(super) node: &'a EngineHandle,
    pub(super) target: &'a Target,
    pub(super) inlet: &'a OpenInlet,
    pub(super) contents: &'a mut Contents,
    pub(super) counts: &'a mut InletCounts,
    /// The dead letter that the delivery comes from, if it is redriven.
    pub(super) redriven: Option<&'a RequestLetter>,
}

impl Storing<'_> {
    /// Succeeds if each value is stored, is a dead letter, or has a known id.
    pub(super) async fn store(&mut self) -> Result<(), Problem> {
        let result = if matches!(self.inlet.rules.id, Place::Value(_)) {
            Box::pin(self.store_each()).await
        } else {
            self.store_all().await
        };
        let is_partial = *self.counts != InletCounts::default();
        result.map_err(|problem| if is_partial { problem.effect(Effect::Partial) } else { problem })
    }

    async fn store_all(&mut self) -> Result<(), Problem> {
        let key = self.contents.id.as_deref().map(|id| self.inlet.key_of(id));
        let count = self.contents.request.records.len() + self.contents.invalid.len();
        if count == 0 {
            return Ok(());
        }
        // The engine itself finds the repeat of a single record, in any partition.
        let is_single = count == 1 && self.contents.invalid.is_empty();
        if !is_single
            && let Some(key) = &key
            && self.is_known(key).await?
        {
            self.contents.invalid.clear();
            self.counts.repeated = count as u64;
            return Ok(());
        }
        let once = key.map_or(Idempotence::No, Idempotence::lasting_key);
        if self.contents.invalid.is_empty() && !self.needs_steps() {
            match self.produce(self.contents.request.records.clone(), once.clone()).await {
                Err(ProduceError::Records(_) | ProduceError::Validator { .. }) => {}
                result => return self.count(result),
            }
        }
        Box::pin(self.store_in_steps(once)).await
    }

    /// Whether a delivery with this key is stored, or the first of its dead letters has returned.
    async fn is_known(&self, key: &str) -> Result<bool, Problem> {
        let topic = &self.target.topic;
        let of_letter = part_key(key, 0);
        let known =
            tokio::try_join!(self.node.has_lasting_key(topic, key), self.node.has_lasting_key(topic, &of_letter));
        known.map(|(is_stored, has_returned)| is_stored || has_returned).map_err(|error| cluster::problem(&error))
    }

    async fn store_in_steps(&mut self, once: Idempotence) -> Result<(), Problem> {
        self.remove_invalid().await?;
        let attempt = if once == Idempotence::No { Idempotence::No } else { self.attempt_key().await };
        self.store_invalid(attempt.clone()).await?;
        let needs_steps = self.needs_steps();
        let mut first = take(&mut self.contents.request.records);
        let last = first.split_off(if needs_steps { first.len() - 1 } else { 0 });
        for (records, once) in [(first, attempt), (last, once)] {
            if !records.is_empty() {
                let result = self.produce(records, once).await;
                self.count(result)?;
            }
        }
        Ok(())
    }

    /// Each value has its own id, and so its own append. The appends begin in order, and share their syncs.
    async fn store_each(&mut self) -> Result<(), Problem> {
        if self.contents.request.records.len() > INLET_VALUE_IDS_MAX {
            let detail = format!(
                "with an id in each value, a request can have at most {INLET_VALUE_IDS_MAX} values; send it in parts"
            );
            return Err(Problem::new(ErrorCode::BodyTooLarge, detail));
        }
        self.remove_invalid().await?;
        if !self.contents.invalid.is_empty() {
            let attempt = self.attempt_key().await;
            self.store_invalid(attempt).await?;
        }
        let Target { engine, who, topic } = self.target;
        let records = take(&mut self.contents.request.records);
        // Open appends to different partitions do not see each other's ids.
        let mut seen = HashSet::new();
        let (firsts, repeats): (Vec<&ProduceRecord>, Vec<&ProduceRecord>) =
            records.iter().partition(|&sent| label(&sent.record, EVENT_ID).is_none_or(|id| seen.insert(id)));
        let firsts: Vec<_> = firsts.into_iter().enumerate().collect();
        for part in firsts.chunks(OPEN_APPENDS_MAX) {
            let mut appends = Vec::with_capacity(part.len());
            for &(index, sent) in part {
                // A redrive stores also the values without an id only once.
                let of_letter = self.redriven.map(|letter| part_key(&self.inlet.key_of(&letter.id), index));
                let key = label(&sent.record, EVENT_ID).map(|id| self.inlet.key_of(&id)).or(of_letter);
                let request = self.request(vec![sent.clone()], key.map_or(Idempotence::No, Idempotence::lasting_key));
                let begun = engine.begin_produce(who, topic, request).await;
                appends.push(begun.map_err(|error| problem(error, no_pointer).effect(Effect::Possible))?);
            }
            for accepted in appends {
                let produced = accepted.produced().await;
                self.count(Ok(produced)).map_err(|problem| problem.effect(Effect::Possible))?;
            }
        }
        self.counts.repeated += repeats.len() as u64;
        Ok(())
    }

    /// Whether records with one id may go to several partitions. Records without keys go to the partition of their id.
    fn needs_steps(&self) -> bool {
        let records = &self.contents.request.records;
        self.contents.id.is_some()
            && records.len() > 1
            && (records.iter().any(|sent| sent.record.key != records[0].record.key)
                || self.node.topic(&self.target.topic).is_some_and(|topic| topic.state().partitioner.is_some()))
    }

    /// Sets aside the records that the topic would reject.
    async fn remove_invalid(&mut self) -> Result<(), Problem> {
        let records = take(&mut self.contents.request.records);
        for part in records.chunks(CHECKED_RECORDS_MAX) {
            let mut part = part.to_vec();
            while !part.is_empty() {
                let problems = self.check(part.clone()).await?;
                if problems.is_empty() {
                    self.contents.request.records.append(&mut part);
                }
                for (removed, (index, problem)) in problems.into_iter().enumerate() {
                    if self.contents.is_strict {
                        return Err(problem);
                    }
                    self.contents.invalid.push((part.remove(index - removed).record, problem));
                }
            }
        }
        Ok(())
    }

    /// The problems of some invalid records, by index; none if all are valid.
    async fn check(&self, records: Vec<ProduceRecord>) -> Result<BTreeMap<usize, Problem>, Problem> {
        let Target { who, topic, .. } = self.target;
        match self.node.rehearse_produce(who, topic, self.request(records, Idempotence::No)).await {
            Ok(()) => Ok(BTreeMap::new()),
            Err(ProduceError::Records(faults)) => {
                Ok(faults.iter().map(|(index, fault)| (*index, line_record(fault))).collect())
            }
            Err(error @ ProduceError::Validator { record: Some(index), .. }) => match problem(error, no_pointer) {
                problem if problem.retryable => Err(problem),
                problem => Ok(BTreeMap::from([(index, problem)])),
            },
            Err(error) => Err(problem(error, no_pointer)),
        }
    }

    async fn store_invalid(&mut self, once: Idempotence) -> Result<(), Problem> {
        if self.contents.invalid.is_empty() {
            return Ok(());
        }
        let mut letters: Vec<_> = self
            .contents
            .invalid
            .iter()
            .map(|(record, cause)| RefusedRecord { record: record.clone(), reason: cause.detail.clone(), origin: None })
            .collect();
        if self.node.image().nodes.has(Feature::InletLetters) {
            self.add_origins(&mut letters);
        }
        if let Some(redriven) = self.redriven {
            letters.iter_mut().for_each(|letter| letter.record.headers.push(count_header(redriven.redrive_count)));
        }
        let count = letters.len();
        store_letters(self.target, letters, once).await?;
        self.counts.dead_letters = count as u64;
        Ok(())
    }

    /// Gives the letters what a redrive needs. A request of which nothing could be read becomes one letter.
    fn add_origins(&self, letters: &mut Vec<RefusedRecord>) {
        let Contents { id, request, whole, is_unread, .. } = &*self.contents;
        let of_inlet = InletOrigin { inlet: self.inlet.name().clone(), request: None, id: None, part: None };
        let is_all = request.records.is_empty();
        if let Some(whole) = whole
            && (*is_unread || (is_all && letters.len() == 1 && has_value(&letters[0].record, &whole.body)))
        {
            letters.truncate(1);
            letters[0].record.value = Some(whole.body.clone());
            letters[0].origin = Some(InletOrigin { request: Some(whole.head()), id: id.clone(), ..of_inlet });
            return;
        }
        let is_shared = letters.len() > 1;
        for (index, letter) in letters.iter_mut().enumerate() {
            let mut origin = of_inlet.clone();
            if matches!(self.inlet.rules.id, Place::Value(_)) {
                origin.id = label(&letter.record, EVENT_ID).map(String::from);
            } else if is_all && id.is_some() {
                origin.id.clone_from(id);
                origin.part = is_shared.then_some(index);
            }
            letter.origin = Some(origin);
        }
    }

    /// The key of all attempts with this id and the same valid and invalid values. Their headers may differ, such as a trace.
    async fn attempt_key(&self) -> Idempotence {
        let Contents { id, request, invalid, .. } = &*self.contents;
        let mut parts = Vec::new();
        for record in request.records.iter().map(|sent| &sent.record).chain(invalid.iter().map(|(record, _)| record)) {
            parts.extend([record.key.clone(), record.value.clone()]);
        }
        let bytes = parts.iter().flatten().map(Bytes::len).sum();
        let digest = run_for(&self.target.who, CpuWork::Parse, bytes, move || {
            let mut digest = Sha256::new();
            parts.iter().for_each(|part| add_part(&mut digest, part.as_deref()));
            <[u8; 32]>::from(digest.finalize())
        });
        let digest = digest.await;
        let key = self.inlet.key_of(id.as_deref().unwrap_or_default());
        // A request that fails again in a redrive needs a new letter.
        let redrive = self.redriven.map_or("", |letter| &letter.letter_key);
        Idempotence::lasting_key(format!("{digest:?} {}{redrive} {key}", invalid.len()))
    }

    fn request(&self, records: Vec<ProduceRecord>, once: Idempotence) -> ProduceRequest {
        ProduceRequest { records, once, encoding: self.contents.request.encoding.clone(), ..ProduceRequest::default() }
    }

    async fn produce(&self, records: Vec<ProduceRecord>, once: Idempotence) -> Result<Produced, ProduceError> {
        self.target.engine.produce(&self.target.who, &self.target.topic, self.request(records, once)).await
    }

    /// Counts the stored records. If any has failed, it returns a problem, and prefers one that the sender retries.
    fn count(&mut self, result: Result<Produced, ProduceError>) -> Result<(), Problem> {
        let produced = result.map_err(|error| problem(error, no_pointer))?;
        let count = if produced.duplicate { &mut self.counts.repeated } else { &mut self.counts.stored };
        *count += produced.records.iter().flatten().count() as u64;
        let problems = produced.records.iter().filter_map(|record| record.as_ref().err()).map(|error| append(error));
        problems.min_by_key(|problem| !problem.retryable).map_or(Ok(()), Err)
    }
}

fn has_value(record: &Record, body: &[u8]) -> bool {
    record.value.as_deref().is_some_and(|value| value.trim_ascii() == body.trim_ascii())
}
