//! Command lines that users know from other tools, and typos.

use serde_json::json;

use crate::program::{Server, levada, slowly};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn the_usual_short_flags_aliases_and_units_work() {
    let server = Server::new(&[]);
    let create = "topic add orders -p 3 -r 1 -c retention.ms=7d -c segment.bytes=64MiB -c flush.messages=1";
    server.levada(&words(create)).ok();
    let config = server.levada(&words("topics info orders --output json")).json()["config"].clone();
    assert_eq!(
        [&config["retention.ms"], &config["segment.bytes"], &config["flush.messages"]],
        [&json!(604_800_000), &json!(67_108_864), &json!("1")]
    );
    assert_eq!(
        server.levada(&words("topic alter orders -c retention.ms=1d")).ok(),
        "changed topic orders\n  retention.ms: 604800000 -> 86400000\n"
    );

    let produced = server.pipe(&words("topic produce orders -p 0 -k a -H trace:abc --linger-ms 1s"), "1\n2\n");
    assert_eq!((produced.code, produced.err.as_str()), (Some(0), ""));
    for (line, expected) in [
        ("consume orders -p 0 -n 1 -o beginning -f", "1\n"),
        ("consume orders -p 0 -n 1 --from-beginning -f", "1\n"),
        ("consume orders -p 0 -n 1 -o -1h", "1\n"),
        ("topic consume orders -o -1 -K =", "a=2\n"),
        ("consume orders -c 1 --template %h", "trace=abc\n"),
    ] {
        assert_eq!(server.levada(&words(line)).ok(), expected, "{line}");
    }
    assert!(server.levada(&words("consume orders -f %k")).failed(2).contains("--template"));
    assert!(server.levada(&words("consume orders -f json")).failed(2).contains("--output json"));
    let warning = server.pipe(&words("produce orders -H sig:YWJj=="), "3\n").err;
    assert!(warning.contains("the name sig:YWJj;") && warning.contains("sig=VALUE"), "{warning}");
    assert_eq!(server.levada(&words("topic rm orders")).ok(), "deleted topic orders\n");
}

#[test]
fn a_guess_that_does_not_work_gets_the_right_spelling() {
    for (line, tip) in [
        ("topic list --bootstrap-server localhost:9092", "--url"),
        ("topic --list", "`levada topic list`"),
        ("topic create --topic t", "`levada topic create TOPIC`"),
        ("consume -t t", "`levada consume TOPIC`"),
        ("consume t -e", "without --follow"),
        ("consume t -o json", "--output json"),
        ("consume t --folow", "'--follow'"),
        ("produce t hello", "standard input"),
        ("group --reset-offsets", "`levada group reset`"),
        ("group reset g --to-earliest", "--to earliest"),
        ("group reset g --shift-by 1", "--to +10"),
        ("group delete a b", "one name"),
        ("configs", "`levada topic alter`"),
        ("consume t --format json", "--output json"),
        ("consume t --last 2", "--from tail:N"),
        ("consume t --from 1h", "--from time:-1h"),
        ("consume t -o stored -g z", "omit this flag"),
        ("produce t --key-field user", "--key-pointer /user"),
        ("produce t -Z", "--tombstones"),
        ("topic create t --compact", "cleanup.policy=compact"),
        ("topic create t -c retention.hours=24", "retention.ms=24h"),
        ("topic create t -c partitions=4", "--partitions"),
        ("topic create t -c retention.ms=1d,segment.ms=1h", "repeat --config"),
        ("topic create t -c retention.bytes=1G", "GiB"),
        ("topic create t -c retention.ms=1y", "with the unit"),
        ("topic alter t retention.ms=1d", "put --config before"),
        ("pub t", "`levada produce`"),
        ("create topic t", "`levada topic create`"),
        ("topic purge t", "`levada topic truncate`"),
        ("topic delete t --force", "'--yes'"),
        ("topic craete t", "'create'"),
        ("topic lookup t k -w 1", "'--wait-ms <MS>'"),
        ("topic create t -Z", "--help"),
    ] {
        let error = levada(&words(line)).failed(2);
        assert!(error.contains(tip) && !error.contains("as a value"), "{line}: {error}");
    }
}

#[test]
fn a_mistyped_name_gets_the_nearest_one_and_an_error_is_printed_once() {
    let server = Server::new(&[]);
    server.levada(&words("topic create orders")).ok();
    let error = server.levada(&words("topic describe odrers")).failed(1);
    assert!(error.ends_with("hint: did you mean orders?\n"), "{error}");
    assert_eq!(server.pipe(&words("produce ordres"), "1\n").err, "created topic ordres; did you mean orders?\n");
    for (group, expected) in [
        ("billing", "created group billing\n"),
        ("billing", ""),
        ("billling", "created group billling; did you mean billing?\n"),
    ] {
        assert_eq!(server.levada(&["group", "reset", group, "-t", "orders", "--to", "earliest"]).err, expected);
    }
    let error = server.levada(&["topic", "create", "my topic"]).failed(1);
    assert_eq!(error.matches("topic names have").count(), 1, "{error}");
}

#[test]
fn only_json_lists_the_groups_of_processors() {
    let server = Server::new(&[]);
    server.pipe(&["produce", "t"], "1\n").ok();
    let definition = r#"{"sources":[{"topic":"t"}],"sink":{"topic":"copy"},"steps":[]}"#;
    server.pipe(&words("processor put p - --create-topics"), definition).ok();
    slowly().block_until("the processor has committed", || {
        server.levada(&words("group list --output json")).ok().contains("__processor.p")
    });
    assert_eq!(server.levada(&words("group ls")).ok(), "no consumer groups\n");
}
