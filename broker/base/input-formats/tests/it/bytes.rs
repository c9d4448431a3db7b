//! Packings and encodings.

use std::io::Write as _;

use levada_input_formats::{Door, Format, Options, Reader, decode_document, read_document};

use crate::{assert_results, options, read, read_from, read_with};

const LINES: &str = "{\"n\":\"Zoë 😀\"}\r\n2\r\n";
const VALUES: [&str; 2] = ["{\"n\":\"Zoë 😀\"}", "2"];

fn gzip(bytes: impl AsRef<[u8]>) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes.as_ref()).unwrap();
    encoder.finish().unwrap()
}

fn forms(text: &str) -> Vec<Vec<u8>> {
    let marked = format!("\u{feff}{text}");
    let mut forms = vec![marked.clone().into_bytes(), gzip(&marked), zstd::encode_all(text.as_bytes(), 1).unwrap()];
    forms.push(marked.encode_utf16().flat_map(u16::to_le_bytes).collect());
    forms.push(marked.encode_utf16().flat_map(u16::to_be_bytes).collect());
    forms.push(gzip(&forms[3]));
    forms.push([gzip(&text[..3]), gzip(&text[3..])].concat());
    forms
}

#[test]
fn every_packing_and_encoding_gives_the_same_values() {
    for form in forms(LINES) {
        for format in [Format::Json, Format::Array, Format::Text] {
            assert_results(read(&form, format), &VALUES);
        }
        assert_eq!(read_document(form.as_slice()).as_deref(), Ok(LINES));
    }
    for form in forms("id,name\r\n1,Zoë\r\n") {
        assert_results(read(&form, Format::Csv), &[r#"{"id":1,"name":"Zoë"}"#]);
    }
}

#[test]
fn another_encoding_is_named_and_then_read() {
    assert_results(read(b"\"Zo\xeb\"\n1\n", Format::Json), &["!1: --encoding windows-1252", "1"]);
    assert_results(read(b"a,b\n1,x\n2,Zo\xeb\n", Format::Csv), &["!!3: --encoding windows-1252"]);
    let stated = Options { encoding: "latin1".parse().ok(), ..Options::default() };
    assert_results(read_with(b"\"Zo\xeb \x80\"\n", &stated), &["\"Zoë €\""]);
    assert_results(read_with("\u{feff}\"Zoë\"\n", &stated), &["\"Zoë\""]);
    let error = decode_document(b"{\n\"Zo\xeb\"").unwrap_err();
    assert_eq!(error.to_string(), "line 2: not UTF-8; save the file as UTF-8");
}

#[test]
fn utf16_without_a_mark_is_rejected_until_its_encoding_is_stated() {
    for (name, to_bytes) in [("utf-16le", u16::to_le_bytes as fn(u16) -> [u8; 2]), ("utf-16be", u16::to_be_bytes)] {
        let bytes: Vec<u8> = "id,n\n1,2\n".encode_utf16().flat_map(to_bytes).collect();
        for format in [Format::Json, Format::Array, Format::Text, Format::Csv] {
            assert_results(read(&bytes, format), &["!!1: UTF-16 without a byte order mark; --encoding utf-16le"]);
        }
        assert!(decode_document(&bytes).unwrap_err().to_string().contains("UTF-16"));
        let stated = Options { encoding: name.parse().ok(), ..options(Format::Csv) };
        assert_results(read_with(&bytes, &stated), &[r#"{"id":1,"n":2}"#]);
    }
    let stated = Options { encoding: "utf-8".parse().ok(), ..options(Format::Text) };
    assert_results(read_with("a\0b\n", &stated), &["a\0b"]);
}

#[test]
fn invalid_utf16_is_not_replaced() {
    assert_results(read(b"\xff\xfe\"\0\x00\xd8\"\0\n\0", Format::Json), &["!!0: not valid UTF-16LE"]);
}

#[test]
fn other_kinds_of_files_are_named() {
    let tar = [vec![b'a'; 257], b"ustar\0".to_vec()].concat();
    for (bytes, name) in [(b"PK\x03\x04\n".to_vec(), "xlsx"), (b"PAR1\x15\n".to_vec(), "Parquet"), (gzip(tar), "tar")] {
        assert_results(read(&bytes, Format::Text), &[&format!("!!0: {name}")]);
    }
}

#[test]
fn a_cut_archive_is_an_error_and_its_last_line_is_no_value() {
    let packed = gzip("12\n345");
    let found = read_from(&packed[..packed.len() - 4], &Options::default());
    assert!(found.last().unwrap().contains("cannot decompress the gzip data") && !found.contains(&"345".to_owned()));
}

#[test]
fn limits_end_the_input() {
    let limited = Options { unpacked_bytes_max: 1_000, ..Options::default() };
    assert_results(read_with(gzip(" ".repeat(2_000)), &limited), &["!!0: more than 1000 bytes"]);
    for (format, input) in [
        (Format::Text, "x".repeat(100)),
        (Format::Json, format!("[{}", "1,\n".repeat(100))),
        (Format::Array, format!("[\"{}", "x".repeat(100))),
        (Format::Csv, format!("a,{}\n", "x".repeat(100))),
    ] {
        let limited = Options { value_bytes_max: 50, ..options(format) };
        assert_results(read_with(input, &limited), &["!!1: more than 50 bytes"]);
    }
}

#[test]
fn a_remedy_is_worded_for_the_door() {
    let error = Reader::new(b"1,2\n".as_slice(), options(Format::Csv)).err().unwrap();
    assert!(error.message(Door::Flags).contains("; --header-line N "));
    assert!(error.message(Door::Query).contains("; ?header_line=N "));
}
