//! When a broker needs a login, and how its operator gets in.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::process::Stdio;

use levada_harness::patiently;

use super::{Home, JWT};
use crate::program::{Running, run, terminal, write_file};

pub(super) const JWT_FLAGS: &str = "--jwt-keys=jwks.json --jwt-issuer=https://login.example --jwt-audience=levada";
const TOKEN_FILE: &str = "levada-data/operator-token";

/// The console of kafka-ui was open to the network by default (google/tsunami-security-scanner-plugins#510).
#[tokio::test]
async fn a_network_address_needs_a_login_and_the_broker_creates_the_first_credentials() {
    let home = Home::new();
    let broker = home.start("--listen=0.0.0.0:0");
    for (path, status) in [("/v1/topics", 401), ("/metrics", 401), ("/v1/cluster", 401), ("/readyz", 200)] {
        assert_eq!(broker.status(path, None).await, status, "{path}");
    }
    let token = home.read(TOKEN_FILE);
    assert_eq!(broker.status("/v1/topics", Some(token.trim())).await, 200);
    assert_eq!(home.path(TOKEN_FILE).metadata().expect("it is there").permissions().mode() & 0o777, 0o600);
    assert_eq!(broker.levada("whoami").ok(), "operator\nmay do everything\n");

    let link = broker.ready["login_link"].as_str().expect("a link");
    assert!(link.starts_with(&format!("{}/#login=", broker.url)), "{link}");
    assert!(broker.open_link(link).await.status().is_success());
    assert_eq!(broker.open_link(link).await.status(), 401);
    assert!(broker.stop().contains("warning: without TLS"));

    let broker = home.start("--kafka-listen=0.0.0.0:0 --public-url=https://levada.example/");
    assert_eq!(broker.status("/v1/topics", Some(token.trim())).await, 401);
    assert_eq!(broker.status("/v1/topics", Some(home.read(TOKEN_FILE).trim())).await, 200);
    assert!(broker.ready["login_link"].as_str().is_some_and(|link| link.starts_with("https://levada.example/#login=")));
    assert!(broker.secret("login-link").starts_with("https://levada.example/#login="));
}

#[tokio::test]
async fn the_first_principal_turns_the_login_on_for_good_and_ends_auth_off_until_it_is_deleted() {
    let home = Home::new();
    let broker = home.start("--auth=off --listen=0.0.0.0:0");
    assert_eq!(broker.status("/v1/topics", None).await, 200);
    assert!(broker.levada("token create a").failed(1).contains("--auth=off"));
    broker.stop();

    let broker = home.start("--demo --demo-pace-ms=1 --kafka-listen=127.0.0.1:0");
    assert_eq!(broker.ready.get("login_link"), None);
    assert!(broker.levada("whoami").ok().starts_with("anonymous\n"));
    let created = broker.levada("token create a");
    assert!(created.err.contains("this has enabled authentication"), "{created:?}");
    assert_eq!(broker.status("/v1/topics", None).await, 401);
    // The demo continues.
    broker.levada("consume earthquakes --follow --max 3").ok();
    broker.stop();

    let error = run(&mut home.serve("--auth=off"), b"").failed(1);
    assert!(error.contains("has principals") && error.contains("start without --auth=off"), "{error}");
    let broker = home.start("");
    assert_eq!(broker.status("/v1/topics", None).await, 401);
    broker.levada("principal delete a").ok();
    assert_eq!(broker.status("/v1/topics", None).await, 401);
    broker.stop();

    for (flags, status) in [("--auth=off", 200), ("", 401)] {
        let broker = home.start(flags);
        assert_eq!(broker.status("/v1/topics", None).await, status, "{flags}");
        broker.stop();
    }
}

#[test]
fn what_was_created_without_a_login_is_shown_as_the_property_of_the_operator() {
    let home = Home::new();
    let broker = home.start("--webhook-allow=127.0.0.1");
    broker.levada("topic create t").ok();
    broker.levada("queue create q --topic t").ok();
    // The topic stays empty, so nothing is sent.
    broker.levada("queue webhook set q http://127.0.0.1:9/").ok();
    broker.levada("inlet set i --topic t").ok();
    let owners = || {
        [("queue describe q", "/owner"), ("queue webhook show q", "/owner"), ("inlet show i", "/inlet/owner")].map(
            |(command, field)| {
                broker.levada(&format!("{command} --output json")).json().pointer(field).cloned().expect("an owner")
            },
        )
    };
    assert_eq!(owners(), ["anonymous"; 3]);
    broker.levada("token create a").ok();
    assert_eq!(owners(), ["operator"; 3]);
}

#[tokio::test]
async fn the_link_goes_to_a_terminal_but_not_to_a_pipe_or_the_journal() {
    let home = Home::new();
    let (screen, terminal) = terminal();
    let mut child = home.serve("--auth=on").stdout(terminal).stderr(Stdio::null()).spawn().expect("it starts");
    let lines = BufReader::new(screen).lines().map_while(Result::ok);
    let shown: String = lines.take_while(|line| !line.contains("levada grant")).collect();
    child.kill().and_then(|()| child.wait()).expect("it ends");
    assert!(shown.contains("/#login=lvc_") && shown.contains(TOKEN_FILE), "{shown}");

    let running = Running::start(home.serve("--auth=on").stderr(Stdio::null()));
    let piped: String =
        std::iter::repeat_with(|| running.line()).take_while(|line| !line.contains("levada grant")).collect();
    assert!(!piped.contains("lvc_") && piped.contains("levada login-link"), "{piped}");
    drop(running);

    let journal = File::create_new(home.path("journal")).expect("a file");
    let stream = journal.metadata().map(|file| format!("{}:{}", file.dev(), file.ino())).expect("it is there");
    let mut serve = home.serve("--auth=on --output=json");
    let mut child =
        serve.env("JOURNAL_STREAM", stream).stdout(journal).stderr(Stdio::null()).spawn().expect("it starts");
    patiently("the ready line", async || home.read("journal").ends_with('\n')).await;
    child.kill().and_then(|()| child.wait()).expect("it ends");
    assert!(home.read("journal").contains(r#""login_link":null"#), "{}", home.read("journal"));
}

#[tokio::test]
async fn a_broker_that_cannot_write_the_operator_token_starts_and_says_so() {
    let home = Home::new();
    fs::create_dir_all(home.path(TOKEN_FILE)).expect("an obstacle");
    let broker = home.start("");
    assert_eq!(broker.levada("topic list").ok(), "no topics\n");
    assert!(broker.stop().contains("the operator token was not written"));
}

#[tokio::test]
async fn the_keys_of_jwts_turn_the_login_on_and_wrong_settings_stop_the_start() {
    let home = Home::new();
    write_file(&home.path("page.html"), "<html>");
    write_file(&home.path("empty"), "\n");
    let oidc = "--oidc-issuer=https://login.example --oidc-client-id=levada";
    for (flags, words) in [
        ("--jwt-keys=jwks.json".to_owned(), "need all of --jwt-keys, --jwt-issuer and --jwt-audience"),
        (JWT_FLAGS.replace("jwks.json", "missing"), "\"missing\" for --jwt-keys: No such file"),
        (JWT_FLAGS.replace("jwks.json", "page.html"), "for --jwt-keys: it is not JSON"),
        (JWT_FLAGS.replace("jwks.json", "ftp://127.0.0.1/keys"), "expected a file, or a URL with https"),
        (format!("{JWT_FLAGS} --owner-groups-ms=30"), "for --owner-groups-ms: expected 1000 to"),
        ("--owner-groups-ms=60000".to_owned(), "it needs single sign-on"),
        (JWT_FLAGS.replace("=levada", "="), "for --jwt-audience"),
        (format!("{JWT_FLAGS} --jwt-algorithms=none"), "for --jwt-algorithms: expected one of RS256"),
        (format!("{JWT_FLAGS} --jwt-algorithms=RS256"), "no public key for signatures with RS256"),
        (format!("{JWT_FLAGS} --auth=off"), "--jwt-keys requires authentication"),
        ("--oidc-client-id=levada".to_owned(), "needs both --oidc-issuer and --oidc-client-id"),
        (format!("{oidc} --oidc-client-secret-file=empty"), "for --oidc-client-secret-file: it is empty"),
        ("--public-url=levada.example".to_owned(), "for --public-url"),
    ] {
        let error = run(&mut home.serve(&flags), b"").failed(2);
        assert!(error.contains(words), "{flags}: {error}");
    }
    assert!(!home.path("levada-data").exists());

    let broker = home.start(JWT_FLAGS);
    assert_eq!(broker.status("/v1/topics", None).await, 401);
    let own = broker.levada_as(JWT, "whoami").ok();
    assert!(own.starts_with("jwt:ada\n") && own.contains("groups:  staff"), "{own}");
}
