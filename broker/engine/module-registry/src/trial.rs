//! Calls during a trial: one that fails is repeated with the previous version, in the same job. So the caller sees a
//! failure only if both versions fail, and then finds the record as always. Not here: the command of a rollback
//! (`levada_engine`).

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_engine_errors::ModuleError;
use levada_extension::{
    CallBatch, Events, ModuleCallError, ModuleConfigError, ModuleResultError, ModuleVersion, Moment, Reaction,
    Stateful, Transform, Verdict, Verdicts, WithExceptions, check_outputs,
};
use levada_metadata::{ModuleUse, Rollback, TrialImage};
use levada_model::{ModuleName, ModuleRef, Operation, Principal, Resource, TopicName, limits};
use levada_threads::boxed;

use crate::extension::FromModule;
use crate::user::ModuleUser;
use crate::verdicts::judge_each;

/// The trial of a version, for one user of the module.
#[derive(Clone)]
pub struct Trial {
    module: ModuleRef,
    image: TrialImage,
    previous: Arc<dyn ModuleVersion>,
    user: ModuleUser,
}

/// What a transform may emit for one record. Anything else is a failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Emits {
    /// A step or a filter.
    Records {
        records_max: usize,
        /// The outputs that they may name.
        outputs: Arc<[String]>,
    },
    /// A function of SQL.
    One,
    /// The module is a validator, and emits nothing.
    Nothing,
}

/// An extension of a version that is on trial.
pub struct OnTrial<E: ?Sized> {
    /// The error if only the previous version can be set up with the config.
    tried: Result<Arc<E>, ModuleCallError>,
    trial: Trial,
    config: Arc<str>,
    emits: Emits,
}

impl ModuleUser {
    /// The trial of a loaded version, with the previous version loaded. None if the reference names a version.
    ///
    /// # Errors
    /// When the previous version cannot be loaded.
    #[boxed]
    pub async fn trial(&self, module: &ModuleRef, version: &dyn ModuleVersion) -> Result<Option<Trial>, ModuleError> {
        let found = self.modules.metadata.image().modules.get(&module.name).cloned();
        let Some(found) = found else { return Ok(None) };
        if module.version.is_some() {
            return Ok(None);
        }
        // After a rollback, a task has the tried version until its next commit.
        let trial =
            found.trial.as_ref().filter(|trial| trial.rollback.is_some() || trial.is_running(self.modules.now()));
        let Some(image) = trial.filter(|trial| found.number_of(version.describe().digest) == Some(trial.version))
        else {
            return Ok(None);
        };
        let previous = self.modules.version(&ModuleRef { version: Some(image.previous), ..module.clone() }).await?;
        Ok(Some(Trial { module: module.clone(), image: image.clone(), previous, user: self.clone() }))
    }
}

impl Trial {
    /// Checks that a rollback would not break a new use of the module. Blocks.
    pub(crate) fn check_previous(
        &self,
        check: impl FnOnce(&dyn ModuleVersion) -> Result<(), ModuleConfigError>,
    ) -> Result<(), ModuleConfigError> {
        let module = &self.module;
        let TrialImage { version, previous, .. } = &self.image;
        check(&*self.previous).map_err(|error| match error {
            ModuleConfigError::Busy(_) => error,
            error => ModuleConfigError::Refused {
                reason: format!(
                    "its trial may return to version {previous}, with which {error}; name {module}@{version}, or wait for the end \
                     of the trial"
                ),
            },
        })
    }

    /// The extension with its repeated calls. Blocks.
    pub(crate) fn extension<E: FromModule + ?Sized>(
        &self,
        tried: Result<Arc<E>, ModuleConfigError>,
        config: Arc<str>,
        emits: Emits,
    ) -> Result<OnTrial<E>, ModuleConfigError> {
        if let Err(error) = &tried {
            let _trace = self.user.trace(&self.previous);
            if E::create(&*self.previous, &self.module, &config).is_err() {
                return Err(error.clone());
            }
        }
        Ok(OnTrial { tried: tried.map_err(Into::into), trial: self.clone(), config, emits })
    }

    /// Asks for the rollback, if the user may cause one. Each user brings a config, with which it could make any
    /// version fail.
    fn report(&self, fault: &ModuleCallError) {
        let ModuleUser { modules, by, topics, .. } = &self.user;
        let name = &self.module.name;
        let by = match by {
            Some(by @ (ModuleUse::Processor(_) | ModuleUse::Webhook(_) | ModuleUse::Inlet(_)))
                if self.may(self.user.who(), Operation::Alter, name) =>
            {
                by.clone()
            }
            Some(by @ ModuleUse::Validator(topic)) if self.may_owners_alter(topic) => by.clone(),
            _ => return,
        };
        let mut message = fault.to_string();
        message.truncate(message.floor_char_boundary(limits::MODULE_REASON_BYTES_MAX));
        let cause = Rollback::Failure { by, topics: topics.as_deref().unwrap_or_default().to_vec(), message };
        modules.rollbacks.modify(|pending| {
            if pending.get(name).is_none_or(|(trial, _)| *trial != self.image) {
                pending.insert(name.clone(), (self.image.clone(), cause));
            }
        });
    }

    /// A topic stores no owner, so its owners are all principals and groups that may make the module its validator.
    fn may_owners_alter(&self, topic: &TopicName) -> bool {
        let access = &self.user.modules.access;
        let name = &self.module.name;
        access.image().subjects.keys().map(|subject| Principal::named(subject.as_str())).all(|who| {
            let changes = [Operation::Create, Operation::Alter]
                .map(|operation| access.check(&who, operation, Resource::Topic(topic)));
            let is_owner = changes.iter().any(Result::is_ok) && self.may(&who, Operation::Read, name);
            !is_owner || self.may(&who, Operation::Alter, name)
        })
    }

    fn may(&self, who: &Principal, operation: Operation, module: &ModuleName) -> bool {
        self.user.modules.access.check(who, operation, Resource::Module(module)).is_ok()
    }
}

impl Default for Emits {
    fn default() -> Self {
        Self::Records { records_max: limits::MODULE_EMITTED_RECORDS_MAX, outputs: Arc::default() }
    }
}

impl Emits {
    /// Checks a verdict.
    ///
    /// # Errors
    /// When it emits too much, or names an unknown output.
    pub fn check(&self, verdict: &Verdict) -> Result<(), ModuleCallError> {
        let Verdict::Emit(records) = verdict else { return Ok(()) };
        let count = records.len();
        let outputs: &[String] = if let Self::Records { outputs, .. } = self { outputs } else { &[] };
        let unknown = records.iter().filter_map(|record| record.to.as_ref()).find(|name| !outputs.contains(name));
        let reason = match (self, unknown) {
            (Self::Nothing, _) => "it returned another record, but a validator cannot change records".to_owned(),
            (Self::One, _) if count > 1 => format!("the module emitted {count} records, but a function has one result"),
            (Self::Records { records_max, .. }, _) if count > *records_max => format!(
                "the module emitted {count} records; at most {records_max} are allowed: in a step, raise transform.records_max"
            ),
            (_, Some(name)) => {
                let known = if outputs.is_empty() { "none".to_owned() } else { outputs.join(", ") };
                let name = &name[..name.floor_char_boundary(100)];
                format!(
                    "the module names the output {name:?}, but has {known} here; in a processor, add it to transform.outputs"
                )
            }
            (_, None) => return Ok(()),
        };
        Err(ModuleCallError::Failed { reason })
    }
}

impl<E: FromModule + ?Sized> OnTrial<E> {
    /// Calls the tried version, and after a failure the previous one. `is_divisible` says whether the caller can make
    /// smaller calls.
    fn call<R>(
        &self,
        is_divisible: impl Fn() -> bool,
        call: impl Fn(&E) -> Result<R, ModuleCallError>,
    ) -> Result<R, ModuleCallError> {
        let Trial { module, previous, user, .. } = &self.trial;
        let fault = match self.tried.as_deref().map_err(Clone::clone).and_then(&call) {
            Err(fault) if !matches!(fault, ModuleCallError::Busy(_)) => fault,
            result => return result,
        };
        if self.tried.is_ok() && (is_too_large(&fault) || fault.is_deadline()) && is_divisible() {
            return Err(fault);
        }
        let _trace = user.trace(previous);
        let extension = E::create(&**previous, module, &self.config);
        match extension.map_err(Into::into).and_then(|extension| call(&extension)) {
            Ok(result) => {
                self.trial.report(&fault);
                Ok(result)
            }
            Err(own) if matches!(own, ModuleCallError::Busy(_)) || self.tried.is_err() => Err(own),
            Err(_) => Err(fault),
        }
    }
}

impl Transform for OnTrial<dyn Transform> {
    fn first_call_records(&self) -> usize {
        self.tried.as_ref().map_or(limits::MODULE_SLICE_RECORDS_FIRST, |tried| tried.first_call_records())
    }

    fn transform(&self, batch: &CallBatch) -> Result<Verdicts, ModuleCallError> {
        self.call(|| batch.has_several_inputs(), |transform| self.checked_verdicts(transform, batch)?.into_result())
    }

    /// A record has an exception only if both versions throw on it. If they disagree on some of the records, the call
    /// fails, and the caller's search separates these records.
    fn transform_each(&self, batch: &CallBatch) -> Result<WithExceptions<Verdicts>, ModuleCallError> {
        let outcomes = RefCell::new(Vec::new());
        let result = self.call(
            || batch.has_several_inputs(),
            |transform| {
                let verdicts = self.checked_verdicts(transform, batch)?;
                if !verdicts.exceptions.is_empty() {
                    outcomes.borrow_mut().push(verdicts.clone());
                }
                verdicts.into_result()
            },
        );
        match <[_; 2]>::try_from(outcomes.into_inner()) {
            Ok([tried, previous]) if throws_only_with(&tried, &previous) => Ok(tried),
            _ => result.map(WithExceptions::none),
        }
    }
}

impl OnTrial<dyn Transform> {
    fn checked_verdicts(
        &self,
        transform: &dyn Transform,
        batch: &CallBatch,
    ) -> Result<WithExceptions<Verdicts>, ModuleCallError> {
        let WithExceptions { results, exceptions } = judge_each(transform, batch)?;
        if results.iter().any(|verdict| matches!(verdict, Verdict::Emit(_))) {
            results.iter().try_for_each(|verdict| self.emits.check(verdict))?;
            check_outputs(batch, &results)?;
        }
        Ok(WithExceptions { results: Verdicts::Each(results), exceptions })
    }
}

impl Stateful for OnTrial<dyn Stateful> {
    /// Returns the state version, which is the same in both versions of the module.
    fn state_version(&self) -> u32 {
        self.trial.previous.describe().state_version
    }

    fn handle(&self, events: &Events<'_>) -> Result<Vec<Reaction>, ModuleCallError> {
        self.call(|| events.events.len() > 1, |stateful| stateful.handle(events))
    }

    /// Migrates without a fallback: a trial changes no state version, so this call belongs to another activation.
    fn migrate(&self, moment: Moment, from_version: u32, states: &[&[u8]]) -> Result<Vec<Bytes>, ModuleCallError> {
        self.tried.clone()?.migrate(moment, from_version, states)
    }

    fn thread_cpu(&self) -> Duration {
        self.trial.previous.thread_cpu()
    }
}

/// Whether `previous` has an exception for each record for which `tried` has one.
fn throws_only_with(tried: &WithExceptions<Verdicts>, previous: &WithExceptions<Verdicts>) -> bool {
    let mut thrown = tried.exceptions.iter();
    thrown.all(|own| previous.exceptions.binary_search_by_key(&own.index, |other| other.index).is_ok())
}

/// Whether the call or its result exceeds a limit that is for all records together.
fn is_too_large(fault: &ModuleCallError) -> bool {
    matches!(
        fault,
        ModuleCallError::TooLarge { .. }
            | ModuleCallError::InvalidResult(
                ModuleResultError::TooLarge { .. } | ModuleResultError::TooManyInAll { .. }
            )
    )
}
