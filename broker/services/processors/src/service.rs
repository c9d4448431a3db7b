//! The parts of this crate as a whole, and what the engine calls. Not here: the calls of clients (`calls`).

use std::ops::Range;
use std::sync::{Arc, Weak};

use futures_util::future::BoxFuture;
use levada_engine::{
    BackupStep, EngineHandle, FetchError, HeldProcessors, ModuleError, PartitionHandle, Service, Topic,
};
use levada_metadata::ModuleVersionImage;
use levada_model::{ModuleDigest, ModuleName, ModuleRef, Offset, Principal, ProcessorName};
use levada_peers::{PeerCall, PeerMessage, PeerRejection};
use levada_threads::boxed;

use crate::dry_runs::DryRunSlots;
use crate::error::ProcessorError;
use crate::in_memory::SharedOperators;
use crate::node_reports::{NodeReports, ReadLog, ReadModuleStats};
use crate::options::ProcessorOptions;
use crate::registry::processors::Processors;
use crate::registry::runner_notices::NotifyRunner;
use crate::stats::ProcessorStats;
use crate::status::description::ReadTasks;
use crate::status::state_reads::ReadWindows;
use crate::steps::slices::Slices;
use crate::steps::stored_records::{ReadSize, StoredRecords, read_stored};
use crate::types::ProcessorProgress;
use crate::views::NodeQueries;

/// The processors and dry runs of a node. [`Engine::open_with`](levada_engine::Engine::open_with) creates it; it starts
/// and stops with that engine.
pub struct ProcessorService {
    pub(crate) engine: EngineHandle,
    pub(crate) processors: Arc<Processors>,
    pub(crate) dry_runs: DryRunSlots,
    pub(crate) reports: NodeReports,
    pub operators: SharedOperators,
}

impl ProcessorService {
    /// `memory_bytes` is the most memory for the state of all processors.
    pub fn new(engine: EngineHandle, memory_bytes: u64) -> Self {
        Self::with_options(engine, ProcessorOptions::new(memory_bytes))
    }

    /// Creates the service with other options than the defaults.
    pub fn with_options(engine: EngineHandle, options: ProcessorOptions) -> Self {
        let processors = Arc::new(Processors::new(engine.clone(), options));
        let reports = NodeReports::new(engine.clone(), processors.clone());
        Self { engine, processors, dry_runs: DryRunSlots::new(), reports, operators: SharedOperators::default() }
    }

    /// The engine below it, for a part of the node that stands above both.
    pub fn engine(&self) -> &EngineHandle {
        &self.engine
    }

    /// Lets the tasks of materialized views run. Queries that were named earlier stay for as long as they exist.
    pub fn set_queries(&self, queries: Weak<dyn NodeQueries>) {
        self.processors.queries.modify(|known| {
            if known.as_ref().is_none_or(|known| known.strong_count() == 0) {
                *known = Some(queries);
            }
        });
    }

    /// The most processors that this node lets the cluster have.
    pub fn processors_max(&self) -> usize {
        self.processors.processors_max
    }

    /// The time slices of a principal on the cores that queries and dry runs share.
    pub fn slices(&self, who: &Principal) -> Slices {
        Slices::new(&self.processors.query_scheduler, who)
    }

    /// The first committed records in some offsets, in the form for a [`MemoryRun`](crate::MemoryRun). The offsets must
    /// be below the last stable offset. It checks no permission.
    #[boxed]
    pub async fn read_stored(
        &self,
        who: &Principal,
        topic: &Topic,
        partition: &Arc<PartitionHandle>,
        offsets: Range<Offset>,
        size: ReadSize,
    ) -> Result<StoredRecords, FetchError> {
        read_stored((&self.engine, &self.slices(who)), topic, partition, offsets, size).await
    }

    /// All processors as of their last commits, for the metric samples. It causes no commit, and checks no permission.
    #[boxed]
    pub async fn sample(&self) -> Result<Vec<ProcessorProgress>, ProcessorError> {
        self.processors.sample().await
    }

    /// Numbers for the metrics page.
    pub fn stats(&self) -> ProcessorStats {
        let counters = &self.processors.counters;
        ProcessorStats {
            processors: self.engine.image().processors.len() as u64,
            processors_failed: self.processors.failed_count(),
            processor_records_in: counters.records_in.get(),
            processor_records_out: counters.records_out.get(),
            processor_skipped: counters.skipped.get(),
            processor_errors: counters.errors.get(),
            processor_late: counters.late.get(),
            processor_unsorted: counters.unsorted.get(),
            processor_commits: *counters.commits.lock(),
            processor_state_bytes: self.processors.memory.used_bytes(),
            processor_state_bytes_max: self.processors.memory.limit_bytes,
            processor_state_file_bytes: self.processors.files.disk_bytes(),
        }
    }
}

impl Service for ProcessorService {
    fn follow_image(&self) -> bool {
        self.processors.follow_rebuilds();
        self.processors.follow_read_positions();
        self.processors.follow_image()
    }

    fn serve_peer<'a>(
        &'a self,
        name: &'a str,
        message: PeerMessage,
    ) -> BoxFuture<'a, Result<PeerMessage, PeerRejection>> {
        let Self { engine, processors, reports, .. } = self;
        Box::pin(async move {
            match name {
                NotifyRunner::NAME => engine.serve(message, |call| processors.serve_notice(call)).await,
                ReadTasks::NAME => {
                    engine.serve(message, |call: ReadTasks| async move { processors.serve_tasks(&call).await }).await
                }
                ReadWindows::NAME => engine.serve(message, |call| processors.serve_windows(call)).await,
                ReadLog::NAME => engine.serve(message, |call| reports.serve_log(call)).await,
                ReadModuleStats::NAME => {
                    engine.serve(message, |call: ReadModuleStats| async move { reports.serve_stats(&call) }).await
                }
                _ => Err(PeerRejection::UnknownCall(name.to_owned())),
            }
        })
    }

    fn check_version<'a>(
        &'a self,
        name: &'a ProcessorName,
        version: Arc<ModuleVersionImage>,
    ) -> BoxFuture<'a, Result<(), ModuleError>> {
        Box::pin(self.processors.check_version(name, version))
    }

    fn check_activation<'a>(
        &'a self,
        who: &'a Principal,
        name: &'a ModuleName,
        version: &'a Arc<ModuleVersionImage>,
    ) -> BoxFuture<'a, Result<(), ModuleError>> {
        Box::pin(self.processors.check_activation(who, name, version))
    }

    fn check_deletion<'a>(
        &'a self,
        module: &'a ModuleRef,
        digest: ModuleDigest,
    ) -> BoxFuture<'a, Result<(), ModuleError>> {
        Box::pin(self.processors.check_deletion(module, digest))
    }

    fn follow_version<'a>(&'a self, name: &'a ProcessorName) -> BoxFuture<'a, ()> {
        Box::pin(self.processors.follow_version(name))
    }

    fn follow_backup(&self, step: BackupStep) -> BoxFuture<'_, Option<HeldProcessors>> {
        Box::pin(self.processors.follow_backup(step))
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.processors.stop())
    }

    fn abort(&self) {
        self.processors.abort();
    }
}
