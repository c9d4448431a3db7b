//! Builds the example modules, and lists them for the crate. Without Rust's target for WebAssembly the list is empty:
//! the broker works without them, and its demo says what to add.

use std::env;
use std::fmt::Write as _;
use std::fs;
use std::io::Read;

use flate2::Compression;
use flate2::read::DeflateEncoder;
use levada_wasm_build as wasm;

/// The directories in `plugins/examples` with the modules of the demo, sorted by name.
const EXAMPLES: &[&str] = &[
    "dedupe",
    "flatten-array",
    "json-filter",
    "order-saga",
    "partition-by-field",
    "quake-energy",
    "quake-region",
    "record-count",
    "redact-fields",
    "schema-validator",
    "silence-alert",
    "sticky-tenant",
    "strong-quakes",
    "strongest-quake",
    "weighted-assignor",
];

#[expect(clippy::disallowed_methods, reason = "not a file of the broker")]
fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let mut list = String::from("&[\n");
    if env::var_os("CARGO_FEATURE_MODULES").is_some() && can_build() {
        let arguments: Vec<_> = EXAMPLES.iter().map(|name| format!("--package={name}")).collect();
        let sources: Vec<_> = EXAMPLES.iter().map(|name| format!("plugins/examples/{name}")).collect();
        let built = wasm::build("the example modules", &arguments, &sources);
        for name in EXAMPLES {
            let file = format!("{}.wasm", name.replace('-', "_"));
            let module = fs::read(built.join(&file)).expect("the module was built");
            let mut packed = Vec::new();
            DeflateEncoder::new(&module[..], Compression::default()).read_to_end(&mut packed).expect("it is in memory");
            let copy = wasm::out_dir().join(format!("{name}.deflate"));
            fs::write(&copy, packed).expect("the output directory is writable");
            writeln!(list, "    ({name:?}, include_bytes!({copy:?})),").expect("a String");
        }
    }
    fs::write(wasm::out_dir().join("examples.rs"), list + "]\n").expect("the output directory is writable");
}

fn can_build() -> bool {
    let has_target = wasm::ensure_target();
    if !has_target {
        println!("cargo::warning=the demo gets no example modules: run `rustup target add wasm32-unknown-unknown`");
    }
    has_target
}
