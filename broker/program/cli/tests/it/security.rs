//! The login in the real program: its start, its commands, and its secrets. Not here: the permission of each call
//! (tests of the engine, the server and Kafka).

mod causes;
mod commands;
mod provider;
mod secrets;
mod start;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use crate::program::{Printed, Running, http_client, program, run, tolerate_slow_syncs, write_file};

/// A public key, and a JWT that it checks: for `ada` in the group `staff`, until the year 2100.
pub(crate) const JWKS: &str =
    r#"{"keys":[{"kty":"OKP","crv":"Ed25519","x":"rxTGv4i54SBZzfRIBUOdssRHQk9CwlFYesfX5165ynw"}]}"#;
pub(crate) const JWT: &str = "eyJhbGciOiJFZERTQSJ9.eyJpc3MiOiJodHRwczovL2xvZ2luLmV4YW1wbGUiLCJhdWQiOiJsZXZhZGEiLCJzdWIiOiJhZGEiLCJ\
                   ncm91cHMiOlsic3RhZmYiXSwiZXhwIjo0MTAyNDQ0ODAwfQ._7MKDU_SrXTQUrTbIVHqg7Ibmrs10G5NHq5SYRwSwgia55t6DDlA\
                   TCylBgNzNRzStetf7yTptR9SDkag4EoMBA";

/// The directory in which a user works. Its brokers have the default data directory.
struct Home(TempDir);

/// A broker that a user has started.
struct Broker<'a> {
    home: &'a Home,
    running: Running,
    ready: Value,
    url: String,
}

impl Home {
    fn new() -> Self {
        let home = Self(TempDir::new().expect("a temporary directory"));
        write_file(&home.path("jwks.json"), JWKS);
        home
    }

    fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.0.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect(name)
    }

    /// The words of the line are its arguments.
    fn command(&self, line: &str) -> Command {
        let mut command = program();
        command.current_dir(self.0.path()).args(line.split_whitespace());
        command
    }

    /// `levada serve` on a free port of loopback, unless the flags name another.
    fn serve(&self, flags: &str) -> Command {
        let mut command = self.command(&format!("serve --modules=false {flags}"));
        command.env("LEVADA_LISTEN", "127.0.0.1:0");
        command
    }

    /// Starts a broker whose standard error is in the file `log`.
    fn start(&self, flags: &str) -> Broker<'_> {
        drop(fs::remove_file(self.path("log")));
        let log = File::create_new(self.path("log")).expect("a file");
        let running = Running::start(tolerate_slow_syncs(&mut self.serve(flags)).arg("--output=json").stderr(log));
        let ready: Value = serde_json::from_str(&running.line()).expect("the ready line is JSON");
        let url = ready["url"].as_str().expect("a url").replace("0.0.0.0", "127.0.0.1");
        Broker { home: self, running, ready, url }
    }
}

impl Broker<'_> {
    fn command(&self, line: &str) -> Command {
        let mut command = self.home.command(line);
        command.env("LEVADA_URL", &self.url);
        command
    }

    /// Runs a command that can read the data directory.
    fn levada(&self, line: &str) -> Printed {
        run(&mut self.command(line), b"1\n")
    }

    /// Runs a command with a token.
    fn levada_as(&self, token: &str, line: &str) -> Printed {
        run(self.command(line).env("LEVADA_TOKEN", token), b"1\n")
    }

    /// The secret that a command prints.
    fn secret(&self, line: &str) -> String {
        self.levada(line).ok().trim_end().to_owned()
    }

    /// The status of a GET request.
    async fn status(&self, path: &str, token: Option<&str>) -> u16 {
        let request = token
            .into_iter()
            .fold(http_client().get(format!("{}{path}", self.url)), |request, token| request.bearer_auth(token));
        request.send().await.expect("a response").status().as_u16()
    }

    /// Logs in with the code of a link, as the dashboard does.
    async fn open_link(&self, link: &str) -> reqwest::Response {
        let (_, code) = link.split_once("/#login=").expect("a link");
        let request = http_client().post(format!("{}/v1/session", self.url)).header("origin", &self.url);
        request.json(&serde_json::json!({ "code": code })).send().await.expect("a response")
    }

    /// Shuts it down, and returns its log.
    fn stop(mut self) -> String {
        self.running.signal(rustix::process::Signal::TERM);
        assert!(self.running.wait().success());
        self.home.read("log")
    }
}
