//! The example modules in Rust (`plugins/examples`) as WebAssembly, for `levada serve --demo` and for tests. This
//! crate's build script builds them from source. Not here: the conversion to components, which the broker does at
//! upload.

use std::io::Read;
use std::sync::LazyLock;

use flate2::bufread::DeflateDecoder;

/// The name of each example, and its module with DEFLATE. That saves 2 MB in the program, which seldom needs them.
const PACKED: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/examples.rs"));
static EXAMPLES: LazyLock<Vec<Example>> =
    LazyLock::new(|| PACKED.iter().map(|(name, packed)| Example { name, wasm: unpack(packed).leak() }).collect());

/// An example module.
#[derive(Clone, Copy, Debug)]
pub struct Example {
    /// The name of its directory, such as `json-filter`.
    pub name: &'static str,
    /// A core module for `wasm32-unknown-unknown`, with the sections of `wit-bindgen` that the conversion to a
    /// component needs.
    pub wasm: &'static [u8],
}

/// Returns all example modules, sorted by name. The list is empty without the feature `modules`, and if the build had
/// no Rust target for WebAssembly.
#[must_use]
pub fn examples() -> &'static [Example] {
    &EXAMPLES
}

/// Returns the module with this name.
#[must_use]
pub fn example(name: &str) -> Option<&'static Example> {
    EXAMPLES.iter().find(|example| example.name == name)
}

fn unpack(packed: &[u8]) -> Vec<u8> {
    let mut wasm = Vec::new();
    DeflateDecoder::new(packed).read_to_end(&mut wasm).expect("the build script has packed it");
    wasm
}

#[cfg(test)]
mod tests {
    use super::{example, examples};

    fn contains(wasm: &[u8], text: &str) -> bool {
        wasm.windows(text.len()).any(|part| part == text.as_bytes())
    }

    #[test]
    fn every_example_is_a_small_core_module_with_its_component_type() {
        assert_eq!(examples().is_empty(), cfg!(not(feature = "modules")));
        for example in examples() {
            assert!(example.wasm.starts_with(b"\0asm\x01\0\0\0"), "{} is a core module", example.name);
            assert!(contains(example.wasm, "component-type:wit-bindgen"), "{} has its component type", example.name);
            for import in ["wasi", "__wbindgen"] {
                assert!(!contains(example.wasm, import), "{} has no imports of {import}", example.name);
            }
            assert!(example.wasm.len() < 320 << 10, "{} has {} bytes", example.name, example.wasm.len());
        }
    }

    #[cfg(feature = "modules")]
    #[test]
    fn every_world_has_an_example_and_examples_are_found_by_name() {
        for world in ["transform", "partitioner", "assignor", "aggregator", "stateful"] {
            let export = format!("/{world}@0.1.0#");
            assert!(examples().iter().any(|example| contains(example.wasm, &export)), "{world}");
        }
        assert!(examples().is_sorted_by_key(|example| example.name));
        assert!(examples().iter().all(|one| example(one.name).is_some_and(|found| found.wasm == one.wasm)));
        assert!(example("no-such-module").is_none());
    }

    #[cfg(feature = "modules")]
    #[test]
    fn modules_contain_no_path_of_the_machine_that_built_them() {
        let folder = env!("CARGO_MANIFEST_DIR").strip_suffix("plugins/bundle").expect("the directory of this crate");
        for example in examples() {
            assert!(!contains(example.wasm, folder), "{} contains {folder}", example.name);
        }
    }
}
