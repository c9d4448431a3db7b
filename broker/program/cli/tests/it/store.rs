//! `levada store`, and the options of the object store.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::program::{ReservedPort, Running, Server, http_client, levada, program, run, slowly, write_file};

/// Each key has this word, which no output may have.
const SECRET: &str = "hunter2";

fn path_text(path: &Path) -> &str {
    path.to_str().expect("it is text")
}

fn files_in(path: &Path) -> Vec<PathBuf> {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| files_in(&entry.expect("an entry").path())).collect(),
        Err(_) => vec![path.to_owned()],
    }
}

fn describe(server: &Server, what: &[&str]) -> Value {
    server.levada(&[what, &["--output=json"]].concat()).json()
}

/// The program with keys for S3.
fn with_keys() -> Command {
    let mut command = program();
    for name in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"] {
        command.env(name, format!("{SECRET}{}", name.len()));
    }
    command.env("AWS_REGION", "us-east-1").env("AWS_EC2_METADATA_DISABLED", "true");
    command
}

#[test]
fn records_leave_the_disk_and_come_back_with_a_restore_that_takes_the_store_over() {
    let dir = TempDir::new().expect("a temporary directory");
    let url = format!("--store-url=file://{}/bucket", dir.path().display());
    let restored = dir.path().join("restored");
    let old = Server::on(&dir.path().join("old"), &[&url, "--maintenance-interval-ms=20"]);
    old.levada(&["topic", "create", "orders", "--config", "local.retention.ms=1"]).ok();
    old.levada(&["topic", "create", "clicks", "--config", "remote.storage.enable=false"]).ok();
    old.pipe(&["produce", "orders"], "1\n2\n3\n").ok();
    slowly().block_until("the records have left the disk", || {
        describe(&old, &["topic", "describe", "orders"])["partitions"][0]["tier"]["local_start_offset"] == 3
    });
    assert_eq!(old.levada(&["consume", "orders"]).ok(), "1\n2\n3\n");
    assert!(old.levada(&["topic", "describe", "orders"]).ok().contains("LOCAL START"));

    assert!(old.levada(&["store", "backup"]).ok().contains("which do not use tiered storage: clicks"));
    let backup = describe(&old, &["store", "backup"])["id"].as_str().expect("an id").to_owned();
    let text = old.levada(&["store", "describe"]).ok();
    assert!(text.contains(&backup) && text.contains("clicks; backups lack their records"), "{text}");
    assert_eq!(levada(&["store", "backups", &url]).ok(), old.levada(&["store", "backups"]).ok());

    let restore = ["store", "restore", &url, "--data-dir", path_text(&restored)];
    assert!(levada(&restore).failed(2).contains("<--accept-loss|--dry-run>"));
    let report = levada(&[&restore[..], &["--dry-run", "--output=json"]].concat()).json();
    assert_eq!((&report["backup"], &report["empty_topics"]), (&json!(backup), &json!(["clicks"])));
    assert!(!restored.exists());
    let in_use = levada(&["store", "restore", &url, "--accept-loss", "--data-dir", path_text(&old.dir)]).failed(1);
    assert!(in_use.contains("is in use"), "{in_use}");
    let printed = levada(&[&restore[..], &["--accept-loss"]].concat());
    assert!(printed.err.contains("checked 1 of 1 ") && printed.err.contains("next, run `levada serve`"), "{printed:?}");
    assert!(printed.ok().contains("clicks"));

    let new = Server::on(&restored, &[&url]);
    assert_eq!(new.levada(&["consume", "orders"]).ok(), "1\n2\n3\n");
    assert!(old.levada(&["store", "backup"]).failed(1).contains("store-taken-over"));
    assert_eq!(describe(&old, &["store", "describe"])["state"], "taken-over");
    assert_eq!(describe(&old, &["store", "take-over"])["state"], "ok");
    assert!(new.levada(&["store", "backup"]).failed(1).contains("store-taken-over"));
}

#[test]
fn a_backup_has_the_topics_that_are_older_than_the_object_storage() {
    let dir = TempDir::new().expect("a temporary directory");
    let url = format!("--store-url=file://{}/bucket", dir.path().display());
    let data = dir.path().join("data");
    let restored = dir.path().join("restored");
    let server = Server::on(&data, &[]);
    server.levada(&["topic", "create", "orders"]).ok();
    server.levada(&["topic", "create", "prices", "--config", "cleanup.policy=compact"]).ok();
    server.levada(&["topic", "create", "clicks", "--config", "remote.storage.enable=false"]).ok();
    for topic in ["orders", "prices", "clicks"] {
        server.pipe(&["produce", topic, "--key-pointer", "/id"], "{\"id\":1}\n{\"id\":2}\n").ok();
    }
    drop(server);

    Server::on(&data, &[&url]).levada(&["store", "backup"]).ok();
    let report =
        levada(&["store", "restore", &url, "--accept-loss", "--output=json", "--data-dir", path_text(&restored)]);
    assert_eq!(report.json()["empty_topics"], json!(["clicks"]));
    let server = Server::on(&restored, &[&url]);
    for topic in ["orders", "prices"] {
        assert_eq!(server.select(&format!("id FROM {topic} ORDER BY id")), ["1", "2"]);
    }
}

#[test]
fn one_topic_comes_back_into_the_running_broker_under_its_own_or_another_name() {
    let dir = TempDir::new().expect("a temporary directory");
    let server =
        Server::on(&dir.path().join("data"), &[&format!("--store-url=file://{}/bucket", dir.path().display())]);
    server.levada(&["topic", "create", "users", "--config", "cleanup.policy=compact"]).ok();
    server.pipe(&["produce", "users", "--key", "ann"], "7\n").ok();
    server.pipe(&["produce", "orders"], "1\n2\n").ok();
    server.levada(&["consume", "orders", "--group", "billing"]).ok();
    let backup = describe(&server, &["store", "backup"])["id"].as_str().expect("an id").to_owned();
    let taken = server.levada(&["store", "restore-topic", "orders"]).failed(1);
    assert!(taken.contains("topic-exists") && taken.contains("--as"), "{taken}");
    server.levada(&["topic", "delete", "orders"]).ok();
    server.levada(&["store", "backup"]).ok();

    let text = server.levada(&["store", "restore-topic", "orders"]).ok();
    assert!(
        text.contains(&format!("restored topic orders from backup {backup}")) && text.contains("billing"),
        "{text}"
    );
    server.pipe(&["produce", "orders"], "3\n").ok();
    assert_eq!(server.levada(&["consume", "orders"]).ok(), "1\n2\n3\n");

    let number = backup.split('-').nth(1).expect("a number").trim_start_matches('0');
    let copy = describe(&server, &["store", "restore-topic", "users", "--as", "old-users", "--backup", number]);
    assert_eq!((&copy["topic"], &copy["backup"]), (&json!("old-users"), &json!(backup)));
    assert_eq!(server.levada(&["consume", "old-users"]).ok(), "7\n");
    let unknown = server.levada(&["store", "restore-topic", "order"]).failed(1);
    assert!(unknown.contains("backup-not-found") && unknown.contains("orders, users"), "{unknown}");
}

#[tokio::test]
async fn a_backup_that_lacks_records_fails() {
    let dir = TempDir::new().expect("a temporary directory");
    let url = format!("--store-url=file://{}/bucket", dir.path().display());
    let server = Server::on(&dir.path().join("data"), &[&url]);
    let post = async |path: &str, transaction: Option<&str>, body: Value| {
        let mut request = http_client().post(format!("{}/v1/{path}", server.url)).json(&body);
        if let Some(transaction) = transaction {
            request = request.header("Transaction", transaction);
        }
        let response = request.send().await.and_then(reqwest::Response::error_for_status).expect(path);
        response.json::<Value>().await.expect("JSON")
    };
    let producer = post("producers", None, json!({"transactional_id": "x"})).await;
    let begun = post("transactions", None, producer).await;
    post("topics/orders/records", begun["transaction"].as_str(), json!({"records": [{"value": 1}]})).await;
    server.pipe(&["produce", "orders"], "2\n").ok();
    let printed = server.levada(&["store", "backup", "--wait-ms=100"]);
    assert!(printed.out.contains("orders:0"), "{printed:?}");
    printed.failed(1);
}

#[test]
fn a_bad_object_fails_each_command_that_names_it_until_it_is_repaired_or_skipped() {
    let dir = TempDir::new().expect("a temporary directory");
    let bucket = dir.path().join("bucket");
    let restored = dir.path().join("restored");
    let url = format!("--store-url=file://{}", bucket.display());
    let server = Server::on(&dir.path().join("old"), &[&url]);
    server.pipe(&["produce", "orders"], "1\n2\n3\n").ok();
    server.levada(&["store", "backup"]).ok();
    let object = files_in(&bucket).into_iter().find(|path| path_text(path).ends_with(".batches")).expect("an object");
    let name = path_text(object.strip_prefix(&bucket).expect("it is in the bucket"));
    let mut bytes = std::fs::read(&object).expect("it is listed");
    bytes[20] ^= 1;
    write_file(&object, bytes);

    assert!(server.levada(&["store", "verify"]).ok().contains("--read also finds changed bytes"));
    for command in [&["store", "verify", "--read"][..], &["store", "backup"]] {
        let printed = server.levada(command);
        assert!(printed.out.contains("is incomplete") && printed.out.contains(name), "{printed:?}");
        printed.failed(1);
    }
    let text = server.levada(&["store", "describe"]).ok();
    assert!(["damaged", "orders", "0 to 2", name].iter().all(|part| text.contains(part)), "{text}");
    let restore = ["store", "restore", &url, "--read", "--data-dir", path_text(&restored), "--dry-run"];
    let error = levada(&restore).failed(1);
    assert!(error.contains(name) && error.contains("--skip-damaged"), "{error}");
    assert!(levada(&[&restore[..], &["--skip-damaged"]].concat()).ok().contains(name));

    assert!(server.levada(&["store", "verify", "--repair"]).ok().contains("object storage is intact"));
    levada(&restore).ok();
}

#[test]
fn a_member_of_a_group_says_that_the_store_is_unavailable() {
    let dir = TempDir::new().expect("a temporary directory");
    let url = format!("--store-url=file://{}/bucket", dir.path().display());
    let server = Server::on(&dir.path().join("data"), &[&url, "--maintenance-interval-ms=20"]);
    server.levada(&["topic", "create", "t", "--config", "local.retention.ms=1"]).ok();
    server.pipe(&["produce", "t"], "1\n").ok();
    slowly().block_until("the record has left the disk", || {
        describe(&server, &["topic", "describe", "t"])["partitions"][0]["tier"]["local_start_offset"] == 1
    });
    std::fs::rename(dir.path().join("bucket"), dir.path().join("away")).expect("it is moved");
    assert!(server.levada(&["consume", "t", "--group", "g"]).failed(1).contains("store-unavailable"));
}

#[test]
fn without_a_url_the_data_directory_has_the_store_once_a_topic_needs_it() {
    let server = Server::new(&[]);
    server.pipe(&["produce", "t"], "{\"n\":1}\nnull\n").ok();
    assert!(server.levada(&["store", "backup"]).failed(1).contains("store-unused"));
    assert!(!server.dir.join("store").exists());
    let settings = ["iceberg.enable=true", "iceberg.commit.ms=1"].map(|setting| format!("--config={setting}"));
    server.levada(&["topic", "alter", "t", &settings[0], &settings[1]]).ok();
    slowly().block_until("the table has both rows", || {
        server.levada(&["topic", "describe", "t"]).ok().contains("Iceberg table: 2 rows")
    });
    assert!(server.dir.join("store").is_dir());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_serves_while_its_bucket_is_down_and_shows_no_key() {
    let dir = TempDir::new().expect("a temporary directory");
    let closed = ReservedPort::new();
    let store = ["--store-url=s3://logs/levada", &format!("--store-endpoint=http://{}", closed.address())];
    let log = tempfile::NamedTempFile::new().expect("a temporary file");
    let mut serve = with_keys();
    serve.args(["serve", "--output=json", "--log-level=trace", "--listen=127.0.0.1:0", "--data-dir"]).arg(dir.path());
    let running = Running::start(serve.args(store).stderr(log.reopen().expect("it exists")));
    let server = Server::when_ready(running, dir.path());
    server.pipe(&["produce", "t"], "1\n").ok();
    assert_eq!(server.levada(&["consume", "t"]).ok(), "1\n");

    let metrics = http_client().get(format!("{}/metrics", server.url));
    let outputs = [
        (server.levada(&["store", "backup"]).failed(1), "store-unavailable"),
        (server.levada(&["store", "describe"]).ok(), "unavailable"),
        (metrics.send().await.expect("a response").text().await.expect("a page"), "levada_store_available 0"),
        (run(with_keys().args(["store", "restore", "--dry-run"]).args(store), b"").failed(1), "s3://logs/levada"),
        (run(with_keys().args(["serve", "--print-config"]).args(store), b"").ok(), "s3://logs/levada"),
        (server.terminate().0.to_string(), "exit status: 0"),
        (std::fs::read_to_string(log.path()).expect("it is text"), "s3://logs/levada"),
    ];
    for (output, expected) in outputs {
        assert!(output.contains(expected) && !output.contains(SECRET), "{expected}: {output}");
    }
}

#[test]
fn a_key_in_the_wrong_place_is_rejected_and_not_repeated() {
    let dir = TempDir::new().expect("a temporary directory");
    let file = dir.path().join("levada.toml");
    let closed = ReservedPort::new();
    let endpoint = format!("http://{}", closed.address());
    let with_login = format!("http://name:hunter2@{}", closed.address());
    for (name, value, expected) in [
        ("store-url", "s3://name:hunter2@logs/levada", "a URL has no keys"),
        ("store-url", "s3://name:hunter2/hunter2@logs", "--store-url"),
        ("store-url", "s3://logs/levada?secret_key=hunter2", "--store-url"),
        ("store-endpoint", &with_login, "an endpoint has no keys"),
        ("store-credentials", "name:hunter2", "expected env or platform"),
        ("store-secret-key", "hunter2", "store-secret-key"),
    ] {
        let mut settings = toml::toml! { store-url = "s3://logs" store-endpoint = (endpoint.as_str()) };
        settings.insert(name.to_owned(), value.into());
        write_file(&file, settings.to_string());
        let flags: Vec<_> =
            settings.iter().map(|(name, value)| format!("--{name}={}", value.as_str().expect("text"))).collect();
        for error in [
            run(with_keys().args(["serve", "--print-config", "--config"]).arg(&file), b"").failed(2),
            run(with_keys().args(["serve", "--print-config"]).args(&flags), b"").failed(2),
            run(with_keys().args(["store", "backups"]).args(&flags), b"").failed(2),
        ] {
            assert!(error.contains(expected) && !error.contains(SECRET), "{name}: {error}");
        }
    }
    for command in [&["serve"][..], &["store", "restore"]] {
        let help =
            run(program().env("LEVADA_STORE_URL", "s3://name:hunter2@logs").args(command).arg("--help"), b"").ok();
        assert!(help.contains("LEVADA_STORE_URL") && !help.contains(SECRET), "{help}");
    }
}
