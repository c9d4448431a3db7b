//! Gives the modules of a document their rules for one run in memory: today's rules, perhaps with changes to try. The
//! rules become part of the configs, so they stay the same during the run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use levada_api::RulesByTopic;
use levada_engine::{EngineHandle, Extension, FromModule};
use levada_extension::{ModuleWork, Stateful, Transform};
use levada_metadata::{OperatorKind, ProcessorSpec, ProcessorStep};
use levada_model::{ModuleRef, Principal, TopicName};
use levada_threads::run_blocking;

use crate::error::ProcessorError;
use crate::rules_config::with_rules;
use crate::steps::rules::{RulesEnd, RulesError, RulesReader, WithRules};

/// How long a run reads one rules topic.
const READ_TIME_MAX: Duration = Duration::from_secs(10);

/// The documents of a run, with the rules in their configs.
pub(super) struct Documents {
    pub(super) tried: ProcessorSpec,
    pub(super) compared: Option<ProcessorSpec>,
    /// Why there is nothing to compare with, although the request has changes of the rules.
    pub(super) warning: Option<String>,
}

/// The rules of all topics that the documents of a run name, each as a JSON object.
struct RunRules<'a> {
    engine: &'a EngineHandle,
    who: &'a Principal,
    topics: BTreeMap<TopicName, Result<Arc<str>, RulesError>>,
}

impl Documents {
    /// Gives `compared` today's rules, and `tried` the same rules after the changes. The changes may fix rules that
    /// cannot be used today. The caller has checked that `who` may read the rules.
    pub(super) async fn with_rules(
        engine: &EngineHandle,
        who: &Principal,
        tried: &ProcessorSpec,
        compared: Option<&ProcessorSpec>,
        mut changes: RulesByTopic,
    ) -> Result<Self, ProcessorError> {
        let has_changes = !changes.is_empty();
        let mut today = RunRules { engine, who, topics: BTreeMap::new() };
        let mut changed = RunRules { engine, who, topics: BTreeMap::new() };
        let mut names = tried.rules_topics();
        names.extend(compared.into_iter().flat_map(ProcessorSpec::rules_topics));
        for name in names {
            let end = RulesEnd::find(engine, name).await.map_err(|error| error_at("", error))?;
            let reader = RulesReader::default();
            let json = match reader.read_to(engine, who, &end, READ_TIME_MAX).await {
                Err(RulesError::Busy(reason)) => return Err(ProcessorError::busy(reason)),
                json => json,
            };
            let changed_json = match changes.remove(name.as_str()) {
                Some(changes) => reader.with_changes(who, name, changes).await,
                None => json.clone(),
            };
            today.topics.insert(name.clone(), json);
            changed.topics.insert(name.clone(), changed_json);
        }
        if let Some(name) = changes.keys().next() {
            let detail = format!("no module of the definition has the rules_topic {name}");
            return Err(ProcessorError::field("/rules", detail));
        }
        let pointer = if has_changes { "/rules" } else { "" };
        let tried = changed.put_into(tried).await.map_err(|error| error_at(pointer, error))?;
        let mut documents = Self { tried, compared: None, warning: None };
        let Some(compared) = compared else { return Ok(documents) };
        match today.put_into(compared).await {
            Ok(compared) => documents.compared = Some(compared),
            Err(error @ RulesError::Unusable { .. }) if has_changes => {
                documents.warning = Some(format!("these are all rows, not differences, because today {error}"));
            }
            Err(error) => return Err(error_at("/compare_with", error)),
        }
        Ok(documents)
    }
}

impl RunRules<'_> {
    /// The document with the rules in its configs, and without rules topics.
    ///
    /// # Errors
    /// Also if a module rejects its rules.
    async fn put_into(&self, spec: &ProcessorSpec) -> Result<ProcessorSpec, RulesError> {
        let mut spec = spec.clone();
        let mut lists = vec![&mut spec.steps];
        lists.extend(spec.sql.inputs.iter_mut().map(|input| &mut input.steps));
        lists.extend(spec.sql.after.iter_mut().map(|after| &mut after.steps));
        match spec.operator.as_mut().map(|operator| &mut operator.kind) {
            Some(OperatorKind::Join { steps, .. }) => lists.extend(steps),
            Some(OperatorKind::Stateful(stateful)) => {
                if let Some(topic) = stateful.rules_topic.take() {
                    stateful.config = self.config::<dyn Stateful>(&stateful.module, &stateful.config, &topic).await?;
                }
            }
            _ => (),
        }
        let steps: Vec<_> = lists.into_iter().flatten().collect();
        for step in steps {
            if let ProcessorStep::TransformWithRules { module, config, rules_topic } = &*step {
                let config = self.config::<dyn Transform>(module, config, rules_topic).await?;
                *step = ProcessorStep::Transform { module: module.clone(), config };
            } else if let ProcessorStep::TransformWithOutputs { module, config, rules_topic, .. } = step
                && let Some(topic) = rules_topic.take()
            {
                *config = self.config::<dyn Transform>(module, config, &topic).await?;
            }
        }
        Ok(spec)
    }

    /// The config with the rules of a topic, after a separate instance of the module has accepted it.
    async fn config<E: FromModule + ?Sized>(
        &self,
        module: &ModuleRef,
        config: &str,
        topic: &TopicName,
    ) -> Result<String, RulesError> {
        let config = with_rules(config, &self.topics[topic].clone()?);
        let version = self.engine.load_module(module).await.map_err(|error| RulesError::Busy(error.to_string()))?;
        let engine = self.engine.clone();
        let version = run_blocking(move || engine.dry_run_version(&*version)).await;
        let version = version.map_err(|error| RulesError::Busy(error.to_string()))?;
        let user = self.engine.dry_run_user(self.who);
        let started =
            WithRules::<E>::start(&user, ModuleWork::Read, Extension::new(module.clone(), &config), &version, None)
                .await;
        started.map_err(|error| RulesError::of_module(topic, module, error))?;
        Ok(config)
    }
}

/// The error of the request. `pointer` is the field that has chosen the rules.
fn error_at(pointer: &str, error: RulesError) -> ProcessorError {
    match error {
        RulesError::Busy(reason) => ProcessorError::busy(reason),
        error @ RulesError::Unusable { .. } => ProcessorError::field(pointer, error),
    }
}
