//! The baseline: PostgreSQL with covering indexes and prepared statements. A pool of connections polls each dashboard once a second, with
//! one round trip for its five tiles. Like Levada's topics here, it does not wait for the disk. No web server stands before it.

use std::hash::{BuildHasher, RandomState};
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use super::shops::{Delays, Shops, TILES, now_ms, ticks};
use crate::measuring::latency::Percentiles;
use crate::measuring::temporary_dir;

const CONNECTIONS: u64 = 5;
/// PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;
const TABLES: &str = "
    CREATE TABLE products (id int PRIMARY KEY, name text);
    CREATE TABLE orders (id int PRIMARY KEY, shop int, product int, amount int);
    CREATE TABLE hits (shop int, page text, visitor int, ts timestamptz)";
const INDEXES: &str = "
    CREATE INDEX ON orders (shop, id) INCLUDE (product, amount);
    CREATE INDEX ON hits (shop, ts) INCLUDE (page, visitor);
    CREATE INDEX ON hits (shop);
    VACUUM ANALYZE;
    CHECKPOINT";

/// A server in a temporary folder, until this is dropped.
pub(super) struct Postgres {
    dir: TempDir,
    programs: PathBuf,
    port: u16,
    password: String,
}

/// A `psql`.
pub(super) struct Connection {
    child: Child,
    output: BufReader<ChildStdout>,
}

/// The cores that the server uses, and the delays of the writes.
pub(super) fn measure(shops: Shops, seconds: u64) -> (f64, Percentiles) {
    let server = Postgres::start();
    let mut writer = server.connect();
    writer.load(shops);
    let mut pool: Vec<_> = (0..CONNECTIONS).map(|_| server.connect()).collect();
    for connection in &mut pool {
        connection.prepare(&TILES.map(str::to_owned));
    }
    let delays = &Delays::default();
    let before = server.cpu_seconds();
    let began = Instant::now();
    let percentiles = std::thread::scope(|scope| {
        for (first, connection) in (0..).zip(&mut pool) {
            // The order of the polls must not follow that of the writes.
            let own: Vec<_> =
                (first..shops.count).step_by(CONNECTIONS as usize).map(|n| n * 7_919 % shops.count).collect();
            let start = began + Duration::from_secs(first) / shops.count as u32;
            scope.spawn(move || {
                // Two further rounds show the last writes.
                let polls = own.repeat(seconds as usize + 2).into_iter().zip(ticks(start, own.len() as u64));
                polls.for_each(|(shop, _)| connection.poll(shop, delays));
            });
        }
        shops.write(seconds, delays, &mut |source, n| writer.insert(source.name(), &shops.row(source, n, now_ms())))
    });
    ((server.cpu_seconds() - before) / began.elapsed().as_secs_f64(), percentiles)
}

impl Postgres {
    #[expect(clippy::disallowed_methods, reason = "initdb reads a file")]
    pub(super) fn start() -> Self {
        let port =
            TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).and_then(|it| it.local_addr()).expect("a free port").port();
        let password = RandomState::new().hash_one(port).to_string();
        let server = Self { dir: temporary_dir(), programs: programs(), port, password };
        if rustix::process::geteuid().is_root() {
            std::os::unix::fs::chown(&server.dir, Some(NOBODY), Some(NOBODY)).expect("root may do that");
        }
        std::fs::write(server.dir.path().join("password"), &server.password).expect("the disk takes it");
        let options = format!(
            "-h 127.0.0.1 -p {port} -k '' -c shared_buffers=512MB -c synchronous_commit=off -c jit=off \
             -c random_page_cost=1.1 -c plan_cache_mode=force_generic_plan"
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

    pub(super) fn connect(&self) -> Connection {
        let mut command = Command::new(self.programs.join("psql"));
        command.args(["--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--expanded", "--set=ON_ERROR_STOP=1"]);
        command.arg(format!("hostaddr=127.0.0.1 port={} user=bench dbname=postgres", self.port));
        command.env("PGPASSWORD", &self.password).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("psql starts");
        Connection { output: BufReader::new(child.stdout.take().expect("it was asked for")), child }
    }

    /// Of the main process and of all its children, also those that have ended.
    pub(super) fn cpu_seconds(&self) -> f64 {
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
    fn load(&mut self, shops: Shops) {
        self.run(TABLES);
        let now_ms = now_ms();
        for (source, count) in shops.history() {
            self.fill(source.name(), count, &|n| shops.row(source, n, now_ms));
        }
        self.run(INDEXES);
    }

    /// Gives a new table its first rows, which are JSON objects.
    pub(super) fn fill(&mut self, table: &str, count: u64, row: &dyn Fn(u64) -> String) {
        self.run(&format!(
            "PREPARE add_{table}(json) AS INSERT INTO {table} SELECT * FROM json_populate_recordset(NULL::{table}, $1)"
        ));
        for first in (0..count).step_by(1_000) {
            let rows: Vec<_> = (first..count.min(first + 1_000)).map(row).collect();
            self.insert(table, &rows.join(","));
        }
    }

    /// For a table that it has filled. `rows` are JSON objects with commas between them.
    pub(super) fn insert(&mut self, table: &str, rows: &str) {
        self.run(&format!("EXECUTE add_{table}('[{rows}]')"));
    }

    pub(super) fn prepare(&mut self, queries: &[String]) {
        for (tile, sql) in queries.iter().enumerate() {
            self.run(&format!("PREPARE tile{tile}(int) AS {}", sql.replace('?', "$1")));
        }
    }

    /// Runs so many prepared queries in one round trip, with this value for each `?`.
    pub(super) fn execute(&mut self, count: usize, value: u64) -> String {
        let tiles: Vec<_> = (0..count).map(|tile| format!("EXECUTE tile{tile}({value})")).collect();
        self.run(&tiles.join(r"\;"))
    }

    fn poll(&mut self, shop: u64, delays: &Delays) {
        for (column, value) in self.execute(TILES.len(), shop).lines().filter_map(|line| line.split_once('|')) {
            delays.note(shop, column, value.parse().unwrap_or(0));
        }
    }

    /// Returns a line `column|value` for each value.
    pub(super) fn run(&mut self, sql: &str) -> String {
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
