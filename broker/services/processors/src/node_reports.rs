//! The logs of modules and processors, and the statistics of modules, of all live nodes together.
//!
//! The live node with the lowest id merges the lines and numbers them, so a cursor works at every node. When another
//! node takes over, the numbers begin again, as after a restart.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use levada_engine::{ANSWER_WAIT_MAX, EngineHandle};
use levada_extension::{LogPage, ModuleStats, ModuleVersion};
use levada_model::{
    ClusterError, ModuleDigest, ModuleName, NodeId, Operation, Principal, ProcessorName, Resource, limits, ordered,
};
use levada_peers::PeerCall;
use levada_threads::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::registry::log_lines::{LineLog, TracedLine, TracedPage};
use crate::registry::processors::Processors;

/// The maximum number of merged logs in memory. The least recently read one is dropped first.
const MERGED_LOGS_MAX: usize = 64;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum LogName {
    Module(ModuleVersionName),
    Processor(ProcessorName),
}

/// A version of a module.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct ModuleVersionName(pub(crate) ModuleName, pub(crate) ModuleDigest);

/// Reads lines of a log.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadLog {
    name: LogName,
    from: u64,
    lines_max: usize,
    /// Whether the lines of all nodes are wanted.
    is_merged: bool,
}

impl PeerCall for ReadLog {
    const NAME: &'static str = "read-log";
    type Response = TracedPage;
}

/// Reads a node's statistics of a version; none if it is not loaded there.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadModuleStats(ModuleVersionName);

impl PeerCall for ReadModuleStats {
    const NAME: &'static str = "module-stats";
    type Response = Option<ModuleStats>;
}

/// Collects logs and statistics.
pub(crate) struct NodeReports {
    engine: EngineHandle,
    processors: Arc<Processors>,
    merged: Mutex<VecDeque<Arc<MergedLog>>>,
}

struct MergedLog {
    name: LogName,
    lines: LineLog,
    /// The last page of each node, without its lines.
    copied: Mutex<BTreeMap<NodeId, TracedPage>>,
}

impl NodeReports {
    pub(crate) fn new(engine: EngineHandle, processors: Arc<Processors>) -> Self {
        Self { engine, processors, merged: Mutex::default() }
    }

    /// Lines starting with number `from`, without those that may contain records which `who` may not read.
    pub(crate) async fn log(
        &self,
        who: &Principal,
        name: LogName,
        from: u64,
        lines_max: usize,
    ) -> Result<LogPage, ClusterError> {
        let mut page = self.all_lines(name.clone(), from, lines_max).await?;
        if !page.lines.iter().all(|line| self.may_read(who, line)) {
            // Otherwise a reader would take a short page for the end.
            page = self.all_lines(name, from, usize::MAX).await?;
        }
        let TracedPage { lines, next, dropped } = page;
        let mut visible = lines.into_iter().filter(|line| self.may_read(who, line)).map(|entry| entry.line);
        let lines = visible.by_ref().take(lines_max).collect();
        Ok(LogPage { lines, next: visible.next().map_or(next, |line| line.number), dropped })
    }

    fn may_read(&self, who: &Principal, line: &TracedLine) -> bool {
        match &line.topics {
            Some(topics) => topics
                .iter()
                .all(|topic| self.engine.check_access(who, Operation::Read, Resource::Topic(topic)).is_ok()),
            None => self.engine.check_access(who, Operation::Alter, Resource::Cluster).is_ok(),
        }
    }

    /// The lines of a node that does not answer come with a later page.
    async fn all_lines(&self, name: LogName, from: u64, lines_max: usize) -> Result<TracedPage, ClusterError> {
        let call = ReadLog { name, from, lines_max, is_merged: !self.engine.image().was_always_alone() };
        match self.engine.other_nodes().first().filter(|lowest| **lowest < self.engine.node()) {
            Some(lowest) => self.engine.ask(*lowest, &call, 2 * ANSWER_WAIT_MAX).await,
            None => Ok(self.serve_log(call).await),
        }
    }

    /// The statistics of a version on the nodes that answer.
    pub(crate) async fn module_stats(&self, version: ModuleVersionName) -> ModuleStats {
        let call = ReadModuleStats(version);
        let others = self.engine.ask_others(&call, ANSWER_WAIT_MAX).await;
        let others = others.into_iter().filter_map(|(_, stats)| stats.ok()?);
        others.fold(self.serve_stats(&call).unwrap_or_default(), add_stats)
    }

    pub(crate) fn serve_stats(&self, ReadModuleStats(version): &ReadModuleStats) -> Option<ModuleStats> {
        self.loaded(version).map(|version| version.stats())
    }

    fn loaded(&self, ModuleVersionName(name, digest): &ModuleVersionName) -> Option<Arc<dyn ModuleVersion>> {
        self.engine.loaded_version(name, *digest)
    }

    pub(crate) async fn serve_log(&self, call: ReadLog) -> TracedPage {
        if !call.is_merged {
            return self.own_lines(&call);
        }
        let log = self.merged_log(call.name);
        let nodes = self.engine.other_nodes().into_iter().chain([self.engine.node()]);
        let pages = join_all(nodes.map(|node| self.new_lines(&log, node))).await;
        let mut copied = log.copied.lock();
        let mut lines = Vec::new();
        for (node, from, mut page) in pages.into_iter().flatten() {
            let last = copied.entry(node).or_default();
            // Otherwise another reader was first.
            if last.next == from {
                lines.extend(page.lines.drain(..).map(|line| (node, line)));
                *last = page;
            }
        }
        ordered::sort_by_key(&mut lines, |(_, entry)| entry.line.time);
        for (node, TracedLine { line, topics }) in lines {
            log.lines.write(line.time, line.level, &format!("node {node}: {}", line.message), topics);
        }
        let page = log.lines.page(call.from, call.lines_max);
        TracedPage { dropped: page.dropped.max(copied.values().map(|page| page.dropped).sum()), ..page }
    }

    /// The lines of a node that a merged log does not have, and the number at which they begin.
    async fn new_lines(&self, log: &MergedLog, node: NodeId) -> Option<(NodeId, u64, TracedPage)> {
        let from = log.copied.lock().get(&node).map_or(0, |page| page.next);
        let call =
            ReadLog { name: log.name.clone(), from, lines_max: limits::PROCESSOR_LOG_LINES_MAX, is_merged: false };
        let mut page = match node == self.engine.node() {
            true => self.own_lines(&call),
            false => self.engine.ask(node, &call, ANSWER_WAIT_MAX).await.ok()?,
        };
        // The node has restarted.
        if page.next < from {
            page.next = 0;
        }
        Some((node, from, page))
    }

    fn own_lines(&self, &ReadLog { ref name, from, lines_max, .. }: &ReadLog) -> TracedPage {
        let page = match name {
            LogName::Module(version) => {
                self.loaded(version).map(|version| TracedPage::of_module(&self.engine, &version, from, lines_max))
            }
            LogName::Processor(name) => self.processors.own_lines(name, from, lines_max),
        };
        page.unwrap_or_default()
    }

    fn merged_log(&self, name: LogName) -> Arc<MergedLog> {
        let mut all = self.merged.lock();
        let known = all.iter().position(|log| log.name == name).and_then(|index| all.remove(index));
        let log =
            known.unwrap_or_else(|| Arc::new(MergedLog { name, lines: LineLog::default(), copied: Mutex::default() }));
        all.push_front(log.clone());
        all.truncate(MERGED_LOGS_MAX);
        log
    }
}

/// Counts are added. The percentile and the peak are those of the worst node.
fn add_stats(mut all: ModuleStats, more: ModuleStats) -> ModuleStats {
    for (name, count) in more.counters {
        let sum = all.counters.entry(name).or_default();
        *sum = sum.saturating_add(count);
    }
    ModuleStats {
        calls: all.calls + more.calls,
        records: all.records + more.records,
        cpu: all.cpu + more.cpu,
        call_p99: all.call_p99.max(more.call_p99),
        memory_peak_bytes: all.memory_peak_bytes.max(more.memory_peak_bytes),
        traps: all.traps + more.traps,
        deadlines: all.deadlines + more.deadlines,
        refused_answers: all.refused_answers + more.refused_answers,
        errors: all.errors + more.errors,
        fallbacks: all.fallbacks + more.fallbacks,
        instances: all.instances + more.instances,
        counters_dropped: all.counters_dropped + more.counters_dropped,
        ..all
    }
}
