//! Writes the Rust bindings of the contract to `plugins/sdk/src/bindings`: one file for each interface that a module
//! may export, so that a module exports only what it has.

use std::path::Path;

use anyhow::Context as _;
use wit_bindgen_core::wit_parser::Resolve;
use wit_bindgen_core::{Files, WorldGenerator as _};
use wit_bindgen_rust::{Opts, WithOption};

fn main() -> anyhow::Result<()> {
    let base = Opts {
        default_bindings_module: Some("levada_plugin::bindings::base".to_owned()),
        generate_all: true,
        generate_unused_types: true,
        ..options()
    };
    generate("base", "include levada:plugin/base@0.1.0; import levada:contract/records@0.2.0;", base)?;
    for interface in ["aggregator", "assignor", "partitioner", "stateful", "transform"] {
        let types = "crate::bindings::base::levada::plugin::types".to_owned();
        // A partitioner uses no shared types, and the generator rejects options that have no effect.
        let with =
            (interface != "partitioner").then(|| ("levada:plugin/types@0.1.0".to_owned(), WithOption::Path(types)));
        let options = Opts { with: with.into_iter().collect(), ..options() };
        let package = if interface == "stateful" { "stateful" } else { "plugin" };
        generate(interface, &format!("export levada:{package}/{interface}@0.1.0;"), options)?;
    }
    Ok(())
}

fn options() -> Opts {
    Opts {
        format: true,
        pub_export_macro: true,
        additional_derive_attributes: vec!["PartialEq".to_owned()],
        ..Opts::default()
    }
}

/// Generates the bindings of a world with these items.
fn generate(name: &str, items: &str, options: Opts) -> anyhow::Result<()> {
    let sdk = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut resolve = Resolve::default();
    resolve.push_dir(sdk.join("../wit/0.1.0"))?;
    resolve.push_dir(sdk.join("../wit/stateful-0.1.0"))?;
    resolve.push_dir(sdk.join("../wit/0.2.0"))?;
    let package = resolve.push_str("sdk.wit", &format!("package levada:sdk; world {name}-alone {{ {items} }}"))?;
    let world = resolve.select_world(&[package], None)?;
    let mut files = Files::default();
    options.build().generate(&mut resolve, world, &mut files)?;
    let (_, code) = files.iter().next().context("the generator returned no file")?;
    let header = format!(
        "//! The bindings of `{name}`, generated from `plugins/wit` by `plugins/sdk/generate`. Do not edit.\n\n"
    );
    std::fs::write(sdk.join(format!("src/bindings/{name}.rs")), [header.as_bytes(), code].concat())?;
    Ok(())
}
