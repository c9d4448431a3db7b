//! Stores the contents of a delivery once. Not here: how the engine finds the invalid records, and runs the steps.
//!
//! The id is the idempotency key of one append, which comes last. So a partition knows an id only when all of one
//! attempt is stored, and no transaction is needed. Usually that append has all records. Dead letters, earlier portions
//! and the records of other partitions come before it, with a key of the id and their own bytes: the same body
//! continues a failed attempt, and another body begins a new attempt.

use std::collections::HashSet;
use std::mem::take;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use levada_access::Quota;
use levada_api::{Effect, Problem};
use levada_engine::{
    Acks, EngineHandle, Idempotence, InvalidRecord, PendingRecord, ProduceRequest, RequestLetter, StorePlan,
    StorePlanner,
};
use levada_inlets::{OpenInlet, RequestField};
use levada_model::Record;
use levada_model::dead_letter::{InletOrigin, RefusedOrigin, RefusedRecord, count_header, part_key};
use levada_threads::{CpuWork, boxed, run_for};
use sha2::{Digest, Sha256};

use super::contents::{Contents, EVENT_ID, label};
use crate::problems::access::quota_exceeded;
use crate::problems::cluster;
use crate::routes::produce::{OPEN_APPENDS_MAX, StoreReport, Target, add_part, letter_of};

/// Where a delivery is stored.
pub(super) struct Storing<'a> {
    pub(super) node: &'a EngineHandle,
    pub(super) target: &'a Target,
    pub(super) inlet: &'a Arc<OpenInlet>,
    pub(super) acks: Acks,
    /// The dead letter that the delivery comes from, if it is redriven.
    pub(super) redriven: Option<&'a RequestLetter>,
}

/// Plans the steps for the present portion of a delivery.
struct Planner<'a> {
    storing: &'a Storing<'a>,
    /// The contents of the delivery, without the values of the current portion.
    contents: &'a Contents,
    /// The values of the whole delivery.
    total: usize,
    /// Whether the inlet has read no value of the request, so that only the whole request can be sent again.
    is_unread: bool,
}

type Stages = Vec<Vec<(Range<usize>, Idempotence)>>;

impl Storing<'_> {
    /// Succeeds if each value is stored, is a dead letter, or has a known id. `stored` has the counts also after an
    /// error.
    pub(super) async fn store(&self, contents: &mut Contents, stored: &mut StoreReport) -> Result<(), Problem> {
        let values = &contents.values;
        let mut total = values.count() + values.left();
        if total == 0 {
            return Ok(());
        }
        // The engine itself finds the repeat of a single record, in any partition.
        let is_single = total == 1 && values.unreadable.records.is_empty();
        if !is_single && self.is_known(contents).await? {
            stored.repeated = total;
            return Ok(());
        }
        self.check_quota()?;
        let is_unread = values.unreadable.records.len() == total;
        if is_unread {
            contents.values.unreadable.records.truncate(1);
            contents.values.unreadable.problems.truncate(1);
            total = 1;
        }
        loop {
            let request = ProduceRequest { acks: self.acks, ..take(&mut contents.values.request) };
            let unreadable = take(&mut contents.values.unreadable);
            let planner = Planner { storing: self, contents, total, is_unread };
            stored.store_portion(self.target, request, unreadable, &planner).await;
            let is_refused = contents.is_strict && stored.invalid > 0;
            if is_refused || !contents.values.advance(&self.target.who, stored).await {
                break;
            }
            contents.add_own_labels(self.target, self.inlet).await;
        }
        let refusal = if contents.is_strict { stored.causes.first().cloned() } else { None };
        let Some(problem) = stored.failure().or(refusal) else { return Ok(()) };
        let has_letters = stored.invalid > 0 && !contents.is_strict;
        Err(if has_letters || stored.new > 0 { problem.effect(Effect::Partial) } else { problem })
    }

    /// Whether a delivery with this id is stored, or the first of its dead letters has returned.
    async fn is_known(&self, contents: &Contents) -> Result<bool, Problem> {
        let Some(key) = self.key_of(contents) else { return Ok(false) };
        let topic = &self.target.topic;
        let of_letter = part_key(&key, 0);
        let known =
            tokio::try_join!(self.node.has_lasting_key(topic, &key), self.node.has_lasting_key(topic, &of_letter));
        known.map(|(is_stored, has_returned)| is_stored || has_returned).map_err(|error| cluster::problem(&error))
    }

    /// A delivery that has begun waits for the time of the topic's modules. A new one is refused.
    fn check_quota(&self) -> Result<(), Problem> {
        let Target { engine, who, topic } = self.target;
        if self.node.topic(topic).is_some_and(|topic| topic.state().has_modules()) {
            engine.meter(who).check(Quota::ModuleMs).map_err(|exceeded| quota_exceeded(&exceeded))?;
        }
        Ok(())
    }

    /// The key of the whole delivery.
    fn key_of(&self, contents: &Contents) -> Option<String> {
        if self.has_value_ids() { None } else { contents.id.as_deref().map(|id| self.inlet.key_of(id)) }
    }

    fn has_value_ids(&self) -> bool {
        matches!(self.inlet.settings.id, RequestField::Value(_))
    }
}

impl StorePlanner for Planner<'_> {
    #[boxed]
    async fn plan(&self, pending: &[PendingRecord], invalid: &[InvalidRecord], _: &[InvalidRecord]) -> StorePlan {
        if self.contents.is_strict && !invalid.is_empty() {
            return StorePlan::default();
        }
        let letters = self.letters(invalid);
        let key = self.storing.key_of(self.contents);
        let early = if key.is_some() { self.count_early(pending) } else { 0 };
        let has_ids = key.is_some() || self.storing.has_value_ids();
        let attempt = if has_ids && (early > 0 || !letters.is_empty()) {
            self.attempt_key(pending, &letters).await
        } else {
            Idempotence::No
        };
        let stages = if self.storing.has_value_ids() {
            self.append_each(pending)
        } else {
            let once = key.map_or(Idempotence::No, Idempotence::lasting_key);
            let appends = [(0..early, attempt.clone()), (early..pending.len(), once)];
            appends.into_iter().filter(|(records, _)| !records.is_empty()).map(|append| vec![append]).collect()
        };
        StorePlan { letters, letters_once: attempt, stages }
    }
}

impl Planner<'_> {
    /// How many records come before the append with the id. That append must have one partition. Records without keys
    /// go to the partition of their id.
    fn count_early(&self, pending: &[PendingRecord]) -> usize {
        let Storing { node, target, .. } = self.storing;
        if self.contents.values.left() > 0 {
            return pending.len();
        }
        let may_spread = pending.len() > 1
            && (pending.iter().any(|record| record.sent.record.key != pending[0].sent.record.key)
                || node.topic(&target.topic).is_some_and(|topic| topic.state().partitioner.is_some()));
        if may_spread { pending.len() - 1 } else { 0 }
    }

    /// Each value has its own id, and so its own append. Open appends to different partitions do not see each other's
    /// ids, so a repeated id comes after all first ones.
    fn append_each(&self, pending: &[PendingRecord]) -> Stages {
        let inlet = self.storing.inlet;
        let mut seen = HashSet::new();
        let mut firsts: Vec<(Range<usize>, Idempotence)> = Vec::new();
        let mut repeats = Vec::new();
        for (index, PendingRecord { position, sent, .. }) in pending.iter().enumerate() {
            let id = label(&sent.record, EVENT_ID);
            // In a redrive, or with an `Idempotency-Key`, the values without an id are also stored only once.
            let part = self.contents.values.before + position;
            let of_request = self.contents.id.as_deref().map(|id| part_key(&inlet.key_of(id), part));
            let key = id.as_deref().map(|id| inlet.key_of(id)).or(of_request);
            let once = key.map_or(Idempotence::No, Idempotence::lasting_key);
            let appends = if id.is_none_or(|id| seen.insert(id)) { &mut firsts } else { &mut repeats };
            match appends.last_mut() {
                // Neighbours without ids share an append.
                Some((records, Idempotence::No)) if once == Idempotence::No && records.end == index => records.end += 1,
                _ => appends.push((index..index + 1, once)),
            }
        }
        firsts.chunks(OPEN_APPENDS_MAX).chain(repeats.chunks(OPEN_APPENDS_MAX)).map(<[_]>::to_vec).collect()
    }

    /// The dead letters, with what a redrive needs.
    fn letters(&self, invalid: &[InvalidRecord]) -> Vec<RefusedRecord> {
        let mut letters: Vec<_> = invalid.iter().map(|record| letter_of(record, None)).collect();
        if !letters.is_empty() {
            self.add_origins(&mut letters);
        }
        if let Some(redriven) = self.storing.redriven {
            letters.iter_mut().for_each(|letter| letter.record.headers.push(count_header(redriven.redrive_count)));
        }
        letters
    }

    fn add_origins(&self, letters: &mut [RefusedRecord]) {
        let Contents { id, whole, .. } = self.contents;
        let of_inlet = InletOrigin { inlet: self.storing.inlet.name.clone(), request: None, id: None, part: None };
        let is_all = letters.len() == self.total;
        if let [letter] = letters
            && (self.is_unread || (is_all && has_value(&letter.record, &whole.body)))
        {
            letter.record.value = Some(whole.body.clone());
            let origin = InletOrigin { request: Some(whole.head()), id: id.clone(), ..of_inlet };
            letter.origin = Some(RefusedOrigin::Inlet(origin));
            return;
        }
        let is_shared = letters.len() > 1;
        for (index, letter) in letters.iter_mut().enumerate() {
            let mut origin = of_inlet.clone();
            if self.storing.has_value_ids() {
                origin.id = label(&letter.record, EVENT_ID).map(String::from);
            } else if is_all && id.is_some() {
                origin.id.clone_from(id);
                origin.part = is_shared.then_some(index);
            }
            letter.origin = Some(RefusedOrigin::Inlet(origin));
        }
    }

    /// The key of all attempts with this id and the same valid and invalid values. Their headers may differ, such as a
    /// trace.
    async fn attempt_key(&self, pending: &[PendingRecord], letters: &[RefusedRecord]) -> Idempotence {
        let Storing { target, inlet, redriven, .. } = self.storing;
        let Contents { id, values, whole, .. } = self.contents;
        let mut parts = Vec::new();
        for record in
            pending.iter().map(|record| &record.sent.record).chain(letters.iter().map(|letter| &letter.record))
        {
            parts.extend([record.key.clone(), record.value.clone()]);
        }
        // Two portions can have the same values.
        if values.before > 0 {
            parts.push(Some(values.before.to_string().into()));
        }
        // Only the head tells such requests apart.
        if whole.body.is_empty() && id.is_none() {
            parts.push(Some(whole.head()));
        }
        let bytes = parts.iter().flatten().map(Bytes::len).sum();
        let digest = run_for(&target.who, CpuWork::Parse, bytes, move || {
            let mut digest = Sha256::new();
            parts.iter().for_each(|part| add_part(&mut digest, part.as_deref()));
            <[u8; 32]>::from(digest.finalize())
        });
        let digest = digest.await;
        let key = inlet.key_of(id.as_deref().unwrap_or_default());
        // A request that fails again in a redrive needs a new dead letter.
        let redrive = redriven.map_or("", |letter| &letter.letter_key);
        Idempotence::lasting_key(format!("{digest:?} {}{redrive} {key}", letters.len()))
    }
}

fn has_value(record: &Record, body: &[u8]) -> bool {
    record.value.as_deref().is_some_and(|value| value.trim_ascii() == body.trim_ascii())
}
