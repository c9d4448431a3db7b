//! The limits of the process: how many files may be open, how large they may become, and how much memory it has.

use std::path::Path;
use std::process::Command;
use std::{fs, io};

use rustix::process::{Resource, Signal, getrlimit, setrlimit};
use tokio::signal::unix::{SignalKind, signal};

/// Connections use at most one part in so many of the files that may be open: the logs get the rest.
const CONNECTIONS_PART: u64 = 2;
/// This part (1/N) of the rest stays free for files that are open only for a moment, and for files that are not logs.
const OTHERS_PART: u64 = 4;
/// The memory of a machine whose system does not report it.
const ASSUMED_MEMORY_BYTES: usize = 2 << 30;
/// Where Linux has the files of control groups.
const GROUPS_DIR: &str = "/sys/fs/cgroup";

/// How the open files of the process are divided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OpenFiles {
    /// Most connections.
    pub(crate) connections_max: usize,
    /// Most files that logs keep open.
    pub(crate) logs_max: usize,
}

impl OpenFiles {
    /// Raises the limit as far as the system allows, and divides the files among connections and logs.
    pub(crate) fn divide(connections_requested: usize) -> Self {
        Self::of(connections_requested, raise_open_files_limit())
    }

    /// `open_files_max` is the limit of the process; none means any number.
    fn of(connections_requested: usize, open_files_max: Option<u64>) -> Self {
        let Some(open_files_max) = open_files_max else {
            return Self { connections_max: connections_requested, logs_max: usize::MAX };
        };
        let connections_max = (open_files_max / CONNECTIONS_PART).max(1).min(connections_requested as u64);
        let rest = open_files_max.saturating_sub(connections_max);
        Self {
            connections_max: usize::try_from(connections_max).expect("at most the requested number"),
            logs_max: usize::try_from(rest - rest / OTHERS_PART).unwrap_or(usize::MAX),
        }
    }
}

/// Raises the limit of open files as far as the process may: every connection and segment needs one. Returns the limit; none
/// means any number.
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

/// The lowest limit of the process's control groups and their ancestors. `groups` has lines `ID:CONTROLLERS:PATH` (cgroups(7)).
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
pub(crate) fn size_field(text: &str, name: &str) -> Option<usize> {
    let kib = text.lines().find_map(|line| line.strip_prefix(name)?.strip_suffix("kB"))?;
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
    fn connections_leave_half_of_the_files_to_the_logs() {
        assert_eq!(OpenFiles::of(10_000, Some(1024)).connections_max, 512);
        assert_eq!(OpenFiles::of(100, Some(1024)).connections_max, 100, "never more than requested");
        assert_eq!(OpenFiles::of(10_000, None).connections_max, 10_000);
        assert_eq!(OpenFiles::of(10_000, Some(1)).connections_max, 1, "a server without connections is of no use");
    }

    #[test]
    fn logs_leave_half_of_the_files_to_connections_and_some_to_other_files() {
        assert_eq!(OpenFiles::of(10_000, Some(1024)).logs_max, 384);
        assert_eq!(OpenFiles::of(100, Some(1024)).logs_max, 693, "they get what connections do not need");
        assert_eq!(OpenFiles::of(10_000, Some(1)).logs_max, 0);
        assert!(OpenFiles::of(10_000, None).logs_max > 1 << 40);
    }
}
