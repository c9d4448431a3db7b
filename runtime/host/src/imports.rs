//! The functions that modules may import: their log and counters, their `records`, and WASI without files and network
//! (`wasi`).

use levada_extension::{LogLevel, ModuleLoadError};
use levada_model::limits::{MODULE_COUNTER_NAME_BYTES_MAX, MODULE_IMPORT_INSTRUCTIONS, MODULE_LOG_LINE_BYTES_MAX};
use wasmtime::component::types::ComponentItem;
use wasmtime::component::{Component, InstancePre, Linker, ResourceType, WasmStr};
use wasmtime::{StoreContextMut, Trap};

use crate::contract::{HOST, Level};
use crate::engine::Meter;
use crate::records::link_records;
use crate::state::State;
use crate::wasi::{WasiFunction, WasiResource};

/// Links a component with its imports.
pub(crate) fn link(component: &Component) -> Result<InstancePre<State>, ModuleLoadError> {
    let mut linker = Linker::new(component.engine());
    link_host(&mut linker).expect("each name is linked once");
    link_records(&mut linker).expect("each name is linked once");
    for (name, item) in component.component_type().imports(component.engine()) {
        let ComponentItem::ComponentInstance(instance) = item.ty else {
            return Err(ModuleLoadError::Import { import: name.to_owned() });
        };
        if !name.starts_with("wasi:") {
            continue;
        }
        let mut linked = linker.instance(name).map_err(|error| import_error(name, &error))?;
        for (export, item) in instance.exports(component.engine()) {
            match item.ty {
                ComponentItem::ComponentFunc(_) => {
                    let function = WasiFunction::new(name, export);
                    linked.func_new(export, move |store, ty, arguments, results| {
                        function.call(store, &ty, arguments, results)
                    })
                }
                ComponentItem::Resource(_) => {
                    linked.resource(export, ResourceType::host::<WasiResource>(), |_, _| Ok(()))
                }
                ComponentItem::Type(_) => Ok(()),
                _ => return Err(ModuleLoadError::Import { import: format!("{name}#{export}") }),
            }
            .map_err(|error| import_error(name, &error))?;
        }
    }
    linker.instantiate_pre(component).map_err(|error| ModuleLoadError::Import { import: format!("{error:#}") })
}

fn import_error(name: &str, error: &wasmtime::Error) -> ModuleLoadError {
    ModuleLoadError::Import { import: format!("{name} ({error:#})") }
}

fn link_host(linker: &mut Linker<State>) -> wasmtime::Result<()> {
    let mut host = linker.instance(HOST)?;
    host.func_wrap("log", |mut store: StoreContextMut<'_, State>, (level, message): (Level, WasmStr)| {
        let (lines, bytes) = match store.data().has_full_log() {
            true => (String::new(), 0),
            false => text(&mut store, &message, MODULE_LOG_LINE_BYTES_MAX)?,
        };
        charge(&mut store, bytes)?;
        store.data_mut().log(level.into(), &lines);
        Ok(())
    })?;
    host.func_wrap("counter", |mut store: StoreContextMut<'_, State>, (name, delta): (WasmStr, u64)| {
        // One byte more than allowed, so that a name that is too long is rejected and not cut to a valid one.
        let (name, bytes) = text(&mut store, &name, MODULE_COUNTER_NAME_BYTES_MAX + 1)?;
        charge(&mut store, bytes)?;
        if !store.data().is_repeated {
            store.data().telemetry.add_to_counter(&name, delta);
        }
        Ok(())
    })
}

/// Subtracts the cost of a call of the host, where instructions are counted. Otherwise a module could use the host's
/// CPU time without instructions of its own.
pub(crate) fn charge(store: &mut StoreContextMut<'_, State>, bytes: usize) -> wasmtime::Result<()> {
    if store.data().meter == Meter::Instructions {
        let left = store.get_fuel()?.checked_sub(MODULE_IMPORT_INSTRUCTIONS + bytes as u64);
        store.set_fuel(left.unwrap_or(0))?;
        left.ok_or(Trap::OutOfFuel)?;
    }
    Ok(())
}

/// Returns the beginning of a text, and the length of the whole text.
fn text(store: &mut StoreContextMut<'_, State>, text: &WasmStr, bytes_max: usize) -> wasmtime::Result<(String, usize)> {
    let text = text.to_str(&*store)?;
    Ok((text[..text.floor_char_boundary(bytes_max)].to_owned(), text.len()))
}

impl From<Level> for LogLevel {
    fn from(level: Level) -> Self {
        match level {
            Level::Debug => Self::Debug,
            Level::Info => Self::Info,
            Level::Warn => Self::Warn,
            Level::Error => Self::Error,
        }
    }
}
