//! Trials of versions: which activation may have one, and the rollbacks that failed calls ask for. Not here: these
//! calls (`levada_module_registry`).

use std::sync::Arc;
use std::time::Duration;

use levada_engine_errors::ModuleError;
use levada_extension::{ModuleDescription, ModuleWorld};
use levada_metadata::{Command, Image, ModuleImage, Rollback, TrialImage};
use levada_model::{ModuleName, ModuleRef, Principal, Timestamp};
use tokio::time::{Instant, sleep_until};

use super::followers::Follower;
use super::{Change, ModuleChanges};

/// The worlds whose failed calls are repeated.
const REPEATED: [ModuleWorld; 2] = [ModuleWorld::Transform, ModuleWorld::Stateful];
/// The wait after a rollback that the cluster could not store.
const RETRY_WAIT: Duration = Duration::from_secs(1);

/// The trial of a module's last activation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrialInfo {
    /// The version that is tried.
    pub version: u32,
    /// The version that repeats its failed calls.
    pub previous: u32,
    /// When the trial ends or ended.
    pub ends_at: Timestamp,
    /// Whether it has not ended.
    pub is_running: bool,
    /// Why the trial was rolled back, if it was, as far as the caller may know that.
    pub reason: Option<String>,
    /// The whole cause, which may quote records.
    pub(crate) rollback: Option<Rollback>,
}

impl TrialInfo {
    pub(super) fn new(trial: &TrialImage, now: Timestamp) -> Self {
        let TrialImage { version, previous, ends_at, ref rollback } = *trial;
        let reason = rollback.as_ref().map(|cause| match cause {
            Rollback::Activation => format!("version {previous} was activated during the trial"),
            Rollback::Failure { .. } => {
                "a call failed; its error is shown to those who may read the module and the records".to_owned()
            }
        });
        Self { version, previous, ends_at, is_running: trial.is_running(now), reason, rollback: rollback.clone() }
    }
}

impl ModuleChanges {
    /// Stores the rollbacks that the calls of this node ask for.
    pub(crate) async fn roll_back_trials(self: Arc<Self>) {
        let pending = &self.context.modules.rollbacks;
        loop {
            for (name, (trial, cause)) in pending.wait_for(|all| (!all.is_empty()).then(|| all.clone())).await {
                match self.roll_back(&name, &trial, cause).await {
                    Ok(()) => pending
                        .modify(|all| all.retain(|other, (other_trial, _)| (other, &*other_trial) != (&name, &trial))),
                    Err(error) => {
                        tracing::warn!(module = %name, %error, "a trial is not rolled back yet");
                        sleep_until(Instant::now() + RETRY_WAIT).await;
                    }
                }
            }
        }
    }

    /// The command for an activation. `followers` have accepted the version.
    pub(super) async fn activation(
        &self,
        image: &Image,
        change: &Change,
        followers: impl Iterator<Item = &Follower>,
    ) -> Result<Command, ModuleError> {
        let name = change.name.clone();
        let version = change.number;
        let now = self.context.directory.now();
        let module = image.modules.get(&name).ok_or_else(|| ModuleError::NotFound(name.clone()))?;
        let Some(duration_ms) = change.trial_ms else {
            return Ok(match module.running_trial(now) {
                Some(trial) if trial.version == version => {
                    Command::TryModule { name, version, previous: trial.previous, ends_at: now }
                }
                Some(trial) if trial.previous == version => {
                    Command::RollBackModule { name, trial: trial.clone(), at: now, cause: Rollback::Activation }
                }
                _ => Command::ActivateModule { name, version },
            });
        };
        let previous = proven_version(module, now);
        let new = self.context.modules.load_version(&change.version).await?;
        let old = self.context.modules.version(&ModuleRef { name: name.clone(), version: Some(previous) }).await?;
        let obstacle = if previous == version {
            Some("it is the version to which the trial would return; upload another one".to_owned())
        } else {
            find_obstacle(new.describe(), (old.describe(), previous)).or_else(|| unprotected_use(followers))
        };
        match obstacle {
            Some(reason) => Err(ModuleError::NoTrial { name, version, reason }),
            None => {
                let ends_at = Timestamp(self.context.directory.now().0.saturating_add_unsigned(duration_ms));
                Ok(Command::TryModule { name, version, previous, ends_at })
            }
        }
    }

    /// Does nothing if the trial was changed or rolled back meanwhile.
    async fn roll_back(&self, name: &ModuleName, trial: &TrialImage, cause: Rollback) -> Result<(), ModuleError> {
        let at = self.context.directory.now().min(trial.ends_at);
        let failed_in = match &cause {
            Rollback::Failure { by, .. } => by.to_string(),
            Rollback::Activation => String::new(),
        };
        let command = Command::RollBackModule { name: name.clone(), trial: trial.clone(), at, cause };
        let command = self.context.metadata.image().with_pinned_states(name, command);
        if self.propose(&Principal::broker(), command, |image| image.can_roll_back(name, trial)).await?.is_some() {
            self.context.counters.module_rollbacks.add(1);
            // Without the error, which may quote a record.
            let TrialImage { version, previous, .. } = trial;
            tracing::warn!(module = %name, version, previous, failed_in, "a version failed its trial, and was rolled back");
        }
        Ok(())
    }
}

/// The version to which a new trial returns: never one whose own trial still runs.
fn proven_version(module: &ModuleImage, now: Timestamp) -> u32 {
    module.running_trial(now).map_or(module.active, |trial| trial.previous)
}

/// Why the old version cannot repeat the calls of the new one, if there is a reason.
fn find_obstacle(new: &ModuleDescription, (old, number): (&ModuleDescription, u32)) -> Option<String> {
    let mut worlds = REPEATED.into_iter().filter(|world| new.worlds.contains(world));
    let has_state = new.worlds.iter().any(|world| matches!(world, ModuleWorld::Stateful | ModuleWorld::Aggregator));
    if worlds.clone().next().is_none() {
        Some("only transforms and stateful modules can; activate it without a trial".to_owned())
    } else if !worlds.any(|world| old.worlds.contains(&world)) {
        Some(format!("version {number} has another world; activate it without a trial"))
    } else if has_state && new.state_version != old.state_version {
        let new = new.state_version;
        let old = old.state_version;
        Some(format!("it has state version {new}, and version {number} has {old}; activate it without a trial"))
    } else {
        None
    }
}

/// Works like `find_obstacle`, for a use whose calls are not repeated. The caller may not be allowed to see its name.
fn unprotected_use<'a>(mut followers: impl Iterator<Item = &'a Follower>) -> Option<String> {
    let world = followers.find(|follower| !REPEATED.contains(&follower.world))?.world;
    Some(format!("the module is in use as {world}, whose calls are not repeated; pin the version of that use"))
}
