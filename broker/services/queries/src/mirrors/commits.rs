//! Fixes the commits at which a computation reads the tables of mirrors. Not here: the wait for the database's latest
//! commits (`waits`).

use std::sync::Arc;
use std::time::Duration;

use levada_engine::{FetchError, Topic};
use levada_metadata::{Image, MirrorDoubt, MirrorImage, MirrorTableState};
use levada_model::limits::LEADER_WAIT_MS;
use levada_model::{MirrorName, Principal, Timestamp, TopicName};
use levada_threads::boxed;
use tokio::time::timeout;

use super::Mirrors;
use super::log::{only_partition, until_stable};
use super::record::{CommitRecord, DeclarationHash, TableCommit};
use crate::error::QueryCause;
use crate::key_index::Cut;

/// One commit of each mirror that the topics of a reader depend on. Without a mirror it is empty.
#[derive(Clone, Default)]
pub(crate) struct Commits(pub(super) Vec<MirrorCommit>);

/// What a reader needs of one mirror.
#[derive(Clone)]
pub(super) struct MirrorCommit {
    pub(super) name: MirrorName,
    pub(super) mirror: Arc<MirrorImage>,
    /// If there is a doubt, the record counts only for its age, and the tables are read to their ends.
    pub(super) doubt: Option<MirrorDoubt>,
    pub(super) record: Option<Arc<CommitRecord>>,
    pub(super) tables: Vec<UsedTable>,
}

/// A table of a mirror on which a topic of the reader depends.
#[derive(Clone)]
pub(super) struct UsedTable {
    pub(super) name: TopicName,
    /// The reader's topic: the table itself, or a result that processors make from it.
    pub(super) read_as: TopicName,
    cut: Option<Cut>,
}

impl Commits {
    /// Whether the commit of this mirror is so old, or so doubtful, that its readers get a warning.
    pub(crate) fn is_delayed(&self, mirror: &MirrorName, now: Timestamp) -> bool {
        self.0.iter().any(|commit| commit.name == *mirror && commit.is_delayed(now))
    }
}

impl Mirrors {
    /// The newest commits. They have all records that this node knew as committed before the call, so a live run misses
    /// none that has woken it. A mirror that `pinned` has keeps that commit.
    ///
    /// # Errors
    /// [`QueryCause::CommitGone`] if a table has another declaration at its commit than in the `planned` metadata. Then
    /// this node has new metadata, unless the commit was pinned.
    pub(crate) async fn fix(
        &self,
        who: &Principal,
        planned: Option<&Image>,
        topics: &[TopicName],
        pinned: &Commits,
    ) -> Result<Commits, QueryCause> {
        let mut commits = Commits::unfixed(&self.engine().image(), topics);
        for commit in &mut commits.0 {
            let earlier = pinned.0.iter().find(|pinned| pinned.name == commit.name && pinned.has_cuts());
            self.fix_mirror(who, planned, commit, earlier.and_then(|earlier| earlier.record.clone())).await?;
        }
        Ok(commits)
    }

    /// The commits of a moment ago, only for their warnings.
    pub(crate) async fn recent(&self, topics: &[TopicName]) -> Commits {
        let mut commits = Commits::unfixed(&self.engine().image(), topics);
        for commit in &mut commits.0 {
            self.find_recent(commit).await;
        }
        commits
    }

    #[boxed]
    pub(super) async fn find_recent(&self, commit: &mut MirrorCommit) {
        commit.doubt = self.engine().image().mirror_doubt(&commit.mirror);
        if let Ok(log) = self.log_of(&commit.mirror).await {
            commit.record = log.recent().await;
        }
    }

    pub(super) async fn open_table(&self, name: &TopicName) -> Result<Arc<Topic>, FetchError> {
        match self.engine().topic(name) {
            Some(topic) => Ok(topic),
            None => self.engine().readable_topic(&Principal::broker(), name).await,
        }
    }

    #[boxed]
    async fn fix_mirror(
        &self,
        who: &Principal,
        planned: Option<&Image>,
        commit: &mut MirrorCommit,
        pinned: Option<Arc<CommitRecord>>,
    ) -> Result<(), QueryCause> {
        // The epochs come before the test for a doubt, so that an index notices each later election.
        let mut tables = Vec::new();
        for table in commit.tables.iter().filter(|table| table.is_read()) {
            let topic = self.open_table(&table.name).await?;
            let partition = only_partition(&topic)?;
            tables.push((topic, Cut { end: partition.last_stable_offset(), epoch: partition.leader_epoch() }));
        }
        if tables.is_empty() || self.engine().image().mirror_doubt(&commit.mirror).is_some() {
            self.find_recent(commit).await;
            return self.check_tables(who, commit).await;
        }
        let is_pinned = pinned.is_some();
        commit.record = match pinned {
            Some(pinned) => Some(pinned),
            None => self.log_of(&commit.mirror).await?.newest(&|record| covers(record, planned, &tables)).await?,
        };
        self.check_tables(who, commit).await?;
        let record = commit.record.as_deref().expect("it has the tables");
        let read = commit.tables.iter_mut().filter(|table| table.is_read());
        for (table, (topic, known)) in read.zip(tables) {
            let stored = &record.tables[&table.name];
            if let Some(planned) = planned
                && !is_declared(planned, &table.name, stored)
            {
                if !is_pinned {
                    self.wait_for_declaration(planned, &table.name).await?;
                }
                return Err(QueryCause::CommitGone(table.name.clone()));
            }
            if known.end < stored.end {
                until_stable(&topic, stored.end).await?;
            }
            table.cut = Some(Cut { end: stored.end, ..known });
        }
        Ok(())
    }

    /// Fails if the commit has no rows for a table that the reader reads itself.
    pub(super) async fn check_tables(&self, who: &Principal, commit: &MirrorCommit) -> Result<(), QueryCause> {
        for UsedTable { name, .. } in commit.tables.iter().filter(|table| table.is_read()) {
            if let Some(cause) = commit.failure(name) {
                return Err(QueryCause::MirrorTableFailed {
                    table: name.clone(),
                    cause: cause.to_owned(),
                    is_retryable: false,
                });
            }
            if commit.lacks(name) {
                let delay = self.describe_delay(who, commit).await;
                return Err(QueryCause::MirrorNotReady(format!("{name} has no rows before its first copy: {delay}")));
            }
        }
        Ok(())
    }

    async fn wait_for_declaration(&self, planned: &Image, table: &TopicName) -> Result<(), QueryCause> {
        let old = planned.declarations.get(table);
        let changed = self.engine().wait_for_image(|image| image.declarations.get(table) != old);
        timeout(Duration::from_millis(LEADER_WAIT_MS), changed).await.map_err(|_| {
            QueryCause::MirrorNotReady(format!("the mirror has not declared the new columns of {table} yet: try again"))
        })
    }
}

impl Commits {
    /// The tables of mirrors among these topics, and those from which processors make the others.
    pub(super) fn unfixed(image: &Image, topics: &[TopicName]) -> Self {
        let mut commits = Self::default();
        if image.mirrors.is_empty() {
            return commits;
        }
        for read_as in topics {
            for table in image.mirrored_origins(read_as, &|topic| image.mirror_of(topic).is_some()) {
                let (name, mirror) = image.mirror_of(table).expect("it is mirrored");
                commits.add(name, mirror, UsedTable { name: table.clone(), read_as: read_as.clone(), cut: None });
            }
        }
        commits
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Where the reading of a topic ends, if that is at a commit.
    pub(crate) fn cut(&self, topic: &TopicName) -> Option<Cut> {
        self.0.iter().flat_map(|commit| &commit.tables).filter(|table| table.name == *topic).find_map(|table| table.cut)
    }

    fn add(&mut self, name: &MirrorName, mirror: &Arc<MirrorImage>, table: UsedTable) {
        match self.0.iter_mut().find(|commit| commit.name == *name) {
            Some(commit) => commit.tables.push(table),
            None => self.0.push(MirrorCommit {
                name: name.clone(),
                mirror: mirror.clone(),
                doubt: None,
                record: None,
                tables: vec![table],
            }),
        }
    }
}

impl MirrorCommit {
    pub(super) fn table(&self, name: &TopicName) -> Option<&TableCommit> {
        self.record.as_ref()?.tables.get(name)
    }

    /// Why the mirror no longer updates a table.
    pub(super) fn failure(&self, table: &TopicName) -> Option<&str> {
        let stored = self.table(table).and_then(|stored| stored.failure.as_deref());
        let has_left = self.mirror.tables.get(table) == Some(&MirrorTableState::Departed);
        stored.or(has_left.then_some("it has left the publication: publish it again, or drop it with DROP TABLE"))
    }

    /// Whether a table waits for its first copy.
    pub(super) fn lacks(&self, table: &TopicName) -> bool {
        self.doubt.is_none() && self.table(table).is_none()
    }

    fn has_cuts(&self) -> bool {
        self.tables.iter().any(|table| table.cut.is_some())
    }
}

impl UsedTable {
    /// Whether the reader reads the table itself.
    pub(super) fn is_read(&self) -> bool {
        self.name == self.read_as
    }
}

pub(super) fn is_declared(image: &Image, name: &TopicName, table: &TableCommit) -> bool {
    let own = image.declarations.get(name).map(|text| DeclarationHash::of(text));
    table.declaration.is_none() || table.declaration == own
}

/// Whether these tables end where a record says. A later commit would add a record and a marker.
fn covers(record: &CommitRecord, planned: Option<&Image>, tables: &[(Arc<Topic>, Cut)]) -> bool {
    tables.iter().all(|(topic, known)| {
        let Some(table) = record.tables.get(topic.name()) else { return false };
        (table.end..=table.end.advance(1)).contains(&known.end)
            && planned.is_none_or(|planned| is_declared(planned, topic.name(), table))
    })
}
