//! A mirror without a database. It writes transactions and commit records as the real one does.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use levada_engine::{EngineHandle, Producer, TopicPartition, TransactionHandle, TransactionOutcome};
use levada_harness::{me, name, p};
use levada_log::{BatchBuilder, NewBatch, SequenceCheck};
use levada_metadata::{
    Command, Migration, MigrationStep, MirrorChange, MirrorImage, MirrorPassword, MirrorSpec, ResultUpdate,
};
use levada_model::limits::MIRROR_TRANSACTION_TIMEOUT_MS;
use levada_model::{MirrorName, Offset, Sequence, TopicId, TopicName, TransactionalId};
use levada_partition::NewAppend;
use levada_queries::{CommitRecord, DeclarationHash, MirrorFuture, MirrorProgress, TableCommit};
use levada_sql::Type;
use levada_sql::plan::{DatabaseType, Declaration, MirroredColumn};
use levada_threads::random_id;
use parking_lot::Mutex;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::sync::Mutex as AsyncMutex;

use crate::support::{Cluster, Node};

/// An error cause that names a host, which only some readers may learn.
pub(super) const CAUSE: &str = "db.example refuses the connection";

/// The table, the key, and the new row. `null` deletes the row.
pub(super) type RowChange = (&'static str, i64, Value);

pub(super) struct FakeMirror {
    engine: EngineHandle,
    name: MirrorName,
    producer: AsyncMutex<Producer>,
    /// What the next commit record has.
    pub(super) tables: Mutex<BTreeMap<TopicName, TableCommit>>,
    /// What the database has committed, and the mirror gets only when a reader waits. None if it cannot connect.
    pub(super) unread: Mutex<Option<Vec<RowChange>>>,
}

impl FakeMirror {
    /// The mirror `shop`, which runs at the first node and has no commit yet. Each table has the key `id`, and these
    /// further columns. Each topic has one replica, so that most reads go to another node.
    pub(super) async fn start(cluster: &Cluster, tables: &[(&str, &[&str])]) -> Arc<Self> {
        let engine = cluster.node(1).processors.engine().clone();
        let mirror = MirrorName::new("shop").unwrap();
        let id = TransactionalId::of_mirror(&mirror);
        let producer = engine.transactions().start_producer(&id, MIRROR_TRANSACTION_TIMEOUT_MS).await.unwrap();
        let fake = Arc::new(Self {
            engine,
            name: mirror,
            producer: AsyncMutex::new(producer),
            tables: Mutex::default(),
            unread: Mutex::new(Some(Vec::new())),
        });
        let spec = MirrorSpec { owner: me(), document: "{}".to_owned(), password: MirrorPassword::Unused };
        let config = BTreeMap::from([("cleanup.policy".to_owned(), json!("compact"))]);
        fake.create(TopicName::of_mirror(&fake.name), config, MirrorChange::Put(Arc::new(spec))).await;
        for (table, columns) in tables {
            let declared = fake.set_columns(table, columns);
            fake.create(name(table), MirrorImage::table_config(), declared).await;
        }
        for node in cluster.running() {
            fake.serve(&cluster.node(node));
        }
        fake
    }

    pub(super) fn serve(self: &Arc<Self>, node: &Node) {
        node.queries.set_mirror_progress(Arc::<Self>::downgrade(self));
    }

    /// Sets a table's columns for the next commit. Returns the change that declares them.
    pub(super) fn set_columns(&self, table: &str, columns: &[&str]) -> MirrorChange {
        let columns: Vec<_> = columns.iter().map(|column| (*column, Type::BigInt)).collect();
        self.set_typed_columns(table, &["id"], &columns)
    }

    /// Like [`set_columns`](Self::set_columns), with other keys, which are `BIGINT`s, and other column types.
    pub(super) fn set_typed_columns(&self, table: &str, keys: &[&str], columns: &[(&str, Type)]) -> MirrorChange {
        let columns = keys.iter().map(|key| (*key, Type::BigInt)).chain(columns.iter().cloned());
        let columns = columns.map(|(column, sql_type)| MirroredColumn {
            name: column.to_owned(),
            sql_type,
            is_key: keys.contains(&column),
            database_type: DatabaseType { name: "int8".to_owned(), is_enum: false, modifier: -1 },
        });
        let declaration = Declaration::of_mirror(table, &columns.collect::<Vec<_>>()).unwrap();
        let text = serde_json::to_string(&declaration).unwrap();
        self.tables.lock().entry(name(table)).or_default().declaration = Some(DeclarationHash::of(&text));
        MirrorChange::PutTable { name: name(table), declaration: Some(Arc::new(text)) }
    }

    pub(super) async fn change(&self, change: MirrorChange) {
        self.engine.propose(&me(), Command::ChangeMirror { name: self.name.clone(), change }).await.unwrap();
    }

    /// Announces the declaration of a change of [`set_columns`](Self::set_columns), at the end of its table.
    pub(super) async fn announce(&self, declare: &MirrorChange) -> (TopicName, Migration) {
        let MirrorChange::PutTable { name: table, declaration } = declare else { panic!("{declare:?}") };
        let migration = Migration { start: self.tables.lock()[table].end, declaration: declaration.clone() };
        let step = MigrationStep::Announce(migration.clone());
        self.change(MirrorChange::Migrate { table: table.clone(), step }).await;
        self.engine.catch_up_others().await.unwrap();
        (table.clone(), migration)
    }

    /// A whole migration, whose copy writes these rows.
    pub(super) async fn migrate(&self, declare: MirrorChange, rows: &[RowChange]) {
        let (table, migration) = self.announce(&declare).await;
        self.commit(rows).await;
        let update = ResultUpdate::RowsFrom(vec![(p(0), migration.start)]);
        let changes = [MirrorChange::Migrate { table: table.clone(), step: MigrationStep::Commit(migration) }, declare];
        let commands = changes.into_iter().map(|change| Command::ChangeMirror { name: self.name.clone(), change });
        let commands = commands.chain([Command::MarkResult { topic: table, update }]).collect();
        self.engine.propose(&me(), Command::All(commands)).await.unwrap();
    }

    pub(super) async fn commit(&self, changes: &[RowChange]) {
        self.write(changes, TransactionOutcome::Commit).await;
    }

    pub(super) async fn write(&self, changes: &[RowChange], outcome: TransactionOutcome) {
        let mut producer = self.producer.lock().await;
        let transactions = self.engine.transactions();
        let transaction = transactions.begin(*producer).await.unwrap();
        let mut tables = self.tables.lock().clone();
        for (table, stored) in &mut tables {
            let own: Vec<_> = changes.iter().filter(|(changed, ..)| *changed == table.as_str()).collect();
            for chunk in own.chunks(100) {
                let records = chunk.iter().map(|(_, id, row)| {
                    (id.to_string().into_bytes(), (!row.is_null()).then(|| row.to_string().into_bytes()))
                });
                stored.end = self.append(*producer, transaction, table, records.collect()).await;
            }
        }
        let source = RawValue::from_string("null".to_owned()).unwrap();
        let commit = CommitRecord { as_of: self.engine.now(), tables, source };
        let value = commit.to_record().value.map(|value| value.to_vec());
        let records = vec![(CommitRecord::KEY.to_vec(), value), (b"other".to_vec(), Some(b"ignored".to_vec()))];
        self.append(*producer, transaction, &TopicName::of_mirror(&self.name), records).await;
        *producer = transactions.end(transaction, outcome).await.unwrap();
        if outcome == TransactionOutcome::Commit {
            *self.tables.lock() = commit.tables;
        }
    }

    /// Returns the offset after the records.
    async fn append(
        &self,
        producer: Producer,
        transaction: TransactionHandle,
        topic: &TopicName,
        records: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    ) -> Offset {
        let topic = self.engine.topic(topic).unwrap();
        let added = [TopicPartition { topic: topic.id(), partition: p(0) }];
        self.engine.transactions().add_partitions(transaction, &added).await.unwrap();
        let producer = Some((producer.id, producer.epoch, Sequence(0)));
        let mut builder = BatchBuilder::new(NewBatch { producer, transactional: true, ..NewBatch::default() }, 0);
        for (key, value) in &records {
            builder.push_parts(self.engine.now(), Some(key), value.as_deref(), &[]);
        }
        let new = NewAppend::new(vec![builder.finish().unwrap()], SequenceCheck::Assigned);
        let accepted = topic.state().partition(p(0)).unwrap().push(new).unwrap();
        accepted.result().await.unwrap().base_offset.advance(records.len() as u64)
    }

    async fn create(&self, topic: TopicName, mut config: BTreeMap<String, Value>, change: MirrorChange) {
        config.insert("replication.factor".to_owned(), json!(1));
        let id = TopicId(random_id());
        let create = Command::CreateTopic {
            name: topic,
            id,
            partitions: 1,
            config,
            follows_confluent: false,
            assignments: Vec::new(),
        };
        let commands = Command::All(vec![create, Command::ChangeMirror { name: self.name.clone(), change }]);
        self.engine.propose_if(&me(), commands, &|_| true).await.unwrap();
    }
}

impl MirrorProgress for FakeMirror {
    fn reach_present<'a>(&'a self, _: &'a MirrorName, _: Duration) -> MirrorFuture<'a, Result<(), String>> {
        Box::pin(async {
            let unread = self.unread.lock().as_mut().map(std::mem::take).ok_or(CAUSE)?;
            if !unread.is_empty() {
                self.commit(&unread).await;
            }
            Ok(())
        })
    }

    fn cause_of_delay<'a>(&'a self, _: &'a MirrorName) -> MirrorFuture<'a, String> {
        Box::pin(async { CAUSE.to_owned() })
    }
}
