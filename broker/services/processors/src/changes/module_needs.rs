//! What processors need of a module besides its world and config, when a version is activated or deleted. Not here: the
//! migration of their state (`version_check`).

use std::sync::Arc;
use std::time::Duration;

use levada_engine::{Extension, FromModule, ModuleError};
use levada_extension::{ModuleVersion, ModuleWork, Stateful, Transform};
use levada_metadata::{ModuleUse, ModuleVersionImage, ProcessorImage, StatefulSpec};
use levada_model::{ModuleDigest, ModuleName, ModuleRef, Operation, Principal, Resource, TopicName};

use crate::definition::Definition;
use crate::document::permissions::module_user;
use crate::error::ProcessorError;
use crate::operator::removal::{NEEDS_REMOVE, lacks_remove};
use crate::registry::processors::Processors;
use crate::rules_config::with_rules;
use crate::steps::rules::{RulesEnd, RulesError, RulesReader, WithRules};

/// How long an activation reads the rules of one use.
const RULES_READ_TIME_MAX: Duration = Duration::from_secs(30);

impl Processors {
    /// Rejects a version with which a processor would fail. A processor that also fails with the active version is no
    /// obstacle.
    pub(crate) async fn check_activation(
        &self,
        who: &Principal,
        name: &ModuleName,
        version: &Arc<ModuleVersionImage>,
    ) -> Result<(), ModuleError> {
        let module = ModuleRef { name: name.clone(), version: None };
        let image = self.engine.image();
        for (processor, stored) in &image.processors {
            if stored.spec.modules().all(|used| *used != module) {
                continue;
            }
            let new = self.engine.load_version(name, version).await?;
            let fault = self.find_fault(who, stored, &module, &new).await;
            let fault = fault.map_err(|error| ModuleError::Busy(format!("processor {processor}: {error}")))?;
            if let Some(reason) = fault
                && let Ok(active) = self.engine.load_module(&module).await
                && !matches!(self.find_fault(who, stored, &module, &active).await, Ok(Some(_)))
            {
                return Err(ModuleError::BreaksProcessor { processor: processor.clone(), reason });
            }
        }
        Ok(())
    }

    /// Rejects the deletion of a version whose state a processor has not migrated yet, for example because it is
    /// paused.
    pub(crate) async fn check_deletion(&self, module: &ModuleRef, digest: ModuleDigest) -> Result<(), ModuleError> {
        let image = self.engine.image();
        let mut by = Vec::new();
        for (name, stored) in &image.processors {
            if stored.spec.aggregator().is_some_and(|(used, _)| used.name == module.name)
                && let Some(definition) = Definition::find(&image, name)
            {
                let reports = self.committed_reports(&definition, self.gather(&definition).await.reports).await;
                let reports = reports.map_err(|error| ModuleError::Busy(format!("processor {name}: {error}")))?;
                if reports.iter().any(|(.., report)| report.state_module == Some(digest)) {
                    by.push(ModuleUse::Processor(name.clone()));
                }
            }
        }
        if by.is_empty() { Ok(()) } else { Err(ModuleError::InUse { module: module.clone(), by }) }
    }

    /// Why a processor fails if `module` is this version, in words that `who` may read.
    async fn find_fault(
        &self,
        who: &Principal,
        processor: &ProcessorImage,
        module: &ModuleRef,
        version: &Arc<dyn ModuleVersion>,
    ) -> Result<Option<String>, ProcessorError> {
        let spec = &processor.spec;
        if spec.aggregator().is_some_and(|(used, _)| used == module)
            && lacks_remove(&self.engine, who, spec, version).await?
        {
            return Ok(Some(NEEDS_REMOVE.to_owned()));
        }
        match self.try_all_rules(processor, module, version).await {
            Ok(()) => Ok(None),
            Err(RulesError::Busy(reason)) => Err(ProcessorError::busy(reason)),
            Err(RulesError::Unusable { topic, reason }) => {
                let may_read = self.engine.check_access(who, Operation::Read, Resource::Topic(&topic)).is_ok();
                let reason = if may_read { &reason } else { "the reason needs the permission to read them" };
                Ok(Some(format!("the version rejects the rules in {topic} ({reason}); change the rules first")))
            }
        }
    }

    async fn try_all_rules(
        &self,
        processor: &ProcessorImage,
        module: &ModuleRef,
        version: &Arc<dyn ModuleVersion>,
    ) -> Result<(), RulesError> {
        let steps: Vec<_> = processor.spec.all_steps().collect();
        for step in steps {
            if let Some(((used, config), topic)) = step.module().zip(step.rules_topic())
                && used == module
            {
                self.try_rules::<dyn Transform>(processor, (module, config), topic, version).await?;
            }
        }
        if let Some(StatefulSpec { module: used, config, rules_topic: Some(topic), .. }) = processor.spec.stateful()
            && used == module
        {
            self.try_rules::<dyn Stateful>(processor, (module, config), topic, version).await?;
        }
        Ok(())
    }

    /// Starts the version with the present rules, as the processor would. A module gets no rules that the owner may no
    /// longer read.
    async fn try_rules<E: FromModule + ?Sized>(
        &self,
        processor: &ProcessorImage,
        (module, config): (&ModuleRef, &str),
        topic: &TopicName,
        version: &Arc<dyn ModuleVersion>,
    ) -> Result<(), RulesError> {
        let user = module_user(&self.engine, processor);
        if self.engine.check_access(user.who(), Operation::Read, Resource::Topic(topic)).is_err() {
            return Ok(());
        }
        let end = RulesEnd::find(&self.engine, topic).await?;
        let rules = RulesReader::default().read_to(&self.engine, user.who(), &end, RULES_READ_TIME_MAX).await?;
        let config = with_rules(config, &rules);
        let started =
            WithRules::<E>::start(&user, ModuleWork::Process, Extension::new(module.clone(), &config), version, None)
                .await;
        started.map(drop).map_err(|error| RulesError::of_module(topic, module, error))
    }
}
