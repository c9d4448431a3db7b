//! The streams, tables, views, topics and functions as one principal sees them, for the planner and for lists.
//!
//! What the principal may not describe is absent. A declaration is also visible through its topic or module, so that
//! the permission to read a topic is enough to query the streams over it.
//!
//! A statement that names an unreadable entry fails: without the entry, the name could mean a topic or be free. Not
//! here: the stored forms, and the queries that depend on an entry (`levada_processors`).

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeSet;
use std::sync::Arc;

use levada_engine::EngineHandle;
use levada_metadata::Image;
use levada_model::{
    DecodedSchemas, ModuleName, ModuleRef, Operation, Principal, ProcessorName, RecordPart, Resource, SchemaId,
    SchemaType, Subject, TopicConfig, TopicName,
};
use levada_processors::{CatalogEntry, StoredView, fine_times, may_have_views, type_of};
use levada_sql::plan::{
    self, Declaration, FunctionDeclaration, NamedSchema, ObjectKind, Plan, SchemaFacts, Settings, TopicFacts,
};
use levada_sql::syntax::{Statement, differs_only_by_case};
use levada_sql::{Span, SqlError};
use levada_threads::boxed;

use crate::error::QueryCause;
use crate::sample::sample_if_readable;
use crate::service::QueryService;

/// A plan, and the metadata with which it was made.
pub(crate) struct Planned {
    pub(crate) image: Arc<Image>,
    pub(crate) plan: Plan,
    /// The names for [`levada_processors::StatementChange::used_names`].
    pub(crate) used_names: BTreeSet<String>,
    /// Whether the plan depends on [`Settings::sampled_fields`].
    pub(crate) is_sampled: bool,
}

/// What a principal sees of one image.
pub(crate) struct Catalog<'a> {
    pub(crate) engine: &'a EngineHandle,
    who: &'a Principal,
    pub(crate) image: &'a Image,
    /// The first topic that the planner asked for, and that the principal may not see.
    hidden: OnceCell<TopicName>,
    /// The first entry that the planner asked for, and that this node cannot read.
    unreadable: OnceCell<String>,
    /// The names of the streams, tables, views and functions that the planner asked for, in lower case.
    used_names: RefCell<BTreeSet<String>>,
}

/// Plans a statement with these metadata, which may be imagined.
///
/// # Errors
/// Those of the planner. For a topic that `who` may not see, it is the missing permission, whether the topic exists or
/// not.
pub(crate) fn plan(
    engine: &EngineHandle,
    who: &Principal,
    image: &Arc<Image>,
    statement: &Statement,
    settings: &Settings<'_>,
) -> Result<Planned, QueryCause> {
    let catalog = Catalog::new(engine, who, image);
    let planned = plan::plan(statement, &catalog, settings);
    if let Some(name) = catalog.unreadable.get() {
        return Err(SqlError::invalid(statement.span, describe_unreadable(name)).into());
    }
    match planned {
        Ok(plan) => Ok(Planned {
            used_names: catalog.used_names.take(),
            is_sampled: !settings.sampled_fields.is_empty(),
            image: image.clone(),
            plan,
        }),
        Err(error) => {
            if let Some(hidden) = catalog.hidden.get().filter(|hidden| !catalog.has_in_another_case(hidden)) {
                engine.access().authorize(who, Operation::Describe, Resource::Topic(hidden))?;
            }
            Err(error.into())
        }
    }
}

/// What has this name, whoever may see it.
///
/// # Errors
/// If that entry is unreadable.
pub(crate) fn stored_kind(image: &Image, name: &TopicName, span: Span) -> Result<Option<ObjectKind>, SqlError> {
    match CatalogEntry::find(image, name) {
        None => Ok(None),
        Some(CatalogEntry::Declaration(declaration)) => Ok(Some(kind_of(image, &declaration))),
        Some(CatalogEntry::View(_)) => Ok(Some(ObjectKind::View)),
        Some(CatalogEntry::Function(_) | CatalogEntry::Unreadable) => {
            Err(SqlError::invalid(span, describe_unreadable(name.as_str())))
        }
    }
}

/// A materialized view whose query has ended is a table.
pub(crate) fn kind_of(image: &Image, declaration: &Declaration) -> ObjectKind {
    if is_materialized(image, &declaration.name) {
        ObjectKind::MaterializedView
    } else if declaration.is_table() {
        ObjectKind::Table
    } else {
        ObjectKind::Stream
    }
}

fn is_materialized(image: &Image, name: &str) -> bool {
    ProcessorName::new(name).is_ok_and(|name| image.is_view(&name))
}

pub(crate) fn describe_unreadable(name: &str) -> String {
    format!("this node cannot read the definition of {name}: upgrade the node to the release that has stored it")
}

impl QueryService {
    /// Returns the value for [`Settings::sampled_fields`]. A topic that cannot be read has no fields.
    #[boxed]
    pub(crate) async fn sampled_fields(
        &self,
        who: &Principal,
        image: Arc<Image>,
        statement: Arc<Statement>,
    ) -> Vec<(String, Vec<String>)> {
        // The search may have to compile a schema, or to parse views.
        let topics = if !image.registry.schemas.is_empty() || may_have_views(&image) {
            self.read_catalog(who, image, move |catalog| plan::topics_to_sample(&statement, catalog)).await
        } else {
            plan::topics_to_sample(&statement, &Catalog::new(&self.engine, who, &image))
        };
        let mut fields = Vec::new();
        for topic in topics {
            let names = sample_if_readable(self, who, &topic).await.unwrap_or_default().names;
            fields.push((topic, names));
        }
        fields
    }

    /// Runs work on a principal's catalog in a slice, because the declarations can have many megabytes.
    pub(crate) async fn read_catalog<T: Send + 'static>(
        &self,
        who: &Principal,
        image: Arc<Image>,
        read: impl FnOnce(&Catalog<'_>) -> T + Send + 'static,
    ) -> T {
        let engine = self.engine.clone();
        let principal = who.clone();
        self.processors.slices(who).run(move || read(&Catalog::new(&engine, &principal, &image))).await
    }
}

impl<'a> Catalog<'a> {
    pub(crate) fn new(engine: &'a EngineHandle, who: &'a Principal, image: &'a Image) -> Self {
        Self {
            engine,
            who,
            image,
            hidden: OnceCell::new(),
            unreadable: OnceCell::new(),
            used_names: RefCell::default(),
        }
    }

    /// The streams and tables, by name.
    pub(crate) fn declarations(&self) -> impl Iterator<Item = Declaration> {
        self.image.declarations.keys().filter_map(|name| self.visible_entry(name)?.into_declaration())
    }

    pub(crate) fn views(&self) -> impl Iterator<Item = (&TopicName, StoredView)> {
        let names = self.image.declarations.keys();
        names.filter_map(|name| Some((name, self.visible_entry(name)?.into_view()?)))
    }

    /// The names of the entries that the lists leave out: those that may be of this kind, or all of them.
    pub(crate) fn unreadable_names(&self, kind: Option<ObjectKind>) -> Vec<&str> {
        let mut names = Vec::new();
        if kind != Some(ObjectKind::Function) {
            let sources = self.image.declarations.keys();
            let unreadable = sources.filter(|name| matches!(self.visible_entry(name), Some(CatalogEntry::Unreadable)));
            names.extend(unreadable.map(TopicName::as_str));
        }
        if matches!(kind, None | Some(ObjectKind::Function)) {
            let functions = self.image.functions.keys();
            let unreadable =
                functions.filter(|name| matches!(self.visible_function(name), Some(CatalogEntry::Unreadable)));
            names.extend(unreadable.map(ModuleName::as_str));
        }
        names
    }

    /// Whether it has a stream, a table or a view of this name.
    pub(crate) fn is_declared(&self, name: &TopicName) -> bool {
        // The second test saves reading the declaration.
        self.image.declarations.contains_key(name)
            && (self.sees(Resource::Topic(name)) || self.visible_entry(name).is_some())
    }

    /// The functions that call modules, by name.
    pub(crate) fn functions(&self) -> impl Iterator<Item = FunctionDeclaration> {
        self.image.functions.keys().filter_map(|name| self.visible_function(name)?.into_function())
    }

    /// The topics by name, without the broker's own.
    pub(crate) fn topics(&self) -> impl Iterator<Item = &TopicName> {
        self.image.topics.keys().filter(|name| !name.is_internal() && self.sees(Resource::Topic(name)))
    }

    pub(crate) fn sees(&self, resource: Resource<'_>) -> bool {
        self.engine.check_access(self.who, Operation::Describe, resource).is_ok()
    }

    /// The setting `schema.decode` of a topic, which may be missing.
    pub(crate) fn decoded_schemas(&self, topic: &TopicName) -> DecodedSchemas {
        let config = self.image.topics.get(topic).and_then(|topic| TopicConfig::new(&topic.config).ok());
        config.map(|config| config.schema_decode).unwrap_or_default()
    }

    /// Notes that the planner has asked for a name, and what it has found.
    fn note_use(&self, name: &str, entry: Option<CatalogEntry>) -> Option<CatalogEntry> {
        self.used_names.borrow_mut().insert(name.to_lowercase());
        if matches!(entry, Some(CatalogEntry::Unreadable)) {
            self.unreadable.get_or_init(|| name.to_owned());
        }
        entry
    }

    /// Notes a topic that the planner needs, if the principal may neither see nor create it.
    fn sees_needed_topic(&self, name: &TopicName) -> bool {
        let is_visible = self.sees(Resource::Topic(name));
        if !is_visible && self.engine.check_access(self.who, Operation::Create, Resource::Topic(name)).is_err() {
            self.hidden.get_or_init(|| name.clone());
        }
        is_visible
    }

    fn sees_schema(&self, id: SchemaId) -> bool {
        let mut subjects = self.image.registry.subjects.iter();
        subjects.any(|(name, subject)| subject.has(id) && self.sees(Resource::Topic(&name.topic())))
    }

    fn visible_entry(&self, name: &TopicName) -> Option<CatalogEntry> {
        let entry = CatalogEntry::find(self.image, name)?;
        let topic = match &entry {
            CatalogEntry::Declaration(declaration) => TopicName::new(&declaration.topic).ok(),
            _ => None,
        };
        let is_visible =
            self.sees(Resource::Topic(name)) || topic.is_some_and(|topic| self.sees(Resource::Topic(&topic)));
        is_visible.then_some(entry)
    }

    fn visible_function(&self, name: &ModuleName) -> Option<CatalogEntry> {
        let entry = CatalogEntry::find_function(self.image, name)?;
        let module = match &entry {
            CatalogEntry::Function(function) => ModuleRef::new(&function.module).ok(),
            _ => None,
        };
        let is_visible =
            self.sees(Resource::Module(name)) || module.is_some_and(|module| self.sees(Resource::Module(&module.name)));
        is_visible.then_some(entry)
    }

    fn has_in_another_case(&self, name: &TopicName) -> bool {
        plan::Catalog::source_names(self).iter().any(|other| differs_only_by_case(other, name.as_str()))
    }
}

impl plan::Catalog for Catalog<'_> {
    fn declaration(&self, name: &str) -> Option<Declaration> {
        let entry = TopicName::new(name).ok().and_then(|name| self.visible_entry(&name));
        self.note_use(name, entry)?.into_declaration()
    }

    fn view(&self, name: &str) -> Option<String> {
        let entry = TopicName::new(name).ok().and_then(|name| self.visible_entry(&name));
        Some(self.note_use(name, entry)?.into_view()?.statement)
    }

    fn is_materialized(&self, name: &str) -> bool {
        is_materialized(self.image, name)
    }

    fn topic(&self, name: &str) -> Option<TopicFacts> {
        let name = TopicName::new(name).ok()?;
        if !self.sees_needed_topic(&name) {
            return None;
        }
        let topic = self.image.topics.get(&name)?;
        let is_compacted = TopicConfig::new(&topic.config).is_ok_and(|config| config.cleanup.compact);
        Some(TopicFacts { partitions: topic.active_count(), is_compacted })
    }

    fn has_retention(&self, topic: &str) -> bool {
        let topic = TopicName::new(topic).ok().and_then(|name| self.image.topics.get(&name));
        let kept = self.image.topics_kept_for_tables(self.engine.default_retention_ms());
        let config =
            topic.filter(|topic| !kept.contains(&topic.id)).and_then(|topic| TopicConfig::new(&topic.config).ok());
        config.is_some_and(|config| {
            config.cleanup.delete && (config.retention_ms.is_some() || config.retention_bytes.is_some())
        })
    }

    fn source_names(&self) -> Vec<String> {
        levada_model::before_long_step();
        let declared = self.image.declarations.keys().filter(|name| self.is_declared(name));
        let undeclared = self.topics().filter(|name| !self.image.declarations.contains_key(name));
        declared.chain(undeclared).map(ToString::to_string).collect()
    }

    fn declared_like(&self, name: &str) -> Vec<String> {
        let similar = self.image.declarations.keys().filter(|other| differs_only_by_case(other.as_str(), name));
        similar.filter(|other| self.is_declared(other)).map(ToString::to_string).collect()
    }

    fn function(&self, name: &str) -> Option<FunctionDeclaration> {
        let entry = ModuleName::new(name).ok().and_then(|name| self.visible_function(&name));
        self.note_use(name, entry)?.into_function()
    }

    fn function_names(&self) -> Vec<String> {
        self.functions().map(|function| function.name).collect()
    }

    fn has_processor(&self, name: &str) -> bool {
        let Image { processors, states, .. } = self.image;
        ProcessorName::new(name).is_ok_and(|name| processors.contains_key(&name) || states.contains_key(&name))
    }

    fn schema(&self, topic: &str, part: RecordPart, named: &NamedSchema) -> Result<Option<SchemaFacts>, String> {
        let registry = &self.image.registry;
        let name = TopicName::new(topic).map_err(|error| error.to_string())?;
        let is_visible = self.sees_needed_topic(&name);
        let id = match named.id.map(SchemaId) {
            Some(id) if self.sees_schema(id) => Some(id),
            Some(id) => return Err(format!("there is no schema {id}: levada schema list shows the ids")),
            None if is_visible => registry.latest(&Subject::of(&name, part)),
            None => None,
        };
        let Some(id) = id else { return Ok(None) };
        if is_visible && self.decoded_schemas(&name) == DecodedSchemas::None {
            return Err(format!("the topic {topic} has schema.decode=none: change that setting, or the format"));
        }
        let schema = self.engine.schemas().compiled(registry, id);
        let schema = schema.map_err(|error| format!("the schema {id} cannot be used: {error}"))?;
        let message = if schema.kind() == SchemaType::Protobuf { named.full_name.clone() } else { None };
        let found = schema.message(message.as_deref()).map_err(|error| format!("in the schema {id}, {error}"))?;
        let stored = schema.shape(found);
        let stored_type = type_of(&stored);
        let shape = if part == RecordPart::Value { schema.connect_shape(found) } else { stored };
        Ok(Some(SchemaFacts {
            id: id.0,
            kind: schema.kind(),
            message,
            sql_type: type_of(&shape),
            stored_type,
            fine_times: fine_times(&shape),
        }))
    }
}
