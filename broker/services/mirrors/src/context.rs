//! What the work for one version of a mirror shares: its connections, its owner, and its changes of the metadata.

use std::sync::Arc;

use levada_access::Owner;
use levada_api::{FindingSeverity, MirrorFinding};
use levada_engine::{CommandError, EngineHandle, Topic};
use levada_metadata::{Command, Image, MirrorChange, MirrorHistory, MirrorImage, MirrorPassword, MirrorTableState};
use levada_model::limits::MIRROR_TABLES_MAX;
use levada_model::{MirrorName, NameError, Operation, Principal, Resource, TopicId, TopicName};
use levada_postgres::{ConnectOptions, Connection, Description, PostgresError};
use levada_queries::QueryService;
use levada_sql::syntax::differs_only_by_case;
use levada_threads::random_id;
use levada_tls::{AllowList, Destination};

use crate::document::Document;
use crate::error::MirrorError;

/// How a node reaches the database of a mirror, and its slot there.
#[derive(Clone)]
pub(crate) struct Database {
    pub(crate) document: Document,
    pub(crate) slot: String,
    name: MirrorName,
    lacks_password: bool,
    allowed: AllowList,
}

/// A mirror whose owner may write.
#[derive(Clone)]
pub(crate) struct MirrorContext {
    pub(crate) engine: EngineHandle,
    pub(crate) queries: Arc<QueryService>,
    pub(crate) name: MirrorName,
    pub(crate) owner: Owner,
    /// The internal topic.
    pub(crate) topic: TopicId,
    pub(crate) database: Database,
}

impl Database {
    pub(crate) fn new(name: &MirrorName, mirror: &MirrorImage, allowed: &AllowList) -> Result<Self, MirrorError> {
        Ok(Self {
            document: Document::of(&mirror.spec)?,
            slot: mirror.slot(name),
            name: name.clone(),
            lacks_password: mirror.spec.password == MirrorPassword::Missing,
            allowed: allowed.clone(),
        })
    }

    /// Opens a connection, to an address that `--mirror-allow` allows now.
    pub(crate) async fn connect(&self) -> Result<Connection, PostgresError> {
        if self.lacks_password {
            return Err(PostgresError::Login(missing_password(&self.name)));
        }
        // A name that no entry can allow is not even looked up.
        let to = self.destination();
        if !self.allowed.can_allow(to) {
            let reason = format!("the broker may not connect to {to}; start all nodes with --mirror-allow {to}");
            return Err(PostgresError::NotAllowed(reason));
        }
        let this = self.clone();
        let options = ConnectOptions {
            url: self.document.url.clone(),
            ca: self.document.ca.clone(),
            application_name: format!("levada mirror {}", self.name),
            check_address: Arc::new(move |address| {
                let to = this.destination();
                if this.allowed.allows_found(to, address.ip()) {
                    return Ok(());
                }
                Err(format!("--mirror-allow allows no address of {to}; add its address or its network on all nodes"))
            }),
        };
        Connection::connect(&options).await
    }

    /// Drops the slot, if it exists. The error is a warning with the statement that does it.
    ///
    /// The slot stays if the server has started at `kept_server_us`: it is then the mirror's, under another address.
    pub(crate) async fn drop_slot(&self, kept_server_us: Option<i64>) -> Result<(), MirrorFinding> {
        let dropped = async {
            let mut connection = self.connect().await?;
            if kept_server_us.is_none() || kept_server_us != Some(connection.server_state().await?.started_us) {
                connection.drop_slot(&self.slot).await?;
            }
            connection.close().await;
            Ok(())
        };
        dropped.await.map_err(|error: PostgresError| MirrorFinding {
            severity: FindingSeverity::Warning,
            detail: format!(
                "the broker could not drop the slot {} at {}, which keeps WAL for as long as it exists: {error}",
                self.slot,
                self.destination()
            ),
            statement: Some(format!("SELECT pg_drop_replication_slot('{}');", self.slot)),
        })
    }

    pub(crate) fn destination(&self) -> Destination<'_> {
        let url = &self.document.url;
        Destination { host: url.host(), port: url.port(), needs_tls: url.requires_tls() }
    }
}

impl MirrorContext {
    /// The mirror in this node's image; none after its deletion.
    pub(crate) fn mirror(&self) -> Option<Arc<MirrorImage>> {
        self.mirror_in(&self.engine.image()).cloned()
    }

    /// The number of copies that users have requested.
    pub(crate) fn copies(&self) -> u64 {
        self.mirror().map_or(0, |mirror| mirror.copies)
    }

    /// Returns when users have requested more copies than `after`.
    pub(crate) async fn wait_for_copies(&self, after: u64) {
        self.engine.wait_for_image(|image| self.mirror_in(image).is_some_and(|mirror| mirror.copies > after)).await;
    }

    /// Makes a name that of a published table, with a new topic if it is new. Without a declaration, it keeps its own.
    pub(crate) async fn put_table(
        &self,
        name: &TopicName,
        declaration: Option<String>,
    ) -> Result<Arc<Topic>, MirrorError> {
        let declaration = declaration.map(Arc::new);
        loop {
            let image = self.engine.image();
            let mirror = self.mirror_in(&image).ok_or_else(|| MirrorError::NotFound(self.name.clone()))?;
            let state = mirror.tables.get(name);
            let is_declared = declaration.is_none() || image.declarations.get(name) == declaration.as_ref();
            if state == Some(&MirrorTableState::Published) && is_declared {
                let topic = self.engine.open_topic(image.topics[name].id).await;
                return topic.ok_or(CommandError::Closing.into());
            }
            let who = self.owner.principal();
            let mut commands = Vec::new();
            if state.is_none() {
                check_new_table(&self.engine, &image, who, name)?;
                if mirror.tables.len() >= MIRROR_TABLES_MAX {
                    return Err(MirrorError::Conflict(too_many_tables()));
                }
                commands.push(create_table_topic(name));
            }
            commands
                .push(self.command(MirrorChange::PutTable { name: name.clone(), declaration: declaration.clone() }));
            let change = self
                .engine
                .propose_if(who, Command::All(commands), &|newest| {
                    self.mirror_in(newest).is_some_and(|mirror| mirror.tables.get(name) == state)
                        && (state.is_some() || is_free(newest, name))
                })
                .await?;
            if change.is_none() {
                self.engine.catch_up().await?;
            }
        }
    }

    /// Notes that a table has left the publication, so that users may drop it.
    pub(crate) async fn depart(&self, name: &TopicName) -> Result<(), MirrorError> {
        if self.mirror().is_none_or(|mirror| mirror.tables.get(name) != Some(&MirrorTableState::Published)) {
            return Ok(());
        }
        self.propose(MirrorChange::Depart(name.clone())).await
    }

    /// Notes that a copy of all tables has committed. `history` is from before it began.
    pub(crate) async fn note_copied(&self, history: MirrorHistory) -> Result<(), MirrorError> {
        if self.mirror().is_none_or(|mirror| mirror.copied_after == history) {
            return Ok(());
        }
        self.propose(MirrorChange::Copied(history)).await
    }

    async fn propose(&self, change: MirrorChange) -> Result<(), MirrorError> {
        let command = self.command(change);
        self.engine.propose_if(&Principal::broker(), command, &|newest| self.mirror_in(newest).is_some()).await?;
        Ok(())
    }

    pub(crate) fn command(&self, change: MirrorChange) -> Command {
        Command::ChangeMirror { name: self.name.clone(), change }
    }

    fn mirror_in<'a>(&self, image: &'a Image) -> Option<&'a Arc<MirrorImage>> {
        image.mirrors.get(&self.name).filter(|mirror| mirror.topic == self.topic)
    }
}

/// The owner for whom a mirror writes, or why the mirror must wait.
pub(crate) fn present_owner(engine: &EngineHandle, name: &MirrorName, mirror: &MirrorImage) -> Result<Owner, String> {
    const REMEDY: &str = "change that, or set the mirror again as another user";
    if mirror.spec.password == MirrorPassword::Missing {
        return Err(missing_password(name));
    }
    let who = engine.owner(&mirror.spec.owner);
    let owner = engine.image().access.owner(&who).map_err(|absence| format!("its owner {who} {absence}; {REMEDY}"))?;
    for (table, _) in mirror.tables.iter().filter(|(_, state)| **state == MirrorTableState::Published) {
        let checked = engine.check_access(&who, Operation::Write, Resource::Topic(table));
        checked.map_err(|denied| format!("its owner {denied}; {REMEDY}"))?;
    }
    Ok(owner)
}

/// The name that a table of the database has in the broker.
pub(crate) fn table_name(prefix: &str, description: &Description) -> Result<TopicName, NameError> {
    TopicName::new(&format!("{prefix}{}", description.short_name()))
}

/// The schema and the name of a table in the database.
pub(crate) fn source_of(description: &Description) -> String {
    format!("{}.{}", description.schema, description.name)
}

/// The schema and the name of a table in the database, derived from its name in the broker.
pub(crate) fn source_of_name(prefix: &str, table: &TopicName) -> String {
    let short_name = table.as_str().strip_prefix(prefix).unwrap_or(table.as_str());
    if short_name.contains('.') { short_name.to_owned() } else { format!("public.{short_name}") }
}

/// Checks that `who` may create a table with this name.
pub(crate) fn check_new_table(
    engine: &EngineHandle,
    image: &Image,
    who: &Principal,
    name: &TopicName,
) -> Result<(), MirrorError> {
    for operation in [Operation::Create, Operation::Write] {
        engine.check_access(who, operation, Resource::Topic(name))?;
    }
    // In SQL, a declaration hides a topic whose name differs only by case.
    let mut hidden = image.topics.keys().filter(|other| differs_only_by_case(other.as_str(), name.as_str()));
    let hides = hidden.any(|other| engine.check_access(who, Operation::Create, Resource::Topic(other)).is_err());
    if hides || !is_free(image, name) {
        return Err(MirrorError::Conflict(format!(
            "the name {name} exists in the broker: use another prefix, or take the table out of the publication; to \
             free the name, run DROP TABLE \"{name}\" DELETE TOPIC, or levada topic delete {name} if it is no table"
        )));
    }
    Ok(())
}

/// Whether no topic, declaration or output of a processor has this name.
pub(crate) fn is_free(image: &Image, name: &TopicName) -> bool {
    !name.is_internal()
        && !image.topics.contains_key(name)
        && !image.declarations.contains_key(name)
        && !image.processors.values().any(|processor| processor.spec.outputs().contains(name))
}

pub(crate) fn create_table_topic(name: &TopicName) -> Command {
    Command::CreateTopic {
        name: name.clone(),
        id: TopicId(random_id()),
        partitions: 1,
        config: MirrorImage::table_config(),
        follows_confluent: true,
        assignments: Vec::new(),
    }
}

pub(crate) fn too_many_tables() -> String {
    format!("a mirror has at most {MIRROR_TABLES_MAX} tables; publish fewer, or use several mirrors")
}

fn missing_password(name: &MirrorName) -> String {
    format!("a restore has removed its password; give it again with levada mirror set {name} URL")
}
