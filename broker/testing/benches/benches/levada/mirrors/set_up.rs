//! A database, and a broker with a mirror of it.

use std::io::{BufRead, BufReader};
use std::process::{Child, ChildStdout, Stdio};
use std::time::Instant;

use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::live::shops::ticks;
use crate::measuring::broker::Broker;
use crate::measuring::postgres::{Connection, Postgres};
use crate::measuring::temporary_dir;

const MIRROR: &str = "/v1/mirrors/bench";
/// Each look at the mirror's state costs the broker some CPU time.
const POLLS_A_SECOND: u64 = 10;

pub(super) struct SetUp {
    pub(super) broker: Broker,
    pub(super) application: Connection,
    pub(super) database: Postgres,
    _dir: TempDir,
}

/// A `pg_recvlogical`, which prints each change as text.
pub(super) struct Receiver {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl SetUp {
    /// The broker has no mirror yet. Commits wait for the disk, because the stream sends only what is flushed.
    pub(super) fn start() -> Self {
        let database = Postgres::start_with("-c wal_level=logical -c synchronous_commit=on");
        let dir = temporary_dir();
        let broker = Broker::start(dir.path(), &["--mirror-allow=127.0.0.1"]);
        let mut application = database.connect();
        application.run("CREATE TABLE other (id int PRIMARY KEY)");
        Self { broker, application, database, _dir: dir }
    }

    /// Returns when the first copy has committed.
    pub(super) fn mirror(&mut self, tables: &str) {
        self.application.run(&format!("CREATE PUBLICATION levada FOR TABLE other, {tables}"));
        self.broker.json(Method::PUT, MIRROR, &json!({ "url": self.database.url() }));
        self.wait_for_copy();
    }

    /// Returns the number of differences.
    pub(super) fn copy_again(&self) -> u64 {
        self.broker.ask(Method::POST, &format!("{MIRROR}/copy"), "", Vec::new());
        self.wait_for_copy()["differences"].as_u64().expect("a number")
    }

    /// Returns when the mirror has all earlier commits. The query reads an empty table.
    pub(super) fn catch_up(&self) {
        let query = json!({ "sql": "SELECT * FROM other", "wait_ms": 60_000 }).to_string();
        loop {
            let lines = self.broker.text(Method::POST, "/v1/sql", "application/json", query.clone().into_bytes());
            if !lines.contains(r#""type":"warning""#) {
                return;
            }
        }
    }

    pub(super) fn pgbench(&self, arguments: &[&str]) {
        let output = self.database.client("pgbench").args(arguments).output().expect("pgbench starts");
        assert!(output.status.success(), "pgbench has failed: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// The result of a query with one number.
    pub(super) fn number(&mut self, sql: &str) -> u32 {
        let text = self.application.run(sql);
        let value = text.lines().find_map(|line| line.split_once('|')?.1.parse().ok());
        value.unwrap_or_else(|| panic!("{sql} gives no number: {text}"))
    }

    /// The broker's CPU time for some work, in seconds.
    pub(super) fn cpu_seconds_of(&mut self, work: impl FnOnce(&mut Self)) -> f64 {
        let before = self.broker.server.cpu_seconds();
        work(self);
        self.broker.server.cpu_seconds() - before
    }

    fn wait_for_copy(&self) -> Value {
        let mut states = ticks(Instant::now(), POLLS_A_SECOND).map(|_| self.broker.get(MIRROR)["status"].take());
        let status = states.find(|status| status["state"] != "starting" && status["state"] != "copying");
        let mut status = status.expect("the ticks have no end");
        assert_eq!(status["state"], "following", "{status}");
        status["copy"].take()
    }
}

impl Receiver {
    pub(super) fn start(set_up: &mut SetUp) -> Self {
        set_up.application.run("SELECT pg_create_logical_replication_slot('baseline', 'test_decoding')");
        let mut command = set_up.database.client("pg_recvlogical");
        command.args(["--dbname=postgres", "--slot=baseline", "--start", "--file=-", "--option=skip-empty-xacts"]);
        let mut child = command.stdout(Stdio::piped()).spawn().expect("pg_recvlogical starts");
        Self { output: BufReader::new(child.stdout.take().expect("it was asked for")), child }
    }

    pub(super) fn wait_for_commit(&mut self) {
        let mut lines = (&mut self.output).lines().map_while(Result::ok);
        assert!(lines.any(|line| line.starts_with("COMMIT")), "pg_recvlogical has ended");
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.child.kill().and_then(|()| self.child.wait()).expect("it ends");
    }
}
