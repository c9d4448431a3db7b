//! Tests of the directory for compiled modules: its permissions, and the checks of its files.

use std::assert_matches;
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use levada_extension::{ModuleDigest, ModuleHost, ModuleLoadError, ModuleVersion, Verdicts};
use levada_host::{Compiler, Host, HostOptions};

use super::guest::Guest;
use crate::support::{Bench, batch, clock};

/// Opens a second host with the same directory, as after a restart.
fn restart(bench: &Bench) -> Host {
    let directory = bench.directory.path().join("compiled");
    Host::open(HostOptions::new(directory, Compiler::InProcess, clock())).expect("a host")
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("it exists").permissions().mode() & 0o777
}

fn works(module: &Arc<dyn ModuleVersion>) {
    let transform = module.transform("{}").expect("a transform");
    assert_eq!(transform.transform(&batch(&["a", "b"])), Ok(Verdicts::Keep(vec![0])));
}

fn folder(bench: &Bench, digest: ModuleDigest) -> PathBuf {
    bench.directory.path().join("compiled").join(digest.hex())
}

/// Loads a module, and returns how often the host read its bytes.
fn load(host: &Host, wasm: &[u8]) -> (usize, Arc<dyn ModuleVersion>) {
    let reads = AtomicUsize::new(0);
    let module = host.load(ModuleDigest::of(wasm), &|| {
        reads.fetch_add(1, Ordering::Relaxed);
        Ok(Bytes::copy_from_slice(wasm))
    });
    (reads.into_inner(), module.expect("a module"))
}

#[test]
fn a_known_module_is_loaded_without_its_bytes() {
    let bench = Bench::new();
    let wasm = Guest::new().build();
    let module = bench.module(&wasm);
    let description = module.describe().clone();
    let host = restart(&bench);
    let (reads, loaded) = load(&host, &wasm);
    assert_eq!(reads, 0);
    assert_eq!(*loaded.describe(), description);
    works(&loaded);
    works(&loaded.dry_run().expect("a dry run"));
    works(&restart(&bench).load(description.digest, &|| Err(io::ErrorKind::NotFound.into())).expect("it is kept"));
}

#[test]
fn only_the_brokers_user_has_access_to_the_directory() {
    let bench = Bench::new();
    let module = bench.module(Guest::new().build());
    let folder = folder(&bench, module.describe().digest);
    assert_eq!((mode(&bench.directory.path().join("compiled")), mode(&folder)), (0o700, 0o700));
    for entry in fs::read_dir(folder).expect("a folder") {
        assert_eq!(mode(&entry.expect("an entry").path()), 0o600);
    }
}

#[test]
fn damaged_and_replaced_files_are_compiled_again() {
    let bench = Bench::new();
    let wasm = Guest::new().build();
    let digest = bench.module(&wasm).describe().digest;
    let files: Vec<_> =
        fs::read_dir(folder(&bench, digest)).expect("a folder").map(|entry| entry.expect("an entry").path()).collect();
    assert_eq!(files.len(), 3, "{files:?}");
    for file in &files {
        // The file was created again since, with the same content.
        let right = fs::read(file).expect("readable");
        let mut flipped = right.clone();
        let middle = flipped.len() / 2;
        flipped[middle] ^= 1;
        for wrong in [flipped, right[..right.len() / 2].to_vec(), Vec::new(), b"\x7fELF forged".to_vec()] {
            replace(file, &wrong);
            let host = restart(&bench);
            let (reads, module) = load(&host, &wasm);
            assert_eq!(reads, 1, "{}", file.display());
            works(&module);
            works(&module.dry_run().expect("a dry run"));
        }
    }
}

#[test]
fn lost_files_of_a_loaded_module_are_stored_again_after_an_upload() {
    let bench = Bench::new();
    let wasm = Bytes::from(Guest::new().build());
    let module = bench.module(&wasm);
    bench.host.keep_only(&[].into());
    assert!(matches!(module.dry_run(), Err(ModuleLoadError::Host { .. })), "the files for a dry run are deleted");
    let same = bench.host.compile(&wasm).expect("a module");
    assert_eq!(same.describe(), module.describe());
    works(&module.dry_run().expect("a dry run"));
}

/// Replaces a file, as an attacker with write access could.
#[expect(clippy::disallowed_methods, reason = "a test that forges files, not the broker")]
fn replace(file: &Path, bytes: &[u8]) {
    fs::write(file, bytes).expect("writable");
}

#[test]
fn files_of_an_interrupted_upload_are_replaced() {
    let bench = Bench::new();
    let wasm = Guest::new().build();
    let folder = folder(&bench, ModuleDigest::of(&wasm));
    fs::create_dir(&folder).expect("a folder");
    replace(&folder.join("component.wasm"), &wasm);
    replace(&folder.join("timed-0.unfinished"), b"half");
    works(&bench.module(&wasm));
    assert_eq!(fs::read_dir(folder).expect("a folder").count(), 3);
}

#[test]
fn only_the_files_of_unknown_modules_are_deleted() {
    let bench = Bench::new();
    let known = bench.module(Guest::new().build()).describe().digest;
    let unknown = bench.module(Guest::transform("nop").build()).describe().digest;
    let others = bench.directory.path().join("compiled/notes");
    fs::create_dir(&others).expect("a folder");
    restart(&bench).keep_only(&[known].into());
    assert!(folder(&bench, known).exists() && others.exists());
    assert!(!folder(&bench, unknown).exists());
}

#[test]
fn an_upload_of_machine_code_is_rejected() {
    let bench = Bench::new();
    let digest = bench.module(Guest::new().build()).describe().digest;
    for entry in fs::read_dir(folder(&bench, digest)).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.extension().is_some_and(|extension| extension == "code") {
            let refusal = bench.compile(fs::read(path).expect("readable")).err().expect("rejected");
            assert_matches!(refusal, ModuleLoadError::Invalid { .. }, "{refusal}");
        }
    }
}

#[test]
fn bytes_with_another_digest_are_rejected() {
    let bench = Bench::new();
    let wasm = Bytes::from(Guest::new().build());
    let refusal = bench.host.load(ModuleDigest([7; 32]), &|| Ok(wasm.clone())).err().expect("rejected");
    assert_matches!(refusal, ModuleLoadError::Host { .. }, "{refusal}");
    let lost = bench.host.load(ModuleDigest::of(&wasm), &|| Err(io::Error::other("the disk is gone"))).err();
    assert_matches!(lost, Some(ModuleLoadError::Host { reason }) if reason == "the disk is gone");
}

#[test]
fn rejected_and_deleted_modules_leave_no_files() {
    let bench = Bench::new();
    let refused = Guest { describe: "unreachable".to_owned(), ..Guest::new() }.build();
    assert!(bench.compile(&refused).is_err());
    assert!(!folder(&bench, ModuleDigest::of(&refused)).exists());
    let module = bench.module(Guest::new().build());
    let digest = module.describe().digest;
    bench.host.keep_only(&[].into());
    bench.host.keep_only(&[].into());
    assert!(!folder(&bench, digest).exists());
    works(&module);
}

#[test]
fn equal_bytes_are_one_module() {
    let bench = Bench::new();
    let wasm = Guest::new().build();
    let one = bench.module(&wasm);
    let two = bench.module(&wasm);
    works(&one);
    assert_eq!(two.stats().calls, 1);
}
