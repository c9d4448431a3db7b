//! The size of a file, and a full disk.

use levada_streams::FileError;

use crate::support::{
    Changes, Content, PAGE_BYTES, PATH, Random, changed, content_of, create, disk, filled, get, key, open, write,
};

#[test]
fn a_full_disk_leaves_the_earlier_content_which_opens_without_space() {
    let mut random = Random(1);
    let (before, old) = filled(&mut random, 2, 100);
    let changes = random.changes(2000, 4000);
    for free_bytes in (0..).step_by(5 * PAGE_BYTES + 1000) {
        let disk = before.restart();
        let file = open(&disk).unwrap();
        disk.set_free_bytes(free_bytes);
        let Err(error) = write(&file, &changes) else {
            assert!(free_bytes > 0);
            break;
        };
        assert_eq!(error, FileError::Full);
        assert_eq!(get(&file, b"1"), Err(FileError::Full));
        drop(file);

        let file = open(&disk).unwrap();
        assert!(content_of(&file).unwrap() == old, "{free_bytes} bytes");
        disk.heal();
        write(&file, &changes).unwrap();
        assert!(content_of(&file).unwrap() == changed(&old, &changes), "{free_bytes} bytes");
    }
}

#[test]
fn a_file_that_cannot_be_created_leaves_nothing() {
    for free_bytes in [0, 10_000] {
        let disk = disk();
        disk.set_free_bytes(free_bytes);
        assert_eq!(create(&disk).err(), Some(FileError::Full));
        assert_eq!(disk.paths(), [""; 0]);
    }
}

#[test]
fn a_file_reuses_its_pages_and_shrinks_with_its_content() {
    let disk = disk();
    let file = create(&disk).unwrap();
    let content_bytes = 3000 * 1000;
    for round in 0..8 {
        write(&file, &(0..3000).map(|number| (key(number), Some(vec![round; 1000]))).collect()).unwrap();
        assert!((content_bytes..3 * content_bytes).contains(&file.disk_bytes()), "{}", file.disk_bytes());
    }
    let disk_bytes = file.disk_bytes();
    drop(file);
    let file = open(&disk).unwrap();
    assert_eq!(file.disk_bytes(), disk_bytes);

    let removals: Changes = (100..3000).map(|number| (key(number), None)).collect();
    write(&file, &removals).unwrap();
    assert!(file.disk_bytes() < 500_000, "{}", file.disk_bytes());
    assert!(disk.contents(PATH).len() < 1_000_000, "{}", disk.contents(PATH).len());
    drop(file);
    let rest: Content = (0..100).map(|number| (key(number), vec![7; 1000])).collect();
    assert!(content_of(&open(&disk).unwrap()).unwrap() == rest);
}
