//! The log of a processor: its newest lines, in memory. It is for people; counts and dead letters are the durable
//! record.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use levada_engine::EngineHandle;
use levada_extension::{LogLevel, LogLine, LogPage, ModuleDigest, ModuleVersion};
use levada_model::{ModuleName, Timestamp, TopicName, limits};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

#[derive(Default)]
pub(crate) struct LineLog {
    lines: Mutex<VecDeque<TracedLine>>,
    /// The next line to copy from each version of a module.
    copied: Mutex<BTreeMap<ModuleDigest, u64>>,
}

/// A line with the topics whose records it may contain.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct TracedLine {
    #[serde(flatten)]
    pub(crate) line: LogLine,
    /// The topics, or `None` if they are unknown.
    #[serde(default)]
    pub(crate) topics: Option<Arc<[TopicName]>>,
}

/// A [`LogPage`] with the topics of its lines.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct TracedPage {
    pub(crate) lines: Vec<TracedLine>,
    pub(crate) next: u64,
    pub(crate) dropped: u64,
}

impl TracedPage {
    /// Lines of a module's log, starting with number `from`.
    pub(crate) fn of_module(
        engine: &EngineHandle,
        version: &Arc<dyn ModuleVersion>,
        from: u64,
        lines_max: usize,
    ) -> Self {
        let LogPage { lines, next, dropped } = version.logs(from, lines_max);
        let lines =
            lines.into_iter().map(|line| TracedLine { topics: engine.topics_of_line(version, line.number), line });
        Self { lines: lines.collect(), next, dropped }
    }
}

impl LineLog {
    pub(crate) fn write(&self, time: Timestamp, level: LogLevel, message: &str, topics: Option<Arc<[TopicName]>>) {
        let message = message[..message.floor_char_boundary(limits::MODULE_LOG_LINE_BYTES_MAX)].to_owned();
        let mut lines = self.lines.lock();
        let number = lines.back().map_or(0, |last| last.line.number + 1);
        if lines.len() == limits::PROCESSOR_LOG_LINES_MAX {
            lines.pop_front();
        }
        lines.push_back(TracedLine { line: LogLine { number, time, level, message }, topics });
    }

    /// Copies the new lines of a module. A version has one log for all its uses.
    pub(crate) fn copy_from(&self, engine: &EngineHandle, module: &ModuleName, version: &Arc<dyn ModuleVersion>) {
        let mut copied = self.copied.lock();
        let next = copied.entry(version.describe().digest).or_default();
        // Only a part, so that they do not replace all of the processor's own lines.
        let page = TracedPage::of_module(engine, version, *next, limits::PROCESSOR_LOG_LINES_MAX / 2);
        *next = page.next;
        for TracedLine { line: LogLine { time, level, message, .. }, topics } in page.lines {
            self.write(time, level, &format!("module {module}: {message}"), topics);
        }
    }

    /// Lines starting with number `from`.
    pub(crate) fn page(&self, from: u64, lines_max: usize) -> TracedPage {
        let all = self.lines.lock();
        let lines: Vec<_> = all.iter().filter(|entry| entry.line.number >= from).take(lines_max).cloned().collect();
        let end = all.back().map_or(0, |last| last.line.number + 1);
        let next = lines.last().map_or(from.min(end), |last| last.line.number + 1);
        TracedPage { lines, next, dropped: all.front().map_or(0, |first| first.line.number) }
    }
}
