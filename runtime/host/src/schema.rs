//! Checks configs against a module's JSON Schema. The schema is untrusted, like the module, and a few kilobytes of it
//! can request a check that never ends. So the compiler's process does the check, under its limits.

use std::collections::HashMap;

use levada_converter::module_config;
use levada_extension::{ModuleBusy, ModuleConfigError, ModuleDigest, ModuleLoadError, StopCause};
use levada_model::limits::MODULE_REASON_BYTES_MAX;
use parking_lot::Mutex;

use crate::compiler::{Task, TaskError};
use crate::contract::truncated;
use crate::host::Inner;

/// The maximum number of configs whose results are cached. When the cache is full, it is cleared.
const CACHED_MAX: usize = 256;

/// The schema of a module, if it has one, and the results for the configs that were checked.
pub(crate) struct Schema {
    text: Option<String>,
    checked: Mutex<HashMap<ModuleDigest, Result<(), ModuleConfigError>>>,
}

impl Schema {
    /// Creates a schema from a text that [`check_uploaded`] accepted.
    pub(crate) fn new(text: Option<String>) -> Self {
        Self { text, checked: Mutex::default() }
    }

    /// Checks a config. If the check does not end in time, this is the module's error.
    pub(crate) fn check(&self, host: &Inner, config: &str) -> Result<(), ModuleConfigError> {
        let Some(schema) = &self.text else { return module_config::parse(config).map(drop).map_err(schema_error) };
        let digest = ModuleDigest::of(config.as_bytes());
        if let Some(known) = self.checked.lock().get(&digest) {
            return known.clone();
        }
        let length = (schema.len() as u64).to_be_bytes();
        let result = match host.run_compiler(Task::Config, &[&length, schema.as_bytes(), config.as_bytes()]) {
            Ok(_) => Ok(()),
            Err(TaskError::Input(detail)) => Err(schema_error(detail)),
            Err(TaskError::TooLarge { what, max }) => Err(schema_error(format!("more than {max} {what}"))),
            Err(TaskError::OutOfTime { cpu_s }) => {
                let reason = format!("the check against the schema used all its {cpu_s} s of CPU time");
                Err(ModuleConfigError::Stopped { cause: StopCause::Deadline, reason })
            }
            Err(TaskError::Crashed(reason)) => Err(ModuleConfigError::Stopped { cause: StopCause::Trap, reason }),
            Err(TaskError::Host(reason)) => return Err(ModuleConfigError::Busy(ModuleBusy { reason })),
        };
        let mut checked = self.checked.lock();
        if checked.len() >= CACHED_MAX {
            checked.clear();
        }
        checked.insert(digest, result.clone());
        result
    }
}

/// Checks the schema of an uploaded module, in the compiler's process.
pub(crate) fn check_uploaded(host: &Inner, schema: &str) -> Result<(), ModuleLoadError> {
    match host.run_compiler(Task::Schema, &[schema.as_bytes()]) {
        Ok(_) => Ok(()),
        Err(TaskError::Input(detail) | TaskError::Crashed(detail)) => {
            let detail = format!("the schema of its config: {}", truncated(detail, MODULE_REASON_BYTES_MAX));
            Err(ModuleLoadError::Description { detail })
        }
        Err(TaskError::OutOfTime { cpu_s }) => {
            let detail = format!("the schema of its config: the check used all its {cpu_s} s of CPU time");
            Err(ModuleLoadError::Description { detail })
        }
        Err(error) => Err(error.into()),
    }
}

fn schema_error(detail: String) -> ModuleConfigError {
    ModuleConfigError::Schema { detail: truncated(detail, MODULE_REASON_BYTES_MAX) }
}
