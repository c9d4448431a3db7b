//! The shell of `levada sql`, on a terminal.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Child;
use std::sync::mpsc::{self, Receiver};
use std::thread;

use rustix::process::{Pid, Signal, kill_process};

use crate::program::{PATIENCE, Server, terminal};

const PROMPT: &str = "levada> ";
const ARROW_UP: &str = "\x1b[A";
const CTRL_C: &str = "\x03";
const CTRL_D: &str = "\x04";

/// A running shell, as its user sees it.
struct Shell {
    child: Child,
    keyboard: File,
    screen: Receiver<Vec<u8>>,
    unread: Vec<u8>,
}

impl Shell {
    fn start(server: &Server) -> Self {
        let (keyboard, terminal) = terminal();
        let [input, output, errors] = [(); 3].map(|()| terminal.try_clone().expect("a copy"));
        let mut command = server.command(&["sql"]);
        command.env("XDG_STATE_HOME", server.dir.join("state")).env("TERM", "xterm");
        let child = command.stdin(input).stdout(output).stderr(errors).spawn().expect("it starts");
        let (mut shown, (to, screen)) = (keyboard.try_clone().expect("a copy"), mpsc::channel());
        thread::spawn(move || {
            let mut bytes = [0; 4096];
            while shown.read(&mut bytes).is_ok_and(|count| count > 0 && to.send(bytes[..count].to_vec()).is_ok()) {}
        });
        let mut shell = Self { child, keyboard, screen, unread: Vec::new() };
        shell.see(PROMPT);
        shell
    }

    fn press(&mut self, keys: &str) {
        self.keyboard.write_all(keys.as_bytes()).expect("the terminal is open");
    }

    /// Waits until the screen shows this text.
    #[track_caller]
    fn see(&mut self, text: &str) {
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
