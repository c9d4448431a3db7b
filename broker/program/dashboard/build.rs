//! Builds the dashboard and the interpreter of scripts, and lists their files for the crate. If a build fails, its list
//! is empty: the broker works without it.

use std::path::{Path, PathBuf};
use std::{env, fs};

use levada_npm_build as npm;

/// The root of the repository, from this crate.
const ROOT: &str = "../../..";
/// The index of the manual. It links to every page for users.
const MANUAL_INDEX: &str = "broker/docs/README.md";
/// The folders whose pages and diagrams the dashboard shows. `web/src/pages/manual/pages.ts` has the same list.
const MANUAL_FOLDERS: [&str; 6] = [
    "broker/docs/start",
    "broker/docs/concepts",
    "broker/docs/use",
    "broker/docs/operate",
    "broker/docs/reference",
    "plugins/docs",
];
/// The pages of the manual outside those folders.
const OTHER_PAGES: [&str; 5] =
    [MANUAL_INDEX, "README.md", "CHANGELOG.md", "plugins/README.md", "openapi/clients/README.md"];

#[expect(clippy::disallowed_methods, reason = "not a file of the broker")]
fn main() {
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    let mut files = build("web", &out, "the dashboard was not built, so the broker has a plain page instead");
    if !files.is_empty() {
        files.extend(list_manual().iter().map(|path| (format!("/manual/{path}"), in_repository(path))));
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

/// The paths of the manual's files in the repository.
fn list_manual() -> Vec<String> {
    // Adding or removing a page changes the index. Watching the folders would run npm after every edit of a page.
    println!("cargo::rerun-if-changed={ROOT}/{MANUAL_INDEX}");
    let mut paths = OTHER_PAGES.map(String::from).to_vec();
    for folder in MANUAL_FOLDERS {
        for entry in fs::read_dir(in_repository(folder)).expect("the repository has the manual") {
            let file = entry.expect("the manual is readable");
            if file.path().extension().is_some_and(|extension| extension == "md" || extension == "svg") {
                paths.push(format!("{folder}/{}", file.file_name().to_string_lossy()));
            }
        }
    }
    paths.sort();
    paths
}

fn in_repository(path: &str) -> PathBuf {
    PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets it")).join(ROOT).join(path)
}
