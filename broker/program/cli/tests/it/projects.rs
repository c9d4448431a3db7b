//! `levada apply` and `levada export`. Not here: kills during a rebuild (tests of `levada_queries`).

mod exports;
pub(crate) mod manifests;
mod readers;
mod statements;

use std::fs;
use std::process::Command;

use tempfile::TempDir;

use crate::program::{Printed, Server, run, write_file};

/// Each statement comes before the one that it reads.
pub(crate) const PIPELINE: &str = "CREATE TABLE sums AS SELECT shop, SUM(total) AS total FROM paid GROUP BY shop;
CREATE STREAM paid AS SELECT shop, total FROM sales WHERE status <> 'declined';
CREATE STREAM sales (shop STRING, total INT, status STRING);
";
pub(crate) const SALES: &str = "INSERT INTO sales VALUES ('a', 10, 'paid'), ('b', 30, 'test')";
const SECRET: &str = "whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5";

/// A folder, and a broker for it.
struct Project {
    server: Server,
    folder: TempDir,
}

impl Project {
    fn new(flags: &[&str]) -> Self {
        Self::at(Server::new(flags))
    }

    fn at(server: Server) -> Self {
        Self { server, folder: TempDir::new().expect("a temporary directory") }
    }

    /// A running project with these statements in `a.sql`, after their first records.
    fn running(statements: &str) -> Self {
        let project = Self::new(&[]);
        project.write("a.sql", statements);
        project.apply("");
        project.sql(SALES);
        assert_eq!(project.sums(), ["a,10", "b,30"]);
        project
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        write_file(&self.folder.path().join(name), content);
    }

    fn edit(&self, name: &str, old: &str, new: &str) {
        let text = fs::read_to_string(self.folder.path().join(name)).expect(name);
        assert!(text.contains(old), "{text}");
        self.write(name, text.replace(old, new));
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = self.server.command(args);
        command
            .current_dir(self.folder.path())
            .env("LEVADA_DATA_DIR", &self.server.dir)
            .env("INLET_DOOR_SECRET", SECRET)
            .env("WEBHOOK_T_MAIL_URL", "http://127.0.0.1:1/mail")
            .env("WEBHOOK_T_MAIL_HEADER_AUTHORIZATION", SECRET);
        command
    }

    /// Spaces separate the arguments.
    fn levada(&self, line: &str) -> Printed {
        run(&mut self.command(&line.split_whitespace().collect::<Vec<_>>()), b"")
    }

    #[track_caller]
    fn sql(&self, text: &str) -> String {
        run(&mut self.command(&["sql", "--output=csv", text]), b"").ok()
    }

    /// Returns the plan. A second one must be empty.
    #[track_caller]
    fn apply(&self, flags: &str) -> String {
        let plan = self.levada(&format!("apply . {flags}")).ok();
        self.levada(&format!("apply . --check {flags}")).ok();
        plan
    }

    #[track_caller]
    fn assert_fails(&self, flags: &str, words: &str) {
        assert_has(&self.levada(&format!("apply . {flags}")).failed(1), words);
    }

    #[track_caller]
    fn sums(&self) -> Vec<String> {
        self.server.select("* FROM sums ORDER BY 1")
    }
}

#[track_caller]
fn assert_has(text: &str, words: &str) {
    assert!(text.contains(words), "expected {words:?} in:\n{text}");
}
