//! Errors of calls on modules.

use levada_api::{ErrorCode, ModuleUse, ModuleUseKind, Problem};
use levada_engine::ModuleError;
use levada_extension::ModuleLoadError;

use super::{cluster, denied, fenced, fetch};

pub(crate) fn problem(error: ModuleError) -> Problem {
    let detail = error.to_string();
    match error {
        ModuleError::Denied(error) => denied(&error),
        ModuleError::Cluster(error) => cluster::problem(&error),
        ModuleError::NotFound(_) | ModuleError::NoVersion { .. } => Problem::new(ErrorCode::ModuleNotFound, detail),
        ModuleError::Invalid(ModuleLoadError::CompileTimeout { .. }) => Problem::new(ErrorCode::CompileTimeout, detail),
        ModuleError::Invalid(ModuleLoadError::NoInterpreter) => Problem::new(ErrorCode::ModulesOff, detail),
        ModuleError::Invalid(_) => Problem::new(ErrorCode::InvalidModule, detail),
        ModuleError::Config { .. } | ModuleError::ConfigTooLong { .. } => {
            Problem::new(ErrorCode::InvalidModuleConfig, detail)
        }
        ModuleError::TooLarge { limit } => {
            Problem::new(ErrorCode::BodyTooLarge, detail).with(|m| m.limit_value = Some(limit as u64))
        }
        ModuleError::VersionNeeded { .. } => Problem::new(ErrorCode::ModuleInUse, detail),
        ModuleError::InUse { by, .. } => {
            let used_by: Vec<_> = by.into_iter().map(module_use).collect();
            let names: Vec<_> = used_by.iter().map(|used| format!("{} of {}", used.kind.as_str(), used.name)).collect();
            let detail = if names.is_empty() {
                format!("{detail} by something that you may not see; ask an operator")
            } else {
                format!("{detail}: {}", names.join(", "))
            };
            Problem::new(ErrorCode::ModuleInUse, detail).with(|m| m.used_by = used_by)
        }
        ModuleError::TooMany { limit, .. } => {
            Problem::new(ErrorCode::ModulesFull, detail).with(|m| m.limit_value = Some(limit))
        }
        ModuleError::ShareUsed(used) => {
            Problem::new(ErrorCode::ModulesFull, detail).with(|m| m.limit_value = Some(used.own as u64))
        }
        ModuleError::DryRun(_) => Problem::new(ErrorCode::InvalidField, detail),
        ModuleError::TimeLimit { field, .. } => {
            Problem::new(ErrorCode::InvalidField, &detail).at(format!("/{field}"), detail)
        }
        ModuleError::Fetch(error) => fetch::problem(&error),
        ModuleError::Busy(_) => Problem::new(ErrorCode::Overloaded, detail),
        ModuleError::StateConflict { .. } | ModuleError::BreaksProcessor { .. } => {
            Problem::new(ErrorCode::ProcessorStateConflict, detail)
        }
        ModuleError::OlderNode(_) => Problem::new(ErrorCode::UpgradePending, detail),
        ModuleError::NoTrial { .. } => Problem::new(ErrorCode::TrialNotPossible, detail),
        ModuleError::NoHost => Problem::new(ErrorCode::ModulesOff, detail),
        ModuleError::Closing => Problem::new(ErrorCode::ShuttingDown, detail),
        ModuleError::Storage(_) => Problem::new(ErrorCode::StorageFailed, detail),
        ModuleError::Fenced(error) => fenced(&error, detail),
    }
}

/// A use of a module, for a response.
pub(crate) fn module_use(used: levada_engine::ModuleUse) -> ModuleUse {
    match used {
        levada_engine::ModuleUse::Partitioner(topic) => {
            ModuleUse { kind: ModuleUseKind::Partitioner, name: topic.into() }
        }
        levada_engine::ModuleUse::Validator(topic) => ModuleUse { kind: ModuleUseKind::Validator, name: topic.into() },
        levada_engine::ModuleUse::Assignor(name) => ModuleUse { kind: ModuleUseKind::Assignor, name: name.into() },
        levada_engine::ModuleUse::Script(name) => ModuleUse { kind: ModuleUseKind::Script, name: name.into() },
        levada_engine::ModuleUse::Webhook(name) => ModuleUse { kind: ModuleUseKind::Webhook, name: name.into() },
        levada_engine::ModuleUse::Inlet(name) => ModuleUse { kind: ModuleUseKind::Inlet, name: name.into() },
        levada_engine::ModuleUse::Processor(name) => ModuleUse { kind: ModuleUseKind::Processor, name: name.into() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_module_for_which_the_compiler_had_too_little_time_is_not_called_invalid() {
        let problem = problem(ModuleError::Invalid(ModuleLoadError::CompileTimeout { cpu_s: 120 }));
        let text = serde_json::to_string(&problem).expect("JSON");
        assert!(text.contains("compile-timeout") && text.contains("120 s") && !text.contains("invalid"), "{text}");
    }
}
