//! Files as people send them, through `levada produce`, and the ways of `levada consume` to select and print them.

use std::io::Write as _;
use std::process::Stdio;

use levada_client::{NewRecord, NewValue};

use crate::program::{Running, Server, levada, write_file};

const ORDERS: &str = "{\"id\":\"o-1\",\"n\":19.50}\n{\"id\":\"o-2\",\"n\":[5]}\n";

/// Stores input in a topic, and returns the notes and each record by a template.
#[track_caller]
fn store(server: &Server, topic: &str, flags: &[&str], input: impl AsRef<[u8]>, template: &str) -> (String, String) {
    let printed = server.pipe(&[&["produce", topic], flags].concat(), input);
    assert_eq!(printed.code, Some(0), "{printed:?}");
    let notes = printed.err.lines().filter(|line| !line.starts_with("created topic ")).map(|line| format!("{line}\n"));
    (notes.collect(), server.levada(&["consume", topic, "--template", template]).ok())
}

#[test]
fn json_is_read_in_each_form() {
    let server = Server::new(&[]);
    let by_lines = format!("[\n{}]\n", ORDERS.replacen('\n', ",\n", 1));
    let forms = [
        format!("\u{feff}{ORDERS}").into_bytes(),
        format!("\u{feff}{ORDERS}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ORDERS.replace('{', "{\n  ").replace('[', "[\n    ").replace(']', "\n  ]").into_bytes(),
        by_lines.clone().into_bytes(),
    ];
    for (number, form) in forms.iter().enumerate() {
        assert_eq!(store(&server, &format!("t{number}"), &[], form, "%v").1, ORDERS, "{number}");
    }
    let array = by_lines.replace('\n', "");
    assert_eq!(store(&server, "one", &["--format", "json"], &array, "%v").1.trim(), array);
    assert_eq!(store(&server, "each", &[], &array, "%v"), (String::new(), ORDERS.to_owned()));
    let printed = server.pipe(&["produce", "pages"], format!("{array}\n{array}\n"));
    assert!(printed.out.starts_with("0 stored"), "{printed:?}");
    assert!(printed.failed(1).contains("--format array"));
    let error = server.pipe(&["produce", "nan"], "{\"amount\":NaN}\n").failed(1);
    assert!(error.contains("line 1: ") && error.contains("no NaN"), "{error}");
}

#[test]
fn a_packed_file_is_unpacked_unless_it_is_one_record() {
    // The lines 1 and 2.
    let packed =
        b"\x1f\x8b\x08\x00\x00\x00\x00\x00\x04\x03\x01\x04\x00\xfb\xff\x31\x0a\x32\x0a\x61\x78\xe1\x69\x04\x00\x00\x00";
    let server = Server::new(&[]);
    assert_eq!(store(&server, "t", &[], packed, "%v").1, "1\n2\n");
    server.pipe(&["produce", "whole", "--format", "whole"], packed).ok();
    let read = server.command(&["consume", "whole"]).output().expect("it runs");
    assert_eq!(read.stdout, [packed.as_slice(), b"\n"].concat());
}

#[test]
fn a_table_gives_objects_with_keys_and_times() {
    let server = Server::new(&[]);
    let flags = ["--format", "csv", "--key-pointer", "/id", "--time-pointer", "/day", "--encoding", "windows-1252"];
    let (notes, read) =
        store(&server, "t", &flags, b"Orders\r\nid;day;name;n\r\n007;2026-01-31;Zo\xeb;19,5\r\n", "%k %d %v");
    assert_eq!(
        read,
        "007 2026-01-31T00:00:00.000Z {\"id\":\"007\",\"day\":\"2026-01-31\",\"name\":\"Zoë\",\"n\":19.5}\n"
    );
    assert!(notes.contains("line 2 is the header"), "{notes}");

    let printed = server.pipe(&["produce", "u", "--format", "csv"], "a;b\n1;2\n3;1.234\n");
    assert!(printed.out.starts_with("0 stored"), "{printed:?}");
    assert!(printed.failed(1).contains("line 3: \"1.234\" in the column \"b\" is ambiguous; --decimal"));
    let flags = "--format csv --delimiter ; --decimal comma --header-line 2 --columns x,y --text-columns x";
    let flags: Vec<_> = flags.split(' ').collect();
    assert_eq!(store(&server, "u", &flags, "1;2\na;b\n3;1.234\n", "%v").1, "{\"x\":\"3\",\"y\":1234}\n");
}

#[test]
fn the_dates_of_a_table_sort_as_dates_or_nothing_is_stored() {
    let server = Server::new(&[]);
    let flags = ["--format", "csv", "--time-pointer", "/day"];
    store(&server, "sales", &flags, "n,day\n1,3/9/2019\n2,3/28/2019\n3,3/10/2019\n", "%v");
    assert_eq!(server.select("day FROM sales ORDER BY day DESC LIMIT 1"), ["2019-03-28"]);

    let ambiguous = "n,day\n1,3/3/2019\n2,3/9/2019\n";
    let printed = server.pipe(&[&["produce", "early"], &flags[..]].concat(), ambiguous);
    assert!(printed.out.starts_with("0 stored"), "{printed:?}");
    assert!(printed.failed(1).contains("line 3: \"3/9/2019\" in the column \"day\" is ambiguous"));
    let stated = [&flags[..], &["--date-order", "day-first"]].concat();
    assert_eq!(
        store(&server, "early", &stated, ambiguous, "%d").1,
        "2019-03-03T00:00:00.000Z\n2019-09-03T00:00:00.000Z\n"
    );
}

#[test]
fn live_input_is_stored_before_it_ends() {
    let server = Server::new(&[]);
    for (format, input) in [("json", "{\"a\":1,\"b\":2}\n"), ("csv", "a,b\n1,2\n")] {
        server.levada(&["topic", "create", format]).ok();
        let reader = Running::start(&mut server.command(&["consume", format, "--follow", "--from", "earliest"]));
        let mut command = server.command(&["produce", format, "--format", format]);
        let mut writer = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("it starts");
        writer.stdin.as_mut().expect("it is piped").write_all(input.as_bytes()).expect("it reads");
        assert_eq!(reader.line(), "{\"a\":1,\"b\":2}");
        assert!(writer.wait().expect("it ends").success());
    }
}

#[test]
fn a_topic_is_copied_with_keys_times_headers_and_tombstones() {
    let server = Server::new(&[]);
    let headers = vec![("h".to_owned(), Some(b"\xff".as_slice().into())), ("n".to_owned(), None)];
    let binary = NewValue::Bytes(b"\0\xfe".as_slice().into());
    server.store(
        "a",
        &[
            NewRecord {
                headers,
                timestamp: Some(1_767_225_600_000),
                ..NewRecord::text("{\n\"n\": 1.0}\n").with_key("k")
            },
            NewRecord { value: binary, ..NewRecord::default() }.with_key(b"\xff".as_slice()),
            NewRecord::default().with_key("k"),
            NewRecord::text("null"),
        ],
    );
    let lines = server.levada(&["consume", "a", "--output", "ndjson"]).ok();
    for output in ["ndjson", "json"] {
        server
            .pipe(
                &["produce", output, "--format", "records"],
                server.levada(&["consume", "a", "--output", output]).ok(),
            )
            .ok();
        assert_eq!(server.levada(&["consume", output, "--output", "ndjson"]).ok(), lines);
    }
    assert!(server.pipe(&["produce", "b"], &lines).err.contains("--format records"));
    assert!(server.pipe(&["produce", "b", "--format", "records"], ORDERS).failed(1).contains("line 1: not a record"));
}

#[test]
fn keys_tombstones_and_line_ends_follow_the_flags() {
    let server = Server::new(&[]);
    let text = ["--format", "text"];
    let tab = ["--key-separator", "\\t"];
    assert_eq!(store(&server, "mark", &tab, "\u{feff}ada\t1\nada\t2\n", "%k=%v").1, "ada=1\nada=2\n");
    assert_eq!(store(&server, "crlf", &text, "one\r\n", "%v|").1, "one|\n");
    assert_eq!(store(&server, "cr", &[&text[..], &["--keep-cr"]].concat(), "one\r\n", "%v|").1, "one\r|\n");
    let flags = [&text[..], &["--terminator", "\\0", "--key", "k"]].concat();
    assert_eq!(store(&server, "zero", &flags, "one\nline\0two\0", "%k=%v|").1, "k=one\nline|\nk=two|\n");

    server.pipe(&["produce", "t", "--key-pointer", "/user"], "{\"user\":null}\n").ok();
    server.pipe(&[&["produce", "t", "--tombstones"], &tab[..]].concat(), "ada\t\n").ok();
    let records = server.levada(&["consume", "t", "--output", "json"]).json();
    assert_eq!(records[0].get("key"), Some(&serde_json::Value::Null));
    assert_eq!((&records[1]["key"], records[1].get("value")), (&"ada".into(), Some(&serde_json::Value::Null)));
}

#[test]
fn a_flag_without_effect_is_a_usage_error() {
    assert!(levada(&["produce", "t", "--delimiter", ";"]).failed(2).contains("--delimiter needs --format csv"));
    assert!(levada(&["produce", "t", "--tombstones"]).failed(2).contains("--key-separator"));
    assert!(levada(&["consume", "t", "--template", "%x"]).failed(2).contains("after %"));
    assert!(levada(&["consume", "t", "--until", "5"]).failed(2).contains("--partition"));
    assert!(levada(&["consume", "t", "--from", "5"]).failed(2).contains("--partition"));
}

#[test]
fn dates_select_records_and_reset_groups() {
    let server = Server::new(&[]);
    server.levada(&["topic", "create", "t", "--partitions", "2", "--config", "retention.ms=-1"]).ok();
    for partition in ["0", "1"] {
        let days = "\"2020-01-01\"\n\"2020-01-02\"\n\"2020-01-03\"\n";
        server.pipe(&["produce", "t", "--time-pointer", "", "--partition", partition, "--header", "a=b"], days).ok();
    }
    for (flags, expected) in [
        (&["--from", "2020-01-02", "--until", "time:2020-01-03T01:00+01:00"][..], "0:1\n1:1\n"),
        (&["--partition", "1", "--from", "time:2020-01-02 00:00:01"], "1:2\n"),
        (&["--partition", "0", "--until", "2"], "0:0\n0:1\n"),
        (&["--from", "time:-1h"], ""),
        (&["--partition", "0", "--from", "tail:1", "--until", "time:-2d"], "0:2\n"),
    ] {
        assert_eq!(
            server.levada(&[&["consume", "t", "--template", "%p:%o"], flags].concat()).ok(),
            expected,
            "{flags:?}"
        );
    }
    let first = server.levada(&["consume", "t", "--max", "1", "--template", "%t\\t%T %h 100%%\\n%s\\n"]).ok();
    assert_eq!(first, "t\t1577836800000 a=b 100%\n\"2020-01-01\"\n");
    assert!(server.levada(&["consume", "t", "--from", "01/02/2020"]).failed(2).contains("day and month"));

    let reset =
        server.levada(&["group", "reset", "g", "--topic", "t:0", "--to", "2020-01-03", "--output", "json"]).json();
    assert_eq!(reset["offsets"][0]["committed"], 2);
}

#[test]
fn a_module_reads_a_table_and_a_config_from_a_file() {
    let dir = tempfile::TempDir::new().expect("a temporary directory");
    let [wasm, config, table] = ["m.wasm", "c.json", "q.csv"].map(|name| dir.path().join(name).display().to_string());
    write_file(wasm.as_ref(), levada_examples::example("strong-quakes").expect("an example").wasm);
    write_file(
        config.as_ref(),
        "\u{feff}{\"at_least\":5}\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>(),
    );
    write_file(table.as_ref(), "id;magnitude\na;5,5\nb;4,9\n");
    let out =
        levada(&["module", "test", &wasm, "--config", &format!("@{config}"), "--file", &table, "--format", "csv"]).ok();
    assert!(out.contains(r#"{"id":"a","magnitude":5.5}"#) && out.lines().count() == 1, "{out}");
    assert!(levada(&["module", "test", &wasm, "--config", "{'at_least':5}"]).failed(2).contains("single quotes"));
}

#[test]
fn a_processor_is_read_from_utf16_and_its_commands_take_dates() {
    let server = Server::new(&[]);
    for topic in ["in", "out"] {
        server.levada(&["topic", "create", topic, "--config", "retention.ms=-1"]).ok();
    }
    server.pipe(&["produce", "in", "--time-pointer", "", "--key", "k"], "\"2020-01-01\"\n\"2020-01-02\"\n").ok();
    let document = r#"{"sources":[{"topic":"in"}],"window":{"tumbling":{"size_ms":60000}},"aggregate":{"count":{}},"sink":{"topic":"out"}}"#;
    let utf16: Vec<u8> = format!("\u{feff}{document}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let report = server.pipe(&["processor", "dry-run", "-", "--from", "2020-01-02", "--output", "json"], &utf16).json();
    assert_eq!(report["records_in"], 1);
    assert!(server.pipe(&["processor", "put", "p", "-"], &utf16).ok().starts_with("created"));
    assert!(levada(&["processor", "state", "p", "--from", "01/02/2020"]).failed(2).contains("day and month"));
}
