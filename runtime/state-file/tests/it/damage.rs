//! A damaged file gives an error, or the whole content of one write.

use levada_log::SimStorage;
use levada_streams::FileError;

use crate::support::{
    Changes, Content, PAGE_BYTES, PATH, Random, changed, content_of, create, disk, filled, get, key, open, write,
};

/// The bytes and the content of a file after each of its writes.
struct History {
    disk: SimStorage,
    files: Vec<Vec<u8>>,
    contents: Vec<Content>,
}

impl History {
    fn new(writes: impl IntoIterator<Item = Changes>) -> Self {
        let mut history = Self { disk: disk(), files: Vec::new(), contents: vec![Content::new()] };
        let file = create(&history.disk).unwrap();
        for changes in writes {
            write(&file, &changes).unwrap();
            history.files.push(history.disk.contents(PATH));
            history.contents.push(changed(history.contents.last().unwrap(), &changes));
        }
        history
    }

    fn small() -> Self {
        let mut random = Random(1);
        Self::new((0..4).map(|_| random.changes(200, 300)))
    }

    fn last(&self) -> &[u8] {
        self.files.last().unwrap()
    }

    /// Whether a file with these bytes fails.
    fn is_refused(&self, bytes: &[u8]) -> bool {
        self.disk.overwrite(PATH, bytes);
        match open(&self.disk).and_then(|file| content_of(&file)) {
            Ok(found) => assert!(self.contents.contains(&found), "no write has left this content"),
            Err(error) => return matches!(error, FileError::Failed(_)),
        }
        false
    }

    /// `damage` gets each page with its position.
    fn damage_each_page(&self, mut damage: impl FnMut(&mut [u8], usize)) {
        let mut refused = 0;
        for position in (0..self.last().len()).step_by(PAGE_BYTES) {
            let mut bytes = self.last().to_vec();
            damage(&mut bytes[position..position + PAGE_BYTES], position);
            refused += usize::from(bytes != self.last() && self.is_refused(&bytes));
        }
        assert!(refused >= 5, "only {refused} pages matter");
    }
}

#[test]
fn a_flipped_bit_or_a_zeroed_page_is_found() {
    let history = History::small();
    let mut random = Random(2);
    history.damage_each_page(|page, _| page[random.below(300) as usize] ^= 1 << random.below(8));
    history.damage_each_page(|page, _| page.fill(0));
}

#[test]
fn a_misplaced_or_stale_page_is_found() {
    let history = History::small();
    history.damage_each_page(|page, position| {
        page.copy_from_slice(&history.last()[position.saturating_sub(PAGE_BYTES)..][..PAGE_BYTES]);
    });
    for earlier in &history.files[1..3] {
        history.damage_each_page(|page, position| {
            if let Some(stale) = earlier.get(position..position + PAGE_BYTES) {
                page.copy_from_slice(stale);
            }
        });
    }
}

#[test]
fn a_cut_file_is_found() {
    let history = History::small();
    let lengths = (0..history.last().len()).step_by(PAGE_BYTES - 100);
    assert!(lengths.filter(|len| history.is_refused(&history.last()[..*len])).count() > 10);
}

#[test]
fn stale_pages_are_found_together_with_their_stale_checksums() {
    let history =
        History::new((0..4).map(|round| (0..800).map(|number| (key(number), Some(vec![round; 3000]))).collect()));
    let section = 1026 * PAGE_BYTES;
    assert!(history.last().len() > section, "the file has a second section");
    for earlier in &history.files[1..3] {
        for stale in [2 * PAGE_BYTES..2 * PAGE_BYTES + section, 2 * PAGE_BYTES + section..earlier.len()] {
            let mut bytes = history.last().to_vec();
            let end = stale.end.min(bytes.len());
            bytes[stale.start..end].copy_from_slice(&earlier[stale.start..end]);
            assert!(history.is_refused(&bytes));
        }
    }
}

#[test]
fn after_damage_to_an_open_file_no_key_looks_missing_and_all_calls_fail() {
    let (disk, content) = filled(&mut Random(3), 1, 3000);
    let file = open(&disk).unwrap();
    for position in (0..disk.contents(PATH).len()).step_by(5 * PAGE_BYTES) {
        disk.corrupt(PATH, position as u64 + 100, 1);
    }
    let error = content.iter().find_map(|(key, value)| match get(&file, key) {
        Ok(found) => {
            assert_eq!(found.as_ref(), Some(value));
            None
        }
        Err(error) => Some(error),
    });
    let error = error.expect("a read fails");
    assert!(error.to_string().ends_with("is damaged"), "{error}");
    assert_eq!(write(&file, &Changes::new()), Err(error.clone()));
    assert_eq!(get(&file, b"other"), Err(error));
}
