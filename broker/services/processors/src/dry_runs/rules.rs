//! Gives the modules of a document their rules for one run in memory: today's rules, perhaps with changes to try. The rules become
//! part of the configs, so they stay the same during the run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use levada_api::RulesByTopic;
use levada_engine::{EngineHandle, FromModule};
use levada_extension::{ModuleWork, Stateful, Transform};
use levada_metadata::{OperatorKind, ProcessorSpec, ProcessorStep};
use levada_model::{ModuleRef, Principal, TopicName};
use levada_threads::{CpuWork, run_blocking, run_for};
use serde_json::value::RawValue;

use crate::error::ProcessorError;
use crate::rules_config::with_rules;
use crate::steps::rules::{RulesEnd, RulesError, RulesReader, WithRules, check_rules_size};

/// How long a run reads one rules topic.
const READ_TIME_MAX: Duration = Duration::from_secs(10);

/// The rules of all topics that the documents of a run name, each as a JSON object.
#[derive(Clone)]
pub(super) struct RunRules<'a> {
    engine: &'a EngineHandle,
    who: &'a Principal,
    topics: BTreeMap<TopicName, Arc<str>>,
    /// The field of the request that an error names.
    pointer: &'static str,
}

impl<'a> RunRules<'a> {
    /// Reads today's rules. The caller has checked that `who` may read them.
    pub(super) async fn read(
        engine: &'a EngineHandle,
        who: &'a Principal,
        specs: &[&ProcessorSpec],
    ) -> Result<Self, ProcessorError> {
        let mut rules = Self { engine, who, topics: BTreeMap::new(), pointer: "" };
        let mut names = Vec::from_iter(specs.iter().flat_map(|spec| spec.rules_topics()));
        names.sort();
        names.dedup();
        for name in names {
            let end = RulesEnd::find(engine, name).await.map_err(|error| rules.error(error))?;
            let json = RulesReader::default().read_to(engine, who, &end, READ_TIME_MAX).await;
            let json = json.map_err(|error| rules.error(error))?;
            rules.topics.insert(name.clone(), json);
        }
        Ok(rules)
    }

    /// The same rules after changes.
    pub(super) async fn changed(&self, changes: RulesByTopic) -> Result<Self, ProcessorError> {
        let mut changed = self.clone();
        for (name, changes) in changes {
            changed.pointer = "/rules";
            let Some((topic, today)) = self.topics.iter().find(|(topic, _)| topic.as_str() == name) else {
                let detail = format!("no module of the document has the rules_topic {name}");
                return Err(ProcessorError::Document(vec![("/rules".to_owned(), detail)]));
            };
            let today = today.clone();
            let json = run_for(self.who, CpuWork::Parse, usize::MAX, move || apply_changes(&today, &changes)).await;
            let json = json.map_err(|reason| changed.error(RulesError::Unusable { topic: topic.clone(), reason }))?;
            changed.topics.insert(topic.clone(), json);
        }
        Ok(changed)
    }

    /// The document with the rules in its configs, and without rules topics.
    ///
    /// # Errors
    /// Also if a module rejects its rules.
    pub(super) async fn put_into(&self, spec: &ProcessorSpec) -> Result<ProcessorSpec, ProcessorError> {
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
    ) -> Result<String, ProcessorError> {
        let config = with_rules(config, &self.topics[topic]);
        let version = self.engine.load_module(module).await.map_err(ProcessorError::busy)?;
        let engine = self.engine.clone();
        let version = run_blocking(move || engine.dry_run_version(&*version)).await.map_err(ProcessorError::busy)?;
        let user = self.engine.dry_run_user(self.who);
        let started = WithRules::<E>::start(&user, ModuleWork::Read, module, config.clone(), &version, None).await;
        started.map_err(|error| self.error(RulesError::of_module(topic, module, error)))?;
        Ok(config)
    }

    fn error(&self, error: RulesError) -> ProcessorError {
        match error {
            RulesError::Busy(reason) => ProcessorError::busy(reason),
            RulesError::Unusable { topic, reason } => {
                let detail = format!("the rules in {topic} cannot be used: {reason}");
                ProcessorError::Document(vec![(self.pointer.to_owned(), detail)])
            }
        }
    }
}

/// Changes the rules of one topic. Fails with the reason if they are too large then.
fn apply_changes(rules: &str, changes: &BTreeMap<String, Option<Box<RawValue>>>) -> Result<Arc<str>, String> {
    let today: BTreeMap<String, &RawValue> = serde_json::from_str(rules).expect("the reader has made the object");
    let mut all: BTreeMap<_, _> = today.iter().map(|(key, value)| (key.as_str(), *value)).collect();
    for (key, value) in changes {
        match value {
            Some(value) => all.insert(key.as_str(), &**value),
            None => all.remove(key.as_str()),
        };
    }
    check_rules_size(&all)?;
    Ok(serde_json::to_string(&all).expect("the keys are texts").into())
}
