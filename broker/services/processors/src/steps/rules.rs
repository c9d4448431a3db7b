//! A module that has its rules from a topic. Each change of the rules gives the module a new config, and so new
//! instances.
//!
//! A task asks for the rules after it has read its records, and gets all rules that were acknowledged before it asked.
//! So a record sees each rule that is older than the record. Not here: the form of the config (`rules_config`), and the
//! pause of a processor whose rules cannot be used (`tasks::task::rules_check`).

mod reader;

use std::sync::Arc;
use std::time::Duration;

use levada_engine::{Emits, EngineHandle, Extension, FromModule, ModuleUser, Trial};
use levada_extension::{ModuleConfigError, ModuleVersion, ModuleWork};
use levada_model::{ModuleRef, TopicName};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::rules_config::with_rules;
pub(crate) use reader::{RulesEnd, RulesError, RulesReader, keeps_rules};

/// How long a task reads rules in one iteration. It continues in the next iteration.
const READ_TIME_MAX: Duration = Duration::from_secs(1);
/// How long the rejection of the same rules by the same version counts. The cause can be a time limit, which an
/// operator may raise.
const REJECTION_TIME: Duration = Duration::from_secs(10);

/// The rules of one step or stateful module, for all tasks that share its pipeline or plan.
pub(crate) struct ModuleRules<E: FromModule + ?Sized> {
    module: ModuleRef,
    /// The module's config, with empty rules.
    config: String,
    topic: TopicName,
    emits: Emits,
    reader: RulesReader,
    /// Locked while the rules are read and tried, so that one task does this work for all.
    latest: Mutex<Option<Attempt<E>>>,
}

/// What a version of the module has said to some rules.
struct Attempt<E: FromModule + ?Sized> {
    rules: Arc<str>,
    version: Arc<dyn ModuleVersion>,
    at: Instant,
    result: Result<Arc<WithRules<E>>, RulesError>,
}

/// A module that has accepted its config with rules. Its instances end when the last batch has used it.
pub(crate) struct WithRules<E: FromModule + ?Sized> {
    pub(crate) extension: Extension<E>,
    version: Arc<dyn ModuleVersion>,
}

impl<E: FromModule + ?Sized> ModuleRules<E> {
    /// Reads nothing yet.
    pub(crate) fn new(module: &ModuleRef, config: &str, topic: &TopicName) -> Self {
        Self {
            module: module.clone(),
            config: config.to_owned(),
            topic: topic.clone(),
            emits: Emits::default(),
            reader: RulesReader::default(),
            latest: Mutex::new(None),
        }
    }

    /// Sets what the module emits, as [`Extension::emitting`] does.
    pub(crate) fn emitting(self, emits: Emits) -> Self {
        Self { emits, ..self }
    }

    /// The module with all rules that were acknowledged before this call, or with newer ones.
    pub(crate) async fn current(
        &self,
        engine: &EngineHandle,
        user: &ModuleUser,
        version: &Arc<dyn ModuleVersion>,
        trial: Option<&Trial>,
    ) -> Result<Arc<WithRules<E>>, RulesError> {
        let end = RulesEnd::find(engine, &self.topic).await?;
        let mut latest = self.latest.lock().await;
        let rules = self.reader.read_to(engine, user.who(), &end, READ_TIME_MAX).await?;
        if let Some(known) = &*latest
            && Arc::ptr_eq(&known.rules, &rules)
            && Arc::ptr_eq(&known.version, version)
            && (known.result.is_ok() || known.at.elapsed() < REJECTION_TIME)
        {
            return known.result.clone();
        }
        let config = with_rules(&self.config, &rules);
        let extension = Extension::new(self.module.clone(), &config).emitting(self.emits.clone());
        let result = WithRules::start(user, ModuleWork::Process, extension, version, trial).await;
        let result = result.map(Arc::new).map_err(|error| RulesError::of_module(&self.topic, &self.module, error));
        if !matches!(result, Err(RulesError::Busy(_))) {
            *latest = Some(Attempt { rules, version: version.clone(), at: Instant::now(), result: result.clone() });
        }
        result
    }
}

impl<E: FromModule + ?Sized> WithRules<E> {
    /// Starts the first instance with a config that has the rules.
    pub(crate) async fn start(
        user: &ModuleUser,
        work: ModuleWork,
        extension: Extension<E>,
        version: &Arc<dyn ModuleVersion>,
        trial: Option<&Trial>,
    ) -> Result<Self, ModuleConfigError> {
        let own_version = version.clone();
        let trial = trial.cloned();
        let started = user.run(std::slice::from_ref(version), work, move || {
            extension.create_on_trial(&*own_version, trial.as_ref())?;
            Ok(Self { extension, version: own_version })
        });
        started.await.map_err(ModuleConfigError::Busy)?
    }
}

/// Ends the module's instances. Otherwise each change of the rules would leave idle instances in the host.
impl<E: FromModule + ?Sized> Drop for WithRules<E> {
    fn drop(&mut self) {
        self.version.end_instances(self.extension.config());
    }
}
