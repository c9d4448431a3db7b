//! Runs the corpus of the fuzz target as an ordinary test. The name of a file says as which results it must be
//! accepted.

use std::fs;
use std::path::Path;

use proptest::prelude::*;

const KINDS: [&str; 7] = ["verdicts", "json", "keep", "accumulators", "values", "reactions", "states"];

fn corpus() -> Vec<(String, Vec<u8>)> {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus/answer");
    fs::read_dir(corpus)
        .expect("the corpus")
        .map(|entry: std::io::Result<fs::DirEntry>| {
            let path = entry.expect("a file").path();
            (path.file_name().expect("a name").to_string_lossy().into_owned(), fs::read(&path).expect("readable"))
        })
        .collect()
}

#[test]
fn corpus_files_are_accepted_as_their_names_say() {
    let corpus = corpus();
    for (name, bytes) in &corpus {
        let taken = levada_extension_fuzz::answer(bytes);
        match name.split_once('-').expect("a kind and a name") {
            ("bad", _) => assert_eq!(taken[..2], [false; 2], "{name} was accepted"),
            (kind, _) => {
                let place = KINDS.iter().position(|known| *known == kind).expect("a known kind");
                assert!(taken[place], "{name} was rejected");
            }
        }
    }
    assert!(corpus.len() >= 30, "{} files", corpus.len());
}

proptest! {
    #[test]
    fn any_bytes_are_decoded_without_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        levada_extension_fuzz::answer(&bytes);
    }

    #[test]
    fn a_changed_corpus_file_is_decoded_without_a_panic(
        file in any::<prop::sample::Index>(),
        edits in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..6),
        cut in any::<prop::sample::Index>(),
        cuts in any::<bool>(),
    ) {
        let corpus = corpus();
        let mut bytes = file.get(&corpus).1.clone();
        for (place, byte) in edits {
            if !bytes.is_empty() {
                let place = place.index(bytes.len());
                bytes[place] = byte;
            }
        }
        if cuts {
            bytes.truncate(cut.index(bytes.len() + 1));
        }
        levada_extension_fuzz::answer(&bytes);
    }
}
