//! Builds modules for WebAssembly with one call of cargo. That call has a target directory and a profile of its own,
//! and gets no settings of the outer build. All outer builds, and clippy, share the directory, so modules are built
//! once for debug builds and once for optimised ones. If Rust's target for WebAssembly is missing, rustup adds it.
//!
//! The build scripts of `plugins/bundle` and `runtime/fixtures` use this crate, and so does the test that builds a
//! project of `plugins/templates`. Not here: the list of modules.

#![expect(clippy::print_stdout, reason = "a build script prints its instructions for cargo")]

use std::env;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{self, Command};

const TARGET: &str = "wasm32-unknown-unknown";

/// A call is expensive in a module, so those in loops are inlined. The template for Rust has the same flag.
const INLINING: &str = "-Cllvm-args=-hot-callsite-rel-freq=2 -locally-hot-callsite-threshold=1500";

/// Sources that all modules depend on, relative to the workspace's root.
const SOURCES: &[&str] = &["Cargo.toml", "Cargo.lock", "rust-toolchain.toml", "plugins/sdk", "plugins/wit"];

/// Builds modules and returns the directory of the `.wasm` files. `arguments` of `cargo build` select the modules, and
/// `sources` are their directories. Errors name the modules as `subject`.
pub fn build(subject: &str, arguments: &[String], sources: &[String]) -> PathBuf {
    let manifest_dir = PathBuf::from(cargo_variable("CARGO_MANIFEST_DIR"));
    let root = manifest_dir.join("../..").canonicalize().expect("the root of the workspace");
    for source in SOURCES.iter().copied().chain(sources.iter().map(String::as_str)) {
        println!("cargo::rerun-if-changed={}", root.join(source).display());
    }
    if !ensure_target() {
        fail(&format!(
            "{subject} need Rust's {TARGET} target, and rustup could not add it: run `rustup target add {TARGET}`"
        ));
    }
    // The target directory is four levels above PROFILE/build/PACKAGE/out.
    let out_dir = out_dir();
    let target_dir = out_dir.ancestors().nth(4).unwrap_or(&out_dir).join("modules");
    let profile = if cargo_variable("PROFILE") == "debug" { "module-dev" } else { "module" };
    let mut cargo = command(cargo_variable("CARGO"));
    cargo.current_dir(&root).args(["build", "--locked", "--quiet", "--profile", profile, "--target", TARGET]);
    cargo.arg("--target-dir").arg(&target_dir).env("CARGO_ENCODED_RUSTFLAGS", flags(&root)).args(arguments);
    match cargo.status() {
        Ok(status) if status.success() => {}
        Ok(_) => fail(&format!("{subject} could not be built; see the compiler's errors")),
        Err(error) => fail(&format!("cargo could not be started for {subject}: {error}")),
    }
    target_dir.join(TARGET).join(profile)
}

/// Adds Rust's target for WebAssembly if it is missing, and returns whether it is there now. If it is not, the build
/// script runs again when the toolchain gets a target.
pub fn ensure_target() -> bool {
    if add_target_if_missing(TARGET) {
        return true;
    }
    if let Some(rustlib) = rustlib_of(&target_libraries(TARGET)) {
        println!("cargo::rerun-if-changed={}", rustlib.display());
    }
    false
}

/// Lets rustup add a target of Rust if the toolchain lacks it, and returns whether the toolchain has the target now.
/// Blocks while another process adds a target with this function.
pub fn add_target_if_missing(target: &str) -> bool {
    let libraries = target_libraries(target);
    // Cargo runs build scripts at the same time, and rustup has no lock of its own. If the directory cannot be locked,
    // one attempt without the lock is still better than none.
    let _lock = rustlib_of(&libraries).map(lock_directory);
    has_files(&libraries) || (add_target(target) && has_files(&libraries))
}

/// The directory for the output of the build script. It is read at run time, because the target directory may move
/// after the script was built.
pub fn out_dir() -> PathBuf {
    PathBuf::from(cargo_variable("OUT_DIR"))
}

/// The compiler's flags. They remove the machine's paths, so that modules are the same on every machine.
fn flags(root: &Path) -> OsString {
    let home = env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| env::home_dir().map(|home| home.join(".cargo"))).unwrap_or_default();
    let mut flags = OsString::from("--remap-path-prefix=");
    flags.push(root);
    flags.push("=levada\u{1f}--remap-path-prefix=");
    flags.push(home);
    flags.push("=cargo\u{1f}");
    flags.push(INLINING);
    flags
}

fn add_target(target: &str) -> bool {
    command("rustup".into()).args(["target", "add", target]).status().is_ok_and(|status| status.success())
}

fn has_files(directory: &Path) -> bool {
    fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_some())
}

/// The directory `rustlib/TARGET/lib` of the toolchain, whether it exists or not.
fn target_libraries(target: &str) -> PathBuf {
    // Cargo sets the variable for build scripts, but not for tests.
    let mut rustc = command(env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    let output = rustc.args(["--print", "target-libdir", "--target", target]).output();
    let folder = output.ok().and_then(|output| String::from_utf8(output.stdout).ok()).unwrap_or_default();
    PathBuf::from(folder.trim())
}

/// The directory that has all targets of the toolchain.
fn rustlib_of(target_libraries: &Path) -> Option<&Path> {
    target_libraries.ancestors().nth(2)
}

/// Waits for an exclusive lock, which lasts until the file is dropped.
fn lock_directory(directory: &Path) -> io::Result<File> {
    let file = File::open(directory)?;
    file.lock()?;
    Ok(file)
}

/// Creates a command without the variables that configure the outer build: flags, profiles, wrappers (such as clippy),
/// targets. Variables for the directories and registries of cargo and rustup stay.
fn command(program: OsString) -> Command {
    const KEPT: &[&str] =
        &["CARGO_HOME", "CARGO_MAKEFLAGS", "CARGO_NET_", "CARGO_HTTP_", "CARGO_REGISTR", "CARGO_SOURCE_"];
    const DROPPED: &[&str] = &["CARGO", "RUSTC", "RUSTDOC", "RUSTFLAGS", "DEP_"];
    const OURS: &[&str] =
        &["OUT_DIR", "TARGET", "HOST", "NUM_JOBS", "OPT_LEVEL", "PROFILE", "DEBUG", "LD_LIBRARY_PATH"];
    let mut command = Command::new(program);
    for (name, _) in env::vars_os() {
        let Some(text) = name.to_str() else { continue };
        let is_kept = KEPT.iter().any(|prefix| text.starts_with(prefix));
        if OURS.contains(&text) || (!is_kept && DROPPED.iter().any(|prefix| text.starts_with(prefix))) {
            command.env_remove(&name);
        }
    }
    command
}

fn cargo_variable(name: &str) -> OsString {
    env::var_os(name).expect("cargo sets it for build scripts")
}

/// Fails the build with one line. That line is enough: with another exit status than 0, cargo would print all output.
fn fail(reason: &str) -> ! {
    println!("cargo::error={reason}");
    process::exit(0);
}
