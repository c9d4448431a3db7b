//! Compiles a module once for all tests, and gives its files to their brokers. A compilation takes more CPU time than
//! most tests: over a second for a module, and ten times as much for each form of the interpreter of scripts.
//!
//! A broker checks these files, and compiles the module itself if they are missing.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};

use levada_model::ModuleDigest;
use levada_soak::quick_or_full;
use tempfile::TempDir;

use crate::program::{Server, write_file};

/// The folder for compiled modules in a data directory.
pub(crate) const FOLDER: &str = "compiled-modules";

/// The names and contents of the files of one module.
type Files = Vec<(OsString, Vec<u8>)>;

static COMPILED: Mutex<BTreeMap<ModuleDigest, Arc<OnceLock<Files>>>> = Mutex::new(BTreeMap::new());

/// Call it just before the upload, because a broker removes the files of unknown modules. In the full form it does
/// nothing, so each broker compiles its modules.
pub(crate) fn share_module(data_dir: &Path, wasm: &[u8]) {
    if quick_or_full(true, false) {
        share(data_dir, ModuleDigest::of(wasm), |server, folder| push(server, folder, wasm));
    }
}

/// Shares both forms of the interpreter: one for dry runs, and one for calls. The broker need not run yet.
pub(crate) fn share_interpreter(data_dir: &Path) {
    if let Some(interpreter) = levada_dashboard::INTERPRETER {
        share(data_dir, ModuleDigest::of(interpreter), apply_script);
    }
}

/// Returns the interpreter of scripts. If the build has none, it asserts that a broker rejects a script with the
/// documented error, so that a test which then returns has still checked the behaviour of this build.
pub(crate) fn interpreter_or_assert_rejection() -> Option<&'static [u8]> {
    if levada_dashboard::INTERPRETER.is_none() {
        let server = Server::new(&[]);
        let folder = TempDir::new().expect("a temporary directory");
        let file = folder.path().join("all.js");
        write_file(&file, "filter({ keep: () => true })");
        let error = server.levada(&["module", "push", "all", &file.display().to_string()]).failed(1);
        assert!(error.contains("Node.js 26"), "{error}");
    }
    levada_dashboard::INTERPRETER
}

/// `upload` makes a new broker compile the module. It gets a folder for its own files.
fn share(data_dir: &Path, digest: ModuleDigest, upload: impl FnOnce(&Server, &Path)) {
    let slot = Arc::clone(COMPILED.lock().expect("no thread panics with the lock").entry(digest).or_default());
    let files = slot.get_or_init(|| compile(digest, upload));
    let folder = data_dir.join(FOLDER);
    fs::create_dir_all(&folder).expect("a folder");
    // The broker leaves a folder alone whose name is no digest.
    let unfinished = TempDir::new_in(&folder).expect("a temporary directory");
    for (name, bytes) in files {
        write_file(&unfinished.path().join(name), bytes);
    }
    let finished = folder.join(digest.hex());
    if !finished.exists() {
        fs::rename(unfinished.path(), finished).expect("it is ours");
    }
}

fn compile(digest: ModuleDigest, upload: impl FnOnce(&Server, &Path)) -> Files {
    let server = Server::new(&[]);
    let folder = TempDir::new().expect("a temporary directory");
    upload(&server, folder.path());
    let entries = fs::read_dir(server.dir.join(FOLDER).join(digest.hex())).expect("the module is compiled");
    let entries = entries.map(|entry| entry.expect("an entry"));
    entries.map(|entry| (entry.file_name(), fs::read(entry.path()).expect("a file"))).collect()
}

fn push(server: &Server, folder: &Path, wasm: &[u8]) {
    let file = folder.join("module.wasm");
    write_file(&file, wasm);
    server.levada(&["module", "push", "m", &file.display().to_string()]).ok();
}

/// `apply` also makes a dry run.
fn apply_script(server: &Server, folder: &Path) {
    write_file(&folder.join("project.toml"), "modules.all.file = 'all.js'");
    write_file(&folder.join("all.js"), "filter({ keep: () => true })");
    server.levada(&["apply", &folder.display().to_string()]).ok();
}
