//! Backups, restores, sweeps, and which cluster owns a store.

mod calls;
mod damage;
mod inlets;
mod mirrors;
mod owners;
mod queues;
mod restores;
mod secrets;
mod seeds;
mod sweeps;
mod topics;

use std::ops::Range;
use std::time::Duration;

use levada_api::StoreState;
use levada_backup::{BackupError, BackupOptions, RestoreError, RestoreOptions, RestoreReport, restore};
use levada_engine::{Engine, OffsetCommit, StartPosition};
use levada_harness::{eventually, pass};
use levada_model::{BackupId, Offset, Principal};
use levada_object_store::{Call, Faults};
use serde_json::{Value, json};

use crate::support::*;

/// How long the tests of sweeps keep backups. The controller then sweeps every 10 s.
const KEEP: Duration = Duration::from_secs(40);

/// Nodes that start from now on sweep, and make backups only on request.
fn sweep_regularly() {
    set_backup_options(BackupOptions { backup_interval: NEVER, backup_keep: KEEP });
}

/// Waits until a sweep has ended whose base is the newest backup.
async fn pass_sweep() {
    pass(KEEP + KEEP / 4 + SECOND).await;
}

/// Stores each number as a record of partition 0.
async fn write(engine: &Engine, topic: &str, numbers: Range<u64>) {
    let records = numbers
        .map(|number| levada_engine::ProduceRecord { partition: Some(p(0)), ..record("k", &number.to_string()) });
    offsets(&produce(engine, topic, records.collect()).await);
}

/// Records whose values are their offsets.
fn numbered(offsets: Range<u64>) -> Vec<(u64, String)> {
    offsets.map(|offset| (offset, offset.to_string())).collect()
}

async fn commit(engine: &Engine, of: &str, topic: &str, offset: u64) {
    let commit = OffsetCommit { topic: name(topic), partition: p(0), offset: StartPosition::Offset(Offset(offset)) };
    engine.commit_group_offsets(&me(), &group(of), vec![commit], false).await.expect("it is committed");
}

async fn state(site: &Site) -> StoreState {
    site.node(1).backup_service.describe_store(&operator()).await.expect("a description").state
}

/// Checks a backup in a copy of the bucket, which has no faults.
async fn dry_run(site: &Site, backup: Option<BackupId>) -> Result<RestoreReport, RestoreError> {
    let store = site.bucket.copy().root();
    let backup = backup.map(String::from);
    restore(RestoreOptions { store, backup, dry_run: true, ..site.restore_options() }, &|_| ()).await
}

#[track_caller]
fn assert_fails<T>(result: Result<T, impl ToString>, text: &str) {
    let error = result.err().unwrap_or_else(|| panic!("it succeeded; expected: {text}")).to_string();
    assert!(error.contains(text), "{error}");
}
