//! `levada sql` on a terminal: its shell, and its progress.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Child, Command};
use std::sync::mpsc::{self, Receiver};
use std::thread;

use rustix::process::{Pid, Signal, kill_process};

use crate::program::{PATIENCE, Server, program, terminal};

const PROMPT: &str = "levada> ";
const ARROW_UP: &str = "\x1b[A";
const CTRL_C: &str = "\x03";
const CTRL_D: &str = "\x04";

/// A running shell, as its user sees it.
pub(super) struct Shell {
    child: Child,
    keyboard: File,
    screen: Receiver<Vec<u8>>,
    unread: Vec<u8>,
}

impl Shell {
    fn start(server: &Server) -> Self {
        let mut shell = Self::run(server.command(&["sql"]).env("XDG_STATE_HOME", server.dir.join("state")));
        shell.see(PROMPT);
        shell
    }

    pub(super) fn run(command: &mut Command) -> Self {
        let (keyboard, terminal) = terminal();
        let [input, output, errors] = [(); 3].map(|()| terminal.try_clone().expect("a copy"));
        command.env("TERM", "xterm");
        let child = command.stdin(input).stdout(output).stderr(errors).spawn().expect("it starts");
        let mut shown = keyboard.try_clone().expect("a copy");
        let (to, screen) = mpsc::channel();
        thread::spawn(move || {
            let mut bytes = [0; 4096];
            while shown.read(&mut bytes).is_ok_and(|count| count > 0 && to.send(bytes[..count].to_vec()).is_ok()) {}
        });
        Self { child, keyboard, screen, unread: Vec::new() }
    }

    fn press(&mut self, keys: &str) {
        self.keyboard.write_all(keys.as_bytes()).expect("the terminal is open");
    }

    /// Waits until the screen shows this text.
    #[track_caller]
    pub(super) fn see(&mut self, text: &str) {
        loop {
            if let Some(at) = self.unread.windows(text.len()).position(|bytes| bytes == text.as_bytes()) {
                self.unread.drain(..at + text.len());
                return;
            }
            let more = self.screen.recv_timeout(PATIENCE);
            self.unread
                .extend(more.unwrap_or_else(|_| panic!("no {text:?} in {:?}", String::from_utf8_lossy(&self.unread))));
        }
    }

    /// Types keys, and waits for their result and the next prompt.
    #[track_caller]
    fn ask(&mut self, keys: &str, result: &str) {
        self.press(keys);
        self.see(result);
        self.see(PROMPT);
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // It fails if the shell has ended.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

pub(super) fn a_user_types_statements(server: &Server) {
    let mut shell = Shell::start(server);
    shell.ask("SELECT nme FROM users;\r", "\r\n  SELECT nme FROM users;\r\n         ^^^\r\n");
    shell.ask(&format!("DROP TABLE users{CTRL_C}"), "\r\n");
    shell.ask("help\r", "Ctrl-D");
    shell.ask("\\dt\r", "no such command");
    shell.ask("SET 'auto.offset.reset' = 'earliest';\r", "\nSET\r\n");
    shell.ask("SELECT nme FROM users;\r", "line 1, column 8: ");
    shell.press("SELECT status FROM orders EMIT CHANGES;\r");
    shell.see("Ctrl-C ends the query");
    shell.see("REJECTED\r\n");
    // What the system does for Ctrl-C, if the terminal controls the process.
    kill_process(Pid::from_child(&shell.child), Signal::INT).expect("it is our child");
    shell.see(PROMPT);
    shell.ask("SELECT name || ';\r' AS n -- ;\rFROM users;\r", "\r\nZoë;;\\n\r\n(1 row, ");
    shell.press(CTRL_D);
    assert!(shell.child.wait().expect("it ends").success());

    let history = fs::metadata(server.dir.join("state/levada/sql-history")).expect("a history");
    assert_eq!(history.permissions().mode() & 0o077, 0, "only its user reads it");
    let mut shell = Shell::start(server);
    shell.ask(&format!("{ARROW_UP}\r"), "\r\nZoë;;\\n\r\n");
    shell.press("exit\r");
    assert!(shell.child.wait().expect("it ends").success());
}

/// The test plays the broker, so that the query lasts until the screen shows its progress.
#[test]
fn a_long_query_shows_its_progress_and_erases_it() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("it has an address"));
    let mut shell = Shell::run(program().args(["sql", "SELECT n FROM t", "--url", &url]));
    let (mut socket, _) = listener.accept().expect("the command connects");
    let mut request = Vec::new();
    while !request.ends_with(b"}") {
        let mut byte = [0];
        socket.read_exact(&mut byte).expect("the whole request");
        request.push(byte[0]);
    }
    let columns = r#""columns":[{"name":"n","type":"INT","key":false}],"push":false,"resumed":false"#;
    write!(socket, "HTTP/1.1 200 OK\r\ncontent-type: application/x-ndjson\r\nconnection: close\r\n\r\n").expect("open");
    writeln!(socket, r#"{{"type":"columns","kind":"stream",{columns}}}"#).expect("open");
    for (line, shown) in [
        (r#"{"type":"progress","read":3000,"lag":1000,"cursor":null}"#, "3,000 records read (75%), 1,000 left, "),
        (r#"{"type":"warning","detail":"slow"}"#, "\r\x1b[Kwarning: slow\r\n"),
        (r#"{"type":"progress","read":4000,"lag":0,"cursor":null}"#, "4,000 records read (100%), 0 left, "),
        (r#"{"type":"end","rows":0,"read":4000,"skipped":0}"#, "\r\x1b[Kn\r\n(0 rows, "),
    ] {
        writeln!(socket, "{line}").expect("open");
        shell.see(shown);
    }
    drop(socket);
    assert!(shell.child.wait().expect("it ends").success());
}
