//! Builds a Rust project outside of the repository, as its author would.

use std::fs;
use std::path::Path;
use std::process::Command;

use levada_templates::{Language, World, write_project};
use levada_wasm_build::add_target_if_missing;

const TARGET: &str = "wasm32-wasip1";

/// Only one of the five projects is built here, because each build takes long. The modules of all five are also tests
/// of this crate, and `.ci/release` builds all projects. The lock file is that of the repository, so no registry is
/// needed.
#[test]
fn a_written_project_in_rust_builds_to_webassembly() {
    assert!(add_target_if_missing(TARGET), "rustup could not add Rust's target: run `rustup target add {TARGET}`");
    let dir = tempfile::tempdir().expect("a folder");
    write_project(dir.path(), "my-module", World::Transform, Language::Rust).expect("written");
    let lock = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../Cargo.lock");
    fs::copy(lock, dir.path().join("Cargo.lock")).expect("copied");
    let target_dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("project");
    let command = Language::Rust.build_command(World::Transform);
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(dir.path()).args(command.split(' ').skip(1)).args(["--offline", "--quiet"]);
    cargo.env("CARGO_TARGET_DIR", &target_dir);
    // This module never runs. `.ci/modules` builds and runs an optimised one.
    cargo.envs([("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0"), ("CARGO_PROFILE_RELEASE_LTO", "off")]);
    for variable in
        ["RUSTFLAGS", "CARGO_ENCODED_RUSTFLAGS", "RUSTC_WORKSPACE_WRAPPER", "RUSTC_WRAPPER", "CARGO_BUILD_TARGET"]
    {
        cargo.env_remove(variable);
    }
    let output = cargo.output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let module = fs::read(target_dir.join(TARGET).join("release/module.wasm")).expect("a module");
    assert!(module.starts_with(b"\0asm\x01\0\0\0"));
    assert!(module.windows(25).any(|part| part == b"component-type:wit-bindge".as_slice()));
}
