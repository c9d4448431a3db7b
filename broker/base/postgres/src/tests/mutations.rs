//! The checks of the fuzz target, for valid inputs with a few changed bytes.

use std::sync::LazyLock;

use proptest::collection::vec;
use proptest::prelude::{any, prop_oneof, proptest};
use proptest::sample::{Index, select};

use super::{change, message, tuple, xlog_data};

/// Bytes that mean something to a parser.
const SIGNS: &[u8] = b"\0\t\\\"{}[],:@/%tnuL0";

static INPUTS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let long = "x".repeat(50);
    let update = change(b'U', &[tuple(b'O', &["k", &long]), tuple(b'N', &["k", "\\U"])]);
    let certificate = rcgen::generate_simple_self_signed(["db".to_owned()]).unwrap().cert;
    vec![
        b"postgres://u:p%40@[::1]:5/d?sslmode=require&options=-c%20a&connect_timeout=3".to_vec(),
        b"k\\n\t[0:1]={{\"a\\\\\"\",NULL},{-1.5e+3,\"{1}\"}}\n".to_vec(),
        b"k\t{\"a\": [1, \"\\\\u00fc\"]}\n".to_vec(),
        b"k\t0044-03-15 BC\n".to_vec(),
        b"k\t2026-01-31 12:00:00.5+00\n".to_vec(),
        b"k\t\\\\x00ff\n".to_vec(),
        b"R\0\0\0\x07public\0orders\0d\0\x01\x01a\0\0\0\0\x17\xff\xff\xff\xff".to_vec(),
        [message(b'H', &[0; 3]), message(b'd', format!("k\t{long}\n").as_bytes()), message(b'c', b"")].concat(),
        [message(b'W', &[0; 3]), xlog_data(&update), xlog_data(&change(b'I', &[tuple(b'N', &["k", "t"])]))].concat(),
        update,
        certificate.der().to_vec(),
    ]
});

proptest! {
    #[test]
    fn no_changed_input_breaks_a_parser(
        input in any::<Index>(),
        edits in vec((any::<Index>(), 0..3_usize, vec(prop_oneof![any::<u8>(), select(SIGNS)], 0..3)), 0..4),
    ) {
        let mut bytes = input.get(&INPUTS).clone();
        for (position, removed, added) in edits {
            let start = position.index(bytes.len());
            bytes.splice(start..bytes.len().min(start + removed), added);
        }
        levada_postgres_fuzz::parse(&bytes);
    }
}
