//! A broker with its own TLS. Not here: TLS between nodes (`cluster`), and the files that it rejects (`levada_tls`).

use std::fs;
use std::path::Path;

use levada_harness::patiently;
use levada_tls::testing::TestAuthority;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::program::{Printed, Server, http_client, levada, run, write_file};

fn flag(name: &str, path: &Path) -> String {
    format!("--{name}={}", path.display())
}

fn command(server: &Server, line: &str, flags: &[&str]) -> Printed {
    run(server.command(&line.split(' ').collect::<Vec<_>>()).args(flags), b"")
}

#[test]
fn a_self_signed_broker_runs_the_demo_and_clients_need_its_authority() {
    let dir = TempDir::new().expect("a directory");
    let server =
        Server::on(dir.path(), &["--tls=self-signed", "--demo", "--modules=false", "--kafka-listen=127.0.0.1:0"]);
    assert!(server.url.starts_with("https://"), "{}", server.url);
    assert!(command(&server, "topic list", &[]).failed(1).contains("--ca-file"));
    assert!(
        command(&server, "topic list", &[&flag("ca-file", &dir.path().join("tls/ca.pem"))])
            .ok()
            .contains("earthquakes")
    );
}

#[tokio::test]
async fn a_certificate_is_a_principal_and_new_files_are_used_without_a_restart() {
    let dir = TempDir::new().expect("a directory");
    let [old, new] = ["old", "new"].map(|name| TestAuthority::open(&dir.path().join(name)));
    let own = old.issue("server.pem", &["127.0.0.1"]);
    let data = dir.path().join("data");
    let flags = [flag("tls-cert", &own), flag("tls-key", &own), flag("tls-client-ca", &old.file())];
    let server = Server::on(&data, &flags.each_ref().map(String::as_str));
    let trust = flag("ca-file", &old.file());
    let operator = flag("token-file", &data.join("operator-token"));
    let sensor = flag("client-cert", &old.issue("sensor.pem", &["sensor.example"]));

    assert!(
        command(&server, "topic create a.t", &[&trust, &sensor])
            .failed(1)
            .contains("cert:sensor.example may not create")
    );
    command(&server, "grant cert:sensor.example develop a.", &[&trust, &operator]).ok();
    command(&server, "topic create a.t", &[&trust, &sensor]).ok();
    let two_names = flag("client-cert", &old.issue("two.pem", &["sensor.example", "other.example"]));
    assert!(command(&server, "topic list", &[&trust, &two_names]).failed(1).contains("expected one DNS name"));

    let token = fs::read_to_string(data.join("operator-token")).expect("it was written");
    let metrics = http_client().get(format!("http://127.0.0.1:{}/metrics", server.port())).bearer_auth(token.trim());
    write_file(&own, "half a file");
    patiently("the error is shown", async || {
        let page = metrics.try_clone().expect("it has no body").send().await.expect("a response").text().await;
        page.expect("a page").contains("levada_tls_reload_failed 1")
    })
    .await;
    command(&server, "topic list", &[&trust, &sensor]).ok();
    fs::rename(new.issue("server.pem", &["127.0.0.1"]), &own).expect("it is moved");
    let address = ([127, 0, 0, 1], server.port()).into();
    patiently("the new certificate is used", async || new.connect(address, None).await.is_ok()).await;
}

#[tokio::test]
async fn a_handshake_that_stalls_is_closed_like_a_slow_request() {
    let server = Server::new(&["--tls=self-signed", "--header-timeout-ms=100"]);
    let mut stream = TcpStream::connect(("127.0.0.1", server.port())).await.expect("it listens");
    stream.write_all(&[0x16, 3, 1]).await.expect("it reads");
    assert_eq!(stream.read(&mut [0]).await.expect("it closes"), 0);
}

#[test]
fn flags_and_files_that_do_not_fit_stop_the_start_with_the_cause() {
    let dir = TempDir::new().expect("a directory");
    let authority = TestAuthority::open(dir.path());
    let [a, b] = ["a.pem", "b.pem"].map(|file| authority.issue(file, &["a.example"]));
    write_file(&dir.path().join("cut"), "\u{feff}lvi_eyJjbHVzdGVy\r\n");
    for (flags, code, cause) in [
        (vec![flag("tls-cert", &a)], 2, "it needs --tls-key"),
        (vec![flag("tls-client-ca", &a)], 2, "it needs --tls-cert"),
        (vec![flag("tls-cert", &a), flag("tls-key", &b)], 1, "b.pem: the key does not belong"),
        (vec![flag("tls-cert", &a), flag("tls-key", &dir.path().join("none"))], 1, "none: No such file"),
        (vec![flag("cluster-secret-file", &dir.path().join("cut")), "--tls=self-signed".to_owned()], 2, "incomplete"),
    ] {
        let data = flag("data-dir", &dir.path().join("data"));
        let arguments = ["serve", "--listen=127.0.0.1:0", &data].into_iter().chain(flags.iter().map(String::as_str));
        let error = levada(&arguments.collect::<Vec<_>>()).failed(code);
        assert!(error.contains(cause), "{flags:?}: {error}");
    }
}
