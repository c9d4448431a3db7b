//! Handshakes on loopback: certificates from files, their reload, client certificates, and the keys of nodes.

use std::assert_matches;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use levada_access::{ExternalIdentity, LoginError, NodeKeys};
use levada_model::{Clock, DirectoryId, SystemClock, Timestamp};
use levada_tls::testing::TestAuthority;
use levada_tls::{Acceptor, CertificateSource, NodeTls, Protocol, Stream, TlsError, write_private_file};
use tokio::net::{TcpListener, TcpStream};

const DAY_MS: i64 = 24 * 60 * 60 * 1000;

fn in_days(days: i64) -> Timestamp {
    Timestamp(SystemClock.now().0 + days * DAY_MS)
}

fn from_files(chain: &Path, key: &Path) -> Result<Acceptor, TlsError> {
    Acceptor::new(CertificateSource::Files { chain: chain.to_owned(), key: key.to_owned() }, None, in_days(0))
}

/// The server's end of a connection of a client that trusts the authority.
async fn handshake(server: &Acceptor, trusted: &TestAuthority, certificate: Option<&Path>) -> io::Result<Stream> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let accepting = async {
        let stream = listener.accept().await?.0;
        assert_eq!(Protocol::peek(&stream).await?, Protocol::Tls);
        server.accept(stream).await
    };
    tokio::join!(accepting, trusted.connect(listener.local_addr()?, certificate)).0
}

#[tokio::test]
async fn a_broken_new_file_keeps_the_old_certificate_and_a_good_one_replaces_it() {
    let dir = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| TestAuthority::open(&dir.path().join(name)));
    let path = old.issue("server.pem", &["127.0.0.1"]);
    let server = from_files(&path, &path).unwrap();
    assert_eq!(server.reload(in_days(0)), Ok(false));

    let renewed = fs::read(new.issue("server.pem", &["127.0.0.1"])).unwrap();
    write_private_file(&path, &renewed[..renewed.len() / 3]).unwrap();
    assert!(server.reload(in_days(0)).unwrap_err().reason.contains("incomplete"));
    assert!(handshake(&server, &old, None).await.is_ok() && handshake(&server, &new, None).await.is_err());

    write_private_file(&path, &renewed).unwrap();
    assert_eq!(server.reload(in_days(0)), Ok(true));
    assert!(handshake(&server, &old, None).await.is_err() && handshake(&server, &new, None).await.is_ok());
}

#[test]
fn files_as_people_save_them_work_or_the_error_names_the_cause() {
    let dir = tempfile::tempdir().unwrap();
    let authority = TestAuthority::open(dir.path());
    let path = authority.issue("server.pem", &["a.example"]);
    let good = fs::read_to_string(&path).unwrap();
    let (certificate, key) = good.split_at(good.find("-----BEGIN PRIVATE").unwrap());
    let utf16: Vec<u8> = "\u{feff}".encode_utf16().chain(good.encode_utf16()).flat_map(u16::to_le_bytes).collect();
    for (content, cause) in [
        (format!("\u{feff}{certificate}\u{feff}{key}").into_bytes(), None),
        (good.replace('\n', "\r\n").into_bytes(), None),
        (good.replace('\n', " \n    ").into_bytes(), None),
        (format!("Bag Attributes\n  friendlyName: \u{e4}\n{key}{}", certificate.trim_end()).into_bytes(), None),
        (utf16, Some("UTF-16")),
        (vec![0x30, 0x82, 1, 2], Some("DER")),
        (Vec::new(), Some("no line -----BEGIN CERTIFICATE")),
        (certificate.into(), Some("no line -----BEGIN PRIVATE KEY")),
        (good.replace("PRIVATE", "ENCRYPTED PRIVATE").into_bytes(), Some("password")),
        (format!("{}{key}", key.replace("PRIVATE KEY", "CERTIFICATE")).into_bytes(), Some("damaged")),
        ([fs::read(authority.file()).unwrap(), good.clone().into_bytes()].concat(), Some("must come first")),
        (fs::read(authority.issue_at("old.pem", &["a.example"], in_days(-4))).unwrap(), Some("expired 3 days ago")),
        (vec![b'x'; 2 << 20], Some("larger than")),
    ] {
        write_private_file(&path, &content).unwrap();
        let error = from_files(&path, &path).err().map(|error| error.to_string()).unwrap_or_default();
        assert!(
            cause.map_or(error.is_empty(), |cause| error.contains(cause) && error.contains("server.pem")),
            "{cause:?}: {error}"
        );
        assert!(!error.contains(key.lines().nth(1).unwrap()));
    }
}

#[tokio::test]
async fn the_own_authority_outlives_a_restart_and_renews_its_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let source = CertificateSource::SelfSigned { folder: dir.path().to_owned(), names: vec!["127.0.0.1".to_owned()] };
    Acceptor::new(source.clone(), None, in_days(0)).unwrap();
    let trusted = fs::read(dir.path().join("ca.pem")).unwrap();
    assert_eq!(fs::metadata(dir.path().join("ca.key")).unwrap().permissions().mode() & 0o777, 0o600);

    let server = Acceptor::new(source, None, in_days(0)).unwrap();
    handshake(&server, &TestAuthority::open(dir.path()), None).await.unwrap();
    assert_eq!(fs::read(dir.path().join("ca.pem")).unwrap(), trusted);
    assert_eq!((server.reload(in_days(300)), server.reload(in_days(340))), (Ok(false), Ok(true)));
    assert!(server.expires() > in_days(700));
}

#[tokio::test]
async fn the_identity_of_a_client_is_the_only_name_of_a_certificate_that_the_authority_has_signed() {
    let dir = tempfile::tempdir().unwrap();
    let [ours, other] = ["ours", "other"].map(|name| TestAuthority::open(&dir.path().join(name)));
    let server = ours.acceptor();
    assert_eq!(handshake(&server, &ours, None).await.unwrap().client_identity(), None);
    for names @ [name, _] in [["sensor.example", "192.0.2.1"], ["spiffe://example/sensor", "sensor.example"]] {
        let stream = handshake(&server, &ours, Some(&ours.issue("client.pem", &names))).await.unwrap();
        let ExternalIdentity { principal, expires, .. } = stream.client_identity().unwrap().unwrap();
        assert_eq!((principal.as_str(), stream.node_key()), (&*format!("cert:{name}"), None));
        assert!((in_days(0)..=in_days(1)).contains(&expires.unwrap()));
    }
    for names in [&[][..], &["a.example", "b.example"], &["spiffe://a", "spiffe://b", "a.example"]] {
        let stream = handshake(&server, &ours, Some(&ours.issue("client.pem", names))).await.unwrap();
        assert_matches!(stream.client_identity(), Some(Err(LoginError::InvalidCertificate(_))));
    }
    for rejected in [other.issue("a.pem", &["a.example"]), ours.issue_at("a.pem", &["a.example"], in_days(-3))] {
        assert!(handshake(&server, &ours, Some(&rejected)).await.is_err());
    }
}

#[tokio::test]
async fn a_node_calls_only_known_keys_and_the_receiver_learns_the_callers_key() {
    let dir = tempfile::tempdir().unwrap();
    let [caller, receiver] = ["a.key", "b.key"].map(|name| Arc::new(NodeTls::open(dir.path().join(name)).unwrap()));
    let caller_key = caller.own_key().unwrap();
    let receiver_key = receiver.own_key().unwrap();
    assert_eq!(NodeTls::open(dir.path().join("a.key")).unwrap().own_key().unwrap(), caller_key);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let directory: DirectoryId = DirectoryId(Default::default());
    // The last list is an old one.
    for (version, key, is_known) in [(1, &caller_key, false), (3, &receiver_key, true), (2, &caller_key, true)] {
        caller.offer_keys(&Arc::new(NodeKeys { version, is_required: true, keys: [(directory, key.clone())].into() }));
        let accepting = async {
            let stream = listener.accept().await.unwrap().0;
            assert_eq!(Protocol::peek(&stream).await.unwrap(), Protocol::Peer);
            receiver.clone().accept(stream).await.unwrap()
        };
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (accepted, connected) = tokio::join!(accepting, caller.clone().connect(stream));
        assert_eq!(
            (connected.is_ok(), accepted.node_key(), accepted.client_identity()),
            (is_known, Some(caller_key.clone()), None)
        );
    }
}
