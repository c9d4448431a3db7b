//! The log of a processor: its newest lines, in memory. It is for people; counts and dead letters are the durable record.

use std::collections::{BTreeMap, VecDeque};

use levada_extension::{LogLevel, LogLine, LogPage, ModuleDigest, ModuleVersion};
use levada_model::{ModuleName, Timestamp, limits};
use parking_lot::Mutex;

/// Numbered lines.
#[derive(Default)]
pub(crate) struct LineLog {
    lines: Mutex<VecDeque<LogLine>>,
    /// For each version of a module, the next line to copy.
    copied: Mutex<BTreeMap<ModuleDigest, u64>>,
}

impl LineLog {
    pub(crate) fn write(&self, time: Timestamp, level: LogLevel, message: &str) {
        let message = message[..message.floor_char_boundary(limits::MODULE_LOG_LINE_BYTES_MAX)].to_owned();
        let mut lines = self.lines.lock();
        let number = lines.back().map_or(0, |last| last.number + 1);
        if lines.len() == limits::PROCESSOR_LOG_LINES_MAX {
            lines.pop_front();
        }
        lines.push_back(LogLine { number, time, level, message });
    }

    /// Copies the new lines of a module. A version has one log for all its uses.
    pub(super) fn copy_from(&self, module: &ModuleName, version: &dyn ModuleVersion) {
        let mut copied = self.copied.lock();
        let next = copied.entry(version.describe().digest).or_default();
        // Only a part, so that they do not replace all of the processor's own lines.
        let page = version.logs(*next, limits::PROCESSOR_LOG_LINES_MAX / 2);
        *next = page.next;
        for LogLine { time, level, message, .. } in page.lines {
            self.write(time, level, &format!("module {module}: {message}"));
        }
    }

    /// Lines starting with number `from`.
    pub(crate) fn page(&self, from: u64, lines_max: usize) -> LogPage {
        let all = self.lines.lock();
        let lines: Vec<_> = all.iter().filter(|line| line.number >= from).take(lines_max).cloned().collect();
        let end = all.back().map_or(0, |last| last.number + 1);
        let next = lines.last().map_or(from.min(end), |last| last.number + 1);
        LogPage { lines, next, dropped: all.front().map_or(0, |first| first.number) }
    }
}
