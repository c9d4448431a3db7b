//! The host's directory of compiled modules: components, machine code for a version and configuration of wasmtime, and
//! descriptions. All of it is derived: files that are missing, damaged or of another version are created again.
//!
//! Loaded machine code is trusted, so only this file writes to the directory. Only the broker's user may access it.
//! Files are created under another name and renamed when they are complete, and each has a checksum in the manifest,
//! which is written last.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, BufReader, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use crc_fast::{CrcAlgorithm, Digest};
use levada_extension::{Fields, ModuleDescription, ModuleDigest, ModuleWorld};
use levada_model::CollectTree;
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};
use wasmtime::Engine;
use wasmtime::component::Component;

use crate::engine::Meter;

const MANIFEST: &str = "manifest";
const COMPONENT: &str = "component.wasm";
const CHUNK_BYTES: usize = 64 << 10;
/// The version of the manifest's format.
const FORMAT: u32 = 1;

/// The directory of compiled modules.
pub(crate) struct Artifacts {
    directory: PathBuf,
}

/// The description of one module and the checksums of its files.
#[derive(Debug, Serialize, Deserialize)]
struct Manifest {
    format: u32,
    size_bytes: u64,
    worlds: Vec<ModuleWorld>,
    fields: u8,
    config_schema: Option<String>,
    state_version: u32,
    /// CRC-64/NVME of each file.
    files: BTreeMap<String, u64>,
}

impl Artifacts {
    /// Opens the directory, or creates it.
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        let found = fs::symlink_metadata(directory)?;
        if !found.is_dir() || found.uid() != geteuid().as_raw() {
            let error = format!("{} is not a directory of this user", directory.display());
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, error));
        }
        fs::set_permissions(directory, Permissions::from_mode(0o700))?;
        Ok(Self { directory: directory.to_owned() })
    }

    /// Returns the description of a stored module, if its component, which dry runs need, is undamaged.
    pub(crate) fn description(&self, digest: ModuleDigest) -> Option<ModuleDescription> {
        let manifest = self.manifest(digest)?;
        let component = sum_of_file(&self.folder(digest).join(COMPONENT)).ok()?;
        if manifest.files.get(COMPONENT) != Some(&component) {
            return None;
        }
        Some(ModuleDescription {
            digest,
            size_bytes: manifest.size_bytes,
            worlds: manifest.worlds,
            fields: Fields::from_bits(manifest.fields),
            config_schema: manifest.config_schema,
            state_version: manifest.state_version,
        })
    }

    /// Returns the component of a module, if it is stored and undamaged.
    pub(crate) fn component(&self, digest: ModuleDigest) -> Option<Vec<u8>> {
        let wanted = *self.manifest(digest)?.files.get(COMPONENT)?;
        fs::read(self.folder(digest).join(COMPONENT)).ok().filter(|bytes| sum(bytes) == wanted)
    }

    /// Loads a module's machine code for an engine, if it is stored and undamaged.
    pub(crate) fn code(&self, digest: ModuleDigest, meter: Meter, engine: &Engine) -> Option<Component> {
        let name = code_name(meter, engine);
        let wanted = *self.manifest(digest)?.files.get(&name)?;
        let found = sum_of_file(&self.folder(digest).join(&name)).ok()?;
        if found == wanted { load_file(&self.folder(digest).join(&name), engine) } else { None }
    }

    /// Stores a component, its code and its description, and replaces all older files of the module.
    pub(crate) fn store(
        &self,
        description: &ModuleDescription,
        component: &[u8],
        meter: Meter,
        code: &[u8],
        engine: &Engine,
    ) -> io::Result<()> {
        let digest = description.digest;
        self.delete(digest)?;
        DirBuilder::new().mode(0o700).create(self.folder(digest))?;
        let name = code_name(meter, engine);
        self.write(digest, COMPONENT, component)?;
        self.write(digest, &name, code)?;
        let files = [(COMPONENT.to_owned(), sum(component)), (name, sum(code))].into_iter().collect_tree();
        let manifest = Manifest {
            format: FORMAT,
            size_bytes: description.size_bytes,
            worlds: description.worlds.clone(),
            fields: description.fields.bits(),
            config_schema: description.config_schema.clone(),
            state_version: description.state_version,
            files,
        };
        self.write_manifest(digest, &manifest)
    }

    /// Adds code to a stored module.
    pub(crate) fn add_code(&self, digest: ModuleDigest, meter: Meter, code: &[u8], engine: &Engine) -> io::Result<()> {
        let name = code_name(meter, engine);
        let mut manifest = self.manifest(digest).ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))?;
        self.write(digest, &name, code)?;
        manifest.files.insert(name, sum(code));
        self.write_manifest(digest, &manifest)
    }

    /// Deletes the files of a module.
    fn delete(&self, digest: ModuleDigest) -> io::Result<()> {
        match fs::remove_dir_all(self.folder(digest)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Deletes the files of all modules except these. Entries whose names are no digests are left alone.
    pub(crate) fn delete_except(&self, is_known: &dyn Fn(&ModuleDigest) -> bool) -> io::Result<()> {
        for entry in fs::read_dir(&self.directory)? {
            let name = entry?.file_name();
            let digest = name.to_str().and_then(|name| format!("sha256:{name}").parse().ok());
            if let Some(digest) = digest.filter(|digest| !is_known(digest)) {
                self.delete(digest)?;
            }
        }
        Ok(())
    }

    fn folder(&self, digest: ModuleDigest) -> PathBuf {
        self.directory.join(digest.hex())
    }

    fn manifest(&self, digest: ModuleDigest) -> Option<Manifest> {
        let bytes = fs::read(self.folder(digest).join(MANIFEST)).ok()?;
        let (wanted, json) = bytes.split_first_chunk()?;
        let manifest = if u64::from_be_bytes(*wanted) == sum(json) { serde_json::from_slice(json).ok() } else { None };
        manifest.filter(|manifest: &Manifest| manifest.format == FORMAT)
    }

    /// Writes the manifest after its own checksum.
    fn write_manifest(&self, digest: ModuleDigest, manifest: &Manifest) -> io::Result<()> {
        let json = serde_json::to_vec(manifest).expect("a manifest has a JSON form");
        self.write(digest, MANIFEST, &[&sum(&json).to_be_bytes(), &json[..]].concat())
    }

    /// Writes a file so that it exists completely or not at all.
    fn write(&self, digest: ModuleDigest, name: &str, bytes: &[u8]) -> io::Result<()> {
        let path = self.folder(digest).join(name);
        let unfinished = path.with_extension("unfinished");
        let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&unfinished)?;
        if let Err(error) = file.write_all(bytes) {
            // On a full disk the partial file would only use space.
            drop(fs::remove_file(&unfinished));
            return Err(error);
        }
        drop(file);
        fs::rename(unfinished, path)
    }
}

/// Loads machine code that the compiler has just returned.
#[expect(unsafe_code, reason = "machine code is trusted, and this comes from the compiler only")]
pub(crate) fn load_compiled(code: &[u8], engine: &Engine) -> wasmtime::Result<Component> {
    // SAFETY: the callers pass only what `Engine::precompile_component` returned, in this process or in the compiler's
    // process that it started.
    unsafe { Component::deserialize(engine, code) }
}

#[expect(unsafe_code, reason = "machine code is trusted; see the top of this file")]
fn load_file(path: &Path, engine: &Engine) -> Option<Component> {
    // SAFETY: only this user may write to the file's directory. `write` wrote the file from what
    // `Engine::precompile_component` returned, and its checksum is verified. The file never changes: it is only
    // replaced by renaming another over it, which does not change mapped pages. wasmtime itself rejects code of another
    // version or configuration.
    let loaded = unsafe { Component::deserialize_file(engine, path) };
    loaded.ok()
}

fn code_name(meter: Meter, engine: &Engine) -> String {
    let mut hasher = DefaultHasher::new();
    engine.precompile_compatibility_hash().hash(&mut hasher);
    let kind = match meter {
        Meter::Time => "timed",
        Meter::Instructions => "metered",
    };
    format!("{kind}-{:016x}.code", hasher.finish())
}

fn sum(bytes: &[u8]) -> u64 {
    crc_fast::checksum(CrcAlgorithm::Crc64Nvme, bytes)
}

/// The checksum of a file, which is read in chunks: a start reads many large files.
fn sum_of_file(path: &Path) -> io::Result<u64> {
    let mut file = BufReader::with_capacity(CHUNK_BYTES, File::open(path)?);
    let mut digest = Digest::new(CrcAlgorithm::Crc64Nvme);
    io::copy(&mut file, &mut digest)?;
    Ok(digest.finalize())
}
