//! The look-up of one key in a topic. Not here: how the key is found (`key_index`).

use std::sync::Arc;
use std::time::Duration;

use levada_engine::{FetchError, FetchRequest, Fetched, Isolation, ReadForm, StartPosition, Topic};
use levada_model::limits::READ_BYTES_FREE;
use levada_model::{Offset, Principal, RecordPart, Warning, json};
use levada_processors::is_table_topic;
use levada_threads::{boxed, run_schema_work};

use crate::error::{QueryCause, QueryError};
use crate::key_index::{Cut, FoundLocations, IndexForm, KeyForm, KeyLocation, WantedRows, hidden_value_warning};
use crate::mirrors::{only_partition, until_stable};
use crate::service::QueryService;

/// The result of a look-up.
#[derive(Debug)]
pub struct LookedUp {
    /// The last committed record of the key, as a read of one record; none if the key is missing or deleted.
    pub record: Option<Fetched>,
    /// Warnings about the key, its table's retention and its mirror, but not about what processors have left out.
    pub warnings: Vec<Warning>,
}

impl QueryService {
    /// Gives a mirror's task the offsets of the last committed rows of some keys in one of its tables, which ends at
    /// `end` by the last commit. It checks no permission, and waits for the build of the key index.
    ///
    /// # Errors
    /// See [`QueryCause`].
    #[boxed]
    pub async fn stored_offsets(
        &self,
        who: &Principal,
        topic: &Arc<Topic>,
        end: Offset,
        keys: &[Vec<u8>],
    ) -> Result<Vec<Offset>, QueryError> {
        let partition = only_partition(topic).map_err(QueryCause::from)?;
        if partition.last_stable_offset() < end {
            until_stable(topic, end).await?;
        }
        // With a cut, the index does not ask the partition's leader for its end.
        let cut = Cut { end, epoch: partition.leader_epoch() };
        let keys: Vec<_> = keys.iter().map(|key| self.indexes.hasher.hash(key)).collect();
        let form = IndexForm::of_keys(KeyForm::default());
        let found = self.indexes.find_at(who, topic, &form, WantedRows::Keys(&keys), Some(cut)).await?;
        Ok(found.locations.rows.iter().map(|location| location.offset).collect())
    }
}

/// A key with a schema may be given as its text, or as its stored bytes.
pub(crate) async fn look_up(
    service: &QueryService,
    who: &Principal,
    topic: &Arc<Topic>,
    key: &[u8],
) -> Result<LookedUp, QueryCause> {
    let form = KeyForm::decoded(&service.engine, topic);
    let mut own = form.clone();
    let given = key.to_vec();
    let key = run_schema_work(who, key.len(), move || own.key(&given, None).into_owned()).await;
    let mut compact = Vec::new();
    if let Some(record) = json::check(&key).ok().filter(|json| form.decodes() && json.starts_with(['{', '['])) {
        json::write_compact(record, &mut compact);
    }
    let has_space = !compact.is_empty() && compact != key;
    let mut found = find(service, who, topic, &form, key).await?;
    if found.record.is_none() && has_space {
        found = find(service, who, topic, &form, compact).await?;
    }
    // A look-up also finds the last event of a key in a stream, whose older events are no fault.
    if !found.warnings.is_empty() && !is_table_topic(&service.engine.image(), topic.name()) {
        found.warnings.clear();
    }
    Ok(found)
}

async fn find(
    service: &QueryService,
    who: &Principal,
    topic: &Arc<Topic>,
    form: &KeyForm,
    key: Vec<u8>,
) -> Result<LookedUp, QueryCause> {
    let keys = [service.indexes.hasher.hash(&key)];
    let mut removed = None;
    loop {
        let FoundLocations { mut rows, hidden } = service.indexes.find_keys(who, topic, form, &keys).await?.locations;
        let warnings = hidden
            .iter()
            .take(1)
            .map(|location| hidden_value_warning(&service.engine.image(), who, topic.name(), *location))
            .collect();
        // If the index names a removed record again, the key has no later one.
        let Some(location) = rows.pop().filter(|location| Some(*location) != removed) else {
            return Ok(LookedUp { record: None, warnings });
        };
        if let Some(fetched) = read(service, who, topic, location, form.clone(), key.clone()).await? {
            return Ok(LookedUp { record: Some(fetched), warnings });
        }
        removed = Some(location);
    }
}

/// Reads a record, or returns `None` if compaction or retention has removed it since it was indexed.
async fn read(
    service: &QueryService,
    who: &Principal,
    topic: &Topic,
    location: KeyLocation,
    mut form: KeyForm,
    key: Vec<u8>,
) -> Result<Option<Fetched>, FetchError> {
    let request = FetchRequest {
        from: StartPosition::Offset(location.offset),
        max_records: 1,
        max_bytes: READ_BYTES_FREE,
        wait: Duration::ZERO,
        isolation: Isolation::ReadCommitted,
        filter: None,
        form: ReadForm::Records,
    };
    let fetched = match service.engine.fetch_from(topic, location.partition, request).await {
        Err(FetchError::BelowStart { .. } | FetchError::NoPartition { .. }) => return Ok(None),
        fetched => fetched?,
    };
    let read = fetched.clone();
    let is_found = move || match read.records().next() {
        Some(Ok(first)) => {
            let header = first.record.frame_header(RecordPart::Key);
            first.offset == location.offset && first.record.key.as_ref().is_some_and(|its| form.key(its, header) == key)
        }
        // The caller reports the damage, as for any read of this offset.
        Some(Err(_)) => true,
        None => false,
    };
    Ok(run_schema_work(who, fetched.unpacking_bytes(), is_found).await.then_some(fetched))
}
