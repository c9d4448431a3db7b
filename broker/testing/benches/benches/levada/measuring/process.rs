//! The servers under load. Each is a process, so its processor time and memory are separate from the client's.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use serde_json::Value;

/// The program that `LEVADA_PROGRAM` names, or that of the profile `dist`.
pub(crate) fn program() -> Command {
    let built = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("dist/levada");
    let path = std::env::var_os("LEVADA_PROGRAM").map_or(built, PathBuf::from);
    assert!(
        path.is_absolute() && path.is_file(),
        "no program at {}: run `cargo build --profile dist -p levada-cli`, or set LEVADA_PROGRAM to an absolute path",
        path.display()
    );
    Command::new(path)
}

/// Where the user time and the system time are in `/proc/PID/stat`, after the name.
const OWN_TIMES: usize = 11;
const CHILD_TIMES: usize = 13;

pub(crate) struct Server {
    child: Child,
    /// The port it listens on.
    pub(crate) port: u16,
    /// What it printed when it was ready.
    #[cfg_attr(not(feature = "instructions"), expect(dead_code, reason = "no other subject uses Kafka's address"))]
    pub(crate) first_line: String,
    /// Seconds from its start until it said that it is ready.
    pub(crate) ready_seconds: f64,
}

impl Server {
    /// Starts `levada serve` over `dir` and waits until it is ready.
    pub(crate) fn levada(dir: &Path) -> Self {
        Self::serve(program(), dir, &[])
    }

    /// Like [`levada`](Self::levada), with any build of the binary, and with flags.
    pub(crate) fn serve(mut command: Command, dir: &Path, flags: &[&str]) -> Self {
        command.args(["serve", "--output", "json", "--log-level", "off"]).env("LEVADA_LISTEN", "127.0.0.1:0");
        Self::spawn(command.arg("--data-dir").arg(dir).args(flags), |line: &str| {
            let ready: Value = serde_json::from_str(line).ok()?;
            ready["url"].as_str()?.rsplit(':').next()?.parse().ok()
        })
    }

    /// Starts a server whose first line says, when it is ready, which port it listens on.
    pub(crate) fn spawn(command: &mut Command, port: impl Fn(&str) -> Option<u16>) -> Self {
        let start = Instant::now();
        let mut child = command.stdout(Stdio::piped()).spawn().expect("the program starts");
        let mut line = String::new();
        let mut output = BufReader::new(child.stdout.take().expect("it was asked for"));
        output.read_line(&mut line).expect("the server says its port");
        let port = port(&line).unwrap_or_else(|| panic!("the server said {line:?} instead of its port"));
        Self { child, port, first_line: line, ready_seconds: start.elapsed().as_secs_f64() }
    }

    #[cfg(feature = "instructions")]
    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Processor time so far, of all its threads.
    pub(crate) fn cpu_seconds(&self) -> f64 {
        read_cpu_seconds(self.child.id(), OWN_TIMES)
    }

    /// The CPU time of the server, plus ended children of it or of the benchmark, such as compilers and commands.
    pub(crate) fn cpu_seconds_with_tools(&self) -> f64 {
        self.cpu_seconds()
            + read_cpu_seconds(self.child.id(), CHILD_TIMES)
            + read_cpu_seconds(std::process::id(), CHILD_TIMES)
    }

    /// Resident memory now, in KiB.
    pub(crate) fn resident_kib(&self) -> u64 {
        self.memory_kib("VmRSS:")
    }

    /// A line of its status in `/proc`.
    pub(crate) fn memory_kib(&self, name: &str) -> u64 {
        self.read_number("status", name)
    }

    /// The bytes of all its calls that write.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.read_number("io", "wchar:")
    }

    /// The bytes that it has given the disk to write, as the kernel counts them.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.read_number("io", "write_bytes:")
    }

    /// Ends it at once, as kill -9 does.
    pub(crate) fn kill(mut self) {
        self.end(rustix::process::Signal::KILL);
    }

    /// Asks it to shut down, and waits.
    pub(crate) fn stop(mut self) {
        self.end(rustix::process::Signal::TERM);
    }

    fn read_number(&self, file: &str, name: &str) -> u64 {
        let text = std::fs::read_to_string(format!("/proc/{}/{file}", self.child.id())).expect("it lives");
        let line = text.lines().find(|line| line.starts_with(name)).expect("Linux has this line");
        line.split_whitespace().nth(1).and_then(|n| n.parse().ok()).expect("a number")
    }

    fn end(&mut self, signal: rustix::process::Signal) {
        let pid = rustix::process::Pid::from_child(&self.child);
        rustix::process::kill_process(pid, signal).expect("it takes signals");
        self.child.wait().expect("it ends");
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            self.end(rustix::process::Signal::KILL);
        }
    }
}

/// The CPU time of any process, without its children.
pub(crate) fn cpu_seconds_of(pid: u32) -> f64 {
    read_cpu_seconds(pid, OWN_TIMES)
}

fn read_cpu_seconds(pid: u32, first_field: usize) -> f64 {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).expect("it lives");
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    fields.skip(first_field).take(2).map(|ticks| ticks.parse::<f64>().expect("a number") / 100.0).sum()
}
