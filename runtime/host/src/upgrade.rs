//! The modules that the previous release cannot load, and that a cluster therefore accepts only after its upgrade.

use wasmparser::{ComponentTypeRef, Parser, Payload, Validator, WasmFeatures};

use crate::contract::COMPONENTIZE_PY_TYPES;

/// Whether a valid module uses a proposal or an import that the previous release rejects.
pub(crate) fn needs_upgrade(wasm: &[u8]) -> bool {
    let known = WasmFeatures::all() - WasmFeatures::WIDE_ARITHMETIC - WasmFeatures::CM_MAP;
    Validator::new_with_features(known).validate_all(wasm).is_err() || has_bare_type_import(wasm)
}

/// The previous release lets the outermost component import a type only after componentize-py's interface.
fn has_bare_type_import(wasm: &[u8]) -> bool {
    let mut depth = 0;
    for payload in Parser::new(0).parse_all(wasm).flatten() {
        match payload {
            Payload::Version { .. } => depth += 1,
            Payload::End(_) => depth -= 1,
            Payload::ComponentImportSection(imports) if depth == 1 => {
                for import in imports.into_iter().flatten() {
                    if import.name.name == COMPONENTIZE_PY_TYPES {
                        return false;
                    }
                    if matches!(import.ty, ComponentTypeRef::Type(_)) {
                        return true;
                    }
                }
            }
            _ => {}
        }
    }
    false
}
