//! The trial of a module's version: until it ends, the previous version repeats the calls that fail. Not here: these
//! calls (`levada_module_registry`).
//!
//! No command ends a trial that passes: each node compares its clock with the end. So restarts need nothing. A restore
//! moves the end.

use std::sync::Arc;

use levada_model::{ModuleName, Timestamp, TopicName};
use serde::{Deserialize, Serialize};

use crate::{Applied, Image, ModuleImage, ModuleUse, Refusal};

/// The trial of a module's last activation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TrialImage {
    /// The version that is tried.
    pub version: u32,
    /// The version that repeats its failed calls.
    pub previous: u32,
    /// The time at which the trial ends or ended.
    pub ends_at: Timestamp,
    /// Why the previous version is active again, if it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback: Option<Rollback>,
}

/// Why a trial was rolled back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Rollback {
    /// A user activated the previous version.
    Activation,
    /// A call failed, and the previous version completed it.
    Failure {
        /// The processor, webhook or validator that made the call.
        by: ModuleUse,
        /// The topics whose records the message may quote.
        topics: Vec<TopicName>,
        /// The error of the call.
        message: String,
    },
}

impl TrialImage {
    /// Whether the trial is still running at `now`.
    pub fn is_running(&self, now: Timestamp) -> bool {
        self.rollback.is_none() && now < self.ends_at
    }
}

impl ModuleImage {
    /// Returns the module's trial, if it is still running at `now`.
    pub fn running_trial(&self, now: Timestamp) -> Option<&TrialImage> {
        self.trial.as_ref().filter(|trial| trial.is_running(now))
    }

    /// Another active version also ends the trial.
    pub(crate) fn activate(&mut self, version: u32) {
        if self.active != version {
            self.active = version;
            self.trial = None;
        }
    }
}

impl Image {
    /// Whether a module has this trial, and no command has changed it.
    pub fn can_roll_back(&self, name: &ModuleName, trial: &TrialImage) -> bool {
        trial.rollback.is_none() && self.modules.get(name).is_some_and(|module| module.trial.as_ref() == Some(trial))
    }

    pub(crate) fn try_module(&mut self, name: &ModuleName, trial: TrialImage) -> Result<Applied, Refusal> {
        let module = self.modules.get_mut(name).ok_or_else(|| Refusal::NoModule(name.clone()))?;
        if let Some(version) =
            [trial.version, trial.previous].into_iter().find(|version| module.version(*version).is_none())
        {
            return Err(Refusal::NoModuleVersion { name: name.clone(), version });
        }
        let module = Arc::make_mut(module);
        module.active = trial.version;
        module.trial = Some(trial);
        Ok(Applied::Done)
    }

    pub(crate) fn roll_back(
        &mut self,
        name: &ModuleName,
        trial: &TrialImage,
        at: Timestamp,
        cause: &Rollback,
    ) -> Applied {
        let fits = self.can_roll_back(name, trial);
        if fits && let Some(module) = self.modules.get_mut(name).map(Arc::make_mut) {
            module.active = trial.previous;
            module.trial = Some(TrialImage { ends_at: at, rollback: Some(cause.clone()), ..*trial });
        }
        Applied::Rows { changed: usize::from(fits) }
    }
}
