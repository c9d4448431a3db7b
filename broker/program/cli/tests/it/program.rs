//! Runs the program: a broker for each test, and commands with their output.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use levada_client::{AcksWord, Client, NewRecord};
use levada_harness::{Pace, Wait};
use rustix::process::{Pid, Signal, kill_process};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use serde_json::Value;
use tempfile::TempDir;
use tokio::net::TcpSocket;

/// The feed that the demo and many tests use.
pub(crate) const FEED: &str = include_str!("../../data/earthquakes.ndjson");

/// Longest wait for an event. Only a broken program needs so long.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

/// Words of the warning that a reader of a result gets if a coordinator needs more than two seconds, as with a slow
/// disk.
pub(crate) const COUNTS_UNKNOWN: &str = "the node that has its counts does not answer";

/// The seed of the random choices in kill tests: the variable `LEVADA_SEED`, or 1.
pub(crate) fn seed() -> u64 {
    std::env::var("LEVADA_SEED").ok().map_or(1, |seed| seed.parse().expect("LEVADA_SEED is a number"))
}

/// The variables with which tests turn the watermarks off, since the disk of the machine may be almost full.
pub(crate) const WATERMARKS: [&str; 2] = ["LEVADA_DISK_WARN_FREE_BYTES", "LEVADA_DISK_MIN_FREE_BYTES"];

/// The program without options from the environment of the test.
pub(crate) fn program() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_levada"));
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("LEVADA_") {
            command.env_remove(name);
        }
    }
    command.envs(WATERMARKS.map(|name| (name, "0")));
    command
}

/// Lets a broker treat its disk as hung, and reject writes, only after one sync has lasted for [`PATIENCE`].
pub(crate) fn tolerate_slow_syncs(serve: &mut Command) -> &mut Command {
    serve.env("LEVADA_REPLICA_LAG_MS", PATIENCE.as_millis().to_string())
}

/// The output and the exit code of a command.
#[derive(Debug)]
pub(crate) struct Printed {
    pub(crate) code: Option<i32>,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl Printed {
    /// The standard output. The exit code must be 0.
    #[track_caller]
    pub(crate) fn ok(self) -> String {
        assert_eq!(self.code, Some(0), "{self:?}");
        self.out
    }

    /// The standard output as JSON. The exit code must be 0.
    #[track_caller]
    pub(crate) fn json(self) -> Value {
        let out = self.ok();
        serde_json::from_str(&out).unwrap_or_else(|error| panic!("{error}: {out}"))
    }

    /// The standard error. The exit code must be this one.
    #[track_caller]
    pub(crate) fn failed(self, code: i32) -> String {
        assert_eq!(self.code, Some(code), "{self:?}");
        self.err
    }
}

/// Runs a command to its end.
pub(crate) fn run(command: &mut Command, input: &[u8]) -> Printed {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program starts");
    let mut stdin = child.stdin.take().expect("it is piped");
    let input = input.to_vec();
    // A command may end before it has read all input.
    let writer = thread::spawn(move || drop(stdin.write_all(&input)));
    let output = child.wait_with_output().expect("the program ends");
    writer.join().expect("writing does not panic");
    Printed { code: output.status.code(), out: into_text(output.stdout), err: into_text(output.stderr) }
}

fn into_text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).expect("tests print text")
}

/// Runs `levada` without a broker.
pub(crate) fn levada(args: &[&str]) -> Printed {
    run(program().args(args), b"")
}

/// A running command with its lines of output. It is killed when it is dropped.
pub(crate) struct Running {
    child: Child,
    lines: Receiver<String>,
}

impl Running {
    pub(crate) fn start(command: &mut Command) -> Self {
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().expect("the program starts");
        let out = BufReader::new(child.stdout.take().expect("it is piped"));
        let (to, lines) = mpsc::channel();
        thread::spawn(move || out.lines().map_while(Result::ok).all(|line| to.send(line).is_ok()));
        Self { child, lines }
    }

    /// Waits for the next line.
    #[track_caller]
    pub(crate) fn line(&self) -> String {
        self.lines.recv_timeout(PATIENCE).expect("it prints a line")
    }

    /// All lines until it ends.
    pub(crate) fn rest(&self) -> Vec<String> {
        std::iter::from_fn(|| self.lines.recv_timeout(PATIENCE).ok()).collect()
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, signal).expect("it is our child");
    }

    pub(crate) fn wait(&mut self) -> ExitStatus {
        self.child.wait().expect("the program ends")
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It fails if the command has ended.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// A port that no other test gets. It is bound but does not listen: connections are refused until a broker listens
/// there.
pub(crate) struct ReservedPort(TcpSocket);

impl ReservedPort {
    pub(crate) fn new() -> Self {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.bind(([127, 0, 0, 1], 0).into()).and_then(|()| socket.set_reuseaddr(true)).expect("a free port");
        Self(socket)
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.0.local_addr().expect("it is bound")
    }
}

/// A broker on a free port.
pub(crate) struct Server {
    pub(crate) running: Running,
    pub(crate) url: String,
    pub(crate) dir: PathBuf,
    own: Option<TempDir>,
}

impl Server {
    /// A broker with its own data directory.
    pub(crate) fn new(flags: &[&str]) -> Self {
        let own = TempDir::new().expect("a temporary directory");
        let server = Self::on(own.path(), flags);
        Self { own: Some(own), ..server }
    }

    /// A broker with this data directory.
    pub(crate) fn on(dir: &Path, flags: &[&str]) -> Self {
        Self::by(&mut program(), dir, 0, flags)
    }

    /// A broker that can start again at the same address.
    pub(crate) fn on_port(dir: &Path, port: &ReservedPort, flags: &[&str]) -> Self {
        Self::by(&mut program(), dir, port.address().port(), flags)
    }

    /// A broker that this command starts. The arguments of the program follow those of the command.
    pub(crate) fn by(command: &mut Command, dir: &Path, port: u16, flags: &[&str]) -> Self {
        command.envs(WATERMARKS.map(|name| (name, "0")));
        tolerate_slow_syncs(command);
        command.args(["serve", "--output", "json", "--log-level", "off", "--listen", &format!("127.0.0.1:{port}")]);
        Self::when_ready(Running::start(command.arg("--data-dir").arg(dir).args(flags)), dir)
    }

    /// Waits until `levada serve --output json` is ready.
    pub(crate) fn when_ready(running: Running, dir: &Path) -> Self {
        let ready: Value = serde_json::from_str(&running.line()).expect("the ready line is JSON");
        let url = ready["url"].as_str().expect("it has a url").to_owned();
        Self { running, url, dir: dir.to_owned(), own: None }
    }

    pub(crate) fn port(&self) -> u16 {
        self.url.rsplit(':').next().and_then(|port| port.parse().ok()).expect("the url ends with the port")
    }

    /// A command for this broker.
    pub(crate) fn command(&self, args: &[&str]) -> Command {
        let mut command = program();
        command.args(args).args(["--url", &self.url]);
        command
    }

    /// Runs a command for this broker.
    pub(crate) fn levada(&self, args: &[&str]) -> Printed {
        run(&mut self.command(args), b"")
    }

    /// Runs a command for this broker with this standard input.
    pub(crate) fn pipe(&self, args: &[&str], input: impl AsRef<[u8]>) -> Printed {
        run(&mut self.command(args), input.as_ref())
    }

    /// The rows of `SELECT query` as CSV. The writers of its sources must catch up, and it must have no other warning.
    #[track_caller]
    pub(crate) fn select(&self, query: &str) -> Vec<String> {
        let begun = Instant::now();
        loop {
            let printed = self.pipe(&["sql", "--output=csv", "--wait-ms=60000"], format!("SELECT {query}"));
            if !printed.err.contains("warning") {
                return printed.ok().lines().skip(1).map(str::to_owned).collect();
            }
            let mut warnings = printed.err.lines().filter(|line| line.contains("warning"));
            let is_temporary = warnings.all(|line| line.contains(COUNTS_UNKNOWN));
            assert!(is_temporary && begun.elapsed() < PATIENCE, "{query}: {}", printed.err);
        }
    }

    /// Stores records in one request.
    pub(crate) fn store(&self, topic: &str, records: &[NewRecord]) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let client = Client::new(&self.url).expect("a valid address");
        runtime.block_on(client.produce(topic, records, AcksWord::All)).expect("they are stored");
    }

    /// Shuts the broker down. Returns its exit status and its directory.
    pub(crate) fn terminate(self) -> (ExitStatus, Option<TempDir>) {
        self.running.signal(Signal::TERM);
        self.ended()
    }

    /// Waits until the broker has ended. Returns its exit status and its directory.
    pub(crate) fn ended(mut self) -> (ExitStatus, Option<TempDir>) {
        (self.running.wait(), self.own.take())
    }
}

/// A client for requests that `levada_client` does not have.
pub(crate) fn http_client() -> reqwest::Client {
    // Reading the certificates of the system would take longer than most tests.
    reqwest::Client::builder().no_proxy().tls_certs_only([]).build().expect("a client")
}

/// A terminal: the side of the user, and the side of the command.
pub(crate) fn terminal() -> (File, File) {
    let screen = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).expect("a terminal");
    grantpt(&screen).and_then(|()| unlockpt(&screen)).expect("it is ours");
    let name = ptsname(&screen, Vec::new()).expect("it has a name").into_string().expect("it is text");
    let other = File::options().read(true).write(true).open(name).expect("its other side");
    (File::from(screen), other)
}

/// Writes a file for a command.
#[expect(clippy::disallowed_methods, reason = "not a file of the broker")]
pub(crate) fn write_file(path: &Path, bytes: impl AsRef<[u8]>) {
    std::fs::write(path, bytes).expect("a temporary file");
}

/// Waits between two checks of a condition, so that other threads and processes get the processor.
#[expect(clippy::disallowed_methods, reason = "a pause between two checks of a condition")]
pub(crate) async fn pause_between_checks() {
    tokio::time::sleep(Duration::from_millis(20)).await;
}

/// A wait whose checks usually start a process, so its pauses grow.
pub(crate) fn slowly() -> Wait {
    Wait::within(5 * PATIENCE).at(Pace::Slowing { first: Duration::ZERO, divisor: 4, max: Duration::from_secs(1) })
}
