//! Prepares what Go's compiler writes for the encoder of components.
//!
//! Go cannot embed the types of a world, so the build only names one, in a custom section. The usual adapter for WASI
//! does not serve either: Go's collector reads the clock where a component must not call the host. So the SDK exports
//! each function of WASI that it has as `wasi.NAME`, and the adapter calls these.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;

use wasm_encoder::{
    CodeSection, EntityType, ExportKind, ExportSection, Function, FunctionSection, ImportSection, Module, TypeSection,
    ValType,
};
use wasmparser::{FuncType, Parser, Payload, TypeRef};
use wit_component::{StringEncoding, embed_component_metadata};
use wit_parser::Resolve;

use crate::contract::WASI_PREVIEW_1;

const WORLD_SECTION: &str = "levada-go-world";
/// The error of WASI for a file that is not open.
const BAD_FILE: i32 = 8;

macro_rules! package {
    ($folder:literal: $($name:literal),+) => {
        concat!($(include_str!(concat!("../../../../plugins/wit/", $folder, "/", $name, ".wit"))),+)
    };
}

const PLUGIN: &str =
    package!("0.1.0": "types", "module", "transform", "partitioner", "assignor", "aggregator", "worlds");
const STATEFUL: &str = package!("stateful-0.1.0": "stateful", "aggregator-json");
const CONTRACT: &str = package!("0.2.0": "records");

/// The two core modules of a component.
pub(super) struct GoProgram {
    /// The Wasm module, with the types of its world embedded.
    pub(super) module: Vec<u8>,
    pub(super) adapter: Vec<u8>,
}

impl GoProgram {
    /// Prepares a Go module for encoding. Returns `None` if the module was not built with the Go SDK.
    pub(super) fn prepare(wasm: &[u8]) -> Result<Option<Self>, Box<dyn Error>> {
        let world = Parser::new(0).parse_all(wasm).find_map(|payload| match payload {
            Ok(Payload::CustomSection(section)) if section.name() == WORLD_SECTION => Some(section.data()),
            _ => None,
        });
        let Some(world) = world else { return Ok(None) };
        let mut resolve = Resolve::default();
        resolve.push_str("plugin.wit", PLUGIN)?;
        resolve.push_str("stateful.wit", STATEFUL)?;
        let contract = resolve.push_str("contract.wit", CONTRACT)?;
        let world = resolve.select_world(&[contract], Some(str::from_utf8(world)?))?;
        let mut module = wasm.to_vec();
        let canonical_names = false;
        embed_component_metadata(&mut module, &resolve, world, StringEncoding::UTF8, canonical_names)?;
        Ok(Some(Self { module, adapter: adapter_for(wasm)? }))
    }
}

fn adapter_for(wasm: &[u8]) -> Result<Vec<u8>, Box<dyn Error>> {
    let mut types = Vec::new();
    let mut needed = BTreeMap::new();
    let mut provided = BTreeSet::new();
    for payload in Parser::new(0).parse_all(wasm) {
        match payload? {
            Payload::TypeSection(section) => types = section.into_iter_err_on_gc_types().collect::<Result<_, _>>()?,
            Payload::ImportSection(section) => {
                for import in section.into_imports().flatten().filter(|import| import.module == WASI_PREVIEW_1) {
                    let ty = if let TypeRef::Func(index) = import.ty { types.get(index as usize) } else { None };
                    needed.insert(import.name, ty.cloned().ok_or("an import of WASI is no function")?);
                }
            }
            Payload::ExportSection(section) => {
                provided.extend(section.into_iter().flatten().filter_map(|export| export.name.strip_prefix("wasi.")));
            }
            _ => (),
        }
    }
    Ok(write_adapter(&needed, &provided))
}

fn write_adapter(needed: &BTreeMap<&str, FuncType>, provided: &BTreeSet<&str>) -> Vec<u8> {
    let mut types = TypeSection::new();
    let mut imports = ImportSection::new();
    let mut functions = FunctionSection::new();
    let mut code = CodeSection::new();
    for (index, (name, ty)) in (0..).zip(needed) {
        types.ty().function(integers(ty.params()), integers(ty.results()));
        let mut function = Function::new([]);
        let mut body = function.instructions();
        if provided.contains(name) {
            for parameter in (0..).take(ty.params().len()) {
                body.local_get(parameter);
            }
            body.call(imports.len());
            imports.import("__main_module__", &format!("wasi.{name}"), EntityType::Function(index));
        } else if *name == "proc_exit" {
            body.unreachable();
        } else {
            body.i32_const(BAD_FILE);
        }
        body.end();
        functions.function(index);
        code.function(&function);
    }
    let mut exports = ExportSection::new();
    for (index, name) in (imports.len()..).zip(needed.keys()) {
        exports.export(name, ExportKind::Func, index);
    }
    let mut adapter = Module::new();
    adapter.section(&types).section(&imports).section(&functions).section(&exports).section(&code);
    adapter.finish()
}

/// WASI has no other types. The encoder rejects a module that expects them.
fn integers(types: &[wasmparser::ValType]) -> impl ExactSizeIterator<Item = ValType> {
    types.iter().map(|ty| if *ty == wasmparser::ValType::I64 { ValType::I64 } else { ValType::I32 })
}
