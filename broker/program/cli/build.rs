//! Gives the program the commit that it is built from, as the variable `BUILD_COMMIT`, and links a debug build for a
//! quick start.
//!
//! Changes that are not committed do not show. A build without git, such as that of a container image, can set the
//! variable itself.

use std::env;
use std::path::Path;
use std::process::Command;

/// Relative to this package, in which cargo runs the script.
const ROOT: &str = "../../..";
/// As many digits as the names of releases have.
const DIGITS: usize = 8;

fn main() {
    // Otherwise each start of the large debug program first adjusts 600,000 addresses, and tests start it thousands of
    // times.
    if env::var("PROFILE").is_ok_and(|name| name == "debug")
        && env::var("TARGET").is_ok_and(|name| name.ends_with("linux-gnu"))
    {
        println!("cargo::rustc-link-arg-bins=-no-pie");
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
