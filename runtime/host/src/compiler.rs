//! The compiler: encodes components, compiles them, and checks schemas and configs. An uploaded file decides how much
//! time and memory this native code needs, and it cannot be interrupted. So it runs in a process of its own, and the
//! operating system limits its CPU time, and on Linux its memory.
//!
//! The host starts the process for each task, writes the task's code and the input to its standard input, and reads the
//! output from its standard output, up to a maximum size. Not here: what the process does (`compiler/program`), and the
//! checks of sizes before (`inspect`), which reject most modules that would fail.

mod go;
mod program;

use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

use levada_extension::ModuleLoadError;
use levada_model::MemoryBudget;
use levada_model::limits::{
    MODULE_BYTES_MAX, MODULE_CODE_BYTES_MAX, MODULE_COMPILE_CPU_S_MAX, MODULE_CONFIG_CHECK_CPU_S_MAX,
    MODULE_REASON_BYTES_MAX,
};
use rustix::process::Signal;

use crate::engine::{Engines, Meter};

pub use program::{CompilerPriority, run_compiler};

/// Exit code for an invalid input. The standard output then has the reason.
const INVALID_INPUT: u8 = 2;
/// The variable with the bytes of memory that the process may use for its task.
const MEMORY_VARIABLE: &str = "COMPILER_MEMORY_BYTES";
/// A debug build compiles several times more slowly, and gets more time, so that it accepts the same modules.
const SLOWDOWN: u64 = if cfg!(debug_assertions) { 3 } else { 1 };

/// Where modules are compiled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Compiler {
    /// Compiles in this process, for tests and tools: only the size checks limit its time and memory.
    InProcess,
    /// Compiles in a separate process with resource limits.
    Process {
        /// A program that calls [`run_compiler`] when it gets these arguments.
        program: PathBuf,
        arguments: Vec<OsString>,
    },
}

/// A task of the compiler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Task {
    /// Encodes a core module as a component.
    Encode {
        /// Whether it was compiled for WASI preview 1.
        wasi: bool,
    },
    /// Compiles a component to machine code.
    Compile(Meter),
    /// Checks whether a text is a JSON Schema.
    Schema,
    /// Checks a config against a schema. The input is the schema's length (8 bytes, big-endian), the schema, the
    /// config.
    Config,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TaskError {
    Input(String),
    /// The task used all its CPU time.
    OutOfTime {
        cpu_s: u64,
    },
    /// The input needed too much memory, or crashed the compiler.
    Crashed(String),
    /// The output is too large.
    TooLarge {
        what: &'static str,
        max: usize,
    },
    /// The input is not the cause.
    Host(String),
}

/// The limits of a task.
#[derive(Clone, Copy, Debug)]
struct TaskLimits {
    cpu_s: u64,
    /// The unit of the output, for the error.
    output: &'static str,
    output_bytes_max: usize,
    /// Whether it runs with a lower priority. A check of a config does not, since requests wait for it.
    is_background: bool,
}

impl Task {
    const ALL: [Self; 6] = [
        Self::Encode { wasi: false },
        Self::Encode { wasi: true },
        Self::Compile(Meter::Time),
        Self::Compile(Meter::Instructions),
        Self::Schema,
        Self::Config,
    ];

    /// The first byte of the process's input.
    fn code(self) -> u8 {
        match self {
            Self::Encode { wasi: false } => b'E',
            Self::Encode { wasi: true } => b'P',
            Self::Compile(Meter::Time) => b'T',
            Self::Compile(Meter::Instructions) => b'I',
            Self::Schema => b'S',
            Self::Config => b'C',
        }
    }

    fn from_code(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|task| task.code() == code)
    }

    fn limits(self) -> TaskLimits {
        let compilation = TaskLimits {
            cpu_s: MODULE_COMPILE_CPU_S_MAX * SLOWDOWN,
            output: "bytes of machine code",
            output_bytes_max: MODULE_CODE_BYTES_MAX,
            is_background: true,
        };
        match self {
            Self::Compile(_) => compilation,
            Self::Encode { .. } => TaskLimits { output: "bytes", output_bytes_max: MODULE_BYTES_MAX, ..compilation },
            Self::Schema | Self::Config => TaskLimits {
                cpu_s: MODULE_CONFIG_CHECK_CPU_S_MAX,
                output: "bytes of errors",
                output_bytes_max: 16 * MODULE_REASON_BYTES_MAX,
                is_background: false,
            },
        }
    }
}

impl Compiler {
    /// Runs a task with an input in several parts, and waits for its output.
    pub(crate) fn run(&self, engines: &Engines, task: Task, input: &[&[u8]]) -> Result<Vec<u8>, TaskError> {
        match self {
            Self::InProcess => program::run_task(Some(engines), task, &input.concat()).map_err(TaskError::Input),
            Self::Process { program, arguments } => run_process(program, arguments, task, input),
        }
    }
}

fn run_process(program: &Path, arguments: &[OsString], task: Task, input: &[&[u8]]) -> Result<Vec<u8>, TaskError> {
    let TaskLimits { output: what, output_bytes_max: max, .. } = task.limits();
    let mut compiler = Command::new(program)
        .args(arguments)
        .env_clear()
        .env(MEMORY_VARIABLE, MemoryBudget::Compiler.bytes().to_string())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .map_err(process_error)?;
    let mut stdin = compiler.stdin.take().expect("it is piped");
    // If the compiler ends early, its exit status below says why.
    let _ = stdin.write_all(&[task.code()]).and_then(|()| input.iter().try_for_each(|part| stdin.write_all(part)));
    drop(stdin);
    let mut output = Vec::new();
    let stdout = compiler.stdout.take().expect("it is piped");
    let read = stdout.take(max as u64 + 1).read_to_end(&mut output);
    let is_too_large = output.len() > max;
    if is_too_large || read.is_err() {
        // It fails if the process has ended by itself.
        let _ = compiler.kill();
    }
    let status = compiler.wait().map_err(process_error)?;
    read.map_err(process_error)?;
    if is_too_large {
        return Err(TaskError::TooLarge { what, max });
    }
    match status.code() {
        Some(0) => Ok(output),
        Some(code) if code == i32::from(INVALID_INPUT) => {
            Err(TaskError::Input(String::from_utf8_lossy(&output).into_owned()))
        }
        _ => Err(stopped(status, task)),
    }
}

fn process_error(error: io::Error) -> TaskError {
    TaskError::Host(format!("the compiler's process failed: {error}"))
}

/// Converts the status of a process that did not exit by itself. The input can cause only a few signals. Others come
/// from an operator or from a system without memory, so the input is not the cause.
fn stopped(status: ExitStatus, task: Task) -> TaskError {
    let cpu_s = task.limits().cpu_s;
    let memory_bytes = MemoryBudget::Compiler.bytes();
    let crashes = [Signal::ABORT, Signal::SEGV, Signal::BUS, Signal::ILL].map(Signal::as_raw);
    match status.signal() {
        Some(signal) if signal == Signal::XCPU.as_raw() => TaskError::OutOfTime { cpu_s },
        Some(signal) if crashes.contains(&signal) => TaskError::Crashed(format!(
            "the compiler failed ({status}); it may use {memory_bytes} bytes of memory for a module, and at most half of the node's memory"
        )),
        _ => TaskError::Host(format!("the compiler was stopped before it finished ({status})")),
    }
}

impl From<TaskError> for ModuleLoadError {
    fn from(error: TaskError) -> Self {
        match error {
            TaskError::Input(detail) | TaskError::Crashed(detail) => Self::Invalid { detail },
            TaskError::OutOfTime { cpu_s } => Self::CompileTimeout { cpu_s },
            TaskError::TooLarge { what, max } => Self::Limit { what, got: max as u64 + 1, max: max as u64 },
            TaskError::Host(reason) => Self::Host { reason },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_task_has_a_code_of_its_own() {
        for task in Task::ALL {
            assert_eq!(Task::from_code(task.code()), Some(task));
        }
        assert_eq!(Task::from_code(b'?'), None);
    }
}
