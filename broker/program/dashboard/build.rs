//! Builds the dashboard, and lists its files for the crate. If that fails, the list is empty: the broker works without it.

use std::path::PathBuf;
use std::{env, fs};

use levada_npm_build as npm;

#[expect(clippy::disallowed_methods, reason = "not a file of the broker")]
fn main() {
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    let web = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets it")).join("../../../web");
    // Clippy has its own output folder and creates no program, so it would install and build for nothing.
    println!("cargo::rerun-if-env-changed=CLIPPY_ARGS");
    let files = match env::var_os("CLIPPY_ARGS") {
        Some(_) => Vec::new(),
        None => build(&npm::Build { web, copy: out.join("web"), search_path: env::var_os("PATH").unwrap_or_default() }),
    };
    let rows: Vec<_> = files.iter().map(|(path, file)| format!("({path:?}, include_bytes!({file:?})),\n")).collect();
    fs::write(out.join("files.rs"), format!("&[\n{}]\n", rows.concat())).expect("the output folder is writable");
}

fn build(build: &npm::Build) -> Vec<(String, PathBuf)> {
    for source in npm::sources(&build.web).unwrap_or_default() {
        println!("cargo::rerun-if-changed={}", source.display());
    }
    build.run().unwrap_or_else(|error| {
        println!("cargo::rerun-if-env-changed=PATH");
        println!("cargo::warning=the dashboard was not built, so the broker has a plain page instead");
        error.to_string().lines().for_each(|line| println!("cargo::warning={line}"));
        println!("cargo::warning=to try again, run `touch web/package.json` and repeat this command");
        Vec::new()
    })
}
