//! A published version of the contract never changes, because modules are built against it.

use std::fs;
use std::path::Path;

use sha2::{Digest, Sha256};

#[test]
fn the_files_of_the_published_contract_are_unchanged() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../plugins/wit");
    let mut paths = vec![root.clone()];
    let mut found = Vec::new();
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(fs::read_dir(path).expect("a directory").map(|entry| entry.expect("an entry").path()));
        } else {
            let digest = Sha256::digest(fs::read(&path).expect("a file"));
            let digest: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
            found.push(format!("{digest}  {}", path.strip_prefix(&root).expect("a path below it").display()));
        }
    }
    found.sort();
    let published: Vec<_> = include_str!("published.sha256").lines().collect();
    assert_eq!(found, published, "make the change in the directory of a new version");
}
