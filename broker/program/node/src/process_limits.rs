//! The limits of the process: how many files may be open, how large they may become, and how much memory it has.

use std::path::Path;
use std::process::Command;
use std::{fs, io};

use rustix::process::{Resource, Signal, getrlimit, setrlimit};
use tokio::signal::unix::{SignalKind, signal};

/// Connections leave a quarter of the files that may be open to the logs. Up to this many files, they leave half.
const LOG_FILES_USUAL: usize = 4_096;
/// The default allows one connection for so much memory. An event stream needs less than a quarter of it.
const MEMORY_BYTES_PER_CONNECTION: usize = 128 << 10;
/// A default that the limit of open files lowers gets a warning only below this.
const CONNECTIONS_USUAL: usize = 10_000;
/// This part (1/N) of the rest stays free for files that are open only for a moment, and for files that are not logs.
const OTHERS_PART: usize = 4;
/// The memory of a machine whose system does not report it.
const ASSUMED_MEMORY_BYTES: usize = 2 << 30;
/// Where Linux has the files of control groups.
const GROUPS_DIR: &str = "/sys/fs/cgroup";

/// How the open files of the process are divided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OpenFiles {
    pub(crate) http: ConnectionLimit,
    /// The limit of Kafka connections; `None` without a Kafka listener.
    pub(crate) kafka: Option<ConnectionLimit>,
    /// The maximum number of files that logs keep open.
    pub(crate) logs_max: usize,
}

/// The connections of one listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ConnectionLimit {
    /// What the open files allow.
    pub(crate) max: usize,
    /// What the operator expects: `--max-connections`, or without it the usual number.
    pub(crate) wanted: usize,
}

impl OpenFiles {
    /// Raises the limit as far as the system allows, and divides the files among connections and logs.
    pub(crate) fn divide(connections_requested: usize, memory_bytes: usize, has_kafka: bool) -> Self {
        let files_max = raise_open_files_limit().and_then(|max| max.try_into().ok()).unwrap_or(usize::MAX);
        let files = Self::of(connections_requested, memory_bytes, has_kafka, files_max);
        for (listener, ConnectionLimit { max, wanted }) in files.listeners() {
            if max < wanted {
                tracing::warn!(
                    listener,
                    connections_requested = wanted,
                    connections_max = max,
                    "the limit of open files allows fewer connections than requested; raise ulimit -n"
                );
            }
        }
        files
    }

    /// The limits, each with the name of its listener.
    pub(crate) fn listeners(&self) -> Vec<(&'static str, ConnectionLimit)> {
        [("http", self.http)].into_iter().chain(self.kafka.map(|limit| ("kafka", limit))).collect()
    }

    fn of(connections_requested: usize, memory_bytes: usize, has_kafka: bool, files_max: usize) -> Self {
        let sockets = files_max - (files_max / 4).max(LOG_FILES_USUAL.min(files_max / 2));
        // Pages open more connections than Kafka's clients do.
        let of_kafka = if has_kafka { connections_requested.min(files_max / 4).max(1) } else { 0 };
        let of_http = connections_requested.min(sockets.saturating_sub(of_kafka)).max(1);
        let rest = files_max.saturating_sub(of_http + of_kafka);
        let is_default = connections_requested == default_connections(memory_bytes);
        let [http, kafka] =
            [(of_http, CONNECTIONS_USUAL), (of_kafka, CONNECTIONS_USUAL / 10)].map(|(max, usual)| ConnectionLimit {
                max,
                wanted: if is_default { usual.min(connections_requested) } else { connections_requested },
            });
        Self { http, kafka: has_kafka.then_some(kafka), logs_max: rest - rest / OTHERS_PART }
    }
}

/// Returns the number of connections that the memory allows.
pub(crate) fn default_connections(memory_bytes: usize) -> usize {
    memory_bytes / MEMORY_BYTES_PER_CONNECTION
}

/// Raises the limit of open files as far as the process may: every connection and segment needs one. Returns the limit;
/// none means any number.
fn raise_open_files_limit() -> Option<u64> {
    let mut limit = getrlimit(Resource::Nofile);
    // macOS reports no maximum, and rejects a limit above that of its kernel.
    limit.current = limit.maximum.into_iter().chain(macos_setting("kern.maxfilesperproc")).min();
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        tracing::warn!(%error, "the limit of open files could not be raised");
    }
    getrlimit(Resource::Nofile).current
}

/// Raises the limit of file sizes as far as the process may. Returns the limit; none means any size.
pub(crate) fn raise_file_size_limit() -> Option<u64> {
    let mut limit = getrlimit(Resource::Fsize);
    limit.current = limit.maximum;
    if let Err(error) = setrlimit(Resource::Fsize, limit) {
        tracing::warn!(%error, "the limit of file sizes could not be raised");
    }
    let file_bytes_max = getrlimit(Resource::Fsize).current;
    if let Some(file_bytes_max) = file_bytes_max {
        tracing::warn!(file_bytes_max, "the size of files is limited (ulimit -f): segments are at most as large");
    }
    file_bytes_max
}

/// Makes a write beyond the limit of file sizes fail, instead of ending the process by a signal.
pub(crate) fn handle_file_size_signal() -> io::Result<()> {
    // The handler stays installed after the receiver is dropped.
    signal(SignalKind::from_raw(Signal::XFSZ.as_raw())).map(drop)
}

/// The memory of the machine, or the limit of the container or service if that is lower.
pub(crate) fn memory_bytes() -> usize {
    let machine = fs::read_to_string("/proc/meminfo").ok().and_then(|text| size_field(&text, "MemTotal:"));
    let machine = machine.or_else(|| macos_setting("hw.memsize")?.try_into().ok()).unwrap_or(ASSUMED_MEMORY_BYTES);
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    group_memory_bytes(Path::new(GROUPS_DIR), &groups).map_or(machine, |limit| limit.min(machine))
}

/// The memory that the process has now. None if the system does not report it.
pub fn resident_bytes() -> Option<usize> {
    size_field(&fs::read_to_string("/proc/self/status").ok()?, "VmRSS:")
}

/// The lowest limit of the process's control groups and their ancestors. `groups` has lines `ID:CONTROLLERS:PATH`
/// (cgroups(7)).
fn group_memory_bytes(root: &Path, groups: &str) -> Option<usize> {
    let mut files = Vec::new();
    for (controllers, group) in groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':')) {
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            // Version 2 names no controllers.
            if controllers.is_empty() {
                files.extend(["memory.max", "memory.high"].map(|name| root.join(group).join(name)));
            } else if controllers.split(',').any(|name| name == "memory") {
                files.push(root.join("memory").join(group).join("memory.limit_in_bytes"));
            }
        }
    }
    files.iter().filter_map(|path| fs::read_to_string(path).ok()?.trim().parse().ok()).min()
}

/// A number of the kernel of macOS, which has no `/proc`. None on other systems.
fn macos_setting(name: &str) -> Option<u64> {
    if !cfg!(target_os = "macos") {
        return None;
    }
    let printed = Command::new("/usr/sbin/sysctl").args(["-n", name]).output().ok()?.stdout;
    String::from_utf8(printed).ok()?.trim().parse().ok()
}

/// The bytes of a line `NAME: N kB` in a file of `/proc`.
fn size_field(text: &str, name: &str) -> Option<usize> {
    let kib = text.lines().find_map(|line| line.strip_circumfix(name, "kB"))?;
    kib.trim().parse::<usize>().ok()?.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_memory_is_read_in_kib() {
        assert_eq!(size_field("MemTotal:    2048 kB\nMemFree:    1 kB\n", "MemTotal:"), Some(2 << 20));
        assert_eq!(size_field("MemFree:    1 kB\n", "MemTotal:"), None);
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "not files of the broker")]
    fn the_lowest_limit_of_the_own_control_group_and_those_above_it_counts() {
        let root = tempfile::tempdir().expect("a directory");
        for (file, text) in [
            ("system.slice/memory.max", "3000\n"),
            ("system.slice/levada.service/memory.max", "2000\n"),
            ("system.slice/other.service/memory.max", "max\n"),
            ("user.slice/memory.high", "1500\n"),
            ("memory/memory.limit_in_bytes", "9000\n"),
            ("memory/a:b/memory.limit_in_bytes", "1000\n"),
        ] {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().expect("a folder")).and_then(|()| fs::write(path, text)).expect("written");
        }
        for (groups, expected) in [
            ("0::/system.slice/levada.service\n", Some(2000)),
            ("0::/system.slice/other.service\n", Some(3000)),
            ("0::/user.slice/session.scope\n", Some(1500)),
            ("5:cpu:/user.slice\n4:memory:/a:b\n0::/\n", Some(1000)),
            // A container sees its own group as the root, under the name that it has on the host.
            ("4:memory:/docker/0123\n", Some(9000)),
            ("0::/\n", None),
        ] {
            assert_eq!(group_memory_bytes(root.path(), groups), expected, "{groups}");
        }
    }

    #[test]
    fn connections_leave_files_to_the_logs_and_these_leave_some_to_other_files() {
        for (requested, has_kafka, files_max, expected) in [
            (9_000, false, 1_024, (512, None, 384)),
            (9_000, true, 1_024, (256, Some(256), 384)),
            (100, false, 1_024, (100, None, 693)),
            (90_000, true, 20_000, (10_000, Some(5_000), 3_750)),
            (90_000, true, 524_288, (90_000, Some(90_000), 258_216)),
            (9_000, false, 1, (1, None, 0)),
        ] {
            let OpenFiles { http, kafka, logs_max } =
                OpenFiles::of(requested, ASSUMED_MEMORY_BYTES, has_kafka, files_max);
            assert_eq!(
                (http.max, kafka.map(|connections| connections.max), logs_max),
                expected,
                "{requested} of {files_max}"
            );
        }
    }

    #[test]
    fn the_default_is_lowered_without_a_warning_unless_few_connections_remain() {
        for (requested, files_max, is_lowered) in [
            (default_connections(ASSUMED_MEMORY_BYTES), 20_000, false),
            (default_connections(ASSUMED_MEMORY_BYTES), 4_096, true),
            (9_001, 20_000, true),
        ] {
            let listeners = OpenFiles::of(requested, ASSUMED_MEMORY_BYTES, true, files_max).listeners();
            assert_eq!(
                listeners.iter().any(|(_, connections)| connections.max < connections.wanted),
                is_lowered,
                "{requested} of {files_max}"
            );
        }
    }
}
