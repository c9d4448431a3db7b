//! A broker that runs in callgrind, and counts only while a load runs.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::measuring::broker::Broker;
use crate::measuring::process::program;

/// Valgrind has too few addresses for the usual pool of module instances. With this limit, the broker takes a small
/// pool, and the code of modules checks its bounds.
const ADDRESSES_BYTES: u64 = 48 << 30;

pub(super) struct CountedBroker {
    pub(super) broker: Broker,
    /// Has the broker's data and the files of callgrind, and space for others.
    pub(super) dir: PathBuf,
}

impl CountedBroker {
    /// The broker gets one core, so that it has the same threads on each machine.
    pub(super) fn start(dir: &Path) -> Self {
        let mut command = Command::new("taskset");
        command.args(["--cpu-list", &first_core(), "prlimit", &format!("--as={ADDRESSES_BYTES}")]);
        // Valgrind hides some features of the processor. The compiler of modules must see the same ones, so it runs
        // there too.
        command.args(["valgrind", "--quiet", "--tool=callgrind", "--instr-atstart=no", "--trace-children=yes"]);
        command.arg(format!("--callgrind-out-file={}/callgrind.%p", dir.display())).arg(program().get_program());
        // Valgrind makes all code much slower. A call that missed its limit would run again, and count twice.
        let flags = ["--kafka-listen=127.0.0.1:0", "--module-record-ms-max=60000", "--module-start-ms-max=60000"];
        Self { broker: Broker::start_program(command, &dir.join("data"), &flags), dir: dir.to_owned() }
    }

    /// The instructions of all the broker's threads while `load` runs, for each of its records. Those of the kernel do
    /// not count.
    pub(super) fn count(&self, records: usize, load: impl FnOnce()) -> u64 {
        self.control("instrumentation on");
        load();
        self.control("dump");
        let dump = self.dir.join(format!("callgrind.{}.1", self.broker.server.pid()));
        let text = fs::read_to_string(dump).expect("callgrind has written its first dump");
        let total = text.lines().find_map(|line| line.strip_prefix("totals: ")?.parse::<u64>().ok());
        total.expect("a dump ends with its total") / records as u64
    }

    fn control(&self, command: &str) {
        let pid = format!("--pid={}", self.broker.server.pid());
        let output = Command::new("vgdb").arg(pid).args(command.split(' ')).output().expect("valgrind has vgdb");
        assert!(output.status.success(), "vgdb {command}: {}", String::from_utf8_lossy(&output.stderr));
    }
}

/// The first core that this process may use.
fn first_core() -> String {
    let status = fs::read_to_string("/proc/self/status").expect("Linux has this file");
    let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:")).expect("Linux has this line");
    list.trim().chars().take_while(char::is_ascii_digit).collect()
}
