//! The streams, tables, views, topics and functions as one principal sees them, for the planner and for lists.
//!
//! What the principal may not describe is absent. A declaration is also visible through its topic or module, so that
//! the permission to read a topic is enough to query the streams over it.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeSet;
use std::sync::Arc;

use levada_engine::EngineHandle;
use levada_metadata::Image;
use levada_model::{
    DecodedSchemas, Feature, ModuleName, ModuleRef, Operation, Principal, ProcessorName, RecordPart, Resource,
    SchemaId, SchemaType, Subject, TopicConfig, TopicName,
};
use levada_sql::plan::{
    self, Declaration, FunctionDeclaration, NamedSchema, ObjectKind, Plan, SchemaFacts, Settings, TopicFacts,
};
use levada_sql::syntax::{Statement, differs_only_by_case, have_same_body};
use serde_json::{Value, json};

use crate::error::QueryCause;
use crate::shapes::{fine_times, type_of};

/// The end of the JSON text of each view. So a statement tells views from streams and tables without parsing them.
const VIEW_END: &str = r#","is_view":true}"#;

/// A view, as the metadata store it among the streams and tables.
pub(crate) struct View {
    /// The sources and views that its query named when it was created, also through other views.
    pub(crate) reads: Vec<String>,
    /// Its `CREATE VIEW`.
    pub(crate) statement: String,
}

/// A plan, and the metadata with which it was made.
pub(crate) struct Planned {
    pub(crate) image: Arc<Image>,
    pub(crate) plan: Plan,
    /// See [`levada_processors::StatementChange::used_names`].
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
    /// The names of the streams, tables, views and functions that the planner asked for, in lower case.
    used_names: RefCell<BTreeSet<String>>,
}

/// Plans a statement with the metadata that this node has now.
///
/// # Errors
/// Those of the planner. For a topic that `who` may not see, it is the missing permission, whether the topic exists or
/// not.
pub(crate) fn plan(
    engine: &EngineHandle,
    who: &Principal,
    statement: &Statement,
    settings: &Settings<'_>,
) -> Result<Planned, QueryCause> {
    plan_with(engine, who, &engine.image(), statement, settings)
}

/// The same with these metadata, which may be imagined.
pub(crate) fn plan_with(
    engine: &EngineHandle,
    who: &Principal,
    image: &Arc<Image>,
    statement: &Statement,
    settings: &Settings<'_>,
) -> Result<Planned, QueryCause> {
    let catalog = Catalog::new(engine, who, image);
    match plan::plan(statement, &catalog, settings) {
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

/// The stream or table of this name, whoever may see it.
pub(crate) fn stored_declaration(image: &Image, name: &TopicName) -> Option<Declaration> {
    serde_json::from_str(image.declarations.get(name)?).ok()
}

/// What has this name, whoever may see it.
pub(crate) fn stored_kind(image: &Image, name: &TopicName) -> Option<ObjectKind> {
    if image.declarations.get(name)?.ends_with(VIEW_END) {
        return Some(ObjectKind::View);
    }
    stored_declaration(image, name).map(|declaration| kind_of(image, &declaration))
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

/// Whether two stored texts of a stream, a table, a view or a function mean the same, whoever has stored them.
pub(crate) fn is_same_definition(one: &str, other: &str) -> bool {
    if let (Some(one), Some(other)) = (View::from_json(one), View::from_json(other)) {
        return have_same_body(&one.statement, &other.statement);
    }
    let [one, other] = [one, other].map(|text| {
        let declaration = serde_json::from_str::<Declaration>(text).ok();
        (declaration, serde_json::from_str::<FunctionDeclaration>(text).ok())
    });
    one == other
}

pub(crate) fn has_views(image: &Image) -> bool {
    image.declarations.values().any(|text| text.ends_with(VIEW_END))
}

impl View {
    pub(crate) fn to_json(&self) -> String {
        format!(r#"{{"reads":{},"statement":{}{VIEW_END}"#, json!(self.reads), json!(self.statement))
    }

    fn from_json(text: &str) -> Option<Self> {
        let view: Value = serde_json::from_str(text).ok()?;
        let reads = view["reads"].as_array()?.iter().filter_map(Value::as_str).map(str::to_owned);
        Some(Self { reads: reads.collect(), statement: view["statement"].as_str()?.to_owned() })
    }
}

impl<'a> Catalog<'a> {
    pub(crate) fn new(engine: &'a EngineHandle, who: &'a Principal, image: &'a Image) -> Self {
        Self { engine, who, image, hidden: OnceCell::new(), used_names: RefCell::default() }
    }

    /// The streams and tables, by name.
    pub(crate) fn declarations(&self) -> impl Iterator<Item = Declaration> {
        self.image.declarations.keys().filter_map(|name| self.visible_declaration(name))
    }

    pub(crate) fn views(&self) -> impl Iterator<Item = (&TopicName, View)> {
        self.image.declarations.keys().filter_map(|name| Some((name, self.visible_view(name)?)))
    }

    /// Whether it has a stream, a table or a view of this name.
    pub(crate) fn is_declared(&self, name: &TopicName) -> bool {
        // The second test saves reading the declaration.
        self.image.declarations.contains_key(name)
            && (self.sees(Resource::Topic(name)) || self.visible_declaration(name).is_some())
    }

    /// The functions that call modules, by name.
    pub(crate) fn functions(&self) -> impl Iterator<Item = FunctionDeclaration> {
        self.image.functions.keys().filter_map(|name| self.visible_function(name))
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

    fn note_use(&self, name: &str) {
        self.used_names.borrow_mut().insert(name.to_lowercase());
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

    fn visible_declaration(&self, name: &TopicName) -> Option<Declaration> {
        let declaration = stored_declaration(self.image, name)?;
        let topic = TopicName::new(&declaration.topic).ok()?;
        (self.sees(Resource::Topic(name)) || self.sees(Resource::Topic(&topic))).then_some(declaration)
    }

    fn visible_view(&self, name: &TopicName) -> Option<View> {
        let text = self.image.declarations.get(name)?;
        if text.ends_with(VIEW_END) && self.sees(Resource::Topic(name)) { View::from_json(text) } else { None }
    }

    fn visible_function(&self, name: &ModuleName) -> Option<FunctionDeclaration> {
        let function: FunctionDeclaration = serde_json::from_str(self.image.functions.get(name)?).ok()?;
        let module = ModuleRef::new(&function.module).ok()?.name;
        (self.sees(Resource::Module(name)) || self.sees(Resource::Module(&module))).then_some(function)
    }

    fn has_in_another_case(&self, name: &TopicName) -> bool {
        plan::Catalog::source_names(self).iter().any(|other| differs_only_by_case(other, name.as_str()))
    }
}

impl plan::Catalog for Catalog<'_> {
    fn declaration(&self, name: &str) -> Option<Declaration> {
        self.note_use(name);
        self.visible_declaration(&TopicName::new(name).ok()?)
    }

    fn view(&self, name: &str) -> Option<String> {
        self.note_use(name);
        Some(self.visible_view(&TopicName::new(name).ok()?)?.statement)
    }

    fn is_materialized(&self, name: &str) -> bool {
        is_materialized(self.image, name)
    }

    fn earlier_meanings(&self, name: &str) -> plan::ColumnMeanings {
        levada_processors::stored_meanings(self.image, name)
    }

    fn has_wrong_rows(&self, name: &str) -> bool {
        levada_processors::has_wrong_rows(self.image, name)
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
        let config = topic.and_then(|topic| TopicConfig::new(&topic.config).ok());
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
        self.note_use(name);
        self.visible_function(&ModuleName::new(name).ok()?)
    }

    fn function_names(&self) -> Vec<String> {
        self.functions().map(|function| function.name).collect()
    }

    fn has_processor(&self, name: &str) -> bool {
        let Image { processors, states, .. } = self.image;
        ProcessorName::new(name).is_ok_and(|name| processors.contains_key(&name) || states.contains_key(&name))
    }

    fn has_connect_types(&self) -> bool {
        self.image.nodes.has(Feature::ConnectTypes)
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
        let has_connect_types = part == RecordPart::Value && self.has_connect_types();
        let shape = if has_connect_types { schema.connect_shape(found) } else { stored };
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
