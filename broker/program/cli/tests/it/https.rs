//! The commands over `https`. A proxy in the test process does TLS for a real broker, as a proxy in production does.

use std::path::PathBuf;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, date_time_ymd};
use rustix::process::Signal;
use tempfile::TempDir;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};

use crate::program::{Printed, Running, Server, program, run, write_file};

/// A certificate authority, with its certificate in a file.
struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    dir: TempDir,
}

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::new([]).expect("valid names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        let issuer = CertifiedIssuer::self_signed(params, key).expect("a certificate");
        let dir = TempDir::new().expect("a temporary directory");
        write_file(&dir.path().join("ca.pem"), issuer.pem());
        Self { issuer, dir }
    }

    fn file(&self) -> PathBuf {
        self.dir.path().join("ca.pem")
    }

    /// A proxy whose certificate this authority has signed.
    fn proxy(&self, server: &Server, params: CertificateParams) -> Proxy {
        let key = KeyPair::generate().expect("a key");
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate");
        Proxy::start(server, certificate.der().clone(), &key)
    }
}

fn localhost() -> CertificateParams {
    CertificateParams::new(["localhost".to_owned()]).expect("valid names")
}

/// Accepts TLS connections, and forwards their bytes to a broker. It stops when it is dropped.
struct Proxy {
    port: u16,
    _runtime: Runtime,
}

impl Proxy {
    fn start(server: &Server, certificate: CertificateDer<'static>, key: &KeyPair) -> Self {
        let key = PrivatePkcs8KeyDer::from(key.serialize_der()).into();
        let config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()));
        let config = config.with_safe_default_protocol_versions().expect("the provider has them");
        let config = config.with_no_client_auth().with_single_cert(vec![certificate], key);
        let acceptor = TlsAcceptor::from(Arc::new(config.expect("the key belongs to the certificate")));
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a free port");
        let port = listener.local_addr().expect("it is bound").port();
        let broker = ("127.0.0.1", server.port());
        runtime.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let acceptor = acceptor.clone();
                tokio::spawn(async move {
                    // A client that does not trust the certificate closes the connection.
                    let Ok(mut client) = acceptor.accept(client).await else { return };
                    let mut broker = TcpStream::connect(broker).await.expect("the broker listens");
                    drop(copy_bidirectional(&mut client, &mut broker).await);
                });
            }
        });
        Self { port, _runtime: runtime }
    }

    fn url(&self) -> String {
        format!("https://localhost:{}", self.port)
    }
}

fn topic_list(url: &str, authority: &Authority) -> Printed {
    run(program().args(["topic", "list", "--url", url, "--ca-file"]).arg(authority.file()), b"")
}

#[test]
fn an_import_trusts_its_own_authority_and_not_that_of_the_broker() {
    let server = Server::new(&[]);
    let authority = Authority::new();
    let proxy = authority.proxy(&server, localhost());
    let import = ["schema", "import", "--from-url", &proxy.url()];
    run(server.command(&import).arg("--from-ca-file").arg(authority.file()), b"").ok();
    let other = Authority::new();
    let mut command = server.command(&import);
    let error =
        run(command.arg("--ca-file").arg(authority.file()).arg("--from-ca-file").arg(other.file()), b"").failed(1);
    assert!(error.contains("cannot read the old registry: cannot connect securely"), "{error}");
}

#[test]
fn every_command_works_over_https() {
    let server = Server::new(&[]);
    let authority = Authority::new();
    let proxy = authority.proxy(&server, localhost());
    let command = |args: &[&str]| {
        let mut command = program();
        command.args(args).env("LEVADA_URL", proxy.url()).env("LEVADA_CA_FILE", authority.file());
        command
    };
    let levada = |args: &[&str]| run(&mut command(args), b"").ok();
    levada(&["topic", "create", "t"]);
    assert!(run(&mut command(&["produce", "t"]), b"1\n2\n").ok().starts_with("2 stored"));
    assert_eq!(levada(&["consume", "t"]), "1\n2\n");
    assert_eq!(levada(&["consume", "t", "--partition", "0"]), "1\n2\n");
    assert_eq!(levada(&["consume", "t", "--group", "g"]), "1\n2\n");
    assert!(levada(&["group", "describe", "g"]).starts_with("group g, "));
    for args in [
        &["transaction", "list"][..],
        &["module", "list"],
        &["processor", "list"],
        &["dlq", "list"],
        &["bench", "produce", "--records", "10"],
        &["bench", "consume"],
    ] {
        levada(args);
    }
    let mut follower = Running::start(&mut command(&["consume", "t", "--follow", "--from", "earliest"]));
    assert_eq!((follower.line(), follower.line()), ("1".to_owned(), "2".to_owned()));
    server.pipe(&["produce", "t"], "3\n").ok();
    assert_eq!(follower.line(), "3", "a live record");
    follower.signal(Signal::INT);
    assert!(follower.wait().success());
}

#[test]
fn a_server_is_rejected_unless_its_certificate_is_valid() {
    let server = Server::new(&[]);
    let authority = Authority::new();
    let other = Authority::new();
    let proxy = authority.proxy(&server, localhost());
    topic_list(&proxy.url(), &authority).ok();

    let error = topic_list(&proxy.url(), &other).failed(1);
    assert!(error.contains("is not signed by a trusted authority") && error.contains("--ca-file"), "{error}");

    let error = topic_list(&format!("https://127.0.0.1:{}", proxy.port), &authority).failed(1);
    assert!(error.contains("for another name (it is for localhost)") && error.contains("--url"), "{error}");

    let mut of_client = localhost();
    of_client.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth];
    for (params, words) in [(of_client, "a server needs serverAuth"), (CertificateParams::default(), "(CN) does not")] {
        let error = topic_list(&authority.proxy(&server, params).url(), &authority).failed(1);
        assert!(error.contains(words), "{error}");
    }

    let mut expired = localhost();
    (expired.not_before, expired.not_after) = (date_time_ymd(2020, 1, 1), date_time_ymd(2021, 1, 1));
    let error = topic_list(&authority.proxy(&server, expired).url(), &authority).failed(1);
    assert!(error.contains("has expired") && error.contains("clock"), "{error}");

    // What `openssl req -x509` creates.
    let mut own = localhost();
    own.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let own = CertifiedIssuer::self_signed(own, KeyPair::generate().expect("a key")).expect("a certificate");
    write_file(&other.file(), own.pem());
    let error = topic_list(&Proxy::start(&server, own.der().clone(), own.key()).url(), &other).failed(1);
    assert!(error.contains("CA:TRUE") && error.contains("CA:FALSE"), "{error}");
}

/// Only on Linux does the environment variable replace the system's certificate authorities.
#[cfg(target_os = "linux")]
#[test]
fn without_a_ca_file_the_authorities_of_the_system_are_trusted() {
    let server = Server::new(&[]);
    let authority = Authority::new();
    let other = Authority::new();
    let proxy = authority.proxy(&server, localhost());
    let list = |system: &Authority| {
        let mut command = program();
        command.args(["topic", "list", "--url", &proxy.url()]).env_remove("SSL_CERT_DIR");
        run(command.env("SSL_CERT_FILE", system.file()), b"")
    };
    list(&authority).ok();
    assert!(list(&other).failed(1).contains("is not signed by a trusted authority"));
}

#[cfg(target_os = "linux")]
#[test]
fn the_company_login_says_why_it_does_not_trust_its_provider() {
    let server = Server::new(&[]);
    let authority = Authority::new();
    let other = Authority::new();
    let trusted = authority.proxy(&server, localhost());
    let unknown = other.proxy(&server, localhost());
    for (issuer, words) in [
        (unknown.url(), "SSL_CERT_FILE"),
        (format!("https://127.0.0.1:{}", trusted.port), "use a name from the certificate in --oidc-issuer"),
        (server.url.replace("http:", "https:"), "does not use TLS"),
    ] {
        let dir = TempDir::new().expect("a temporary directory");
        let mut serve = program();
        serve.env("SSL_CERT_FILE", authority.file()).env_remove("SSL_CERT_DIR").env("NO_PROXY", "*");
        let flags = ["--modules=false", "--oidc-client-id=levada", "--oidc-issuer", &issuer];
        let broker = Server::by(&mut serve, dir.path(), 0, &flags);
        let client = reqwest::Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none());
        let login = async { client.build()?.get(format!("{}/v1/session/oidc", broker.url)).send().await };
        let response = Runtime::new().expect("a runtime").block_on(login).expect("a response");
        let shown = response.headers()["location"].to_str().expect("text").replace("%20", " ");
        assert!(shown.contains(words), "{shown}");
    }
}

#[test]
fn http_and_https_are_distinguished() {
    let server = Server::new(&[]);
    let authority = Authority::new();
    let error = topic_list(&server.url.replace("http:", "https:"), &authority).failed(1);
    assert!(error.contains("the server does not use TLS") && error.contains("http:// instead"), "{error}");
    let proxy = authority.proxy(&server, localhost());
    let error = topic_list(&proxy.url().replace("https:", "http:"), &authority).failed(1);
    assert!(error.contains("use https://"), "{error}");
}

#[test]
fn a_ca_file_must_have_certificates() {
    let error = run(program().args(["topic", "list", "--ca-file", "/nowhere/ca.pem"]), b"").failed(1);
    assert!(error.contains("cannot read /nowhere/ca.pem"), "{error}");
    let authority = Authority::new();
    write_file(&authority.file(), "no certificate");
    let error = topic_list("https://localhost:1", &authority).failed(1);
    assert!(error.contains("ca.pem: cannot read the certificates") && error.contains("PEM"), "{error}");
}
