//! Converts the engine's types of modules for responses.

use levada_api::{Module, ModuleLogLine, ModuleTimeLimits, ModuleTrial, ModuleVersion, TrialState, WorldWord};
use levada_engine::{ModuleInfo, ModuleVersionInfo, TrialInfo};
use levada_extension::{LogLine, ModuleWorld};
use serde_json::Value;

use crate::problems::modules::module_use;
use crate::routes::log_stream::log_level;

pub(super) fn module(info: ModuleInfo) -> Module {
    Module {
        name: info.name.into(),
        owner: info.owner.as_str().to_owned(),
        active_version: info.active_version,
        versions: info.versions.into_iter().map(version).collect(),
        used_by: info.used_by.into_iter().map(module_use).collect(),
        trial: info.trial.map(trial),
        warnings: info.warnings.iter().map(ToString::to_string).collect(),
        time_limits: Some(ModuleTimeLimits {
            record_ms: info.time_limits.record_ms,
            start_ms: info.time_limits.start_ms,
            record_ms_max: info.time_limits_max.record_ms,
            start_ms_max: info.time_limits_max.start_ms,
        }),
    }
}

fn trial(TrialInfo { version, previous, ends_at, is_running, reason, .. }: TrialInfo) -> ModuleTrial {
    let state = match reason {
        Some(_) => TrialState::RolledBack,
        None if is_running => TrialState::Running,
        None => TrialState::Passed,
    };
    ModuleTrial { version, previous, state, ends_at: ends_at.0, reason }
}

fn version(info: ModuleVersionInfo) -> ModuleVersion {
    ModuleVersion {
        version: info.version,
        digest: info.digest.to_string(),
        worlds: worlds(&info.worlds),
        config_schema: config_schema(info.config_schema),
        size_bytes: info.size_bytes,
        created_at: info.created_at.0,
        interpreter: info.interpreter.map(|digest| digest.to_string()),
    }
}

pub(super) fn worlds(worlds: &[ModuleWorld]) -> Vec<WorldWord> {
    worlds
        .iter()
        .map(|world| match world {
            ModuleWorld::Partitioner => WorldWord::Partitioner,
            ModuleWorld::Assignor => WorldWord::Assignor,
            ModuleWorld::Transform => WorldWord::Transform,
            ModuleWorld::Aggregator => WorldWord::Aggregator,
            ModuleWorld::Stateful => WorldWord::Stateful,
        })
        .collect()
}

pub(super) fn world(word: WorldWord) -> ModuleWorld {
    match word {
        WorldWord::Partitioner => ModuleWorld::Partitioner,
        WorldWord::Assignor => ModuleWorld::Assignor,
        WorldWord::Transform => ModuleWorld::Transform,
        WorldWord::Aggregator => ModuleWorld::Aggregator,
        WorldWord::Stateful => ModuleWorld::Stateful,
    }
}

/// The schema of a config, if it is an object: `true` accepts every config, as no schema does.
pub(super) fn config_schema(schema: Option<Value>) -> Option<Value> {
    schema.filter(|schema| *schema != Value::Bool(true))
}

pub(super) fn log_line(version: u32, line: LogLine) -> ModuleLogLine {
    ModuleLogLine {
        version,
        number: line.number,
        timestamp: line.time.0,
        level: log_level(line.level),
        message: line.message,
    }
}
