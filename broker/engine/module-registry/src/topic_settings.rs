//! The modules in a topic's settings: whether they exist, have the right world, and accept their configs.

use std::sync::Arc;

use levada_engine_errors::{ModuleError, TopicError};
use levada_extension::{ModuleConfigError, ModuleDigest, ModuleVersion, ModuleWork};
use levada_metadata::ModuleSetting;
use levada_model::{ModuleRef, Principal, TopicConfig, TopicModule};
use levada_threads::boxed;

use crate::extension::config_error;
use crate::registry::Modules;
use crate::user::hash;

/// Modules that a topic's settings name, as they were at the check.
pub struct CheckedSettings {
    /// The partitioner and the validator, with their configs.
    settings: [Option<TopicModule>; 2],
    digests: Vec<(ModuleRef, ModuleDigest)>,
}

impl CheckedSettings {
    /// Whether these settings were checked.
    pub fn is_of(&self, config: &TopicConfig) -> bool {
        let [partitioner, validator] = &self.settings;
        *partitioner == config.partitioner && *validator == config.validator
    }

    /// The versions that were active at the check.
    pub fn digests(&self) -> &[(ModuleRef, ModuleDigest)] {
        &self.digests
    }
}

impl Modules {
    /// Checks the modules in a topic's settings.
    #[boxed]
    pub async fn check_topic_settings(
        self: &Arc<Self>,
        who: &Principal,
        config: &TopicConfig,
    ) -> Result<CheckedSettings, TopicError> {
        let settings = [config.partitioner.clone(), config.validator.clone()];
        let mut digests = Vec::new();
        for (setting, named) in [ModuleSetting::Partitioner, ModuleSetting::Validator].into_iter().zip(&settings) {
            let Some(named) = named else { continue };
            let digest = self.check_setting(who, setting, named.clone()).await.map_err(|error| match error {
                ModuleError::Cluster(error) => TopicError::Cluster(error),
                error => TopicError::Module { setting: setting.name(), error: Box::new(error) },
            })?;
            digests.push((named.module.clone(), digest));
        }
        Ok(CheckedSettings { settings, digests })
    }

    async fn check_setting(
        self: &Arc<Self>,
        who: &Principal,
        setting: ModuleSetting,
        named: TopicModule,
    ) -> Result<ModuleDigest, ModuleError> {
        let version = self.version(&named.module).await?;
        let user = self.user(who, Arc::default()).of_config(hash(&named.config));
        let trial = user.trial(&named.module, &*version).await?;
        let versions = [version.clone()];
        let checked = user.run(&versions, ModuleWork::Process, move || {
            let checked = check(setting, &*version, &named.config).and_then(|()| {
                trial.map_or(Ok(()), |trial| trial.check_previous(|old| check(setting, old, &named.config)))
            });
            checked.map_err(|error| config_error(named.module, error))?;
            Ok(version.describe().digest)
        });
        checked.await.map_err(|busy| ModuleError::Busy(busy.reason))?
    }
}

fn check(setting: ModuleSetting, version: &dyn ModuleVersion, config: &str) -> Result<(), ModuleConfigError> {
    if setting == ModuleSetting::Partitioner {
        version.partitioner(config).map(drop)
    } else {
        version.transform(config).map(drop)
    }
}
