//! The aggregator of a document: a built-in one, a module, or the aggregates of an SQL query, which may call a module.
//! A stateful module stands in the same place.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use levada_engine::{EngineHandle, Extension, ModuleUser, RecordLocation, Trial};
use levada_extension::{
    Aggregator, ModuleCallError, ModuleConfigError, ModuleDigest, ModuleLoadError, ModuleVersion, ModuleWork,
    NativeAggregator, Stateful,
};
use levada_metadata::{OperatorKind, OperatorSpec, StatefulSpec};
use levada_model::{ModuleRef, Principal, Timestamp};
use levada_sql::{AggregatePlan, Fault, Faults, OverPlan, OverRows, SqlAggregator};
use levada_streams::ONE_GROUP;

use super::limited::LimitedAggregator;
use crate::kinds::aggregate::{accumulator_bytes_max, further_configs};
use crate::kinds::plan::{Function, StatefulPlan};
use crate::steps::counts::Counts;
use crate::steps::findings::WarningRule;
use crate::steps::outcome::{Locate, Output};
use crate::steps::rules::{ModuleRules, RulesError, WithRules};
use crate::steps::slices::Slices;

/// What an aggregator is made of.
#[derive(Clone)]
pub(crate) struct AggregatorSource {
    /// The built-in aggregator. It is called only if there is no module and no plan.
    native: Arc<dyn Aggregator>,
    module: Option<Arc<OperatorModule>>,
    /// The rules, which only a stateful module can have.
    rules: Option<Arc<ModuleRules<dyn Stateful>>>,
    plan: Option<SqlPlan>,
}

/// What SQL computes in an operator.
#[derive(Clone)]
enum SqlPlan {
    Aggregates(AggregatePlan),
    /// A rank or `OVER`.
    Over(Arc<OverPlan>),
}

/// The module that an operator calls, with its config.
enum OperatorModule {
    Aggregator {
        /// One extension for each call in SQL, and otherwise a single one. They differ only in their configs.
        calls: Vec<Extension<dyn Aggregator>>,
        /// The largest accumulator.
        bytes_max: usize,
    },
    Stateful(Extension<dyn Stateful>, StatefulPlan),
}

/// An aggregator that can be called. A module has one version.
#[derive(Clone)]
pub(crate) struct LoadedAggregator {
    source: AggregatorSource,
    who: Principal,
    version: Option<(Arc<dyn ModuleVersion>, Box<ModuleUser>)>,
    trial: Option<Box<Trial>>,
    with_rules: Option<Arc<WithRules<dyn Stateful>>>,
    /// The aggregator of a plan, once it is created. It gathers the expressions that fail.
    sql: Arc<OnceLock<Arc<SqlAggregator>>>,
    over: Arc<OnceLock<Arc<OverRows>>>,
}

impl AggregatorSource {
    pub(crate) fn new(operator: &OperatorSpec, function: Function) -> Self {
        let kind = &operator.kind;
        let mut source = Self { native: NativeAggregator::Count.build(), module: None, rules: None, plan: None };
        let mut stateful = None;
        match function {
            Function::None | Function::Module => (),
            Function::BuiltIn(aggregator) => source.native = aggregator.build(),
            Function::Stateful(plan) => stateful = Some(plan),
            Function::Aggregates(plan) => source.plan = Some(SqlPlan::Aggregates(plan)),
            Function::Over(plan) => source.plan = Some(SqlPlan::Over(plan)),
        }
        source.module =
            kind.module().map(|(module, config)| Arc::new(OperatorModule::new(operator, module, config, stateful)));
        if let OperatorKind::Stateful(StatefulSpec { module, config, rules_topic: Some(topic), .. }) = kind {
            source.rules = Some(Arc::new(ModuleRules::new(module, config, topic)));
        }
        source
    }

    /// Whether the aggregator computes SQL expressions. Their work does not follow from the size of the records.
    pub(crate) fn has_expressions(&self) -> bool {
        self.plan.is_some()
    }

    pub(crate) async fn load(
        &self,
        engine: &EngineHandle,
        digest: Option<ModuleDigest>,
        user: &ModuleUser,
    ) -> Result<LoadedAggregator, String> {
        let mut loaded = LoadedAggregator {
            source: self.clone(),
            who: user.who().clone(),
            version: None,
            trial: None,
            with_rules: None,
            sql: Arc::default(),
            over: Arc::default(),
        };
        if let Some(named) = self.module.as_deref().map(OperatorModule::name) {
            let mut module = named.clone();
            let number = digest.and_then(|digest| engine.image().modules.get(&module.name)?.number_of(digest));
            module.version = number.or(module.version);
            let version = engine.load_module(&module).await.map_err(|error| format!("module {module}: {error}"))?;
            let trial = user.trial(named, &*version).await.map_err(|error| format!("module {module}: {error}"))?;
            loaded.trial = trial.map(Box::new);
            loaded.version = Some((version, Box::new(user.clone())));
        }
        Ok(loaded)
    }

    /// The aggregator with a new instance of this version of its module. Only a stateful module can get another config.
    /// Blocks.
    pub(crate) fn with_version(
        &self,
        version: &dyn ModuleVersion,
        config: &str,
    ) -> Result<Arc<dyn Aggregator>, ModuleConfigError> {
        let mut modules = match self.module.as_deref() {
            Some(OperatorModule::Stateful(_, plan)) => return Ok(plan.aggregator(version.stateful(config)?)),
            Some(OperatorModule::Aggregator { calls, bytes_max }) => {
                limited(calls.iter().map(|call| version.aggregator(call.config())), *bytes_max)?
            }
            None => return Ok(self.native.clone()),
        };
        Ok(match &self.plan {
            Some(SqlPlan::Aggregates(plan)) => plan.aggregator(modules),
            _ => modules.remove(0),
        })
    }

    /// The aggregates of SQL, if it has any.
    pub(crate) fn aggregates(&self) -> Option<&AggregatePlan> {
        if let Some(SqlPlan::Aggregates(plan)) = &self.plan { Some(plan) } else { None }
    }

    /// Prepares it for queries of the state. Those of a stateful module make no call, so they need not wait for the
    /// host.
    pub(crate) fn keep_only_for_queries(&mut self) {
        self.module.take_if(|module| matches!(**module, OperatorModule::Stateful(..)));
    }
}

impl OperatorModule {
    fn new(operator: &OperatorSpec, module: &ModuleRef, config: &str, stateful: Option<StatefulPlan>) -> Self {
        if let Some(plan) = stateful {
            return Self::Stateful(Extension::new(module.clone(), config), plan);
        }
        let mut calls = vec![Extension::new(module.clone(), config)];
        calls.extend(further_configs(operator).iter().map(|config| Extension::new(module.clone(), config)));
        Self::Aggregator { calls, bytes_max: accumulator_bytes_max(operator) }
    }

    fn name(&self) -> &ModuleRef {
        match self {
            Self::Aggregator { calls, .. } => calls[0].module(),
            Self::Stateful(extension, _) => extension.module(),
        }
    }

    /// One aggregator for each call. Blocks.
    fn create(
        &self,
        version: &dyn ModuleVersion,
        trial: Option<&Trial>,
        with_rules: Option<&WithRules<dyn Stateful>>,
    ) -> Result<Vec<Arc<dyn Aggregator>>, ModuleConfigError> {
        match self {
            Self::Aggregator { calls, bytes_max } => limited(calls.iter().map(|call| call.create(version)), *bytes_max),
            Self::Stateful(extension, plan) => {
                let extension = with_rules.map_or(extension, |rules| &rules.extension);
                Ok(vec![plan.aggregator(extension.create_on_trial(version, trial)?)])
            }
        }
    }
}

impl LoadedAggregator {
    /// The version of its module.
    pub(crate) fn version(&self) -> Option<&Arc<dyn ModuleVersion>> {
        self.version.as_ref().map(|(version, _)| version)
    }

    /// Gives the aggregator its module's current rules. Before this call they are empty, which is enough to read or
    /// test the state.
    pub(crate) async fn with_current_rules(mut self, engine: &EngineHandle) -> Result<Self, RulesError> {
        if let (Some(rules), Some((version, user))) = (&self.source.rules, &self.version) {
            self.with_rules = Some(Box::pin(rules.current(engine, user, version, self.trial.as_deref())).await?);
        }
        Ok(self)
    }

    /// Gives the aggregator separate instances of its module, for a dry run. Blocks.
    ///
    /// # Errors
    /// When an instance cannot be created.
    pub(crate) fn for_dry_run(mut self, engine: &EngineHandle) -> Result<Self, ModuleLoadError> {
        if let Some((version, _)) = &mut self.version {
            *version = engine.dry_run_version(&**version)?;
        }
        Ok(Self { sql: Arc::default(), trial: None, ..self })
    }

    /// Creates the aggregator. Blocks.
    ///
    /// # Errors
    /// Why the module cannot be used now.
    pub(crate) fn create(&self) -> Result<Arc<dyn Aggregator>, String> {
        let module = self.source.module.as_ref().zip(self.version()).map(|(module, version)| {
            module
                .create(&**version, self.trial.as_deref(), self.with_rules.as_deref())
                .map_err(|error| format!("module {}: {error}", module.name()))
        });
        Ok(match (&self.source.plan, module.transpose()?.unwrap_or_default()) {
            (Some(SqlPlan::Over(plan)), _) => self.over.get_or_init(|| Arc::new(OverRows::new(plan.clone()))).clone(),
            (Some(SqlPlan::Aggregates(plan)), calls) => self.sql.get_or_init(|| plan.aggregator(calls)).clone(),
            (None, mut calls) => calls.pop().unwrap_or_else(|| self.source.native.clone()),
        })
    }

    /// The aggregator of an SQL query, after [`create`](Self::create).
    pub(crate) fn sql(&self) -> Option<&SqlAggregator> {
        self.sql.get().map(|sql| &**sql)
    }

    /// Runs a job on a thread that may call the aggregator.
    ///
    /// # Errors
    /// Why the module cannot be used now; the job did not run.
    pub(crate) async fn run<R: Send + 'static>(
        &self,
        work: ModuleWork,
        job: impl FnOnce(&dyn Aggregator) -> R + Send + 'static,
    ) -> Result<R, String> {
        let this = self.clone();
        match &self.version {
            None => Slices::of_tasks(&self.who).run(move || Ok(job(&*this.create()?))).await,
            Some((version, user)) => user
                .run(std::slice::from_ref(version), work, move || Ok(job(&*this.create()?)))
                .await
                .map_err(|busy| busy.reason)?,
        }
    }

    /// The value of an SQL aggregate without `GROUP BY` that has no records, after [`create`](Self::create). The result
    /// of a module is NULL there.
    pub(crate) fn value_without_records(&self, now: Timestamp) -> Result<Option<Bytes>, ModuleCallError> {
        let sql = self.sql().expect("only an SQL aggregate has one row");
        sql.finish(&sql.new_state(), ONE_GROUP, None, &mut Faults::new(now))
    }

    /// Counts the expressions that have failed since the last call. `used` has the outputs that the operator has taken.
    /// Without any, a warning names the record `last`.
    pub(crate) fn count_faults(&self, used: &[Output], last: &RecordLocation, locate: Locate<'_>, counts: &mut Counts) {
        let of_over = self.over.get().map(|over| over.take_faults());
        let Some(faults) = of_over.or_else(|| self.sql().map(SqlAggregator::take_faults)) else { return };
        for mut fault in faults.of_records {
            // The operator may have tried more records, and some of them twice.
            fault.offsets.retain(|offset| used.last().is_some_and(|last| *offset <= last.offset));
            fault.offsets.sort_unstable();
            fault.offsets.dedup();
            for offset in &fault.offsets {
                if let Ok(index) = used.binary_search_by_key(offset, |output| output.offset) {
                    counts.findings.note_key(fault.code, used[index].record.key.as_deref());
                }
            }
            let first = fault.offsets.first().and_then(|first| used.iter().find(|output| output.offset == *first));
            count_fault(fault, first.map_or_else(|| last.clone(), locate), counts);
        }
        for fault in faults.of_results {
            count_fault(fault, used.last().map_or_else(|| last.clone(), locate), counts);
        }
    }
}

fn limited(
    modules: impl Iterator<Item = Result<Arc<dyn Aggregator>, ModuleConfigError>>,
    bytes_max: usize,
) -> Result<Vec<Arc<dyn Aggregator>>, ModuleConfigError> {
    modules
        .map(|module| Ok(Arc::new(LimitedAggregator { module: module?, bytes_max }) as Arc<dyn Aggregator>))
        .collect()
}

fn count_fault(Fault { code, cause, detail, offsets, .. }: Fault, location: RecordLocation, counts: &mut Counts) {
    counts.failed_expressions += offsets.len() as u64;
    counts.findings.count(code, &cause, WarningRule::Recent, offsets.len() as u64, || (location, detail));
}
