//! Shared by the tests: a cluster with a store, and short forms of its calls. The rest is in `levada_harness`.

use std::cell::Cell;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use levada_api::IcebergTable;
use levada_backup::{BackupMade, BackupOptions, BackupService, RestoreOptions, RestoreReport, restore};
use levada_engine::{Engine, EngineHandle, EngineOptions, EngineStore, OpenError};
use levada_fake_host::HostHandle;
pub(crate) use levada_harness::*;
use levada_metadata::Image;
use levada_model::{BackupId, Principal, TopicId};
use levada_object_store::SimStore;
use levada_processors::ProcessorService;
use levada_tables::TableService;

pub(crate) const SECOND: Duration = Duration::from_secs(1);
/// Longer than any test, also one whose clock jumps.
pub(crate) const NEVER: Duration = Duration::from_hours(365 * 24);

thread_local! {
    static BACKUP_OPTIONS: Cell<BackupOptions> =
        const { Cell::new(BackupOptions { backup_interval: NEVER, backup_keep: NEVER }) };
}

/// A cluster of one node is a single broker that can be killed and started again.
pub(crate) type Cluster = ClusterOf<Node>;

/// An engine with the processors, the backups and the tables above it.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) backup_service: Arc<BackupService>,
    pub(crate) tables: Arc<TableService>,
    pub(crate) processors: Arc<ProcessorService>,
    pub(crate) engine: Engine,
}

/// A cluster whose nodes have a host for modules and the URL of a bucket. So its new topics have a tier.
pub(crate) struct Site {
    pub(crate) cluster: Cluster,
    pub(crate) bucket: SimStore,
    configure: Configure,
}

/// Changes the options of a node at each of its starts.
type Configure = Arc<dyn Fn(u32, &mut EngineOptions) + Send + Sync>;

/// Sets the options of the nodes that this test starts from now on. Without it, no backup or sweep comes by itself.
pub(crate) fn set_backup_options(options: BackupOptions) {
    BACKUP_OPTIONS.set(options);
}

/// Runs a test on a new site, in simulated time.
pub(crate) fn on_site(nodes: u32, test: impl AsyncFnOnce(Site)) {
    run_on_site(nodes, Box::new(|site| Box::pin(test(site))));
}

/// Runs a test on a site. It has no type parameters, so that the simulation is compiled once.
fn run_on_site<'a>(nodes: u32, test: Box<dyn FnOnce(Site) -> LocalBoxFuture<'a, ()> + 'a>) {
    simulate(1, async { test(Site::start(nodes).await).await });
}

/// The paths in the bucket that have this text.
pub(crate) fn paths(site: &Site, part: &str) -> Vec<String> {
    site.bucket.paths().into_iter().filter(|path| path.contains(part)).collect()
}

/// The seeds of a random test: `LEVADA_SOAK` of them, from `LEVADA_FIRST_SEED` on.
pub(crate) fn seeds() -> std::ops::Range<u64> {
    levada_soak::seeds(1)
}

impl OpenNode for Node {
    fn open(options: EngineOptions) -> Result<Self, OpenError> {
        let (engine, (processors, backup_service, tables)) = Engine::open_with_all(options, |engine| {
            let processors = Arc::new(ProcessorService::new(engine.clone(), 1 << 30));
            let backup_service = Arc::new(BackupService::new(engine.clone(), BACKUP_OPTIONS.get()));
            let tables = Arc::new(TableService::new(engine));
            (vec![processors.clone(), backup_service.clone(), tables.clone()], (processors, backup_service, tables))
        })?;
        Ok(Self { backup_service, tables, processors, engine })
    }
}

impl Node {
    pub(crate) fn handle(&self) -> &EngineHandle {
        self.processors.engine()
    }

    pub(crate) fn image(&self) -> Arc<Image> {
        self.handle().image()
    }

    pub(crate) async fn table_status(&self, topic: &str) -> Option<IcebergTable> {
        self.tables.table_status(&name(topic), &self.backup_service.store_health()).await
    }

    pub(crate) fn topic_id(&self, topic: &str) -> TopicId {
        self.image().topics[&name(topic)].id
    }
}

impl Deref for Node {
    type Target = Engine;

    fn deref(&self) -> &Engine {
        &self.engine
    }
}

impl Site {
    pub(crate) async fn start(nodes: u32) -> Self {
        Self::start_with(nodes, |_, _| {}).await
    }

    /// `configure` gets options that have the store.
    pub(crate) async fn start_with(
        nodes: u32,
        configure: impl Fn(u32, &mut EngineOptions) + Send + Sync + 'static,
    ) -> Self {
        Self::start_on(SimStore::new(levada_threads::random_id().as_u64_pair().0), nodes, Arc::new(configure)).await
    }

    async fn start_on(bucket: SimStore, nodes: u32, configure: Configure) -> Self {
        let shared = bucket.clone();
        let more = configure.clone();
        let cluster = Cluster::start_with(nodes, move |node, options| {
            options.modules = Some(Arc::new(HostHandle::simulated()));
            options.store = Some(EngineStore { root: shared.root(), has_url: true });
            more(node, options);
        });
        Self { cluster: cluster.await, bucket, configure }
    }

    /// Makes a backup at the first running node, and so uploads all committed records.
    pub(crate) async fn back_up(&self) -> BackupMade {
        self.node(self.other_than(&[]))
            .backup_service
            .back_up(&Principal::operator(), None)
            .await
            .expect("a backup is made")
    }

    /// Empties the bucket, like a directory whose file system is gone. Returns what it had.
    pub(crate) fn unmount(&self) -> SimStore {
        let mounted = self.bucket.copy();
        mounted.paths().iter().for_each(|path| self.bucket.remove(path));
        mounted
    }

    /// Brings that back, and hides what was written meanwhile.
    pub(crate) async fn mount(&self, mounted: &SimStore) {
        self.unmount();
        let store = self.bucket.root().store(self.node(1).image().store.as_ref().expect("a store").id);
        for path in mounted.paths() {
            let key = path.split_once('/').expect("an id").1;
            let bytes = mounted.object(&path).expect("it is listed");
            store.put(key, bytes).await.expect("the store works");
        }
    }

    /// Another site with the same bucket and time. It has one machine with an empty disk, on which no node runs.
    pub(crate) async fn empty_site(&self) -> Self {
        self.empty_site_on(self.bucket.clone()).await
    }

    /// Like [`empty_site`](Self::empty_site), with another bucket.
    pub(crate) async fn empty_site_on(&self, bucket: SimStore) -> Self {
        let site = Self::start_on(bucket, 1, self.configure.clone()).await;
        site.lose_disk(1);
        site.jump_clock(1, self.options(1).clock.now().0 - site.options(1).clock.now().0);
        site
    }

    /// To restore the newest backup to the disk of node 1.
    pub(crate) fn restore_options(&self) -> RestoreOptions {
        let EngineOptions { storage, data_dir, clock, .. } = self.options(1);
        RestoreOptions {
            store: self.bucket.root(),
            store_id: None,
            backup: None,
            storage,
            data_dir,
            clock,
            dry_run: false,
            reads_all: false,
            skips_damaged: false,
        }
    }

    /// Another site, with one node that is restored from the newest backup.
    pub(crate) async fn restore(&self) -> (Self, RestoreReport) {
        self.restore_with(None).await
    }

    /// Like [`restore`](Self::restore), from any backup.
    pub(crate) async fn restore_with(&self, backup: Option<BackupId>) -> (Self, RestoreReport) {
        let site = self.empty_site().await;
        let backup = backup.map(String::from);
        let report =
            restore(RestoreOptions { backup, ..site.restore_options() }, &|_| ()).await.expect("it is restored");
        // All that a restore has reported is durable.
        site.power_cut(1);
        site.restart(1).await;
        (site, report)
    }
}

impl Deref for Site {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}
