//! `levada schema import`, from a second broker and from a server with the responses of Confluent's API reference.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

use super::{MONEY, ORDER, PAYMENT, WITH_NOTE, fields, levada, register};
use crate::program::{Printed, Server, run, write_file};

const LOGIN: &str = "key:s/e+c%41:t";
const AUTHORIZATION: &str = "Basic a2V5OnMvZStjJTQxOnQ=";
/// A schema whose default is not a string, which old registries did not check.
const LEGACY: &str = "{\"type\": \"record\", \"name\": \"A\",\n \"fields\": [{\"name\": \"a\", \"type\": \"string\", \"default\": null}]}";

/// A registry that needs a login. It stops when it is dropped.
struct Mock {
    url: String,
    dir: TempDir,
    _runtime: Runtime,
}

impl Mock {
    /// `changes` replace responses. A path that ends with `?` is the response to `deleted=true`.
    fn start(changes: &[(&str, Value)]) -> Self {
        let versions = [
            (
                "/subjects/a%2Fb/versions/3?",
                json!({ "subject": "a/b", "version": 3, "id": 100_007, "schema": PAYMENT,
                "schemaType": "PROTOBUF", "references": [{ "name": "money.proto", "subject": "z", "version": 2 }] }),
            ),
            (
                "/subjects/z/versions/2?",
                json!({ "subject": "z", "version": 2, "id": 41, "schema": MONEY, "schemaType": "PROTOBUF",
                "metadata": null, "ruleSet": { "domainRules": [] }, "ts": 1 }),
            ),
            ("/subjects/gone/versions/1?", json!({ "subject": "gone", "version": 1, "id": 5, "schema": LEGACY })),
        ];
        let others = [
            ("/subjects?", json!(["a/b", "gone", "z"])),
            ("/subjects/a%2Fb/versions", json!([3])),
            ("/subjects/z/versions", json!([2])),
            ("/subjects/gone/versions?", json!([1])),
            ("/config", json!({ "compatibilityLevel": "FULL", "normalize": false })),
            ("/config/z", json!({ "compatibilityLevel": "NONE" })),
            ("/mode", json!({ "mode": "READONLY_OVERRIDE" })),
        ];
        let all =
            versions.iter().chain(&others).chain(changes).map(|(path, body)| ((*path).to_owned(), body.to_string()));
        let responses: Arc<BTreeMap<_, _>> = Arc::new(all.collect());
        let router = Router::new().fallback(move |request: Request| std::future::ready(respond(&responses, &request)));
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a free port");
        let url = format!("http://{}/registry/", listener.local_addr().expect("it is bound"));
        runtime.spawn(async move { axum::serve(listener, router).await });
        let dir = TempDir::new().expect("a temporary directory");
        write_file(&dir.path().join("login"), format!("\u{feff}{LOGIN}\r\n"));
        Self { url, dir, _runtime: runtime }
    }

    fn import_into(&self, server: &Server) -> Printed {
        let mut command = server.command(&["schema", "import", "--from-url", &self.url]);
        run(command.arg("--from-login-file").arg(self.dir.path().join("login")), b"")
    }
}

fn respond(responses: &BTreeMap<String, String>, request: &Request) -> (StatusCode, String) {
    let sent: Vec<_> = request.headers().get_all("authorization").iter().collect();
    if sent != [AUTHORIZATION] {
        let message = format!("Unauthorized with {} credentials", sent.len());
        return (StatusCode::UNAUTHORIZED, json!({ "error_code": 401, "message": message }).to_string());
    }
    let path = request.uri().path().trim_start_matches("/registry");
    let with_deleted = request.uri().query().is_some_and(|query| query.contains("deleted=true"));
    let body_with_deleted = if with_deleted { responses.get(&format!("{path}?")) } else { None };
    match body_with_deleted.or(responses.get(path)) {
        Some(body) => (StatusCode::OK, body.clone()),
        None => (StatusCode::NOT_FOUND, json!({ "error_code": 40401, "message": "Not found." }).to_string()),
    }
}

fn all_versions(server: &Server, subjects: &[&str]) -> Vec<Value> {
    subjects
        .iter()
        .map(|subject| levada(server, &format!("schema list {subject} --deleted --output=json")).json())
        .collect()
}

fn rule(server: &Server, subject: &str, name: &str) -> Value {
    levada(server, format!("schema config --output=json {subject}").trim_end()).json()[name].take()
}

#[test]
fn a_second_broker_gets_all_versions_and_a_repetition_copies_only_what_is_new() {
    let old = Server::new(&[]);
    let new = Server::new(&[]);
    register(&old, "z --type=protobuf", MONEY);
    register(&old, "a --type=protobuf --reference=money.proto=z", PAYMENT);
    register(&old, "orders --type=avro", ORDER);
    register(&old, "orders --type=avro", WITH_NOTE);
    levada(&old, "schema delete orders --version 1").ok();
    levada(&old, "schema config orders --compatibility=full --policy=lenient").ok();
    levada(&new, "schema config z --mode=readonly").ok();
    let import = format!("schema import --from-url {}", old.url);
    let printed = levada(&new, &import);
    assert!(printed.err.contains("set its mode to READONLY"), "{printed:?}");
    assert_eq!(
        printed.ok(),
        "3 subjects: 4 versions imported, 0 already present, 1 deleted softly; 1 config changed; 0 rejected\n"
    );
    let subjects = ["a", "orders", "z"];
    assert_eq!(all_versions(&new, &subjects), all_versions(&old, &subjects));
    assert_eq!([rule(&new, "orders", "compatibility"), rule(&new, "orders", "policy")], ["FULL", "LENIENT"]);
    assert_eq!([rule(&new, "", "mode"), rule(&new, "z", "mode")], ["READWRITE", "READONLY"]);

    register(&old, "orders --type=avro", &WITH_NOTE.replace("note", "remark"));
    levada(&old, "schema delete a").ok();
    levada(&old, "schema delete z").ok();
    let report = levada(&new, &format!("{import} --output=json")).json();
    assert_eq!(
        report,
        json!({ "subjects": 3, "imported": 1, "present": 4, "deleted": 2, "configs": 0, "failures": [] })
    );
    assert_eq!(all_versions(&new, &subjects), all_versions(&old, &subjects));
    assert!(levada(&new, &import).ok().contains("0 versions imported, 5 already present, 0 deleted"));
}

#[test]
fn confluents_responses_are_copied_with_their_ids_and_texts() {
    let mock = Mock::start(&[]);
    let server = Server::new(&[]);
    let printed = mock.import_into(&server);
    assert_eq!((printed.code, printed.err.as_str()), (Some(0), ""));
    let listed = fields(&server, "schema list", &["subject", "version", "id", "schema"]);
    assert_eq!(listed, json!([["a/b", 3, 100_007, PAYMENT], ["z", 2, 41, MONEY]]));
    assert_eq!(fields(&server, "schema list gone --deleted", &["id", "schema", "deleted"]), json!([[5, LEGACY, true]]));
    assert_eq!([rule(&server, "", "compatibility"), rule(&server, "z", "compatibility")], ["FULL", "NONE"]);
    assert!(register(&server, "next --type=avro", ORDER).ends_with("with id 100008\n"));
}

#[test]
fn an_import_keeps_each_version_of_confluent_and_no_new_schema_gets_one_of_its_ids() {
    let guid = "9dd4917f-f869-3a34-8c90-f3f5adc886f5";
    let version = json!({ "subject": "gone", "version": 1, "id": 5, "schema": "package a-b;", "schemaType": "PROTOBUF", "guid": guid,
        "metadata": { "properties": { "confluent:version": "1" } } });
    let highest = json!({ "schema": PAYMENT, "maxId": 100_020 });
    let mock = Mock::start(&[("/subjects/gone/versions/1?", version), ("/schemas/ids/100007", highest)]);
    let server = Server::new(&[]);
    let printed = mock.import_into(&server);
    assert!(printed.code == Some(0) && printed.err.starts_with("warning: version 1 of gone (id 5): "), "{printed:?}");
    assert_eq!(fields(&server, "schema list gone --deleted", &["id", "guid"]), json!([[5, guid]]));
    assert!(mock.import_into(&server).ok().contains("0 versions imported, 3 already present"));
    assert_eq!(fields(&server, "schema list --deleted", &["subject"]), json!([["a/b"], ["gone"], ["z"]]));
    assert!(register(&server, "next --type=avro", ORDER).ends_with("with id 100022\n"));
}

#[test]
fn a_rejected_version_is_reported_and_the_others_and_the_mode_stay() {
    let taken = json!({ "subject": "gone", "version": 1, "id": 1, "schema": LEGACY });
    let mock = Mock::start(&[("/subjects/gone/versions/1?", taken)]);
    let server = Server::new(&[]);
    register(&server, "own --type=avro", ORDER);
    levada(&server, "schema config --mode=readonly").ok();
    let printed = mock.import_into(&server);
    assert!(printed.out.contains("2 versions imported") && printed.out.ends_with("1 rejected\n"), "{printed:?}");
    let error = printed.failed(1);
    assert!(error.starts_with("version 1 of gone (id 1): ") && error.contains("42205"), "{error}");
    assert_eq!(rule(&server, "", "mode"), "READONLY");
}

#[test]
fn rule_sets_and_contexts_are_refused_before_any_change() {
    let server = Server::new(&[]);
    let rules = json!({ "domainRules": [{ "name": "encrypt", "type": "ENCRYPT" }] });
    let version = json!({ "subject": "z", "version": 2, "id": 41, "schema": ORDER, "ruleSet": rules });
    for (path, body, words) in [
        ("/subjects/z/versions/2?", version, "version 2 of \"z\" has the field ruleSet"),
        ("/config", json!({ "defaultRuleSet": rules }), "the config of the registry has the field defaultRuleSet"),
        ("/contexts", json!([".", ".staging"]), "the context \".staging\""),
        ("/subjects?", json!([":.test:z"]), "the context \".test\""),
    ] {
        let error = Mock::start(&[(path, body)]).import_into(&server).failed(1);
        assert!(error.contains(words) && error.contains("nothing was imported"), "{error}");
    }
    assert_eq!(levada(&server, "schema list --deleted").ok(), "no subjects\n");
}

#[test]
fn the_old_registry_never_gets_the_brokers_token_and_no_message_has_its_password() {
    let mock = Mock::start(&[]);
    let server = Server::new(&[]);
    let mut command = server.command(&["schema", "import", "--from-url", &mock.url]);
    let error = run(command.env("LEVADA_TOKEN", "lvd_hidden"), b"").failed(1);
    assert!(error.contains("with 0 credentials") && error.contains("--from-login-file"), "{error}");
    let port = mock.url.trim_start_matches("http://127.0.0.1:").trim_end_matches("/registry/");
    for (login, code) in
        [("a:hidden".to_owned(), 1), ("a:hid/den".to_owned(), 2), (format!("127.0.0.1:{port}/hidden"), 2)]
    {
        let error =
            levada(&server, &format!("schema import --from-url {}", mock.url.replace("//", &format!("//{login}@"))))
                .failed(code);
        assert!(!error.contains("hid"), "{error}");
    }
    levada(&server, &format!("schema import --from-url {}", mock.url.replace("//", "//key:s%2Fe+c%2541%3At@"))).ok();
}
