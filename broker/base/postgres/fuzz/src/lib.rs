//! What the fuzz target checks of each input. A property test runs it too.

use levada_model::json;
use levada_postgres::{
    Certificate, Change, Column, ColumnKind, Converter, DatabaseUrl, Description, Frames, Lsn, Row, check_ca,
};

/// No parser panics, and each keeps its promise.
pub fn parse(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    check_url(&text);
    if let Ok(position) = text.parse::<Lsn>() {
        assert_eq!(position.to_string().parse(), Ok(position));
    }
    drop(check_ca(&text));
    if let Some(certificate) = Certificate::parse(bytes) {
        drop((certificate.binding_hash(), certificate.is_valid_at(b"20270101000000"), certificate.common_name(false)));
    }
    // The messages do not depend on how the bytes arrive.
    let messages = read_messages(bytes, 1);
    assert_eq!(messages, read_messages(bytes, usize::MAX));
    check_rows(bytes);
    for (_, body) in messages {
        check_rows(&body);
        check_rows(body.get(25..).unwrap_or_default());
    }
}

fn check_url(text: &str) {
    if let Ok(url) = text.parse::<DatabaseUrl>() {
        assert_eq!(url.to_string().parse(), Ok(url.with_password(None)));
    }
}

/// Splits bytes into messages with a small size limit, so that short inputs count as long rows.
fn read_messages(bytes: &[u8], piece_bytes: usize) -> Vec<(u8, Vec<u8>)> {
    let mut frames = Frames::new(40);
    let mut messages = Vec::new();
    for piece in bytes.chunks(piece_bytes) {
        frames.input().extend_from_slice(piece);
        loop {
            match frames.take() {
                Ok(Some((tag, body))) => messages.push((tag, body.to_vec())),
                Ok(None) => break,
                Err(_) => return messages,
            }
        }
    }
    messages
}

/// Reads the bytes as a line of `COPY` and as a change, for a table with a key and one column of each kind.
fn check_rows(bytes: &[u8]) {
    use ColumnKind::{BigInt, Boolean, Bytes, Date, Double, Json, String, Timestamp};
    let change = Change::parse(bytes);
    for kind in [Boolean, BigInt, Double, String, Bytes, Date, Timestamp, Json] {
        for kind in [array_of(array_of(kind.clone())), array_of(kind.clone()), kind] {
            let mut converter = Converter::new(&table_with(kind));
            converter.copied(bytes).into_iter().for_each(check_row);
            let (new, old) = match change {
                Ok(Change::Insert { new, .. } | Change::Delete { old: new, .. }) => (new, None),
                Ok(Change::Update { new, old, .. }) => (new, old),
                _ => continue,
            };
            if let Ok(row) = converter.changed(new, old, Some(br#"{"v":[1]}"#)) {
                check_row(row);
                let key = row.key.to_vec();
                assert!(converter.key(new).ok().is_none_or(|alone| alone == key));
            }
        }
    }
}

fn check_row(row: Row<'_>) {
    let value = json::check(row.value).expect("a record is JSON");
    assert_eq!(json::member(value, "k").and_then(json::string).as_deref().map(str::as_bytes), Some(row.key));
}

fn array_of(element: ColumnKind) -> ColumnKind {
    ColumnKind::Array { element: Box::new(element), delimiter: b',' }
}

fn table_with(kind: ColumnKind) -> Description {
    let columns = [("k", ColumnKind::String), ("v", kind)].map(|(name, kind)| Column {
        number: 0,
        name: name.to_owned(),
        type_id: 0,
        type_modifier: -1,
        kind,
        type_name: String::new(),
        base_modifier: -1,
        labels: None,
    });
    Description {
        id: 1,
        schema: String::new(),
        name: String::new(),
        columns: columns.into(),
        key: vec![0],
        left_out: Vec::new(),
        is_partitioned: false,
        partitions: Vec::new(),
        version: String::new(),
        storage: None,
        filter_id: None,
        fault: None,
        warnings: Vec::new(),
    }
}
