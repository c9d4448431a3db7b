//! Builds the dashboard and the interpreter of scripts, and lists their files for the crate. If a build fails, its list
//! is empty: the broker works without it.

use std::path::{Path, PathBuf};
use std::{env, fs};

use levada_npm_build as npm;

/// The root of the repository, from this crate.
const ROOT: &str = "../../..";
/// The pages in `plugins/docs` that the editor of scripts shows.
const MANUAL: [&str; 5] = ["scripts", "editor", "values", "aggregators", "stateful"];

#[expect(clippy::disallowed_methods, reason = "not a file of the broker")]
fn main() {
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    let mut files = build("web", &out, "the dashboard was not built, so the broker has a plain page instead");
    if !files.is_empty() {
        files.extend(
            MANUAL.map(|page| (format!("/manual/{page}.md"), in_repository(&format!("plugins/docs/{page}.md")))),
        );
    }
    let rows: Vec<_> = files.iter().map(|(path, file)| format!("({path:?}, include_bytes!({file:?})),\n")).collect();
    fs::write(out.join("files.rs"), format!("&[\n{}]\n", rows.concat())).expect("the output folder is writable");

    println!("cargo::rerun-if-changed={ROOT}/plugins/sdk-js");
    println!("cargo::rerun-if-changed={ROOT}/plugins/wit");
    let files = build("plugins/interpreter", &out, "the interpreter was not built, so the broker rejects new scripts");
    let interpreter = files.first().map_or("None".to_owned(), |(_, file)| format!("Some(include_bytes!({file:?}))"));
    fs::write(out.join("interpreter.rs"), interpreter).expect("the output folder is writable");
}

/// Builds the package in a folder of the repository. `lack` says what its failure means.
fn build(folder: &str, out: &Path, lack: &str) -> Vec<(String, PathBuf)> {
    // Clippy has its own output folder and creates no program, so it would install and build for nothing.
    println!("cargo::rerun-if-env-changed=CLIPPY_ARGS");
    if env::var_os("CLIPPY_ARGS").is_some() {
        return Vec::new();
    }
    let package = in_repository(folder);
    for source in npm::sources(&package).unwrap_or_default() {
        println!("cargo::rerun-if-changed={}", source.display());
    }
    let build = npm::Build { package, copy: out.join(folder), search_path: env::var_os("PATH").unwrap_or_default() };
    build.run().unwrap_or_else(|error| {
        println!("cargo::rerun-if-env-changed=PATH");
        println!("cargo::warning={lack}");
        error.to_string().lines().for_each(|line| println!("cargo::warning={line}"));
        println!("cargo::warning=to try again, run `touch {folder}/package.json` and repeat this command");
        Vec::new()
    })
}

fn in_repository(path: &str) -> PathBuf {
    PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets it")).join(ROOT).join(path)
}
