//! The question of the commands that destroy data.

use std::io::Write as _;
use std::process::Command;

use tempfile::TempDir;

use crate::program::{Printed, Server, program, run, terminal};

const CANCELLED: &str = "[y/N]\nerror: cancelled; nothing has changed\n";

/// Runs a command whose standard input is a terminal, on which the user has typed an answer.
fn run_on_terminal(command: &mut Command, typed: &str) -> Printed {
    let (mut keyboard, terminal) = terminal();
    keyboard.write_all(typed.as_bytes()).expect("it is typed");
    let output = command.stdin(terminal).output().expect("it ends");
    let [out, err] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("it is text"));
    Printed { code: output.status.code(), out, err }
}

/// Like [`run_on_terminal`], with a command for this broker.
pub(crate) fn answer(server: &Server, args: &[&str], typed: &str) -> Printed {
    run_on_terminal(&mut server.command(args), typed)
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// The topic `t` has three records, and one user of each kind.
fn server_with_dependents() -> Server {
    let server = Server::new(&[]);
    server.pipe(&["produce", "t"], "{\"n\":1}\n{\"n\":2}\n{\"n\":3}\n").ok();
    let definition = r#"{"sources":[{"topic":"t"}],"sink":{"topic":"copy"},"steps":[]}"#;
    server.pipe(&words("processor put p - --create-topics"), definition).ok();
    server.levada(&["sql", "CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='t')"]).ok();
    server.levada(&words("topic create t.dead-letter")).ok();
    server.levada(&["sql", "CREATE VIEW v AS SELECT * FROM s; CREATE STREAM c AS SELECT * FROM s"]).ok();
    for line in ["queue create q --topic t", "inlet set i --topic t", "group reset g --topic t --to latest"] {
        server.levada(&words(line)).ok();
    }
    server
}

#[test]
fn on_a_terminal_each_destructive_command_names_its_dependents_and_asks() {
    let server = server_with_dependents();
    for command in [&["topic", "delete", "t"][..], &["sql", "DROP STREAM s DELETE TOPIC"][..]] {
        let error = answer(&server, command, "\n").failed(1);
        for expected in [
            "up to 3 records",
            "processor p reads",
            "stream s ",
            "view v ",
            "queue q ",
            "inlet i ",
            "consumer group g ",
        ] {
            assert!(error.contains(expected), "{expected}: {error}");
        }
    }
    for (line, expected) in [
        ("topic delete t.dead-letter", "queue q writes its dead letters"),
        ("topic truncate t --before 0:1", "loses up to 1 record\n"),
        ("topic alter t --config retention.ms=1h", " -> 3600000: retention deletes nothing yet"),
        ("topic compact t --accept-loss", "processor p reads"),
        ("group reset g --topic t --to earliest", "from offset 3 to 0"),
        ("queue reset q --to latest", "Reset queue q"),
        ("queue delete q", "Delete queue q"),
        ("queue webhook delete q", "Delete the webhook of queue q"),
        ("inlet delete i", "Delete inlet i"),
        ("processor reset p --to earliest", "Reset processor p"),
        ("processor delete p", "Delete processor p"),
        ("schema delete t-value", "topic t uses this subject"),
        ("transaction abort 1-1-1", "Abort transaction"),
        ("cluster remove 2", "Remove node 2"),
        ("cluster elect --unclean", "lose those records"),
        ("store forget --accept-loss", "Abandon"),
    ] {
        let error = answer(&server, &words(line), "n\n").failed(1);
        assert!(error.contains(expected) && error.ends_with(CANCELLED), "{line}: {error}");
    }
    for statement in ["TERMINATE c", "DROP STREAM C"] {
        let error = answer(&server, &["sql", statement], "n\n").failed(1);
        assert!(error.contains("query c is deleted") && error.contains("[y/N]"), "{error}");
    }
    // A command that must fail does not ask.
    for command in [
        vec!["sql", "DROP STREAM missing DELETE TOPIC"],
        words("topic truncate t --before 7:1"),
        words("topic truncate t --before 0:9"),
    ] {
        let error = answer(&server, &command, "n\n").failed(1);
        assert!(!error.contains("[y/N]"), "{error}");
    }
    assert_eq!(server.levada(&["consume", "t"]).ok().lines().count(), 3);

    // If one of these commands asked, the answer would stop it.
    for line in ["topic alter t --config retention.ms=-1", "topic truncate t --before 0:1 -y", "inlet delete i --yes"] {
        answer(&server, &words(line), "n\n").ok();
    }
    assert_eq!(answer(&server, &words("processor delete p"), "y\n").ok(), "deleted processor p\n");

    // Without a terminal, only the commands that were released with a question need --yes.
    assert!(server.levada(&words("queue delete q")).failed(2).contains("--yes"));
    assert_eq!(server.levada(&words("topic delete copy")).ok(), "deleted topic copy\n");
}

#[test]
fn on_a_terminal_a_change_with_a_warning_asks_and_no_statement_runs_twice() {
    let server = Server::new(&[]);
    let tables = r#"CREATE TABLE t (id INT PRIMARY KEY, n INT, data JSON); INSERT INTO t VALUES (1, 0, '{"a":1}')"#;
    server.levada(&["sql", tables]).ok();
    let text = "UPDATE t SET n = n + 1;\nUPDATE t SET n = n + 10 WHERE data->aa IS NULL; UPDATE t SET n = n + 100";
    let error = answer(&server, &["sql", text], "n\n").failed(1);
    for expected in ["no field aa", "This changes 1 row. Continue? [y/N]", "the statement in line 2"] {
        assert!(error.contains(expected), "{expected}: {error}");
    }
    assert_eq!(answer(&server, &["sql", text], "y\n").code, Some(0));
    assert_eq!(answer(&server, &["sql", text, "--yes"], "n\n").code, Some(0));
    assert_eq!(server.levada(&["sql", text]).code, Some(0));
    assert_eq!(server.levada(&["sql", "SELECT n FROM t", "--output", "ndjson"]).out, "{\"n\":334}\n");

    let text = "SELECT 1; DELETE FROM t WHERE n > ? RETURNING n + ?";
    let error = answer(&server, &["sql", text, "--param=0", "--param=1"], "n\n").failed(1);
    assert!(error.contains("selects 1 row"), "{error}");

    let printed = answer(&server, &["sql", "DELETE FROM t WHERE data->aa IS NULL"], "y\nn\n");
    assert_eq!((printed.code, printed.err.matches("[y/N]").count()), (Some(0), 1), "{}", printed.err);
    let (question, _) = printed.err.split_once("[y/N]").expect("it asks");
    assert!(question.contains("selects 1 row") && question.contains("no field aa"), "{question}");
}

#[test]
fn on_a_terminal_revoking_a_token_or_deleting_its_principal_asks() {
    let server = Server::new(&["--auth=on"]);
    let as_operator = |line: &str| {
        let mut command = server.command(&words(line));
        command.env("LEVADA_DATA_DIR", &server.dir);
        command
    };
    let created = run(&mut as_operator("token create team --output=json"), b"").json();
    let id = created["id"].as_str().expect("a token has an id");
    for (line, expected) in [
        (format!("token revoke {id}"), "principal team authenticates with the token".to_owned()),
        ("principal delete team".to_owned(), format!("team has the token {id}")),
    ] {
        let error = run_on_terminal(&mut as_operator(&line), "n\n").failed(1);
        assert!(error.contains(&expected) && error.ends_with(CANCELLED), "{line}: {error}");
    }
    assert!(run(&mut as_operator("token list team"), b"").ok().contains(id));
}

#[test]
fn on_a_terminal_a_restore_or_recovery_asks_before_it_touches_the_data_directory() {
    let store = TempDir::new().expect("a temporary directory");
    let data_dir = TempDir::new().expect("a temporary directory");
    let store_url = format!("--store-url=file://{}", store.path().display());
    for (args, expected) in [
        (vec!["store", "restore", &store_url], "Restore the backup"),
        (vec!["cluster", "recover"], "Start a new cluster"),
    ] {
        let mut command = program();
        command.args(args).arg("--accept-loss").arg("--data-dir").arg(data_dir.path());
        let error = run_on_terminal(&mut command, "n\n").failed(1);
        assert!(error.contains(expected) && error.ends_with(CANCELLED), "{error}");
    }
    assert_eq!(data_dir.path().read_dir().expect("the directory exists").count(), 0);
}
