//! The compiler's process: reads one task from the standard input, and writes its output to the standard output.

use std::io::{self, Read, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;

use levada_converter::module_config;
use levada_model::limits::MODULE_COMPILE_MEMORY_BYTES_MAX;
use rustix::process::{Resource, Rlimit, getrlimit, setpriority_process, setrlimit};
use wasi_preview1_component_adapter_provider::{
    WASI_SNAPSHOT_PREVIEW1_ADAPTER_NAME, WASI_SNAPSHOT_PREVIEW1_REACTOR_ADAPTER,
};
use wasmtime::Engine;
use wit_component::ComponentEncoder;

use super::go::GoProgram;
use super::{INVALID_INPUT, MEMORY_VARIABLE, Task, TaskLimits};
use crate::artifact::load_compiled;
use crate::engine::Engines;
use crate::source_lines::with_lines_in_names;

/// The priority of a background task, below that of the broker.
const NICE: i32 = 10;

/// How a compilation shares the cores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompilerPriority {
    /// Below that of the broker, whose requests come first.
    Low,
    /// The priority for a compilation that a user waits for, where no broker serves others.
    Normal,
}

/// Runs the compiler's process: one task from the standard input to the standard output.
pub fn run_compiler(priority: CompilerPriority) -> ExitCode {
    run(priority).unwrap_or(ExitCode::FAILURE)
}

fn run(priority: CompilerPriority) -> io::Result<ExitCode> {
    stop_with_parent()?;
    let mut code = [0];
    io::stdin().read_exact(&mut code)?;
    let task = Task::from_code(code[0]).ok_or_else(|| io::Error::from(io::ErrorKind::InvalidData))?;
    limit(task.limits(), priority)?;
    let mut input = Vec::new();
    io::stdin().read_to_end(&mut input)?;
    let engines = match task {
        Task::Compile(_) => Some(Engines::new().map_err(io::Error::other)?),
        Task::Encode { .. } | Task::Schema | Task::Config => None,
    };
    // macOS counts all addresses, and rejects the limit.
    if cfg!(target_os = "linux") {
        lower_limit(Resource::Data, data_bytes_max().unwrap_or(u64::MAX).min(MODULE_COMPILE_MEMORY_BYTES_MAX))?;
    }
    // The input is the cause of a panic, as of any other crash.
    let result = catch_unwind(AssertUnwindSafe(|| run_task(engines.as_ref(), task, &input)));
    let result = result.unwrap_or_else(|_| Err("the compiler panicked".to_owned()));
    let mut stdout = io::stdout().lock();
    let (output, exit_code) = match result {
        Ok(output) => (output, ExitCode::SUCCESS),
        Err(reason) => (reason.into_bytes(), ExitCode::from(INVALID_INPUT)),
    };
    stdout.write_all(&output)?;
    stdout.flush()?;
    Ok(exit_code)
}

/// Makes the system kill this process when the thread that waits for it ends. Otherwise it would outlive a host that
/// was killed. Only Linux has this.
fn stop_with_parent() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?;
    Ok(())
}

fn limit(limits: TaskLimits, priority: CompilerPriority) -> io::Result<()> {
    lower_limit(Resource::Cpu, limits.cpu_s)?;
    lower_limit(Resource::Core, 0)?;
    if limits.is_background && priority == CompilerPriority::Low {
        setpriority_process(None, NICE)?;
    }
    Ok(())
}

/// The system counts all writable addresses, also the untouched ones in the pool of the engine. So the task's memory is
/// added to them.
fn data_bytes_max() -> Option<u64> {
    let of_task: u64 = std::env::var(MEMORY_VARIABLE).ok()?.parse().ok()?;
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kib = status.lines().find_map(|line| line.strip_circumfix("VmData:", "kB"))?;
    Some(kib.trim().parse::<u64>().ok()? * 1024 + of_task)
}

/// Sets a limit of the system, unless it is already lower. The hard limit is one higher, because the process gets a
/// signal that names the cause between the two.
fn lower_limit(resource: Resource, most: u64) -> io::Result<()> {
    let system = getrlimit(resource);
    let maximum = system.maximum.map_or(most + 1, |maximum| maximum.min(most + 1));
    let current = system.current.map_or(most, |current| current.min(most)).min(maximum);
    Ok(setrlimit(resource, Rlimit { current: Some(current), maximum: Some(maximum) })?)
}

/// Returns the output of a task, or what is wrong with the input. A compilation needs the engines.
pub(super) fn run_task(engines: Option<&Engines>, task: Task, input: &[u8]) -> Result<Vec<u8>, String> {
    match task {
        Task::Encode { wasi } => encode(input, wasi),
        Task::Compile(meter) => {
            let engine = engines.expect("the caller has engines for a compilation").get(meter);
            compile(engine, input).map_err(|error| format!("{error:#}"))
        }
        Task::Schema => module_config::check_schema(text(input)?).map(|()| Vec::new()),
        Task::Config => {
            let (length, texts) = input.split_first_chunk().ok_or("the input is too short")?;
            let length = usize::try_from(u64::from_be_bytes(*length)).map_err(|_| "the input is too short")?;
            let (schema, config) = texts.split_at_checked(length).ok_or("the input is too short")?;
            module_config::check_config(text(schema)?, text(config)?).map(|()| Vec::new())
        }
    }
}

fn encode(module: &[u8], wasi: bool) -> Result<Vec<u8>, String> {
    let go = GoProgram::prepare(module).map_err(|error| format!("the program in Go cannot be linked: {error}"))?;
    let with_lines = with_lines_in_names(module);
    let (module, adapter) = match &go {
        Some(go) => (&go.module[..], &go.adapter[..]),
        None => (with_lines.as_deref().unwrap_or(module), WASI_SNAPSHOT_PREVIEW1_REACTOR_ADAPTER),
    };
    ComponentEncoder::default()
        .validate(true)
        .module(module)
        .and_then(|encoder| match wasi {
            true => encoder.adapter(WASI_SNAPSHOT_PREVIEW1_ADAPTER_NAME, adapter),
            false => Ok(encoder),
        })
        .and_then(|encoder| encoder.encode())
        .map_err(|error| {
            format!("it cannot be converted to a component; build it with the SDK or wit-bindgen: {error:#}")
        })
}

fn compile(engine: &Engine, component: &[u8]) -> wasmtime::Result<Vec<u8>> {
    let code = engine.precompile_component(component)?;
    // Only loading shows whether its instances fit into the pool. An error is the component's, since the code is our
    // own.
    load_compiled(&code, engine)?;
    Ok(code)
}

fn text(input: &[u8]) -> Result<&str, String> {
    std::str::from_utf8(input).map_err(|_| "it is not UTF-8".to_owned())
}
