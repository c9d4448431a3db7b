//! Stores the valid records of a request, and sets the others aside: for `on_error`, NDJSON and inlets.
//!
//! A topic rejects an append as a whole, and names invalid records. So a request that needs only one append tries that
//! first. Any other is checked before its first step. A validator stops at a record on which it fails, so the check
//! goes through the records in parts, until each one is judged.
//!
//! Dead letters come first: if they fail, a retry stores no valid record twice. Not here: the idempotency keys of the
//! steps, and the contents of the letters ([`StorePlanner`]).

use std::collections::{BTreeMap, VecDeque};
use std::mem::take;
use std::ops::Range;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use levada_access::QuotaExceeded;
use levada_engine_errors::{ProduceError, RecordFault, StoreError};
use levada_extension::ModuleCallError;
use levada_model::dead_letter::RefusedRecord;
use levada_model::{ModuleRef, Operation, Principal, Record, Resource, Timestamp, TopicName};
use levada_schema_registry::Encoding;
use levada_threads::boxed;
use tokio::time::sleep;

use crate::engine::Engine;
use crate::write::dead_letters::DeadLetterError;
use crate::write::produce::{Accepted, Idempotence, Placed, ProduceRecord, ProduceRequest};

/// The limit on records that are checked together. After a record on which a validator fails, the others are checked
/// again.
const CHECKED_RECORDS_MAX: usize = 1_024;

/// Decides the steps that store a request.
pub trait StorePlanner: Sync {
    /// The steps for the records that are not stored yet, and for the `invalid` ones. Those in `earlier` were set aside
    /// by an earlier plan. A plan is dropped if further records prove invalid. The same records must give the same
    /// keys, so that a retry stores each step once.
    fn plan<'a>(
        &'a self,
        pending: &'a [PendingRecord],
        invalid: &'a [InvalidRecord],
        earlier: &'a [InvalidRecord],
    ) -> BoxFuture<'a, StorePlan>;
}

/// The steps that store a request.
#[derive(Default)]
pub struct StorePlan {
    pub letters: Vec<RefusedRecord>,
    /// How a retry of the letters is recognized.
    pub letters_once: Idempotence,
    /// The appends, as ranges of the pending records. Those of one stage share their syncs. A stage begins when the one
    /// before is stored.
    pub stages: Vec<Vec<(Range<usize>, Idempotence)>>,
}

/// A record that is neither stored nor known to be invalid.
pub struct PendingRecord {
    /// The record's index among all records of the request, including the unreadable ones.
    pub position: usize,
    pub sent: ProduceRecord,
    /// The record's index among the readable records.
    index: usize,
}

/// A record that is set aside.
pub struct InvalidRecord {
    /// The record's index in the request, as in [`PendingRecord::position`].
    pub position: usize,
    /// The record, with its bytes as they were sent.
    pub record: Record,
    /// The timestamp that the client sent.
    pub timestamp: Option<Timestamp>,
    pub cause: InvalidCause,
}

/// Why a record is set aside.
#[derive(Clone)]
pub enum InvalidCause {
    /// The caller could not read it, for this reason.
    Unreadable(String),
    /// The record breaks a rule of the topic.
    Fault(RecordFault),
    /// The topic's validator fails on it.
    Validator(ModuleRef, ModuleCallError),
}

/// A record that has reached its partition.
pub struct AppendedRecord {
    /// The record's index in the request, as in [`PendingRecord::position`].
    pub position: usize,
    /// Where the record is stored, or why its partition has failed.
    pub result: Result<Placed, Arc<StoreError>>,
    /// Whether all records of its append were stored before.
    pub duplicate: bool,
}

/// What has happened to the records of a request. A record in neither list is not stored.
#[derive(Default)]
pub struct ValidProduced {
    /// The stored records, in the order of their appends.
    pub appended: Vec<AppendedRecord>,
    /// The invalid records, sorted by position. Their dead letters are stored.
    pub invalid: Vec<InvalidRecord>,
    /// Why the work has ended early, unless an appended record has failed.
    pub error: Option<ValidRecordsError>,
}

/// An error that is not about one record.
#[derive(Debug, thiserror::Error)]
pub enum ValidRecordsError {
    /// The topic accepts no records now.
    #[error(transparent)]
    Produce(#[from] ProduceError),
    /// The topic of the dead letters accepts none now.
    #[error(transparent)]
    Letters(#[from] DeadLetterError),
    /// A partition has not stored its dead letters.
    #[error(transparent)]
    LettersAppend(Arc<StoreError>),
}

impl Engine {
    /// Stores those records of a request that the topic accepts. `unreadable` are its other records, by position. It
    /// waits if the modules of the topic use up the quota of `who`.
    #[boxed]
    pub async fn produce_valid(
        &self,
        who: &Principal,
        topic: &TopicName,
        mut request: ProduceRequest,
        unreadable: Vec<InvalidRecord>,
        planner: &dyn StorePlanner,
    ) -> ValidProduced {
        let positions =
            (0..).filter(|position| unreadable.binary_search_by_key(position, |record| record.position).is_err());
        let records = take(&mut request.records).into_iter().zip(positions).enumerate();
        let pending = records.map(|(index, (sent, position))| PendingRecord { position, sent, index }).collect();
        let mut run = StoreRun {
            engine: self,
            who,
            topic,
            request: ProduceRequest { checks_repeats: true, ..request },
            pending,
            invalid: unreadable,
            produced: ValidProduced::default(),
        };
        let error = run.store(planner).await.err();
        run.produced.invalid.sort_by_key(|record| record.position);
        ValidProduced { error, ..run.produced }
    }
}

/// A request while it is stored.
struct StoreRun<'a> {
    engine: &'a Engine,
    who: &'a Principal,
    topic: &'a TopicName,
    /// The request, without its records.
    request: ProduceRequest,
    pending: Vec<PendingRecord>,
    /// The invalid records whose dead letters are not stored yet.
    invalid: Vec<InvalidRecord>,
    produced: ValidProduced,
}

/// The causes of invalid records, by their index in a list.
type Causes = BTreeMap<usize, InvalidCause>;

impl StoreRun<'_> {
    /// Each round stores all pending records, or finds an invalid one. An append can find one also after the check,
    /// such as after a change of the validator.
    async fn store(&mut self, planner: &dyn StorePlanner) -> Result<(), ValidRecordsError> {
        loop {
            let mut plan = planner.plan(&self.pending, &self.invalid, &self.produced.invalid).await;
            let has_steps = !plan.letters.is_empty() || plan.stages.iter().flatten().count() > 1;
            if has_steps || self.invalid.iter().any(|record| matches!(record.cause, InvalidCause::Validator(..))) {
                let known = self.invalid.len();
                self.check_pending().await?;
                if self.invalid.len() > known {
                    plan = planner.plan(&self.pending, &self.invalid, &self.produced.invalid).await;
                }
            }
            self.store_letters(&plan.letters, plan.letters_once).await?;
            self.produced.invalid.append(&mut self.invalid);
            let causes = self.append_stages(plan.stages).await?;
            if causes.is_empty() {
                return Ok(());
            }
            let pending = take(&mut self.pending);
            self.pending = self.set_aside(pending, causes);
            let mut appended: Vec<usize> = self.produced.appended.iter().map(|record| record.position).collect();
            appended.sort_unstable();
            self.pending.retain(|record| appended.binary_search(&record.position).is_err());
        }
    }

    /// Sets aside all pending records that the topic would reject.
    async fn check_pending(&mut self) -> Result<(), ProduceError> {
        let mut unchecked = VecDeque::from(take(&mut self.pending));
        let mut size = CHECKED_RECORDS_MAX;
        while !unchecked.is_empty() {
            let count = size.min(unchecked.len());
            let mut request = self.request_of(unchecked.range(..count), self.request.once.clone());
            let who = self.engine.apply_ticket(self.who, self.topic, &mut request)?;
            self.engine.authorize(who, Operation::Write, Resource::Topic(self.topic))?;
            match self.engine.parts.writer.rehearse(who, self.topic, request).await {
                Ok(()) => {
                    self.pending.extend(unchecked.drain(..count));
                    size = CHECKED_RECORDS_MAX.min(2 * size);
                }
                Err(ProduceError::Quota(exceeded)) => pause(&exceeded).await,
                Err(error) => {
                    let causes = causes_of(error, 0)?;
                    let others = self.set_aside(unchecked.drain(..count).collect(), causes);
                    others.into_iter().rev().for_each(|record| unchecked.push_front(record));
                    size = size.div_ceil(2);
                }
            }
        }
        self.invalid.sort_by_key(|record| record.position);
        Ok(())
    }

    /// Returns the other records.
    fn set_aside(&mut self, records: Vec<PendingRecord>, mut causes: Causes) -> Vec<PendingRecord> {
        let mut others = Vec::with_capacity(records.len());
        for (index, pending) in records.into_iter().enumerate() {
            match causes.remove(&index) {
                Some(cause) => {
                    let ProduceRecord { record, timestamp, .. } = pending.sent;
                    self.invalid.push(InvalidRecord { position: pending.position, record, timestamp, cause });
                }
                None => others.push(pending),
            }
        }
        others
    }

    async fn store_letters(&self, letters: &[RefusedRecord], once: Idempotence) -> Result<(), ValidRecordsError> {
        if letters.is_empty() {
            return Ok(());
        }
        let produced = loop {
            match self.engine.produce_dead_letters(self.who, self.topic, letters.to_vec(), once.clone()).await {
                // The check of the records may have used up the time of the modules.
                Err(DeadLetterError::Produce(ProduceError::Quota(exceeded))) => pause(&exceeded).await,
                result => break result?,
            }
        };
        let error = produced.records.into_iter().find_map(Result::err);
        error.map_or(Ok(()), |error| Err(ValidRecordsError::LettersAppend(error)))
    }

    /// Ends after a stage in which a partition fails, or at an append with invalid records, whose causes it returns.
    async fn append_stages(&mut self, stages: Vec<Vec<(Range<usize>, Idempotence)>>) -> Result<Causes, ProduceError> {
        for stage in stages {
            let mut begun = Vec::with_capacity(stage.len());
            let mut rejection = None;
            for (range, once) in stage {
                match self.begin(range.clone(), once).await {
                    Ok(accepted) => begun.push((range, accepted)),
                    Err(error) => {
                        rejection = Some(causes_of(error, range.start));
                        break;
                    }
                }
            }
            let mut has_failed = false;
            for (range, accepted) in begun {
                let produced = accepted.produced().await;
                let duplicate = produced.duplicate;
                for (pending, result) in self.pending[range].iter().zip(produced.records) {
                    has_failed |= result.is_err();
                    self.produced.appended.push(AppendedRecord { position: pending.position, result, duplicate });
                }
            }
            if has_failed {
                break;
            }
            if let Some(causes) = rejection {
                return causes;
            }
        }
        Ok(Causes::new())
    }

    async fn begin(&self, range: Range<usize>, once: Idempotence) -> Result<Accepted, ProduceError> {
        loop {
            let request = self.request_of(self.pending[range.clone()].iter(), once.clone());
            match self.engine.begin_produce(self.who, self.topic, request).await {
                Err(ProduceError::Quota(exceeded)) => pause(&exceeded).await,
                begun => return begun,
            }
        }
    }

    /// The request with only these records.
    fn request_of<'r>(
        &self,
        records: impl Iterator<Item = &'r PendingRecord> + Clone,
        once: Idempotence,
    ) -> ProduceRequest {
        let encoding = self.request.encoding.as_deref().and_then(|whole| {
            let numbered = records.clone().enumerate();
            let own = numbered.filter_map(|(index, record)| Some((index, whole.records.get(&record.index)?.clone())));
            let origins = whole.origins.clone();
            Encoding { all: whole.all.clone(), records: own.collect(), input: whole.input, origins }.shared()
        });
        let records = records.map(|record| record.sent.clone()).collect();
        ProduceRequest { records, encoding, once, ..self.request }
    }
}

/// The invalid records that an error names, in a request that begins at the index `first`. It returns any other error.
fn causes_of(error: ProduceError, first: usize) -> Result<Causes, ProduceError> {
    match error {
        // Of the faults of a key and a value, the first one stays.
        ProduceError::Records(faults) => {
            let faults = faults.into_iter().rev();
            Ok(faults.map(|(index, fault)| (first + index, InvalidCause::Fault(fault))).collect())
        }
        // The validator has not judged the record.
        error @ ProduceError::Validator {
            fault: ModuleCallError::Busy(_) | ModuleCallError::Off | ModuleCallError::NotLoaded { .. },
            ..
        } => Err(error),
        ProduceError::Validator { module, record: Some(index), fault } => {
            Ok(Causes::from([(first + index, InvalidCause::Validator(module, fault))]))
        }
        error => Err(error),
    }
}

/// The next try also sees a shutdown and the end of the login.
#[expect(clippy::disallowed_methods, reason = "a balance grows with the time, without a notification")]
async fn pause(exceeded: &QuotaExceeded) {
    sleep(exceeded.pause()).await;
}
