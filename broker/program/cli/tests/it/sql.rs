//! `levada sql` and `levada topic lookup`. Not here: what statements mean (the tests of `levada-queries`).

mod omissions;
mod shell;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::program::{Running, Server, write_file};

const STREAM: &str = "# A stream over an existing topic
CREATE STREAM orders_stream (
  order_id VARCHAR, customer_id VARCHAR, total DOUBLE, status VARCHAR, created_at TIMESTAMP
) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON', TIMESTAMP='created_at');
";
const TABLE: &str = "# Stays up to date as records arrive
CREATE TABLE orders_summary AS
  SELECT customer_id, COUNT(*) AS order_count, SUM(total) AS total_spent
  FROM orders_stream WHERE status = 'APPROVED' GROUP BY customer_id EMIT CHANGES;
";
const PUSH: &str = "# A push query
SELECT * FROM orders_summary WHERE customer_id = 'cust-123' EMIT CHANGES;
";

fn order(server: &Server, customer: &str, total: f64, status: &str) {
    let order =
        json!({ "order_id": "o", "customer_id": customer, "total": total, "status": status, "created_at": 1_500 });
    server.pipe(&["produce", "orders"], order.to_string()).ok();
}

fn json_line(line: &str) -> Value {
    serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"))
}

#[test]
fn statements_come_from_a_text_a_file_or_a_shell_and_print_in_each_format() {
    let server = Server::new(&[]);
    a_table_follows_its_stream(&server);
    a_file_runs_until_its_first_error(&server);
    each_format_keeps_text_text(&server);
    a_push_query_continues_at_its_cursor(&server);
    shell::a_user_types_statements(&server);
    a_plan_is_printed_as_lines(&server);
    a_live_result_is_printed_whole(&server);
}

fn a_live_result_is_printed_whole(server: &Server) {
    server.levada(&["sql", "CREATE STREAM scores (n INT); INSERT INTO scores VALUES (1)"]).ok();
    let sql = "LIVE SELECT n FROM scores ORDER BY n DESC";
    let [csv, ndjson] =
        ["csv", "ndjson"].map(|format| Running::start(&mut server.command(&["sql", sql, "--output", format])));
    assert_eq!([(); 3].map(|()| csv.line()), ["n", "1", ""]);
    assert_eq!([(); 3].map(|()| json_line(&ndjson.line())["type"].clone()), ["columns", "row", "caught_up"]);
    let mut terminal = shell::Shell::run(&mut server.command(&["sql", sql]));
    terminal.see("(1 row as of ");
    server.levada(&["sql", "INSERT INTO scores VALUES (2)"]).ok();
    assert_eq!([(); 4].map(|()| csv.line()), ["n", "2", "1", ""]);
    terminal.see("\x1b[H\x1b[Jn\r\n2\r\n1\r\n");
}

fn a_plan_is_printed_as_lines(server: &Server) {
    let plan =
        server.levada(&["sql", "-- why\nexplain SELECT status, COUNT(*) FROM orders_stream GROUP BY status"]).ok();
    let lines: Vec<_> = plan.lines().collect();
    assert!(lines[0].starts_with("stage ") && lines[lines.len() - 4].starts_with("  definition: {"), "{plan}");
    let cost: Vec<_> = lines[lines.len() - 3..].iter().filter_map(|line| line.split(':').next()).collect();
    assert_eq!(cost, ["cost", "  not indexed", "  not shared"], "{plan}");
    assert!(lines.iter().any(|line| line.starts_with("    ")), "the tree has a second level: {plan}");
}

fn a_table_follows_its_stream(server: &Server) {
    order(server, "cust-123", 10.5, "APPROVED");
    order(server, "cust-123", 99.0, "REJECTED");
    order(server, "cust-7", 1.5, "APPROVED");
    let mut push = Running::start(&mut server.command(&["sql", &[STREAM, TABLE, PUSH].join("\n"), "--wait-ms=60000"]));
    assert_eq!(push.line(), "CREATE STREAM orders_stream (created, topic orders)");
    assert_eq!(push.line(), "CREATE TABLE orders_summary (created, processor orders_summary)");
    assert_eq!(push.line(), "customer_id  order_count  total_spent");
    assert_eq!(push.line(), "cust-123     1            10.5");
    order(server, "cust-123", 2.25, "APPROVED");
    assert_eq!(push.line(), "cust-123     2            12.75");
    push.signal(Signal::INT);
    assert!(push.wait().success());

    let found = server.levada(&["topic", "lookup", "orders_summary", "cust-7", "--wait-ms=60000"]).json();
    assert_eq!(found, json!({ "customer_id": "cust-7", "order_count": 1, "total_spent": 1.5 }));
    let record = server.levada(&["topic", "lookup", "orders_summary", "Y3VzdC03", "--base64", "--output=json"]).json();
    assert_eq!((&record["key"], &record["value"]), (&json!("cust-7"), &found));
    assert!(server.levada(&["topic", "lookup", "orders_summary", "cust-8"]).failed(1).contains("no-record"));
    let described = server.levada(&["processor", "describe", "orders_summary"]).ok();
    assert!(described.contains("\n| CREATE TABLE orders_summary AS\n|   SELECT customer_id"), "{described}");
}

fn a_file_runs_until_its_first_error(server: &Server) {
    let statements = "CREATE TABLE users (id STRING PRIMARY KEY, name STRING);\r\nINSERT INTO users VALUES ('a', 'Zoë;'), (?, ?);\r\n\
        SELECT name FROM users WHERE id = 'a'; -- one; query\r\nSELECT name FROM users WHERE id = ?;\r\n\
        SELECT id FROM users LIMIT 0; SELECT nme\r\nFROM users; DROP TABLE users;\r\n";
    let file = server.dir.join("script.sql");
    write_file(&file, format!("\u{feff}{statements}").encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>());
    let file = file.to_str().expect("it is text");
    let printed = server.levada(&["sql", "--file", file, "--param", "\"5\"", "--param", "Bo b", "--param", "\"5\""]);
    assert_eq!(
        printed.out, "CREATE TABLE users (created)\nINSERT users (2 rows)\nname\nZoë;\nname\nBo b\nid\n",
        "{printed:?}"
    );
    let error = printed.failed(1);
    assert!(error.starts_with("error: line 5, column 38: no column nme: did you mean name?"), "{error}");
    assert!(
        error.ends_with(&format!("\n  SELECT id FROM users LIMIT 0; SELECT nme\n  {}^^^\n", " ".repeat(37))),
        "{error}"
    );

    let error = server.pipe(&["sql"], "DROP TABLE users;\nSELEC 1;").failed(1);
    assert!(error.starts_with("error: line 2, column 1: ") && error.ends_with("^^^^^\n"), "{error}");
    assert_eq!(server.pipe(&["sql"], "-- nothing was dropped\nSELECT COUNT(*) AS n FROM users").ok(), "n\n2\n");
    for (args, words) in [
        (&["sql", file][..], "--file"),
        (&["sql", "-- SELECT 1"], "no statement"),
        (&["sql", "SELECT ? FROM users"], "--param"),
        (&["topic", "list", "--output=csv"], "possible values"),
    ] {
        assert!(server.levada(args).failed(2).contains(words), "{args:?}");
    }
}

fn each_format_keeps_text_text(server: &Server) {
    let values = [r#"{"a":"=1+1","n":12345678901234567890.10}"#, r#"{"a":"日本\u001b[2J\n","z":[1,2]}"#];
    server.pipe(&["produce", "texts"], values.join("\n")).ok();
    for (format, expected) in [
        (
            "table",
            "a                n                        z\n=1+1             12345678901234567890.10  NULL\n日本\\u{1b}[2J\\n  NULL                     [1,2]\n",
        ),
        ("csv", "a,n,z\n'=1+1,12345678901234567890.10,\n\"日本\x1b[2J\n\",,\"[1,2]\"\n"),
        ("ndjson", &format!("{}\n", values.join("\n"))),
        ("json", &format!("[\n{}\n]\n", values.join(",\n"))),
    ] {
        assert_eq!(server.levada(&["sql", "SELECT * FROM texts", "--output", format]).ok(), expected);
    }
    assert_eq!(
        server.levada(&["--output=ndjson", "sql", "SELECT n FROM texts", "--from=tail:1"]).ok(),
        "{\"n\":null}\n"
    );

    let changes = ["table", "csv", "ndjson"].map(|format| {
        Running::start(&mut server.command(&[
            "sql",
            "SELECT * FROM users WHERE id = '5' EMIT CHANGES",
            "--output",
            format,
        ]))
    });
    let [table, csv, ndjson] = &changes;
    assert_eq!(
        [table.line(), table.line(), csv.line(), csv.line()],
        ["id  name", "5   Bo b", "change,key,id,name", "row,5,5,Bo b"]
    );
    assert_eq!(json_line(&ndjson.line()), json!({ "type": "row", "key": "5", "row": { "id": "5", "name": "Bo b" } }));
    server.levada(&["sql", "DELETE FROM users WHERE id = '5'"]).ok();
    assert_eq!(changes.each_ref().map(Running::line), ["deleted 5", "delete,5,,", r#"{"type":"delete","key":"5"}"#]);
}

fn a_push_query_continues_at_its_cursor(server: &Server) {
    let sql = "SELECT total FROM orders EMIT CHANGES";
    let notes = server.dir.join("notes.txt");
    let mut command = server.command(&["sql", sql, "--from=tail:1", "--output=ndjson"]);
    let mut first = Running::start(command.stderr(std::fs::File::create_new(&notes).expect("a file")));
    assert_eq!(first.line(), r#"{"total":2.25}"#);
    first.signal(Signal::TERM);
    assert!(first.wait().success());
    let notes = std::fs::read_to_string(notes).expect("its notes");
    let cursor = notes.strip_prefix("to continue, use --cursor ").expect(&notes).trim_end();
    order(server, "cust-7", 3.5, "APPROVED");
    let second = Running::start(&mut server.command(&["sql", sql, "--cursor", cursor, "--output=ndjson"]));
    // The signal may have come between the row and its cursor.
    let next = Some(second.line()).filter(|line| line != r#"{"total":2.25}"#).unwrap_or_else(|| second.line());
    assert_eq!(next, r#"{"total":3.5}"#);
}
