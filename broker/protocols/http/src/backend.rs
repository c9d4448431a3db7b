//! What the server's handlers call.

use std::sync::Arc;

use levada_backup::BackupService;
use levada_engine::Engine;
use levada_inlets::InletService;
use levada_mirrors::MirrorService;
use levada_processors::ProcessorService;
use levada_queries::QueryService;
use levada_tables::TableService;
use levada_webhooks::WebhookService;

/// An open engine, with the services above it; cheap to clone.
#[derive(Clone)]
pub struct Backend {
    /// Topics, records, groups, queues, transactions and modules.
    pub engine: Engine,
    /// Processors, dry runs, and the logs and statistics of modules.
    pub processors: Arc<ProcessorService>,
    /// Statements and queries of SQL, and look-ups by key.
    pub queries: Arc<QueryService>,
    /// Backups, and the health of the store.
    pub backup_service: Arc<BackupService>,
    /// Topics as Iceberg tables.
    pub tables: Arc<TableService>,
    /// The webhooks of queues.
    pub webhooks: Arc<WebhookService>,
    pub inlets: Arc<InletService>,
    pub mirrors: Arc<MirrorService>,
}
