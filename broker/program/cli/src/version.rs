//! What tells this build from another: its commit and its feature level. Not here: where the commit comes from
//! (`build.rs`).

use std::sync::LazyLock;

use levada_model::FEATURE_LEVEL;

/// The commit that the program is built from; none if the build had no git.
pub(crate) fn commit() -> Option<&'static str> {
    option_env!("BUILD_COMMIT").filter(|commit| !commit.is_empty())
}

/// The text of `--version`, after the name of the program. Scripts take its first word.
pub(crate) static VERSION: LazyLock<String> = LazyLock::new(|| {
    let commit = commit().unwrap_or("unknown");
    format!("{} (commit {commit}, feature level {FEATURE_LEVEL})", env!("CARGO_PKG_VERSION"))
});
