//! Opening an engine. Its parts are built at once, and start when the node is registered: only then does the image say
//! which partitions it has and leads.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use levada_access_control::{Access, LoginMode};
use levada_engine_errors::OpenError;
use levada_log::Storage;
use levada_membership::{
    ClusterOptions, Membership, Metadata, NodeFailure, RecoveredCluster, RecoveryLosses, ReplicatedMetadata,
    follow_image, follow_image_async, resignation_of_lost,
};
use levada_module_registry::Modules;
use levada_node_context::{Context, ContextParts, Counters, Disks, ProducerIds, StorageQuotas, TableHolds};
use levada_partition::{LogDirectory, WriteFailure};
use levada_replicas::Replicas;
use levada_running_coordinators::{
    GroupKind, Groups, Queues, TransactionKind, Transactions, start_ticker, update_topic_config,
};
use levada_schema_registry::Schemas;
use levada_threads::{Opaque, WatchedValue, run_blocking};
use levada_topic_catalog::Catalog;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::{Engine, EngineOptions, Parts};
use crate::background::audit_topic::AuditTopic;
use crate::background::compaction::Compaction;
use crate::background::maintenance;
use crate::background::tier::{LocalRetention, Uploader};
use crate::cluster::{
    Clocks, Heartbeats, LinkMonitor, measure_disk, report_disk, run_controller, run_upkeep, watch_service_state,
};
use crate::module_changes::ModuleChanges;
use crate::module_changes::module_topic::ModuleTopic;
use crate::services::handle::{EngineHandle, HandleParts, ScriptStore};
use crate::services::service::{Service, Services};
use crate::start::{self, Start};
use crate::topics::{Reconciler, Reserve, TopicChanges};
use crate::write::dead_letters::DeadLetters;
use crate::write::execute::Executor;
use crate::write::produce::RecordWriter;

/// Creates the services of an engine.
type NewServices<'a> = Box<dyn FnOnce(EngineHandle) -> Vec<Arc<dyn Service>> + 'a>;

impl Engine {
    /// Opens the data directory, or creates a new one. Blocks, but never waits for another node.
    ///
    /// The only voter has recovered its logs and is [ready](Self::ready) when this returns, unless it is alone and
    /// `--join` names other nodes. Any other node gets ready afterwards, and needs [`serve_peer`](Self::serve_peer) to
    /// be reachable for that.
    ///
    /// # Errors
    /// When a person has to decide something.
    ///
    /// # Panics
    /// Outside of a Tokio runtime.
    pub fn open(options: EngineOptions) -> Result<Self, OpenError> {
        let directory = LogDirectory::new(options.directory_options());
        Self::open_in(&options, Arc::new(directory), Box::new(|_| Vec::new()))
    }

    /// Like [`open`](Self::open), with a service above the engine. `new_service` creates it before any part of the
    /// engine starts.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_with<S: Service>(
        options: EngineOptions,
        new_service: impl FnOnce(EngineHandle) -> S,
    ) -> Result<(Self, Arc<S>), OpenError> {
        Self::open_with_all(options, |handle| {
            let service = Arc::new(new_service(handle));
            (vec![service.clone()], service)
        })
    }

    /// Like [`open_with`](Self::open_with), with several services. `new_services` returns two values: the services for
    /// the engine, in the order in which they stop, and the caller's own references to them.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_with_all<T>(
        options: EngineOptions,
        new_services: impl FnOnce(EngineHandle) -> (Vec<Arc<dyn Service>>, T),
    ) -> Result<(Self, T), OpenError> {
        let directory = LogDirectory::new(options.directory_options());
        let mut kept = None;
        let engine = Self::open_in(
            &options,
            Arc::new(directory),
            Box::new(|handle| {
                let (services, for_caller) = new_services(handle);
                kept = Some(for_caller);
                services
            }),
        )?;
        Ok((engine, kept.expect("an open engine has created its services")))
    }

    /// Like [`open`](Self::open), but plants bugs in the engine's logs that a test must find.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    #[cfg(feature = "sim")]
    pub fn open_with_faults(options: EngineOptions, faults: levada_log::PlantedFaults) -> Result<Self, OpenError> {
        let directory = LogDirectory::new(options.directory_options()).with_faults(faults);
        Self::open_in(&options, Arc::new(directory), Box::new(|_| Vec::new()))
    }

    /// Makes the directory of a stopped node the only node of a new cluster. What only other nodes had is lost. Blocks.
    ///
    /// # Errors
    /// When the directory has no metadata of a cluster, or they cannot be written.
    pub fn recover(storage: &dyn Storage, data_dir: &Path) -> Result<RecoveredCluster, OpenError> {
        let recovered = load_stopped(storage, data_dir)?.recover(data_dir)?;
        // A clean start would take these unclean elections for old ones, and not report them.
        start::take_clean_marker(storage, data_dir)?;
        Ok(recovered)
    }

    /// What [`recover`](Self::recover) would lose. The node stays a member of its cluster. Blocks.
    ///
    /// # Errors
    /// When the directory has no metadata of a cluster.
    pub fn dry_run_recovery(storage: &dyn Storage, data_dir: &Path) -> Result<RecoveryLosses, OpenError> {
        Ok(load_stopped(storage, data_dir)?.dry_run_recovery(data_dir)?)
    }

    fn open_in(
        options: &EngineOptions,
        directory: Arc<LogDirectory>,
        new_services: NewServices<'_>,
    ) -> Result<Self, OpenError> {
        // Through the directory, so that it also notices a write of the metadata that hangs.
        let counted = directory.storage().clone();
        let storage = &*counted;
        let data_dir = &options.data_dir;
        if options.cluster.hold_upgrade {
            ReplicatedMetadata::check_held_upgrade(storage, data_dir, &options.cluster)?;
        }
        let start = start::prepare(storage, data_dir, &directory)?;
        directory.clock().load(storage, data_dir, || start.newest_change(storage, &directory))?;
        // Before the replay and the reserve, which may need their space.
        start::remove_scratch_files(storage, data_dir);
        let to_fence = Arc::downgrade(&directory);
        let metadata = ReplicatedMetadata::load(
            storage,
            data_dir,
            start.may_be_new,
            options.cluster.clone(),
            Box::new(move |error| drop(to_fence.upgrade().map(|directory| directory.fence_as(error, error.is_full)))),
        )?;
        if options.access.mode == LoginMode::Off && metadata.image().access.has_principals() {
            return Err(OpenError::LoginOff);
        }
        let metadata = Arc::new(metadata);
        let reserve = Reserve::new(counted.clone(), data_dir);
        match open_journal(options, &directory, &metadata) {
            // The replay may need blocks that a power cut has left unallocated, and no topic can be deleted without it.
            Err(error) if error.is_out_of_space() => {
                reserve.release()?;
                open_journal(options, &directory, &metadata)?;
            }
            other => other?,
        }
        match reserve.take() {
            Err(error) if error.is_out_of_space() => drop(directory.fence(&error)),
            other => other?,
        }
        let is_registered =
            metadata.start_alone(data_dir, start.clean, &|image, node| resignation_of_lost(&directory, image, node))?;
        let parts = Arc::new(Parts::new(options, directory, metadata, reserve, new_services));
        parts.are_logs_sound.store(start.clean, Ordering::Release);
        if is_registered && !parts.membership.needs_confirmation() {
            parts.start(&start, options.maintenance_interval)?;
        } else {
            let weak = Arc::downgrade(&parts);
            let membership = parts.membership.clone();
            parts.context.spawn(register_and_start(weak, membership, start, options.maintenance_interval));
        }
        parts.membership.start();
        Ok(Self { parts: parts.into() })
    }
}

fn load_stopped(storage: &dyn Storage, data_dir: &Path) -> Result<ReplicatedMetadata, OpenError> {
    Ok(ReplicatedMetadata::load(storage, data_dir, false, ClusterOptions::default(), Box::new(|_| ()))?)
}

fn open_journal(
    options: &EngineOptions,
    directory: &LogDirectory,
    metadata: &Arc<ReplicatedMetadata>,
) -> Result<(), levada_log::OpenError> {
    let to_raise = Arc::downgrade(metadata);
    directory.open_journal(
        options.journal_bytes,
        metadata.has_journal_format(),
        Box::new(move || to_raise.upgrade().is_some_and(|metadata| metadata.raise_journal_format())),
    )
}

async fn register_and_start(parts: Weak<Parts>, membership: Arc<Membership>, start: Start, maintenance: Duration) {
    membership.register(start.clean).await;
    let Some(clocks) = parts.upgrade().map(|parts| parts.clocks.clone()) else { return };
    // Before the first record gets a time, or is deleted.
    clocks.compare_at_start().await;
    let Some(topics) = parts.upgrade().map(|parts| parts.topics.clone()) else { return };
    // A close waits for this lock, so it finds all logs or none.
    let changes = topics.lock().await;
    let started = run_blocking(move || {
        let _changes = changes;
        parts.upgrade().filter(|parts| !parts.context.is_closing()).map(|parts| parts.start(&start, maintenance))
    });
    if let Some(Err(error)) = started.await {
        membership.fail(NodeFailure::Broken(error.to_string()));
    }
}

fn context(options: &EngineOptions, directory: Arc<LogDirectory>, metadata: &Arc<ReplicatedMetadata>) -> Context {
    let peers = metadata.peers().clone();
    let clock = directory.node_clock();
    let access = Arc::new(Access::new(&options.access, metadata.clone(), clock.clone()));
    let table_holds = Arc::new(TableHolds::new(metadata.clone(), clock.clone(), options.default_retention_ms));
    let host = options.modules.clone();
    if let Some(host) = &host {
        host.set_clock(clock.clone());
    }
    let data_dir = options.data_dir.clone();
    let modules = Modules::new(host, directory.clone(), data_dir, metadata.clone(), access.clone());
    let store = options.store.as_ref().map(|store| store.root.clone());
    let catalog = Arc::new(Catalog::new(directory.clone(), metadata.clone(), peers.clone(), store));
    Context::new(ContextParts {
        data_dir: options.data_dir.clone(),
        storage_quotas: StorageQuotas::new(metadata.clone(), catalog.clone()),
        default_retention_ms: options.default_retention_ms,
        table_holds,
        disks: Disks::new(metadata.clone(), options.watermarks),
        catalog,
        directory,
        producer_ids: ProducerIds::new(metadata.clone()),
        expected_commits: Arc::default(),
        metadata: metadata.clone(),
        modules: Arc::new(modules),
        schemas: Arc::new(Schemas::new(metadata.clone())),
        access,
        counters: Counters::default(),
        store: options.store.clone(),
        proposed_store: None.into(),
        closing: AtomicBool::new(false),
        cluster: options.cluster.clone(),
        peers,
        ready: AtomicBool::new(false),
        followed: WatchedValue::default(),
        tasks: Mutex::new(Some(JoinSet::new())),
    })
}

impl Parts {
    fn new(
        options: &EngineOptions,
        directory: Arc<LogDirectory>,
        metadata: Arc<ReplicatedMetadata>,
        reserve: Reserve,
        new_services: NewServices<'_>,
    ) -> Self {
        let context = Arc::new(context(options, directory.clone(), &metadata));
        let throttle = options.cluster.catch_up_bytes_per_second;
        let replicas = Arc::new(Replicas::new(directory.clone(), metadata.clone(), context.peers.clone(), throttle));
        let reconciler =
            Reconciler::new(directory.clone(), metadata.clone(), context.catalog.clone(), replicas.clone());
        let topics = Arc::new(TopicChanges::new(context.clone(), reconciler, reserve));
        let scratch_dir = start::scratch_dir(&context.data_dir);
        let groups = Arc::new(Groups::new(&options.groups, context.clone(), topics.clone(), scratch_dir));
        let queues = Arc::new(Queues::new(context.clone(), groups.clone()));
        let transactions = Arc::new(Transactions::new(
            context.clone(),
            topics.clone(),
            groups.clone(),
            options.transaction_timeout_max,
        ));
        let writer = Arc::new(RecordWriter::new(
            topics.clone(),
            transactions.clone(),
            options.auto_create_topics,
            options.num_partitions,
        ));
        let dead_letters =
            Arc::new(DeadLetters::new(topics.clone(), groups.clone(), transactions.clone(), writer.clone()));
        let uploader = Arc::new(Uploader::new(context.clone()));
        let local_retention = Arc::new(LocalRetention::new(context.clone(), uploader.clone()));
        let executor = Executor::new(groups.clone(), queues.clone(), transactions.clone(), writer.clone());
        let created = Arc::new(OnceLock::new());
        let scripts = Arc::new(OnceLock::new());
        let services = new_services(EngineHandle(Opaque::new(HandleParts {
            context: context.clone(),
            topics: topics.clone(),
            groups: groups.clone(),
            queues: queues.clone(),
            transactions: transactions.clone(),
            writer: writer.clone(),
            executor: executor.clone(),
            dead_letters: dead_letters.clone(),
            uploader: uploader.clone(),
            services: created.clone(),
            scripts: scripts.clone(),
            draft: None,
        })));
        let service: Arc<dyn Service> = Arc::new(Services(services));
        created.get_or_init(|| Arc::downgrade(&service));
        let module_changes = Arc::new(ModuleChanges::new(topics.clone(), groups.clone(), service.clone()));
        let script_store: Arc<dyn ScriptStore> = module_changes.clone();
        scripts.get_or_init(|| Arc::downgrade(&script_store));
        let links = Arc::new(LinkMonitor::new(context.clone()));
        Self {
            compaction: Compaction::start(&context, options.maintenance_interval),
            executor,
            module_changes,
            audit: Arc::new(AuditTopic::new(topics.clone())),
            topic_totals: Mutex::default(),
            heartbeats: Arc::new(Heartbeats::new(context.clone(), links.clone())),
            links,
            service_state: Arc::default(),
            clocks: Arc::new(Clocks::new(context.clone())),
            membership: Arc::new(Membership::new(context.clone(), directory.clone(), metadata)),
            service,
            replicas,
            context,
            topics,
            groups,
            queues,
            transactions,
            writer,
            dead_letters,
            uploader,
            local_retention,
            are_logs_sound: AtomicBool::new(false),
            closed: tokio::sync::Mutex::new(false),
            log_threads: Mutex::new(Some(directory.start())),
        }
    }

    /// Opens the topics of a registered node, and starts the tasks. Blocks.
    fn start(&self, start: &Start, maintenance_interval: Duration) -> Result<(), OpenError> {
        let context = &self.context;
        let metadata = &*self.context.metadata;
        // Recovery can take longer than a session.
        self.heartbeats.start();
        context.spawn(self.links.clone().run());
        context.spawn(watch_service_state(context.clone(), self.service_state.clone()));
        context.spawn(self.clocks.clone().run());
        self.are_logs_sound.store(false, Ordering::Release);
        self.topics.reconciler.start(start.clean)?;
        self.are_logs_sound.store(true, Ordering::Release);
        context.modules.remove_unknown();
        measure_disk(context);
        context.spawn(report_disk(context.clone()));
        let groups = Arc::downgrade(self.groups.shards());
        let transactions = Arc::downgrade(self.transactions.shards());
        // Coordinators that were loaded on a full or hung disk could not store the records that complete a load.
        self.topics.after_disk_returns(move || {
            if let (Some(groups), Some(transactions)) = (groups.upgrade(), transactions.upgrade()) {
                groups.reload_all();
                transactions.reload_all();
            }
        });
        context.spawn(self.replicas.clone().run());
        context.spawn(run_controller(context.clone()));
        context.spawn(run_upkeep(context.clone()));
        context.spawn(update_internal_topics(context.clone()));
        context.spawn(maintenance::run_regularly(
            self.topics.clone(),
            self.groups.clone(),
            self.local_retention.clone(),
            maintenance_interval,
        ));
        context.spawn(maintenance::follow_hangs(self.topics.clone()));
        context.spawn(self.audit.clone().run());
        context.spawn(context.access.clone().store_login_requirement());
        context.spawn(context.table_holds.clone().store_default_retention());
        context.spawn(context.access.clone().store_logins());
        context.spawn(context.access.clone().expire_logins());
        context.spawn(self.module_changes.clone().roll_back_trials());
        context.spawn(self.uploader.clone().run());
        context.spawn(self.dead_letters.clone().serve_queues(self.queues.clone()));
        let shared = context.clone();
        context.spawn(async move { shared.storage_quotas.follow_sizes().await });
        start_ticker(self.groups.shards());
        start_ticker(self.transactions.shards());
        // Each has its own task: a topic may take long to open, and a module to compile.
        follow_image_async(metadata, &self.topics, |topics| async move { topics.follow_image().await });
        follow_image_async(metadata, &context.modules, Modules::follow_image);
        follow_image_async(metadata, &self.module_changes.topic, ModuleTopic::follow_image);
        follow_image_async(metadata, &self.audit, AuditTopic::follow_image);
        follow_image_async(metadata, &context.access, |access| async move {
            access.follow_image();
            true
        });
        follow_image(metadata, &self.service, |service| service.follow_image());
        self.membership.set_ready();
        Ok(())
    }
}

async fn update_internal_topics(context: Arc<Context>) {
    let groups = update_topic_config::<GroupKind>(&*context.metadata).await;
    if let Err(error) = groups.and(update_topic_config::<TransactionKind>(&*context.metadata).await) {
        tracing::warn!(%error, "the settings of an internal topic are updated at the next start");
    }
}
