//! When the controller checks the owner and the objects, makes backups and sweeps. All are safe on any node and at any
//! time, so nothing here needs a fence.

use std::sync::Arc;
use std::time::Duration;

use levada_engine::EngineHandle;
use levada_metadata::{HealthChange, Image};
use levada_model::Principal;
use levada_object_store::{STORE_BACKOFF, Store};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::backup::{back_up_and_check, store_of, uses_store};
use crate::check::Depth;
use crate::coverage::Coverage;
use crate::error::BackupError;
use crate::health::Health;
use crate::owner::check_owner;
use crate::sweep::{BACKUPS_MAX, sweep};

/// The number of sweeps in the time for which backups are kept.
const SWEEPS_PER_KEEP: u32 = 4;
/// The shortest time between two checks that failed reads cause.
const SIGHTINGS_INTERVAL: Duration = Duration::from_secs(10);
/// The limits of both options.
const TIME_MIN: Duration = Duration::from_millis(100);
const TIME_MAX: Duration = Duration::from_hours(10 * 365 * 24);

/// How often backups are made, and how long they are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupOptions {
    /// The time from one backup to the next. A backup waits for uploads for half of it.
    pub backup_interval: Duration,
    /// A cluster can be restored to any backup within this time, and to the newest one before it.
    pub backup_keep: Duration,
}

impl Default for BackupOptions {
    fn default() -> Self {
        Self { backup_interval: Duration::from_mins(10), backup_keep: Duration::from_hours(24) }
    }
}

impl BackupOptions {
    /// Checks both times.
    ///
    /// # Errors
    /// The flag, its value and the rule.
    pub fn check(&self) -> Result<(), String> {
        for (flag, value) in [("--backup-interval-ms", self.backup_interval), ("--backup-keep-ms", self.backup_keep)] {
            if !(TIME_MIN..=TIME_MAX).contains(&value) {
                let [value, min, max] = [value, TIME_MIN, TIME_MAX].map(|time| time.as_millis());
                return Err(format!("invalid value {value} for {flag}: expected {min} to {max} (ten years)"));
            }
        }
        Ok(())
    }
}

/// The time since the newest backup. One in the future counts by its distance, so that a wrong clock does not stop
/// backups.
pub(crate) fn backup_age(engine: &EngineHandle) -> Option<Duration> {
    let last = engine.image().store.as_ref()?.last_backup?;
    Some(Duration::from_millis(engine.latest_time().0.abs_diff(last.time.0)))
}

/// An operator can start the old directory after a restore. Without this check, it would move records to the store
/// until its next backup.
pub(crate) async fn check_owner_once(engine: EngineHandle) {
    let mut backoff = STORE_BACKOFF;
    while wait_for_duty(&engine).await
        && let Some(store) = store_of(&engine, &engine.image())
    {
        match check_owner(&engine, &store).await {
            Ok(_) | Err(BackupError::TakenOver) => return,
            Err(error) => tracing::warn!(%error, "the owner of the object store is not checked yet"),
        }
        sleep_until(Instant::now() + backoff.next_wait()).await;
    }
}

/// Runs until the metadata close. The interval counts from the last backup, so restarts and failovers delay none.
pub(crate) async fn back_up_regularly(health: Arc<Health>, options: BackupOptions) {
    let engine = health.engine.clone();
    let started = Instant::now();
    let mut backoff = STORE_BACKOFF;
    while wait_for_duty(&engine).await {
        let mut wait = options.backup_interval.saturating_sub(backup_age(&engine).unwrap_or_else(|| started.elapsed()));
        if wait.is_zero() {
            let coverage = Coverage::of_schedule(&engine);
            match back_up_and_check(&health, &Principal::broker(), coverage, options.backup_interval / 2).await {
                Ok(_) => backoff.reset(),
                Err(error) => {
                    tracing::warn!(%error, "a backup failed");
                    wait = backoff.next_wait();
                }
            }
        }
        sleep_until(Instant::now() + wait).await;
    }
}

/// Runs until the metadata close. The first sweep comes early, for a node that restarts more often than it would sweep.
pub(crate) async fn sweep_regularly(health: Arc<Health>, options: BackupOptions) {
    let engine = health.engine.clone();
    let period = options.backup_keep / SWEEPS_PER_KEEP;
    let mut backoff = STORE_BACKOFF;
    sleep_until(Instant::now() + period.min(options.backup_interval)).await;
    while wait_for_duty(&engine).await {
        let begun = Instant::now();
        let store = store_of(&engine, &engine.image());
        if let Some(store) = store {
            let mut result = sweep(&engine, &store, options.backup_keep).await;
            // Also if nothing can be deleted, but not with each retry, and not just after a backup has checked.
            let age_ms = health.known().last_check.map(|check| engine.now().0.abs_diff(check.time.0));
            let is_check_due = age_ms.is_none_or(|ms| Duration::from_millis(ms) >= period / 2);
            if is_check_due && !matches!(result, Err(BackupError::TakenOver)) {
                result = result.and(health.check_all(&store, Depth::Sizes).await.map(drop));
            }
            note_sweep(&health, &store, &result).await;
            if result.is_err() {
                sleep_until(Instant::now() + backoff.next_wait()).await;
                continue;
            }
        }
        backoff.reset();
        // It ends early if very many backups are made.
        let count_max = backup_count(&engine.image()).max(BACKUPS_MAX) + BACKUPS_MAX / 10;
        _ = timeout_at(begun + period, engine.wait_for_image(move |image| backup_count(image) > count_max)).await;
    }
}

/// Runs on each node until the engine closes. So a read that finds a bad object does not wait for the next backup or
/// sweep.
pub(crate) async fn follow_sightings(health: Arc<Health>) {
    let engine = &health.engine;
    let Some(root) = engine.store().map(|store| &store.root) else { return };
    while !engine.is_closing() {
        root.sightings().wait_for(|all| (!all.is_empty()).then_some(())).await;
        if let Some(store) = store_of(engine, &engine.image())
            && let Err(error) = health.follow_sightings(&store).await
        {
            tracing::warn!(%error, "an object that may be bad is not checked yet");
        }
        sleep_until(Instant::now() + SIGHTINGS_INTERVAL).await;
    }
}

async fn note_sweep(health: &Health, store: &Store, result: &Result<(), BackupError>) {
    let change = match result {
        Ok(()) => HealthChange::Swept(health.engine.now()),
        Err(error) => {
            tracing::warn!(%error, "a sweep of the object store failed");
            // Another owner shows by itself, and a conflict means that another node sweeps.
            let is_known = health.known().sweep_error == Some(error.to_string());
            if is_known || matches!(error, BackupError::TakenOver | BackupError::Conflict(_)) {
                return;
            }
            HealthChange::SweepFailed(error.to_string())
        }
    };
    if let Err(error) = health.note(store, change).await {
        tracing::warn!(%error, "the result of a sweep was not stored");
    }
}

/// Waits until this node is the controller of a cluster that may write to its store. Returns false when the engine
/// closes.
async fn wait_for_duty(engine: &EngineHandle) -> bool {
    engine
        .wait_for_image(|image| {
            let is_taken_over = image.store.as_ref().is_some_and(|store| store.is_taken_over);
            engine.is_controller() && uses_store(engine, image) && !is_taken_over
        })
        .await;
    !engine.is_closing()
}

fn backup_count(image: &Image) -> usize {
    image.store.as_ref().map_or(0, |store| store.backups.len())
}
