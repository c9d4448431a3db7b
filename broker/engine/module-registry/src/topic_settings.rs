//! The modules in a topic's settings: whether they exist, have the right world, and accept their configs.

use std::sync::Arc;

use levada_engine_errors::{ModuleError, TopicError};
use levada_extension::{ModuleDigest, ModuleWork, Partitioner, Transform};
use levada_metadata::ModuleSetting;
use levada_model::{ModuleRef, Principal, TopicConfig, TopicModule};
use levada_threads::boxed;

use crate::extension::{Extension, FromModule};
use crate::registry::Modules;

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
        let partitioner =
            self.check_setting::<dyn Partitioner>(who, ModuleSetting::Partitioner, config.partitioner.as_ref());
        let partitioner = partitioner.await?;
        let validator =
            self.check_setting::<dyn Transform>(who, ModuleSetting::Validator, config.validator.as_ref()).await?;
        let settings = [config.partitioner.clone(), config.validator.clone()];
        Ok(CheckedSettings { settings, digests: partitioner.into_iter().chain(validator).collect() })
    }

    /// Returns the module of a setting, if it has one, with the digest of its active version.
    async fn check_setting<E: FromModule + ?Sized>(
        self: &Arc<Self>,
        who: &Principal,
        setting: ModuleSetting,
        named: Option<&TopicModule>,
    ) -> Result<Option<(ModuleRef, ModuleDigest)>, TopicError> {
        let Some(TopicModule { module, config }) = named else { return Ok(None) };
        let extension = Arc::new(Extension::<E>::new(module.clone(), config));
        match extension.check(self, who, ModuleWork::Process).await {
            Ok(digest) => Ok(Some((module.clone(), digest))),
            Err(ModuleError::Cluster(error)) => Err(TopicError::Cluster(error)),
            Err(error) => Err(TopicError::Module { setting: setting.name(), error: Box::new(error) }),
        }
    }
}
