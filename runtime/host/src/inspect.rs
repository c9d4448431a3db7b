//! Checks a module's sizes, imports and exports before it is compiled or run. These limits also bound the compiler's
//! time and memory.

use levada_extension::ModuleLoadError;
use levada_model::limits::MODULE_BYTES_MAX;
use wasmparser::{
    ComponentExternalKind, ComponentTypeRef, CompositeInnerType, Encoding, FunctionBody, Operator, Parser, Payload,
    TableType, TypeBounds, TypeRef,
};

use crate::contract;

/// The limit on core modules and components in a component. A module in Python has about thirty libraries.
const PARTS_MAX: u64 = 100;
/// The maximum nesting depth of components. Toolchains write two levels.
const DEPTH_MAX: u64 = 8;
/// The maximum number of functions in all core modules together. CPython has 15,000.
const FUNCTIONS_MAX: u64 = 100_000;
/// Largest body of a function. The compiler's time and memory grow faster than the body.
const FUNCTION_BYTES_MAX: u64 = 512 << 10;
/// The maximum number of local variables in a function.
const LOCALS_MAX: u64 = 20_000;
/// The limit on a function's local variables times its block depth. Where blocks join, the compiler may need a value
/// for each variable at each level. Without this limit, half a megabyte of code can need hundreds of gigabytes.
const LOCALS_TIMES_LEVELS_MAX: u64 = 4_000_000;
/// The limit on parameters and results of a function type. Each block and call with this type passes them all.
const TYPE_VALUES_MAX: u64 = 100;
/// The limit on items (types, imports, exports, instances, aliases, …) in all sections together, without functions.
const ITEMS_MAX: u64 = 200_000;
/// The maximum initial size of a table, in elements.
pub(crate) const TABLE_ELEMENTS_MAX: u64 = 20_000;
const WASM_PAGE_BYTES: u64 = 64 << 10;

/// The kind of WebAssembly file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Component,
    /// A core module, which the compiler can convert to a component.
    Core {
        /// Whether it was compiled for WASI preview 1.
        wasi: bool,
    },
}

/// Checks a module whose instances may use `memory_bytes_max`.
pub(crate) fn inspect(wasm: &[u8], memory_bytes_max: usize) -> Result<Form, ModuleLoadError> {
    at_most("bytes", wasm.len() as u64, MODULE_BYTES_MAX as u64)?;
    let form = match (Parser::is_component(wasm), Parser::is_core_wasm(wasm)) {
        (true, _) => Form::Component,
        (_, true) => Form::Core { wasi: false },
        _ => return Err(ModuleLoadError::Invalid { detail: "it is not a WebAssembly file".to_owned() }),
    };
    let mut inspector =
        Inspector { form, memory_bytes_max, open: Vec::new(), parts: 0, functions: 0, items: 0, exports: Vec::new() };
    for payload in Parser::new(0).parse_all(wasm) {
        inspector.payload(payload.map_err(invalid)?)?;
    }
    if inspector.form == Form::Component {
        contract::check_exports(&inspector.exports)?;
    }
    Ok(inspector.form)
}

struct Inspector {
    form: Form,
    memory_bytes_max: usize,
    /// The modules and components around the current section, outermost first.
    open: Vec<Encoding>,
    parts: u64,
    functions: u64,
    items: u64,
    /// The instances that the outermost component exports.
    exports: Vec<String>,
}

impl Inspector {
    fn payload(&mut self, payload: Payload<'_>) -> Result<(), ModuleLoadError> {
        match payload {
            Payload::Version { encoding, .. } => {
                self.open.push(encoding);
                at_most("levels of nested components", self.open.len() as u64, DEPTH_MAX)?;
                self.parts += 1;
                at_most("core modules and components", self.parts, PARTS_MAX)?;
            }
            Payload::End(_) => drop(self.open.pop()),
            Payload::CodeSectionStart { count, .. } => {
                self.functions += u64::from(count);
                at_most("functions", self.functions, FUNCTIONS_MAX)?;
            }
            Payload::CodeSectionEntry(body) => check_function(&body)?,
            Payload::TypeSection(types) => {
                self.items(types.count())?;
                for group in types {
                    for ty in group.map_err(invalid)?.types() {
                        if let CompositeInnerType::Func(func) = &ty.composite_type.inner {
                            let values = func.params().len() + func.results().len();
                            at_most("parameters and results in one type", values as u64, TYPE_VALUES_MAX)?;
                        }
                    }
                }
            }
            Payload::MemorySection(memories) => {
                self.items(memories.count())?;
                for memory in memories {
                    self.check_memory(memory.map_err(invalid)?.initial)?;
                }
            }
            Payload::TableSection(tables) => {
                self.items(tables.count())?;
                for table in tables {
                    check_table(table.map_err(invalid)?.ty)?;
                }
            }
            Payload::ImportSection(imports) => {
                self.items(imports.count())?;
                for import in imports.into_imports() {
                    let import = import.map_err(invalid)?;
                    self.core_import(import.module, import.name, import.ty)?;
                }
            }
            Payload::ComponentImportSection(imports) => {
                self.items(imports.count())?;
                for import in imports {
                    let import = import.map_err(invalid)?;
                    self.component_import(import.name.name, import.ty)?;
                }
            }
            Payload::ComponentExportSection(exports) => {
                self.items(exports.count())?;
                for export in exports {
                    let export = export.map_err(invalid)?;
                    if self.open.len() == 1 && export.kind == ComponentExternalKind::Instance {
                        self.exports.push(export.name.name.to_owned());
                    }
                }
            }
            other => self.other_section(&other)?,
        }
        Ok(())
    }

    fn other_section(&mut self, payload: &Payload<'_>) -> Result<(), ModuleLoadError> {
        let count = match payload {
            Payload::GlobalSection(section) => section.count(),
            Payload::ExportSection(section) => section.count(),
            Payload::ElementSection(section) => section.count(),
            Payload::DataSection(section) => section.count(),
            Payload::TagSection(section) => section.count(),
            Payload::InstanceSection(section) => section.count(),
            Payload::CoreTypeSection(section) => section.count(),
            Payload::ComponentInstanceSection(section) => section.count(),
            Payload::ComponentAliasSection(section) => section.count(),
            Payload::ComponentTypeSection(section) => section.count(),
            Payload::ComponentCanonicalSection(section) => section.count(),
            _ => 1,
        };
        self.items(count)
    }

    fn core_import(&mut self, module: &str, name: &str, ty: TypeRef) -> Result<(), ModuleLoadError> {
        match ty {
            TypeRef::Memory(memory) => self.check_memory(memory.initial)?,
            TypeRef::Table(table) => check_table(table)?,
            _ => (),
        }
        if let Form::Core { wasi } = &mut self.form {
            *wasi |= module == contract::WASI_PREVIEW_1;
            let is_allowed = module == contract::WASI_PREVIEW_1
                || module.starts_with(contract::PACKAGE)
                || module == contract::RECORDS
                || module.starts_with("wasi:")
                // Functions for the module's own exported resources.
                || module.starts_with("[export]");
            if !is_allowed {
                return Err(ModuleLoadError::Import { import: format!("{module} {name}") });
            }
        }
        Ok(())
    }

    fn component_import(&mut self, name: &str, ty: ComponentTypeRef) -> Result<(), ModuleLoadError> {
        if self.open.len() > 1 {
            return Ok(());
        }
        let is_allowed = match ty {
            ComponentTypeRef::Instance(_) => contract::may_import(name),
            ComponentTypeRef::Type(TypeBounds::Eq(_)) => true,
            _ => false,
        };
        if !is_allowed {
            return Err(ModuleLoadError::Import { import: name.to_owned() });
        }
        Ok(())
    }

    fn check_memory(&self, initial_pages: u64) -> Result<(), ModuleLoadError> {
        let bytes = initial_pages.saturating_mul(WASM_PAGE_BYTES);
        at_most("bytes of memory at its start", bytes, self.memory_bytes_max as u64)
    }

    fn items(&mut self, count: u32) -> Result<(), ModuleLoadError> {
        self.items += u64::from(count);
        at_most("items in its sections", self.items, ITEMS_MAX)
    }
}

/// Checks the sizes on which the compiler's time and memory for a function depend.
fn check_function(body: &FunctionBody<'_>) -> Result<(), ModuleLoadError> {
    let range = body.range();
    at_most("bytes in one function", range.end - range.start, FUNCTION_BYTES_MAX)?;
    let mut locals = 0;
    for group in body.get_locals_reader().map_err(invalid)? {
        locals += u64::from(group.map_err(invalid)?.0);
        at_most("local variables in one function", locals, LOCALS_MAX)?;
    }
    let mut level = 0_u64;
    let mut deepest = 0_u64;
    for operator in body.get_operators_reader().map_err(invalid)? {
        match operator.map_err(invalid)? {
            Operator::Block { .. } | Operator::Loop { .. } | Operator::If { .. } | Operator::TryTable { .. } => {
                level += 1;
                deepest = deepest.max(level);
            }
            Operator::End => level = level.saturating_sub(1),
            _ => (),
        }
    }
    at_most("local variables times levels of blocks in one function", locals * deepest, LOCALS_TIMES_LEVELS_MAX)
}

fn check_table(table: TableType) -> Result<(), ModuleLoadError> {
    at_most("elements in a table", table.initial, TABLE_ELEMENTS_MAX)
}

fn at_most(what: &'static str, got: u64, max: u64) -> Result<(), ModuleLoadError> {
    if got > max { Err(ModuleLoadError::Limit { what, got, max }) } else { Ok(()) }
}

fn invalid(error: wasmparser::BinaryReaderError) -> ModuleLoadError {
    ModuleLoadError::Invalid { detail: error.to_string() }
}
