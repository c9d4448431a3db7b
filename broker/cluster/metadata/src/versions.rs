//! The numbers of a module's versions, and the deletion of one version. A module never gives a number twice.

use std::sync::Arc;

use levada_model::{ModuleDigest, ModuleName, ModuleRef, Timestamp};
use serde::{Deserialize, Serialize};

use crate::{Applied, Image, ModuleImage, ModuleVersionImage, Refusal, module_uses};

/// The numbers of a module from which versions were deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VersionNumbers {
    /// One for each version, in ascending order.
    pub kept: Vec<u32>,
    /// The highest number that a version has ever had.
    pub last: u32,
}

impl ModuleImage {
    /// The version of this number.
    pub fn version(&self, number: u32) -> Option<&Arc<ModuleVersionImage>> {
        self.versions.get(self.index_of(number)?)
    }

    /// The versions with their numbers.
    pub fn numbered_versions(&self) -> impl Iterator<Item = (u32, &Arc<ModuleVersionImage>)> {
        self.versions.iter().enumerate().map(|(index, version)| {
            (self.numbers.as_ref().map_or(index as u32 + 1, |numbers| numbers.kept[index]), version)
        })
    }

    /// The number of the version that has these bytes.
    pub fn number_of(&self, digest: ModuleDigest) -> Option<u32> {
        self.numbered_versions().find(|(_, version)| version.digest == digest).map(|(number, _)| number)
    }

    /// The number that a new version gets.
    pub fn next_number(&self) -> u32 {
        self.numbers.as_ref().map_or(self.versions.len() as u32, |numbers| numbers.last) + 1
    }

    /// Where a version with this number belongs in [`versions`](Self::versions).
    pub fn index_of(&self, number: u32) -> Option<usize> {
        match &self.numbers {
            Some(numbers) => numbers.kept.binary_search(&number).ok(),
            None => (number as usize).checked_sub(1),
        }
    }

    /// Whether a trial that runs at this time may return to the version.
    pub fn may_roll_back_to(&self, number: u32, now: Timestamp) -> bool {
        self.running_trial(now).is_some_and(|trial| trial.previous == number)
    }

    /// Returns the number of the version.
    pub(crate) fn add_version(&mut self, version: ModuleVersionImage) -> u32 {
        let number = self.next_number();
        self.versions.push(Arc::new(version));
        if let Some(numbers) = &mut self.numbers {
            numbers.kept.push(number);
            numbers.last = number;
        }
        number
    }
}

impl Image {
    pub(crate) fn delete_version(&mut self, name: &ModuleName, number: u32, at: Timestamp) -> Result<Applied, Refusal> {
        let mut module = ModuleImage::clone(self.modules.get(name).ok_or_else(|| Refusal::NoModule(name.clone()))?);
        let index = module.index_of(number).filter(|index| *index < module.versions.len());
        let index = index.ok_or_else(|| Refusal::NoModuleVersion { name: name.clone(), version: number })?;
        let deleted = ModuleRef { name: name.clone(), version: Some(number) };
        if module.active == number
            || module.may_roll_back_to(number, at)
            || module_uses(self).any(|(used, _)| used == deleted)
        {
            return Err(Refusal::ModuleInUse(name.clone()));
        }
        let kept = module.numbered_versions().map(|(kept, _)| kept).filter(|kept| *kept != number).collect();
        module.numbers = Some(VersionNumbers { kept, last: module.next_number() - 1 });
        module.versions.remove(index);
        // A node whose clock is behind could still ask for the rollback.
        module.trial.take_if(|trial| [trial.version, trial.previous].contains(&number));
        self.modules.insert(name.clone(), Arc::new(module));
        Ok(Applied::Done)
    }
}
