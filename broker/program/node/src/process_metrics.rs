//! The metrics of the process. They have the names that Prometheus's own client libraries use, so that general
//! dashboards find them. Those that need `/proc` are absent on other systems than Linux.

use std::{fmt, fs};

use levada_model::{Clock, SystemClock};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use rustix::process::{Resource, getrlimit};

use crate::process_limits::{OpenFiles, resident_bytes};

/// The unit of times in `/proc`, on all architectures for which Rust builds Linux programs (`USER_HZ`).
const TICKS_PER_SECOND: f64 = 100.0;
const OPEN_FILES_DIR: &str = "/proc/self/fd";

#[derive(Debug)]
struct Process {
    started_seconds: u64,
    memory_bytes_max: u64,
}

/// The metrics, which are read for each request of the page. To be called at the start.
pub(crate) fn registry(files: &OpenFiles, memory_bytes: usize) -> Registry {
    let started_seconds = SystemClock.now().0.unsigned_abs() / 1_000;
    let mut registry = Registry::default();
    registry.register_collector(Box::new(Process { started_seconds, memory_bytes_max: memory_bytes as u64 }));
    let [max, wanted] = [(); 2].map(|()| Family::<[(&str, &str); 1], Gauge>::default());
    for (listener, limit) in files.listeners() {
        max.get_or_create(&[("listener", listener)]).set(limit.max as i64);
        wanted.get_or_create(&[("listener", listener)]).set(limit.wanted as i64);
    }
    registry.register("levada_connections_max", "Effective limit on client connections", max);
    let help = "Configured limit on client connections; the open-file limit may make the effective limit lower";
    registry.register("levada_connections_wanted", help, wanted);
    registry
}

impl Collector for Process {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let resident = resident_bytes().map(|bytes| bytes as u64);
        for (name, help, value) in [
            ("process_start_time_seconds", "When the node started, in seconds since 1970.", Some(self.started_seconds)),
            ("process_resident_memory_bytes", "Resident memory of the process.", resident),
            (
                "levada_memory_bytes_max",
                "Memory available to the node at startup: the machine's memory, or a lower limit.",
                Some(self.memory_bytes_max),
            ),
            ("process_open_fds", "Open files and sockets.", open_files()),
            ("process_max_fds", "Limit on open files and sockets.", getrlimit(Resource::Nofile).current),
        ] {
            if let Some(value) = value.and_then(|value| i64::try_from(value).ok()) {
                encoder.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value)?;
            }
        }
        let Some(seconds) = cpu_seconds(&fs::read_to_string("/proc/self/stat").unwrap_or_default()) else {
            return Ok(());
        };
        let mut cpu =
            encoder.encode_descriptor("process_cpu_seconds", "CPU time of the process.", None, MetricType::Counter)?;
        cpu.encode_counter::<NoLabelSet, f64, f64>(&seconds, None)
    }
}

fn open_files() -> Option<u64> {
    // From Linux 6.2 on, the size of the directory is their number. A list takes long with many connections.
    match fs::metadata(OPEN_FILES_DIR).ok()?.len() {
        0 => Some(fs::read_dir(OPEN_FILES_DIR).ok()?.count() as u64),
        count => Some(count),
    }
}

/// The sum of `utime` and `stime` in `proc_pid_stat(5)`. The name of the program before them may contain anything.
fn cpu_seconds(stat: &str) -> Option<f64> {
    let mut times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).map(|ticks| ticks.parse::<f64>().ok());
    Some((times.next()?? + times.next()??) / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cpu_time_is_found_after_any_name_of_the_program() {
        assert_eq!(cpu_seconds("7 (a) b (c) S 1 7 7 0 -1 4194304 81 0 3 0 250 125 9 9 20 0"), Some(3.75));
        assert_eq!(cpu_seconds(""), None);
    }
}
