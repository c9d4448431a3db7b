//! Gives the program the commit that it is built from, as the variable `BUILD_COMMIT`, and chooses how it is linked.
//!
//! Changes that are not committed do not show. A build without git, such as that of a container image, can set the
//! variable itself.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// Relative to this package, in which cargo runs the script.
const ROOT: &str = "../../..";
/// The number of digits, as in the names of releases.
const DIGITS: usize = 8;
/// Keeps one copy of functions that have the same machine code, such as a generic function in several crates. GNU ld
/// lacks this option.
const FOLD_EQUAL_FUNCTIONS: &str = "-Wl,--icf=all";

fn main() {
    // Otherwise each start of the large debug program first adjusts 600,000 addresses, and tests start it thousands of
    // times.
    if cargo_variable("PROFILE") == "debug" && cargo_variable("TARGET").ends_with("linux-gnu") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
    // A profiler would show the name of any one of the copies, so a build with line numbers keeps them all.
    if cargo_variable("PROFILE") == "release"
        && cargo_variable("DEBUG") == "false"
        && linker_accepts(FOLD_EQUAL_FUNCTIONS)
    {
        println!("cargo::rustc-link-arg-bins={FOLD_EQUAL_FUNCTIONS}");
    }
    println!("cargo::rerun-if-env-changed=BUILD_COMMIT");
    let commit = env::var("BUILD_COMMIT").ok().filter(|commit| !commit.is_empty()).or_else(checked_out_commit);
    if let Some(commit) = commit {
        assert!(
            commit.len() >= DIGITS && commit.bytes().all(|digit| digit.is_ascii_hexdigit()),
            "invalid value {commit:?} for BUILD_COMMIT: expected the output of `git rev-parse HEAD`"
        );
        println!("cargo::rustc-env=BUILD_COMMIT={}", &commit[..DIGITS]);
    }
}

/// Whether an empty program links with this argument, and with the settings of this build.
#[expect(clippy::disallowed_methods, reason = "not a file of the broker")]
fn linker_accepts(argument: &str) -> bool {
    let out = PathBuf::from(cargo_variable("OUT_DIR"));
    let source = out.join("empty.rs");
    fs::write(&source, "fn main() {}").expect("the output folder is writable");
    Command::new(cargo_variable("RUSTC"))
        .arg(source)
        .arg("--out-dir")
        .arg(out)
        .args(["--target", &cargo_variable("TARGET")])
        .args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")))
        .args(cargo_variable("CARGO_ENCODED_RUSTFLAGS").split_terminator('\x1f'))
        .arg(format!("-Clink-arg={argument}"))
        .output()
        .is_ok_and(|output| output.status.success())
}

fn cargo_variable(name: &str) -> String {
    env::var(name).expect("cargo sets it for each build script")
}

fn checked_out_commit() -> Option<String> {
    // Otherwise git would find another repository, around a copy of the source.
    if !Path::new(ROOT).join(".git").exists() {
        return None;
    }
    // A checkout and a commit both add to the log of HEAD, which each worktree has for itself. For a missing path,
    // cargo would run this script in each build.
    for name in ["HEAD", "logs/HEAD", "reftable"] {
        let path = Path::new(ROOT).join(git(&["rev-parse", "--git-path", name])?);
        if path.exists() {
            println!("cargo::rerun-if-changed={}", path.display());
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").current_dir(ROOT).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim_end().to_owned())
}
