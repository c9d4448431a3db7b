//! The contract (`plugins/wit`) for wasmtime: names, types and typed exports.

use levada_extension::{Fields, ModuleCallError, ModuleLoadError, ModuleWorld};
use levada_model::limits::MODULE_REASON_BYTES_MAX;
use wasmtime::component::{Component, ComponentNamedList, ComponentType, Instance, Lift, Lower, TypedFunc, flags};
use wasmtime::{AsContextMut, Store};

/// The prefix of the names of the contract's interfaces.
pub(crate) const PACKAGE: &str = "levada:plugin/";
/// The interface of the host's functions.
pub(crate) const HOST: &str = "levada:plugin/host@0.1.0";
/// The interface with which a module asks about the records of its call.
pub(crate) const RECORDS: &str = "levada:contract/records@0.2.0";
/// The module name that core modules for WASI preview 1 import.
pub(crate) const WASI_PREVIEW_1: &str = "wasi_snapshot_preview1";
const MODULE: &str = "levada:plugin/module@0.1.0";
const TYPES: &str = "levada:plugin/types@0.1.0";
const PARTITIONER: &str = "levada:plugin/partitioner@0.1.0";
const ASSIGNOR: &str = "levada:plugin/assignor@0.1.0";
pub(crate) const TRANSFORM: &str = "levada:plugin/transform@0.1.0";
/// The interface of transforms over JSON.
pub(crate) const TRANSFORM_JSON: &str = "levada:plugin/transform-json@0.1.0";
const AGGREGATOR: &str = "levada:plugin/aggregator@0.1.0";
/// The faster functions that an aggregator may export too.
pub(crate) const AGGREGATOR_JSON: &str = "levada:stateful/aggregator-json@0.1.0";
const STATEFUL: &str = "levada:stateful/stateful@0.1.0";
/// The function that only newer interpreters export.
pub(crate) const CONTINUE_AFTER_EXCEPTIONS: &str = "continue-after-exceptions";
/// The interfaces of the extension points.
const WORLDS: [&str; 6] = [PARTITIONER, ASSIGNOR, TRANSFORM, TRANSFORM_JSON, AGGREGATOR, STATEFUL];

/// The result of a module's function that may fail.
pub(crate) type GuestResult<T> = Result<T, Fault>;
type Flat = Vec<u8>;
/// Parameters are borrowed, so that a call can be repeated. A function accepts any shorter lifetime.
type Layout = &'static [u8];
type Text = &'static str;
type Assigned = Vec<Vec<AssignedPartition>>;
/// A function with one result, like all functions of the contract.
type Func<P, R> = TypedFunc<P, (R,)>;
type TransformJson = Func<(Text, i64, u64), GuestResult<Verdicts<String>>>;

/// Returns the index and the reason of each record on which the last call has thrown.
pub(crate) type TakeExceptions = Func<(), Vec<(u32, String)>>;

/// The functions that a module exports.
pub(crate) struct Exports {
    pub(crate) describe: Func<(), Description>,
    pub(crate) init: Func<(String,), Result<(), String>>,
    pub(crate) partition: Option<Func<(Layout, u32), Vec<u32>>>,
    pub(crate) assign: Option<Func<(&'static AssignInput,), GuestResult<Assigned>>>,
    pub(crate) transform: Option<Func<(Layout,), GuestResult<Verdicts<Flat>>>>,
    pub(crate) transform_json: Option<TransformJson>,
    pub(crate) aggregator: Option<AggregatorExports>,
    pub(crate) stateful: Option<StatefulExports>,
    /// This export is set only for an interpreter that [continues after exceptions](continue_after_exceptions).
    pub(crate) take_exceptions: Option<TakeExceptions>,
}

/// The functions of an aggregator.
pub(crate) struct AggregatorExports {
    pub(crate) fold: Func<(Layout, Layout, bool), GuestResult<Flat>>,
    pub(crate) result: Func<(Layout,), GuestResult<Flat>>,
    pub(crate) merge: Func<(Layout,), GuestResult<Flat>>,
    pub(crate) subtract: Func<(Layout, Layout), GuestResult<Flat>>,
    pub(crate) migrate: Func<(u32, Layout), GuestResult<Flat>>,
    pub(crate) json: Option<AggregatorJsonExports>,
}

/// The faster functions of an aggregator in a script language.
pub(crate) struct AggregatorJsonExports {
    pub(crate) fold: Func<(Layout, Layout, bool, Text, Text), GuestResult<String>>,
    pub(crate) result: Func<(Layout, Text), GuestResult<String>>,
}

/// The functions of a stateful module.
pub(crate) struct StatefulExports {
    pub(crate) handle: Func<(Text, i64, u64), GuestResult<String>>,
    pub(crate) migrate: Func<(u32, Text), GuestResult<String>>,
}

/// `module.description`.
#[derive(ComponentType, Lift)]
#[component(record)]
pub(crate) struct Description {
    #[component(name = "layout-version")]
    pub(crate) layout_version: u32,
    pub(crate) fields: DeclaredFields,
    #[component(name = "config-schema")]
    pub(crate) config_schema: Option<String>,
    #[component(name = "state-version")]
    pub(crate) state_version: u32,
}

flags! {
    DeclaredFields {
        #[component(name = "key")]
        const KEY;
        #[component(name = "value")]
        const VALUE;
        #[component(name = "headers")]
        const HEADERS;
        #[component(name = "timestamp")]
        const TIMESTAMP;
        #[component(name = "place")]
        const PLACE;
    }
}

/// `types.fault`.
#[derive(ComponentType, Lift)]
#[component(variant)]
pub(crate) enum Fault {
    #[component(name = "unsupported")]
    Unsupported,
    #[component(name = "failed")]
    Failed(String),
}

/// `host.level`.
#[derive(Clone, Copy, ComponentType, Lift)]
#[component(enum)]
#[repr(u8)]
#[expect(dead_code, reason = "modules create them, in their memory")]
pub(crate) enum Level {
    #[component(name = "debug")]
    Debug,
    #[component(name = "info")]
    Info,
    #[component(name = "warn")]
    Warn,
    #[component(name = "error")]
    Error,
}

/// `transform.verdicts` with bytes, and `transform-json.json-verdicts` with a string.
#[derive(ComponentType, Lift)]
#[component(variant)]
pub(crate) enum Verdicts<T> {
    #[component(name = "keep")]
    Keep(Vec<u32>),
    #[component(name = "each")]
    Each(T),
}

/// `assignor.topic-partition`.
#[derive(Clone, Copy, ComponentType, Lift, Lower)]
#[component(record)]
pub(crate) struct AssignedPartition {
    pub(crate) topic: u32,
    pub(crate) partition: u32,
}

/// `assignor.member`.
#[derive(ComponentType, Lower)]
#[component(record)]
pub(crate) struct AssignMember {
    #[component(name = "member-id")]
    pub(crate) member_id: String,
    #[component(name = "instance-id")]
    pub(crate) instance_id: Option<String>,
    pub(crate) subscribed: Vec<u32>,
    pub(crate) owned: Vec<AssignedPartition>,
}

/// `assignor.partition`.
#[derive(ComponentType, Lower)]
#[component(record)]
pub(crate) struct AssignPartition {
    pub(crate) partition: u32,
    pub(crate) lag: Option<u64>,
}

/// `assignor.topic`.
#[derive(ComponentType, Lower)]
#[component(record)]
pub(crate) struct AssignTopic {
    #[component(name = "topic-id")]
    pub(crate) topic_id: String,
    pub(crate) name: String,
    pub(crate) partitions: Vec<AssignPartition>,
}

/// `assignor.input`.
#[derive(ComponentType, Lower)]
#[component(record)]
pub(crate) struct AssignInput {
    pub(crate) members: Vec<AssignMember>,
    pub(crate) topics: Vec<AssignTopic>,
}

/// A result of a module's function.
pub(crate) trait ResultSize {
    /// Returns the approximate size of the result in bytes.
    fn size_bytes(&self) -> usize;

    /// Whether the module has returned an error.
    fn is_fault(&self) -> bool {
        false
    }
}

impl<T: ResultSize> ResultSize for GuestResult<T> {
    fn size_bytes(&self) -> usize {
        self.as_ref().map_or(0, T::size_bytes)
    }

    fn is_fault(&self) -> bool {
        self.is_err()
    }
}

impl<T> ResultSize for Vec<T> {
    fn size_bytes(&self) -> usize {
        size_of_val(self.as_slice())
    }
}

impl ResultSize for String {
    fn size_bytes(&self) -> usize {
        self.len()
    }
}

impl<T: ResultSize> ResultSize for Verdicts<T> {
    fn size_bytes(&self) -> usize {
        match self {
            Self::Keep(indexes) => indexes.size_bytes(),
            Self::Each(each) => each.size_bytes(),
        }
    }
}

impl From<DeclaredFields> for Fields {
    fn from(declared: DeclaredFields) -> Self {
        let pairs = [
            (DeclaredFields::KEY, Self::KEY),
            (DeclaredFields::VALUE, Self::VALUE),
            (DeclaredFields::HEADERS, Self::HEADERS),
            (DeclaredFields::TIMESTAMP, Self::TIMESTAMP),
            (DeclaredFields::PLACE, Self::PLACE),
        ];
        let present = pairs.into_iter().filter(|(flag, _)| declared & *flag == *flag);
        present.fold(Self::default(), |fields, (_, field)| fields | field)
    }
}

impl From<Fault> for ModuleCallError {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Unsupported => Self::Unsupported,
            Fault::Failed(reason) => Self::Failed { reason: truncated(reason, MODULE_REASON_BYTES_MAX) },
        }
    }
}

/// componentize-py leaves this import in its modules. The interface has no functions.
pub(crate) const COMPONENTIZE_PY_TYPES: &str = "componentize-py:init/types";

/// Whether modules may import this interface.
pub(crate) fn may_import(interface: &str) -> bool {
    [HOST, RECORDS, TYPES, COMPONENTIZE_PY_TYPES].contains(&interface) || interface.starts_with("wasi:")
}

/// Whether a component imports this interface.
pub(crate) fn imports(component: &Component, interface: &str) -> bool {
    component.component_type().imports(component.engine()).any(|(name, _)| name == interface)
}

/// Whether a component exports this interface.
pub(crate) fn exports(component: &Component, interface: &str) -> bool {
    component.get_export_index(None, interface).is_some()
}

/// Checks that a component exports the interfaces of a module.
pub(crate) fn check_exports(exports: &[String]) -> Result<(), ModuleLoadError> {
    if !exports.iter().any(|export| export == MODULE) {
        return Err(ModuleLoadError::MissingExport { export: MODULE.to_owned() });
    }
    if !exports.iter().any(|export| WORLDS.contains(&export.as_str())) {
        return Err(ModuleLoadError::MissingExport { export: format!("any of {}", WORLDS.join(", ")) });
    }
    Ok(())
}

impl Exports {
    /// Finds the exports of an instance.
    pub(crate) fn find<T: 'static>(store: &mut Store<T>, instance: &Instance) -> Result<Self, ModuleLoadError> {
        let mut exports = Finder { store, instance };
        Ok(Self {
            describe: exports.func(MODULE, "describe")?,
            init: exports.func(MODULE, "init")?,
            partition: exports.in_world(PARTITIONER, |exports| exports.func(PARTITIONER, "partition"))?,
            assign: exports.in_world(ASSIGNOR, |exports| exports.func(ASSIGNOR, "assign"))?,
            transform: exports.in_world(TRANSFORM, |exports| exports.func(TRANSFORM, "transform"))?,
            transform_json: exports
                .in_world(TRANSFORM_JSON, |exports| exports.func(TRANSFORM_JSON, "transform-json"))?,
            aggregator: exports.in_world(AGGREGATOR, |exports| {
                Ok(AggregatorExports {
                    fold: exports.func(AGGREGATOR, "fold")?,
                    result: exports.func(AGGREGATOR, "result")?,
                    merge: exports.func(AGGREGATOR, "merge")?,
                    subtract: exports.func(AGGREGATOR, "subtract")?,
                    migrate: exports.func(AGGREGATOR, "migrate")?,
                    json: exports.in_world(AGGREGATOR_JSON, |exports| {
                        Ok(AggregatorJsonExports {
                            fold: exports.func(AGGREGATOR_JSON, "fold-json")?,
                            result: exports.func(AGGREGATOR_JSON, "result-json")?,
                        })
                    })?,
                })
            })?,
            stateful: exports.in_world(STATEFUL, |exports| {
                Ok(StatefulExports {
                    handle: exports.func(STATEFUL, "handle")?,
                    migrate: exports.func(STATEFUL, "migrate")?,
                })
            })?,
            take_exceptions: None,
        })
    }

    /// The extension points that the module implements.
    pub(crate) fn worlds(&self) -> Vec<ModuleWorld> {
        let worlds = [
            (self.partition.is_some(), ModuleWorld::Partitioner),
            (self.assign.is_some(), ModuleWorld::Assignor),
            (self.transform.is_some() || self.transform_json.is_some(), ModuleWorld::Transform),
            (self.aggregator.is_some(), ModuleWorld::Aggregator),
            (self.stateful.is_some(), ModuleWorld::Stateful),
        ];
        worlds.into_iter().filter_map(|(exported, world)| exported.then_some(world)).collect()
    }
}

struct Finder<'a, T: 'static> {
    store: &'a mut Store<T>,
    instance: &'a Instance,
}

impl<T> Finder<'_, T> {
    fn in_world<F>(
        &mut self,
        interface: &str,
        find: impl FnOnce(&mut Self) -> Result<F, ModuleLoadError>,
    ) -> Result<Option<F>, ModuleLoadError> {
        match self.instance.get_export_index(self.store.as_context_mut(), None, interface) {
            Some(_) => find(self).map(Some),
            None => Ok(None),
        }
    }

    fn func<P, R>(&mut self, interface: &str, name: &str) -> Result<TypedFunc<P, R>, ModuleLoadError>
    where
        P: ComponentNamedList + Lower,
        R: ComponentNamedList + Lift,
    {
        let export = format!("{interface}#{name}");
        let interface = self.instance.get_export_index(self.store.as_context_mut(), None, interface);
        let func = interface
            .and_then(|interface| self.instance.get_export_index(self.store.as_context_mut(), Some(&interface), name))
            .and_then(|index| self.instance.get_func(self.store.as_context_mut(), index));
        match func.map(|func| func.typed(&*self.store)) {
            None => Err(ModuleLoadError::MissingExport { export }),
            Some(Err(error)) => Err(ModuleLoadError::Signature { export, detail: format!("{error:#}") }),
            Some(Ok(func)) => Ok(func),
        }
    }
}

/// Tells an interpreter to report the exception of each record, and to continue. None if it is too old for that.
pub(crate) fn continue_after_exceptions<T: 'static>(
    store: &mut Store<T>,
    instance: &Instance,
) -> wasmtime::Result<Option<TakeExceptions>> {
    let Some(function) = instance.get_func(&mut *store, CONTINUE_AFTER_EXCEPTIONS) else { return Ok(None) };
    let function: TypedFunc<(), ()> = function.typed(&*store)?;
    function.call(&mut *store, ())?;
    instance.get_typed_func(&mut *store, "take-exceptions").map(Some)
}

/// Gives an interpreter its script, as `plugins/interpreter/interpreter.wit` describes it. Returns the world of the
/// script.
pub(crate) fn load_script<T: 'static>(
    store: &mut Store<T>,
    instance: &Instance,
    text: &str,
) -> wasmtime::Result<Result<ModuleWorld, ModuleLoadError>> {
    let load: Func<(String,), Result<String, String>> = instance.get_typed_func(&mut *store, "load-script")?;
    let (loaded,) = load.call(store, (text.to_owned(),))?;
    let world = loaded.and_then(|world| serde_json::from_value(world.into()).map_err(|error| error.to_string()));
    Ok(world.map_err(|detail| ModuleLoadError::Script { detail: truncated(detail, MODULE_REASON_BYTES_MAX) }))
}

/// Truncates a text at a boundary between characters.
pub(crate) fn truncated(mut text: String, bytes_max: usize) -> String {
    text.truncate(text.floor_char_boundary(bytes_max));
    text
}
