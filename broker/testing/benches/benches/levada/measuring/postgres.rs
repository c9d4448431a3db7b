//! A server of PostgreSQL, and `psql` as its client. `LEVADA_BENCH_POSTGRES` is the folder of its programs.

use std::hash::{BuildHasher, RandomState};
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Stdio};

use tempfile::TempDir;

use super::temporary_dir;

/// PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;

/// A server in a temporary folder, until this is dropped.
pub(crate) struct Postgres {
    dir: TempDir,
    programs: PathBuf,
    port: u16,
    password: String,
}

/// A `psql`.
pub(crate) struct Connection {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Postgres {
    pub(crate) fn start() -> Self {
        Self::start_with("")
    }

    /// `settings` are further options of the server, such as `-c wal_level=logical`.
    #[expect(clippy::disallowed_methods, reason = "initdb reads a file")]
    pub(crate) fn start_with(settings: &str) -> Self {
        let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).and_then(|listener| listener.local_addr());
        let port = free.expect("a free port").port();
        let password = RandomState::new().hash_one(port).to_string();
        let server = Self { dir: temporary_dir(), programs: programs(), port, password };
        if rustix::process::geteuid().is_root() {
            std::os::unix::fs::chown(&server.dir, Some(NOBODY), Some(NOBODY)).expect("root may do that");
        }
        std::fs::write(server.dir.path().join("password"), &server.password).expect("the disk takes it");
        let options = format!(
            "-h 127.0.0.1 -p {port} -k '' -c shared_buffers=512MB -c synchronous_commit=off -c jit=off \
             -c random_page_cost=1.1 -c plan_cache_mode=force_generic_plan {settings}"
        );
        let init = ["--username=bench", "--pwfile=password", "--auth=scram-sha-256", "--no-locale", "--no-sync"];
        let is_running =
            server.control("initdb", &init) && server.control("pg_ctl", &["start", "-l", "log", "-o", &options]);
        assert!(
            is_running,
            "PostgreSQL does not start: as root, set LEVADA_BENCH_IN to a folder that all users may enter"
        );
        server
    }

    /// Runs a program on the server's data. Returns whether it has succeeded.
    fn control(&self, program: &str, arguments: &[&str]) -> bool {
        let mut command = Command::new(self.programs.join(program));
        if rustix::process::geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command.current_dir(&self.dir).args(["-D", "data"]).args(arguments).stdout(Stdio::null());
        command.status().is_ok_and(|status| status.success())
    }

    pub(crate) fn url(&self) -> String {
        format!("postgresql://bench:{}@127.0.0.1:{}/postgres", self.password, self.port)
    }

    /// The command of a program that connects to the server, such as `pgbench`.
    pub(crate) fn client(&self, program: &str) -> Command {
        let mut command = Command::new(self.programs.join(program));
        command.envs([("PGHOSTADDR", "127.0.0.1"), ("PGUSER", "bench"), ("PGDATABASE", "postgres")]);
        command.env("PGPORT", self.port.to_string()).env("PGPASSWORD", &self.password);
        command
    }

    pub(crate) fn connect(&self) -> Connection {
        let mut command = self.client("psql");
        command.args(["--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--expanded", "--set=ON_ERROR_STOP=1"]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("psql starts");
        Connection { output: BufReader::new(child.stdout.take().expect("it was asked for")), child }
    }

    /// The CPU time of the main process and of all its children, including those that have ended.
    pub(crate) fn cpu_seconds(&self) -> f64 {
        let file = std::fs::read_to_string(self.dir.path().join("data/postmaster.pid")).expect("it runs");
        let main = file.lines().next().expect("its first line is the process");
        let mut ticks = 0.0;
        for process in std::fs::read_dir("/proc").expect("Linux has it").flatten() {
            let stat = std::fs::read_to_string(process.path().join("stat")).unwrap_or_default();
            let fields: Vec<_> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
            if process.file_name() == main || fields.get(1) == Some(&main) {
                ticks += fields[11..15].iter().map(|field| field.parse::<f64>().expect("a time")).sum::<f64>();
            }
        }
        ticks / 100.0
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.control("pg_ctl", &["stop", "--mode=immediate"]);
    }
}

impl Connection {
    /// Returns a line `column|value` for each value.
    pub(crate) fn run(&mut self, sql: &str) -> String {
        let input = self.child.stdin.as_mut().expect("it was asked for");
        input.write_all(format!("{sql};\n\\echo done\n").as_bytes()).expect("psql reads");
        let mut text = String::new();
        while !text.ends_with("done\n") {
            assert!(self.output.read_line(&mut text).expect("psql writes text") > 0, "psql has failed");
        }
        text
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // This first closes its input.
        self.child.wait().expect("it ends");
    }
}

/// Before version 15, `psql` prints only the last result of a round trip.
fn programs() -> PathBuf {
    let installed = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let newest = installed.map(|version| version.path().join("bin")).max();
    let folder = std::env::var_os("LEVADA_BENCH_POSTGRES").map(PathBuf::from).or(newest);
    folder.expect("PostgreSQL is missing: install version 15 or later, or set LEVADA_BENCH_POSTGRES")
}
