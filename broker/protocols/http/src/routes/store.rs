//! The object store: its state, its check, its backups and its owner. Not here: the restore of a whole cluster, which
//! runs without a broker.

use std::time::Duration;

use http::StatusCode;
use levada_api::{
    Backup, BackupList, BadObject, BehindPartition, ErrorCode, ObjectKind, Problem, RestoreTopic, RestoredTopic, Store,
    StoreCheck, StoreTotals, StoredBackup,
};
use levada_backup::{BackupSummary, StoreDescription, VerifyOptions};
use levada_engine::Engine;
use levada_model::limits::LIST_LIMIT_MAX;
use levada_model::{Principal, TableConfig, TierConfig};

use crate::backend::Backend;
use crate::openapi::{ApiRouter, operation};
use crate::problems::topic_at;
use crate::request::{AcceptsJson, JsonBody, NoParams, Params};
use crate::response::{Json, ProblemResponse};
use crate::state::BackendCall;

/// The routes of this file.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default()
        .route(operation!(describe))
        .route(operation!(verify))
        .route(operation!(back_up))
        .route(operation!(list_backups))
        .route(operation!(restore_topic))
        .route(operation!(take_over))
        .route(operation!(forget))
        .require_json()
}

/// Describe the object storage that holds tiered storage and backups
///
/// The request succeeds even if object storage does not respond. The fields `state` and `error` then report the
/// failure.
#[utoipa::path(get, path = "/v1/store", operation_id = "describe_store", tag = "Object store",
    responses((status = 200, description = "The state of the object storage", body = Store)))]
async fn describe(
    BackendCall(Backend { engine, backup_service, .. }, who): BackendCall,
    _: NoParams,
) -> Result<Json<Store>, ProblemResponse> {
    Ok(described(&engine, backup_service.describe_store(&who).await?).await)
}

/// Verify object storage (tiered storage and backups), and optionally repair it
///
/// Compares the stored objects with the manifests of the cluster and of its newest backup. Missing or damaged objects
/// do not make the request fail: they are listed in `bad_objects`. With `read`, the request returns only after the node
/// has downloaded every object.
#[utoipa::path(post, path = "/v1/store/verify", operation_id = "check_store", tag = "Object store",
    params(
        ("read" = Option<bool>, Query, description = "Verify the contents of the objects, not only their names and sizes"),
        ("repair" = Option<bool>, Query, description = "Upload bad objects again from the disks of any node, and then make a backup"),
    ),
    responses(
        (status = 200, description = "The result of the check", body = StoreCheck),
        (status = 409, description = "`store-unused`, `store-taken-over`, `store-conflict`"),
        (status = 503, description = "`store-unavailable`, `store-change-failed`, `no-quorum` or a similar code"),
    ))]
async fn verify(
    BackendCall(Backend { backup_service, .. }, who): BackendCall,
    mut params: Params,
) -> Result<Json<StoreCheck>, ProblemResponse> {
    let options = VerifyOptions { reads: params.flag("read")?, repairs: params.flag("repair")? };
    params.finish()?;
    let verified = backup_service.verify_store(&who, options).await?;
    let bad = verified.bad.into_iter().map(|(bad, repair_error)| BadObject { repair_error, ..bad_object(bad) });
    Ok(Json(StoreCheck {
        objects: verified.objects,
        bytes: verified.bytes,
        bad_objects: bad.collect(),
        repaired: verified.repaired.into_iter().map(bad_object).collect(),
    }))
}

/// Create a backup in object storage
///
/// A backup contains the metadata, the offsets of consumer groups, the state of processors, and all records that were
/// committed before its `time` in topics with tiered storage. The response lists any exceptions in `behind` and
/// `behind_processors`. A backup contains no tokens or secret keys. `levada store restore` builds a cluster from a
/// backup.
#[utoipa::path(post, path = "/v1/store/backups", operation_id = "create_backup", tag = "Object store",
    params(("wait_ms" = Option<u64>, Query, description = "How long to wait for uploads; default 30000, maximum 600000")),
    responses(
        (status = 201, description = "The backup is in object storage", body = Backup),
        (status = 409, description = "`store-unused`, `store-taken-over`, `store-conflict`"),
        (status = 503, description = "`store-unavailable`, `store-change-failed`, `no-quorum` or a similar code"),
    ))]
async fn back_up(
    BackendCall(Backend { backup_service, .. }, who): BackendCall,
    mut params: Params,
) -> Result<(StatusCode, Json<Backup>), ProblemResponse> {
    let wait = params.integer("wait_ms")?.map(Duration::from_millis);
    params.finish()?;
    let made = backup_service.back_up(&who, wait).await?;
    let behind =
        made.behind.iter().map(|(topic, index)| BehindPartition { topic: topic.to_string(), partition: index.0 });
    let bad_objects = made.bad.into_iter().map(bad_object).collect();
    let behind_processors = made.behind_processors.into_iter().map(String::from).collect();
    let backup =
        Backup { id: made.id.to_string(), time: made.time.0, behind: behind.collect(), behind_processors, bad_objects };
    Ok((StatusCode::CREATED, Json(backup)))
}

/// List backups, newest first
#[utoipa::path(get, path = "/v1/store/backups", operation_id = "list_backups", tag = "Object store",
    responses(
        (status = 200, description = "The backups in object storage", body = BackupList),
        (status = 503, description = "`store-unavailable` or a similar code"),
    ))]
async fn list_backups(
    BackendCall(Backend { backup_service, .. }, who): BackendCall,
    _: NoParams,
) -> Result<Json<BackupList>, ProblemResponse> {
    Ok(Json(BackupList { backups: backup_service.list_backups(&who).await?.iter().map(stored_backup).collect() }))
}

/// Restore one topic from a backup
///
/// Creates a topic with the settings of the backed-up topic and its own copy of the records, with the same offsets and
/// timestamps. The request returns when the copy is complete. The topic does not exist until then, so you can safely
/// repeat an interrupted request.
#[utoipa::path(post, path = "/v1/store/restore-topic", operation_id = "restore_topic", tag = "Object store",
    request_body = RestoreTopic,
    responses(
        (status = 201, description = "The topic is created", body = RestoredTopic),
        (status = 404, description = "`backup-not-found`: the backup does not exist, or does not have the topic"),
        (status = 409, description = "`topic-exists`, `store-unused`, `store-required`, `store-taken-over`; \
            `store-conflict`: the topic did not use tiered storage, or the backup has expired in the meantime"),
        (status = 422, description = "`invalid-field`, `reserved-topic-name`"),
        (status = 503, description = "`store-unavailable`, `store-damaged`, `disk-low`, `no-quorum` or a similar code"),
    ))]
async fn restore_topic(
    BackendCall(Backend { backup_service, .. }, who): BackendCall,
    _: NoParams,
    JsonBody(body): JsonBody<RestoreTopic>,
) -> Result<(StatusCode, Json<RestoredTopic>), ProblemResponse> {
    let request = levada_backup::RestoreTopic {
        source: topic_at(&body.topic, "/topic")?,
        name: topic_at(body.new_name.as_ref().unwrap_or(&body.topic), "/new_name")?,
        backup: body.backup,
        skips_damaged: body.skip_damaged,
        keeps_expired: body.keep_expired,
    };
    Ok((StatusCode::CREATED, Json(backup_service.restore_topic(&who, request).await?)))
}

/// Take back ownership of object storage
///
/// A cluster that is restored from a backup, or started from a copied data directory, takes over the object storage
/// from the original cluster. This request makes this cluster the owner again, and the other cluster stops its uploads
/// instead.
#[utoipa::path(post, path = "/v1/store/take-over", operation_id = "take_over_store", tag = "Object store",
    responses(
        (status = 200, description = "The state of the object storage, which this cluster owns", body = Store),
        (status = 409, description = "`store-unused`; `store-conflict`: the other cluster has deleted objects that this one needs"),
        (status = 503, description = "`store-unavailable`, `store-change-failed`, `no-quorum` or a similar code"),
    ))]
async fn take_over(
    BackendCall(Backend { engine, backup_service, .. }, who): BackendCall,
    _: NoParams,
) -> Result<Json<Store>, ProblemResponse> {
    Ok(described(&engine, backup_service.take_over(&who).await?).await)
}

/// Abandon lost object storage
///
/// The cluster continues with a new, empty folder at the same URL. It loses the records that exist only in tiered
/// storage, all backups, and the rows of all Iceberg tables. No objects are deleted.
#[utoipa::path(delete, path = "/v1/store", operation_id = "forget_store", tag = "Object store",
    params(("accept_loss" = bool, Query, description = "Must be `true`, to confirm the loss of data")),
    responses(
        (status = 200, description = "The state of the new, empty object storage", body = Store),
        (status = 409, description = "`store-unused`, `store-conflict`"),
        (status = 503, description = "`store-unavailable`, `store-change-failed`, `no-quorum` or a similar code"),
    ))]
async fn forget(
    BackendCall(Backend { engine, backup_service, .. }, who): BackendCall,
    _: AcceptsJson,
    mut params: Params,
) -> Result<Json<Store>, ProblemResponse> {
    let accept_loss = params.flag("accept_loss")?;
    params.finish()?;
    if !accept_loss {
        let detail =
            "this loses all backups and the records that exist only in object storage; confirm with accept_loss=true";
        return Err(Problem::new(ErrorCode::InvalidParameter, detail).into());
    }
    Ok(described(&engine, backup_service.forget_store(&who).await?).await)
}

async fn described(engine: &Engine, store: StoreDescription) -> Json<Store> {
    Json(Store {
        url: store.url,
        id: store.id.map(|id| id.to_string()),
        state: store.state,
        error: store.error,
        last_backup: store.last_backup.as_ref().map(stored_backup),
        bad_objects: store.health.bad.into_iter().map(bad_object).collect(),
        failed_uploads: store.failed_uploads,
        checked_at: store.health.last_check.map(|check| check.time.0),
        swept_at: store.health.swept_at.map(|time| time.0),
        sweep_error: store.health.sweep_error,
        topics_without_tier: store.topics_without_tier.iter().map(ToString::to_string).collect(),
        totals: totals(engine).await,
    })
}

/// The sums of all topics of users, also of those that the caller may not describe.
async fn totals(engine: &Engine) -> StoreTotals {
    let mut totals = StoreTotals::default();
    let mut after = None;
    loop {
        let page = engine.inspect_topics(&Principal::broker(), after.as_ref(), LIST_LIMIT_MAX).await;
        for topic in page.topics.iter().filter(|topic| !topic.internal) {
            totals.tiered_topics += u64::from(TierConfig::is_on(&topic.config));
            totals.tables += u64::from(TableConfig::is_on(&topic.config));
            for partition in &topic.partitions {
                totals.local_bytes += partition.size_bytes;
                if let Some(tier) = &partition.tier {
                    totals.store_bytes += tier.bytes;
                    totals.pending_bytes += tier.pending_bytes;
                }
            }
        }
        after = page.next_after;
        if after.is_none() {
            return totals;
        }
    }
}

fn stored_backup(backup: &BackupSummary) -> StoredBackup {
    StoredBackup { id: backup.id.to_string(), time: backup.time.0, bytes: backup.size_bytes }
}

fn bad_object(bad: levada_backup::BadObject) -> BadObject {
    BadObject {
        path: bad.path,
        kind: match bad.kind {
            levada_backup::ObjectKind::Records => ObjectKind::Records,
            levada_backup::ObjectKind::Manifest => ObjectKind::Manifest,
            levada_backup::ObjectKind::Table => ObjectKind::Table,
            levada_backup::ObjectKind::Module => ObjectKind::Module,
            levada_backup::ObjectKind::Backup => ObjectKind::Backup,
        },
        topic: bad.topic.map(|topic| topic.to_string()),
        partition: bad.partition.map(|partition| partition.0),
        start_offset: bad.offsets.as_ref().map(|offsets| offsets.start.0),
        end_offset: bad.offsets.map(|offsets| offsets.end.0),
        cause: bad.cause,
        repair_error: None,
    }
}
