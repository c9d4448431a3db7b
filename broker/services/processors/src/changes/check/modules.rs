//! Checks that the modules of a document exist, accept their configs, and have the functions that the document needs.

use std::sync::Arc;

use levada_engine::{EngineHandle, Extension, FromModule, ModuleError};
use levada_extension::{Aggregator, ModuleCallError, ModuleConfigError, ModuleDigest, ModuleWork, Stateful, Transform};
use levada_metadata::{ProcessorSpec, ProcessorStep, StatefulSpec, WindowShape};
use levada_model::{ModuleRef, Principal, limits};
use levada_streams::supports_merge;

use super::all_steps;
use crate::error::ProcessorError;
use crate::fields::WrongFields;
use crate::kinds::aggregate::further_configs;
use crate::operator::limited::NEEDS_MERGE;
use crate::operator::removal::{NEEDS_REMOVE, lacks_remove};

pub(super) async fn check_modules(
    engine: &EngineHandle,
    who: &Principal,
    spec: &ProcessorSpec,
    wrong: &mut WrongFields,
) -> Result<Vec<(ModuleRef, ModuleDigest)>, ProcessorError> {
    let mut checked = Vec::new();
    for (at, step) in all_steps(spec) {
        let Some((module, config)) = step.module() else { continue };
        let at = format!("{at}/{}", if matches!(step, ProcessorStep::Call { .. }) { "call" } else { "transform" });
        let usable = check_module::<dyn Transform>(engine, who, module, config, &at, wrong).await?;
        checked.extend(usable.map(|(_, digest)| (module.clone(), digest)));
    }
    if let Some(StatefulSpec { module, config, .. }) = spec.stateful() {
        let usable = check_module::<dyn Stateful>(engine, who, module, config, "/stateful", wrong).await?;
        checked.extend(usable.map(|(_, digest)| (module.clone(), digest)));
        return Ok(checked);
    }
    let Some(operator) = &spec.operator else { return Ok(checked) };
    let at = operator.kind.module_field();
    if let Some((module, config)) = operator.kind.module()
        && let Some((aggregator, digest)) = check_module(engine, who, module, config, at, wrong).await?
    {
        checked.push((module.clone(), digest));
        if operator.window.is_some_and(|window| matches!(window.shape, WindowShape::Session { .. })) {
            check_merge(engine, who, &aggregator, at, wrong).await?;
        }
        for (index, config) in further_configs(operator).iter().enumerate() {
            let at = format!("/aggregate/sql/further_calls/{index}");
            check_module::<dyn Aggregator>(engine, who, module, config, &at, wrong).await?;
        }
        let version = engine.load_module(module).await.map_err(ProcessorError::busy)?;
        if lacks_remove(engine, who, spec, &version).await? {
            wrong.push((format!("{at}/module"), format!("{NEEDS_REMOVE} {module}")));
        }
    }
    Ok(checked)
}

/// Checks that a module has the extension point and accepts the config. Returns none if it adds an error below `at`.
async fn check_module<E: FromModule + ?Sized>(
    engine: &EngineHandle,
    who: &Principal,
    module: &ModuleRef,
    config: &str,
    at: &str,
    wrong: &mut WrongFields,
) -> Result<Option<(Arc<Extension<E>>, ModuleDigest)>, ProcessorError> {
    if config.len() > limits::MODULE_CONFIG_BYTES_MAX {
        wrong.push((format!("{at}/config"), format!("a config has at most {} bytes", limits::MODULE_CONFIG_BYTES_MAX)));
        return Ok(None);
    }
    let extension = Arc::new(Extension::new(module.clone(), config));
    let (field, detail) = match engine.check_module(who, &extension, ModuleWork::Process).await {
        Ok(digest) => return Ok(Some((extension, digest))),
        Err(ModuleError::Closing) => return Err(ProcessorError::Closing),
        Err(ModuleError::Storage(error)) => return Err(ProcessorError::Storage(error)),
        Err(ModuleError::Cluster(error)) => return Err(error.into()),
        Err(ModuleError::NoHost) => return Err(ProcessorError::NoHost),
        Err(ModuleError::Busy(reason)) => return Err(ProcessorError::busy(reason)),
        Err(ModuleError::Config { error: error @ ModuleConfigError::World { .. }, .. }) => {
            ("module", error.to_string())
        }
        Err(ModuleError::Config { error, .. }) => ("config", error.to_string()),
        Err(error) => ("module", error.to_string()),
    };
    wrong.push((format!("{at}/{field}"), detail));
    Ok(None)
}

/// Checks that an aggregator can join two sessions.
async fn check_merge(
    engine: &EngineHandle,
    who: &Principal,
    aggregator: &Arc<Extension<dyn Aggregator>>,
    at: &str,
    wrong: &mut WrongFields,
) -> Result<(), ProcessorError> {
    let moment = engine.moment(None);
    let user = engine.module_user(who, Arc::default());
    let merges = aggregator.call(&user, ModuleWork::Process, move |module, _| supports_merge(module, moment));
    let detail = match merges.await {
        Ok(true) => return Ok(()),
        Ok(false) => NEEDS_MERGE.to_owned(),
        Err(ModuleCallError::Busy(busy)) => return Err(ProcessorError::busy(busy.reason)),
        Err(error) => format!("session windows need merge, which failed: {error}"),
    };
    wrong.push((format!("{at}/module"), detail));
    Ok(())
}
