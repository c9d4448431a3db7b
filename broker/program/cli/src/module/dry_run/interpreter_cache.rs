//! Keeps the compiled interpreter between runs of `levada module test`, in the user's folder for caches.
//!
//! Each temporary broker gets a copy, so several tests can run at once. The host checks the copy, and compiles again if
//! it is damaged or from another program. So an error here costs only time, and is ignored.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::{env, io};

use levada_model::ModuleDigest;

use crate::host::INTERPRETER;

/// The folder of the interpreter in the cache, and among the compiled modules of a broker.
pub(super) struct InterpreterCache {
    cached: PathBuf,
    used: PathBuf,
}

impl InterpreterCache {
    /// Copies the cache to a new folder for compiled modules. None without an interpreter or a home.
    pub(super) fn restore(compiled: &Path) -> Option<Self> {
        let caches = env::var_os("XDG_CACHE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
        let caches = caches.or_else(|| Some(env::home_dir()?.join(".cache")))?;
        let name = ModuleDigest::of(INTERPRETER?).hex();
        let cache = Self { cached: caches.join("levada/interpreter").join(&name), used: compiled.join(name) };
        drop(copy_files(&cache.cached, &cache.used));
        Some(cache)
    }

    /// Stores what the broker has, in place of the interpreter of another program.
    pub(super) fn save(self) {
        if self.used.exists() && !self.cached.exists() {
            drop(self.cached.parent().map(fs::remove_dir_all));
        }
        drop(copy_files(&self.used, &self.cached));
    }
}

/// The files have machine code, so only their user may write them. Each appears whole.
fn copy_files(from: &Path, to: &Path) -> io::Result<()> {
    let files = fs::read_dir(from)?;
    DirBuilder::new().recursive(true).mode(0o700).create(to)?;
    for file in files {
        let file = file?;
        let copy = tempfile::NamedTempFile::new_in(to.parent().unwrap_or(to))?;
        fs::copy(file.path(), &copy)?;
        copy.persist(to.join(file.file_name()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "not a file of the broker")]
    fn only_a_broker_that_has_compiled_its_interpreter_replaces_that_of_another_program() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let [old, cached, used] = ["cache/old", "cache/new", "broker/new"].map(|path| dir.path().join(path));
        fs::create_dir_all(&old).expect("created");
        InterpreterCache { cached: cached.clone(), used: used.clone() }.save();
        assert!(old.exists() && !cached.exists());
        fs::create_dir_all(&used).and_then(|()| fs::write(used.join("code"), "1")).expect("written");
        InterpreterCache { cached: cached.clone(), used }.save();
        assert!(!old.exists());
        assert_eq!(fs::read(cached.join("code")).expect("it is cached"), b"1");
    }
}
