//! The four steps before the records of a request are appended: encoding, repeats, placement and validation.
//!
//! Not here: their order, and when they are repeated (`RecordWriter::begin_in_steps`).

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_engine_errors::ProduceError;
use levada_model::{Compression, PartitionIndex, Principal, Timestamp};
use levada_threads::{CpuWork, run_for};
use levada_topic_catalog::{Topic, TopicState};

use super::append::{self, Accepted, Producer};
use super::checks::check_others;
use super::repeats::{SearchError, StoredParts};
use super::types::{Idempotence, ProduceRequest};
use super::{RecordWriter, modules, schemas, transaction};

/// An append counts as the work for so many more bytes. So thousands of small ones do not block a thread of the
/// runtime.
const PARTITION_WORK_BYTES: usize = 1 << 10;

/// One pass of a request through the steps, with one state of the topic and one time.
pub(super) struct Pass<'a> {
    writer: &'a RecordWriter,
    who: &'a Principal,
    topic: &'a Arc<Topic>,
    producer: Producer,
    state: Arc<TopicState>,
    now: Timestamp,
}

/// Why the topic takes no new records of a request. The refusal does not count for records that an earlier attempt has
/// stored.
pub(super) enum Refusal {
    /// Some records are not encoded.
    Encoding(ProduceError),
    /// The encoded request has failed a check.
    Check(ProduceError),
}

/// A request whose records have their partitions.
pub(super) struct Placement {
    pub(super) request: ProduceRequest,
    /// The partition of each record.
    partitions: Vec<PartitionIndex>,
    stored: StoredParts,
}

/// What follows a validation that has not failed the request.
pub(super) enum Next {
    Append,
    /// The placement is outdated.
    AnotherPass,
}

impl<'a> Pass<'a> {
    pub(super) fn new(writer: &'a RecordWriter, who: &'a Principal, topic: &'a Arc<Topic>, producer: Producer) -> Self {
        Self { writer, who, topic, producer, state: topic.state_full(), now: writer.context.directory.now() }
    }

    /// Whether the request is valid, and has no schema, no module, no keys to check and no earlier attempt. It then
    /// skips the steps, whose futures cost more than the append of a small record.
    pub(super) fn needs_only_partitions(&self, request: &ProduceRequest) -> bool {
        matches!(request.once, Idempotence::No)
            && !self.state.has_modules()
            && self.writer.table_keys_of(self.topic).is_none()
            && !schemas::is_encoded(&self.state.config, request)
            && self.writer.check(self.topic.name(), &self.state, request, self.now).is_ok()
    }

    /// The placement of such a request.
    pub(super) fn place_built_in(&self, request: ProduceRequest) -> Placement {
        let partitions = modules::complete_choices(self.topic, &self.state, &request, Vec::new());
        Placement { request, partitions, stored: StoredParts::default() }
    }

    /// Encodes the records, and checks the request.
    pub(super) async fn encode(&self, request: &mut ProduceRequest) -> Result<(), Refusal> {
        let name = self.topic.name();
        let encoded = schemas::encode(&self.writer.context, self.who, name, &self.state.config, request).await;
        encoded.map_err(Refusal::Encoding)?;
        self.writer.check(name, &self.state, request, self.now).map_err(Refusal::Check)
    }

    /// Whether the request names a partition that this pass does not know, and the topic has got more partitions since.
    pub(super) async fn has_more_partitions(&self, request: &ProduceRequest) -> Result<bool, ProduceError> {
        let Some(last) = request.records.iter().filter_map(|record| record.partition).max() else { return Ok(false) };
        self.writer.context.learn_partition(self.topic, last).await?;
        Ok(self.topic.state().active_count > self.state.active_count)
    }

    /// The parts of the request that earlier attempts have stored.
    pub(super) async fn find_repeats(
        &self,
        request: &ProduceRequest,
        refusal: Option<&Refusal>,
    ) -> Result<StoredParts, SearchError> {
        StoredParts::find(&self.state, request, self.producer, refusal.is_some()).await
    }

    /// Returns the request if the topic would accept it as a first attempt.
    pub(super) async fn check_as_new(
        &self,
        request: ProduceRequest,
        refusal: Option<Refusal>,
    ) -> Result<ProduceRequest, ProduceError> {
        let mut placement = self.place(request, StoredParts::default(), refusal).await?;
        self.check_new_records(&mut placement).await?;
        Ok(placement.request)
    }

    /// Chooses the partition of each record. A stored record keeps its partition. The refusal fails the request, unless
    /// it is only about stored records.
    pub(super) async fn place(
        &self,
        request: ProduceRequest,
        mut stored: StoredParts,
        refusal: Option<Refusal>,
    ) -> Result<Placement, ProduceError> {
        if stored.is_empty()
            && let Some(Refusal::Encoding(error) | Refusal::Check(error)) = refusal
        {
            return Err(error);
        }
        let state = &self.state;
        let request = stored.name_partitions(self.who, state, request).await;
        if stored.has_unknown_rest() {
            schemas::check_keys_stay(&state.config, &request).map_err(|error| stored.wrap_error(error))?;
        }
        let (request, mut partitions) =
            modules::place(&self.writer.context, self.who, self.topic, state, request, &stored, self.now).await?;
        stored.avoid_holders(&request.records, &mut partitions, state.active_count);
        if let Some(refusal) = refusal
            && !partitions.iter().all(|partition| stored.is_stored_in(*partition))
        {
            check_others(state, &request, &partitions, &stored, self.now)?;
            if let Refusal::Encoding(error) = refusal {
                return Err(stored.wrap_error(error));
            }
        }
        Ok(Placement { request, partitions, stored })
    }

    /// Checks the records that are not stored, and that the placement is still right.
    pub(super) async fn validate(&self, placement: &mut Placement) -> Result<Next, ProduceError> {
        let checked = self.check_new_records(placement).await;
        let Placement { request, stored, .. } = placement;
        if let Err(error) = checked {
            // The validator may have accepted an earlier attempt that is not committed yet.
            return match StoredParts::find(&self.state, request, self.producer, true).await {
                Ok(later) if stored.lacks_part_of(&later) => Ok(Next::AnotherPass),
                Err(SearchError::Cluster(error)) => Err(stored.wrap_error(error.into())),
                Ok(_) | Err(SearchError::KeyReused) => Err(stored.wrap_error(error)),
            };
        }
        // If the topic changed, another attempt with this key would look for this one in other partitions.
        let is_outdated = matches!(request.once, Idempotence::Key { .. })
            && self.state.image.version != self.topic.state().image.version;
        Ok(if is_outdated { Next::AnotherPass } else { Next::Append })
    }

    /// Adds the partitions to the request's transaction, and the records to the queues of the partitions.
    pub(super) async fn append(self, placement: Placement) -> Result<Accepted, ProduceError> {
        let Self { writer, who, topic, producer, state, now } = self;
        let Placement { request, partitions, stored } = placement;
        let mut transaction = None;
        if let Idempotence::Transaction { transaction: handle, .. } = request.once {
            let others: BTreeSet<_> =
                partitions.iter().copied().filter(|partition| !stored.is_stored_in(*partition)).collect();
            // If all records are stored, the transaction may have ended since.
            if !others.is_empty() {
                let added = Box::pin(transaction::add_partitions(&writer.transactions, topic, handle, others));
                transaction = Some(added.await?);
            }
        }
        let part_bytes = if request.encoding.is_some() { append::part_bytes(&request) } else { Vec::new() };
        let work = if state.config.compression == Compression::None { CpuWork::Check } else { CpuWork::Parse };
        let record_bytes: usize = request.records.iter().map(|record| record.record.size_bytes()).sum();
        let bytes = record_bytes + partitions.len().min(state.partitions.len()) * PARTITION_WORK_BYTES;
        let owner = who.clone();
        let mut appended = run_for(who, work, bytes, move || {
            append::append(owner, &state, request, &partitions, &stored, producer, now)
        })
        .await;
        appended.transaction = transaction;
        appended.part_bytes = part_bytes;
        Ok(Accepted::from(appended))
    }

    /// Checks the records that are not stored with the topic's validator, and their keys with its table.
    async fn check_new_records(&self, placement: &mut Placement) -> Result<(), ProduceError> {
        let Placement { request, partitions, stored } = placement;
        let Self { writer, who, topic, state, now, .. } = self;
        modules::validate(&writer.context, who, topic, state, request, (&*partitions, &*stored), *now).await?;
        writer.check_keys(who, topic, request, |index| !stored.is_stored_in(partitions[index])).await
    }
}
