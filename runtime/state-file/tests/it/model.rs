//! Reads and writes without faults.

use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;
use std::sync::Arc;

use levada_log::CrashPlan;
use levada_state_file::{PagedFile, remove_file};
use levada_streams::{FileError, StateFile};

use crate::support::{
    CACHE_BYTES, Changes, Content, PATH, Random, changed, content_of, create, disk, filled, get, key, open, write,
};

#[test]
fn a_file_equals_a_map_over_writes_aborts_and_starts() {
    for seed in 0..4 {
        let mut random = Random(seed);
        let mut disk = disk();
        let mut file = create(&disk).unwrap();
        let mut content = Content::new();
        for _ in 0..25 {
            let count = random.below(600) as usize;
            let changes = random.changes(count, 2000);
            let result = if random.below(5) == 0 { Err(FileError::Failed("the caller's".to_owned())) } else { Ok(()) };
            let written = file.write(&mut |writer| {
                for (key, value) in &changes {
                    assert_eq!(writer.set(key, value.as_deref())?.as_ref(), content.get(key));
                    assert_eq!(get(&file, key)?.as_ref(), content.get(key), "a read sees the last write");
                }
                result.clone()
            });
            assert_eq!(written, result);
            if written.is_ok() {
                content = changed(&content, &changes);
            }
            if random.below(4) == 0 {
                disk = disk.crash(&CrashPlan::seeded(random.below(1000), 1));
                file = open(&disk).unwrap();
            }

            let from = key(random.below(2000));
            let mut visited = Vec::new();
            let scanned = file.scan(&from, &mut |key, value| {
                assert_eq!(get(&file, key).unwrap().as_deref(), Some(value));
                visited.push(key.to_vec());
                if visited.len() == 20 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });
            assert_eq!(scanned, Ok(()));
            assert!(visited.iter().eq(content.range(from..).take(20).map(|(key, _)| key)));
        }
        assert!(content_of(&file).unwrap() == content, "seed {seed}");
    }
}

#[test]
fn a_new_file_replaces_the_old_one_and_a_closed_file_keeps_its_content() {
    let (disk, _) = filled(&mut Random(1), 2, 100);
    drop(create(&disk).unwrap());
    let file = open(&disk).unwrap();
    assert_eq!(content_of(&file), Ok(Content::new()));

    file.close();
    assert_eq!(write(&file, &Changes::from([(key(1), Some(vec![1]))])), Err(FileError::Full));
    drop(file);
    assert_eq!(content_of(&open(&disk).unwrap()), Ok(Content::new()));

    remove_file(&disk, Path::new(PATH));
    assert!(PagedFile::open(Arc::new(disk), Path::new(PATH), CACHE_BYTES).unwrap().is_none());
}

#[test]
fn a_new_file_knows_without_a_read_that_it_lacks_a_key() {
    let disk = disk();
    let file = create(&disk).unwrap();
    write(&file, &(0..1000).map(|number| (key(2 * number), Some(vec![1; 500]))).collect()).unwrap();
    disk.fail_reads(true);
    assert!((0..100).all(|number| get(&file, &key(20 * number + 1)) == Ok(None)));
    assert!((0..100).any(|number| get(&file, &key(20 * number)).is_err()));
}

#[test]
fn a_temporary_file_is_never_synced_and_ends_with_its_handle() {
    let disk = disk();
    let file = PagedFile::temporary(Arc::new(disk.clone()), Path::new(PATH), CACHE_BYTES).unwrap();
    let changes = Random(2).changes(2000, 4000);
    write(&file, &changes).unwrap();
    assert!(content_of(&file).unwrap() == changed(&Content::new(), &changes));
    drop(file);
    assert_eq!(disk.file_syncs(), 0);
    assert_eq!(disk.paths(), [""; 0]);
    assert_eq!(disk.open_files(), 0);
}

#[test]
fn a_panic_of_the_caller_stays_a_panic_and_harms_nothing() {
    let (disk, content) = filled(&mut Random(3), 1, 100);
    let file = open(&disk).unwrap();
    assert!(catch_unwind(AssertUnwindSafe(|| file.scan(&[], &mut |_, _| resume_unwind(Box::new(()))))).is_err());
    let write = AssertUnwindSafe(|| {
        file.write(&mut |writer| {
            writer.set(b"new", Some(b"value"))?;
            resume_unwind(Box::new(()))
        })
    });
    assert!(catch_unwind(write).is_err());
    assert!(content_of(&file).unwrap() == content);
}
