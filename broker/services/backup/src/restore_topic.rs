//! Restores one topic of a backup into the running cluster.
//!
//! The new topic has a new id and its own copy of the records, so nothing that happens to the original or to the backup
//! reaches it. One command creates the topic when the copy is complete. Not here: the restore of a whole cluster
//! (`restore`).

mod copy;
mod error;
mod mismatches;
mod report;
mod source;

use std::collections::BTreeSet;
use std::time::Duration;

use levada_api::RestoredTopic;
use levada_engine::{EngineHandle, RestoredLogs, TopicError};
use levada_metadata::{Command, Image, ObjectKind, RestoredTopicSpec, StoreChange, TopicImage};
use levada_model::{CollectTree, Denied, Operation, Principal, Resource, TopicId, TopicName};
use levada_object_store::Store;
use levada_threads::{boxed, random_id};
use tokio::time::timeout;

use self::copy::TopicCopy;
pub use self::error::RestoreTopicError;
pub use self::report::KEEP_EXPIRED_ADVICE;
use self::source::Source;
use crate::backup::store_of;
use crate::check::{Check, Depth};
use crate::error::BackupError;
use crate::owner::{check_floors, check_owner};
use crate::service::BackupService;

/// How long a restore waits until the other replicas have copied a compacted topic.
const REPLICAS_WAIT: Duration = Duration::from_mins(1);

/// Which topic to restore, and how.
#[derive(Clone, Debug)]
pub struct RestoreTopic {
    /// The topic's name in the backup.
    pub source: TopicName,
    /// The name of the new topic.
    pub name: TopicName,
    /// The id or the number of a backup. None: the newest backup with records of the topic.
    pub backup: Option<String>,
    /// Whether missing or damaged objects become gaps.
    pub skips_damaged: bool,
    /// Whether the new topic gets no `retention.ms`.
    pub keeps_expired: bool,
}

/// A topic whose records are copied, and that does not exist yet.
struct Prepared {
    spec: RestoredTopicSpec,
    logs: Option<RestoredLogs>,
    report: RestoredTopic,
}

impl BackupService {
    /// Creates a topic with the settings and records that a backup has of one. A node restores one topic at a time. The
    /// copy ends if the caller stops waiting, or loses a permission.
    ///
    /// # Errors
    /// See [`RestoreTopicError`]. No topic was created, unless the error says that an effect is possible.
    #[boxed]
    pub async fn restore_topic(
        &self,
        who: &Principal,
        request: RestoreTopic,
    ) -> Result<RestoredTopic, RestoreTopicError> {
        let engine = &self.engine;
        let check = &|| check_access(&self.engine, who, &request);
        check().map_err(|denied| BackupError::Denied(engine.access().reject(denied)))?;
        let preparing = async { (self.restoring.lock().await, prepare(engine, who, &request).await) };
        let (guard, prepared) = tokio::select! {
            biased;
            prepared = preparing => prepared,
            denied = engine.access().until_denied(who, check) => return Err(BackupError::Denied(denied).into()),
        };
        let Prepared { spec, logs, mut report } = prepared?;
        let id = spec.id;
        let has_logs = logs.is_some();
        let unfit = spec.mismatches.clone();
        engine.add_restored_topic(who, spec, logs).await?;
        drop(guard);
        report.warnings.extend(mismatches::warnings(&engine.image(), &unfit));
        tracing::info!(topic = %report.topic, source = %report.source, backup = %report.backup, "a topic was restored");
        if has_logs && timeout(REPLICAS_WAIT, engine.wait_for_image(|image| is_replicated(image, id))).await.is_err() {
            let node = engine.node();
            report.warnings.push(format!("the topic accepts writes when its replicas have copied it from node {node}"));
        }
        Ok(report)
    }
}

fn check_access(engine: &EngineHandle, who: &Principal, request: &RestoreTopic) -> Result<(), Denied> {
    engine.check_access(who, Operation::Alter, Resource::Cluster)?;
    engine.check_access(who, Operation::Read, Resource::Topic(&request.source))?;
    engine.check_access(who, Operation::Create, Resource::Topic(&request.name))
}

#[boxed]
async fn prepare(
    engine: &EngineHandle,
    who: &Principal,
    request: &RestoreTopic,
) -> Result<Prepared, RestoreTopicError> {
    let store = check_request(engine, request).await?;
    let ownership = check_owner(engine, &store).await?;
    let source = Source::find(&store, &ownership, request).await?;
    let id = TopicId(random_id());
    let backup = source.backup.id;
    let mut topic = TopicImage { id, ..TopicImage::clone(&source.topic) };
    if request.keeps_expired {
        topic.config.insert("retention.ms".to_owned(), (-1).into());
    }
    let warnings = engine.fit_restored_settings(who, &mut topic.config).await?;
    engine.check_restored_size(&request.name, source.local_bytes())?;
    if !request.skips_damaged {
        check_objects(&store, &source).await?;
    }

    let reserve = Command::ChangeStore(StoreChange::ReserveTopic { store: store.id(), topic: id });
    engine.propose(&Principal::broker(), reserve).await.map_err(BackupError::from)?;
    let logs = topic.is_compacted().then(|| engine.begin_restored_logs(topic.clone()));
    let copy = TopicCopy::new(&store, &source, id, logs.as_ref(), request.skips_damaged, engine.latest_time());
    let copied = copy.all_partitions().await;
    // Objects that a sweep has deleted meanwhile are no damage, and must not become gaps.
    let has_met_damage = match &copied {
        Ok(partitions) => partitions.iter().any(|partition| !partition.lost.is_empty()),
        Err(error) => matches!(error, RestoreTopicError::Incomplete { .. }),
    };
    if has_met_damage && check_floors(&check_owner(engine, &store).await?.objects, backup).is_err() {
        return Err(RestoreTopicError::Expired(backup));
    }
    let copied = copied?;
    // A PUT also succeeds in a directory that is no longer mounted.
    store.check().await?;

    let report = report::describe(engine, request, &source, &topic, &copied, warnings);
    let mismatches =
        mismatches::find(engine, request, &source, copied.iter().any(|partition| !partition.lost.is_empty())).await;
    let spec = RestoredTopicSpec {
        name: request.name.clone(),
        id,
        source: request.source.clone(),
        backup,
        config: topic.config,
        follows_confluent: topic.follows_confluent,
        partitions: copied.into_iter().map(|partition| partition.row).collect(),
        holder: None,
        mismatches,
    };
    Ok(Prepared { spec, logs, report })
}

/// Checks all that needs no call of the store, and returns the store.
async fn check_request(engine: &EngineHandle, request: &RestoreTopic) -> Result<Store, RestoreTopicError> {
    if request.source.is_internal() {
        return Err(RestoreTopicError::Internal(request.source.clone()));
    }
    if request.name.is_internal() {
        return Err(TopicError::Reserved(request.name.clone()).into());
    }
    engine.catch_up().await.map_err(BackupError::from)?;
    let image = engine.image();
    let store = store_of(engine, &image).ok_or(BackupError::Unused)?;
    if image.topics.contains_key(&request.name) {
        return Err(RestoreTopicError::NameTaken(request.name.clone()));
    }
    Ok(store)
}

/// Names all missing objects before the copy begins. Only the copy finds changed bytes.
async fn check_objects(store: &Store, source: &Source) -> Result<(), RestoreTopicError> {
    let suspects = BTreeSet::new();
    let only: BTreeSet<_> = [source.topic.id].into_iter().collect_tree();
    let check = Check::new(store, Depth::Sizes, &suspects);
    let found = check.topics(&[&source.backup.image], Some(&only), &|_, _| ()).await?.bad_objects();
    let bad: Vec<_> = found.iter().filter(|bad| bad.kind != ObjectKind::Table).map(ToString::to_string).collect();
    if bad.is_empty() { Ok(()) } else { Err(RestoreTopicError::Incomplete { backup: source.backup.id, bad }) }
}

/// Whether each partition has enough in-sync replicas for writes, or the topic is deleted again.
fn is_replicated(image: &Image, id: TopicId) -> bool {
    let Some((_, topic)) = image.topics.by_id(id) else { return true };
    topic.rows().all(|(_, row)| row.isr.len() >= row.minimum(topic.rules()))
}
