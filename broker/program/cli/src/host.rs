//! Opens the module host. It compiles modules in a separate process, which is this program with a hidden command.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::{fs, io};

use clap::Args;
use levada_host::{Compiler, CompilerPriority, Host, HostOptions, ModuleTimeLimits};
use levada_model::SystemClock;
use levada_model::limits::{
    MODULE_MEMORY_BYTES, MODULE_MEMORY_BYTES_MAX, MODULE_TIME_LIMIT_MS, MODULES_MEMORY_BYTES_MAX,
};
use levada_node::ModuleHost;

use crate::failure::Usage;

/// The hidden command that compiles a module.
pub(crate) const COMPILE_COMMAND: &str = "compile-module";
/// The folder for compiled modules in the data directory.
pub(crate) const FOLDER: &str = "compiled-modules";
/// The component that runs scripts. It is built together with the dashboard, because both need Node.js.
#[cfg(feature = "dashboard")]
pub(crate) static INTERPRETER: Option<&[u8]> = levada_dashboard::INTERPRETER;
#[cfg(not(feature = "dashboard"))]
pub(crate) static INTERPRETER: Option<&[u8]> = None;
/// The path of the running binary on Linux, even after an upgrade has replaced its file.
const RUNNING_PROGRAM: &str = "/proc/self/exe";
/// The largest time limits that an operator can allow.
pub(crate) const ANY_TIME: ModuleTimeLimits =
    ModuleTimeLimits { record_ms: *MODULE_TIME_LIMIT_MS.end(), start_ms: *MODULE_TIME_LIMIT_MS.end() };

#[derive(Debug, Args)]
pub(crate) struct CompileCommand {
    /// Keep the normal priority.
    #[arg(long)]
    foreground: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// Most memory for all instances, in bytes.
    pub(crate) memory_bytes: usize,
    /// Most memory for one instance, in bytes.
    pub(crate) instance_memory_bytes: usize,
    /// The largest time limits of a module.
    pub(crate) time_max: ModuleTimeLimits,
    /// Whether all calls have the limits of a dry run.
    pub(crate) is_for_dry_runs: bool,
}

impl CompileCommand {
    pub(crate) fn run(&self) -> ExitCode {
        levada_host::run_compiler(if self.foreground { CompilerPriority::Normal } else { CompilerPriority::Low })
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            memory_bytes: MODULES_MEMORY_BYTES_MAX,
            instance_memory_bytes: MODULE_MEMORY_BYTES_MAX,
            time_max: ModuleTimeLimits::DEFAULT_MAX,
            is_for_dry_runs: false,
        }
    }
}

impl Limits {
    /// Checks that the host supports these limits.
    ///
    /// # Errors
    /// [`Usage`] with the name of the setting.
    pub(crate) fn check(&self) -> Result<(), Usage> {
        for (flag, ms) in [("record", self.time_max.record_ms), ("start", self.time_max.start_ms)] {
            if !MODULE_TIME_LIMIT_MS.contains(&ms) {
                let (min, max) = MODULE_TIME_LIMIT_MS.into_inner();
                return Err(Usage(format!("invalid value {ms} for --module-{flag}-ms-max: expected {min} to {max}")));
            }
        }
        let bytes = self.instance_memory_bytes;
        let min = MODULE_MEMORY_BYTES.start();
        let max = MODULE_MEMORY_BYTES.end();
        if MODULE_MEMORY_BYTES.contains(&bytes) {
            return Ok(());
        }
        Err(Usage(format!("invalid value {bytes} for --module-memory-bytes: expected {min} to {max}")))
    }
}

/// Opens the host for a data directory.
///
/// # Errors
/// The reason, if its folder, wasmtime or this program's own file cannot be used.
pub(crate) fn open(data_dir: &Path, limits: &Limits) -> Result<Arc<dyn ModuleHost>, String> {
    let program = own_program().map_err(|error| format!("cannot find the path of this binary: {error}"))?;
    let mut arguments = vec![COMPILE_COMMAND.into()];
    // The broker of `levada module test` has no other clients to protect.
    if limits.is_for_dry_runs {
        arguments.push("--foreground".into());
    }
    let compiler = Compiler::Process { program, arguments };
    let options = HostOptions::new(data_dir.join(FOLDER), compiler, Arc::new(SystemClock));
    let options = HostOptions {
        memory_bytes_max: limits.memory_bytes,
        instance_memory_bytes_max: limits.instance_memory_bytes,
        time_limits_max: limits.time_max,
        is_for_dry_runs: limits.is_for_dry_runs,
        interpreter: INTERPRETER.map(Into::into),
        ..options
    };
    let host =
        Host::open(options).map_err(|error| format!("{error}; to start without modules, use --modules=false"))?;
    Ok(Arc::new(host))
}

/// Returns the path of this binary. In an emulator such as valgrind, [`RUNNING_PROGRAM`] is the emulator's file,
/// although the link has this binary's name.
fn own_program() -> io::Result<PathBuf> {
    let Ok(running) = fs::metadata(RUNNING_PROGRAM) else {
        return std::env::current_exe();
    };
    let named = std::env::current_exe()?;
    let is_emulated = fs::metadata(&named).is_ok_and(|file| file.ino() != running.ino());
    Ok(if is_emulated { named } else { RUNNING_PROGRAM.into() })
}
