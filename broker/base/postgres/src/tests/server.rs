//! A server whose test says each step.

use std::num::NonZeroU32;
use std::sync::Arc;

use aws_lc_rs::{hmac, pbkdf2};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use rcgen::{Certificate, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::message;
use crate::ConnectOptions;
use crate::connection::Socket;

pub(super) const PASSWORD: &str = "hunter2";

pub(super) struct Server(TcpListener);

/// The server's end of a connection.
pub(super) struct Session(Box<dyn Socket>);

impl Server {
    pub(super) async fn start() -> Self {
        Self(TcpListener::bind("127.0.0.1:0").await.unwrap())
    }

    pub(super) fn options(&self, parameters: &str) -> ConnectOptions {
        let own = self.0.local_addr().unwrap();
        ConnectOptions {
            url: format!("postgres://app:{PASSWORD}@{own}/shop?{parameters}").parse().unwrap(),
            ca: None,
            application_name: "levada".to_owned(),
            check_address: Arc::new(move |address| if address == own { Ok(()) } else { Err("another".to_owned()) }),
        }
    }

    /// A session that has received its startup message, without TLS.
    pub(super) async fn accept(&self) -> Session {
        Session::start(Box::new(self.0.accept().await.unwrap().0)).await
    }

    /// Answers the request for TLS with this byte.
    pub(super) async fn answer_tls(&self, answer: u8) -> TcpStream {
        let mut socket = self.0.accept().await.unwrap().0;
        assert_eq!(socket.read_u64().await.unwrap(), 8 << 32 | 80_877_103);
        socket.write_u8(answer).await.unwrap();
        socket
    }

    /// Accepts a TLS session. Returns `None` if the client ends the handshake.
    pub(super) async fn accept_tls(&self, certificate: &Certificate, key: &KeyPair) -> Option<Session> {
        let config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate.der().clone()], PrivatePkcs8KeyDer::from(key.serialize_der()).into());
        let stream = TlsAcceptor::from(Arc::new(config.unwrap())).accept(self.answer_tls(b'S').await).await.ok()?;
        Some(Session::start(Box::new(stream)).await)
    }
}

impl Session {
    pub(super) async fn start(socket: Box<dyn Socket>) -> Self {
        let mut session = Self(socket);
        let startup = session.read_body().await;
        assert!(String::from_utf8_lossy(&startup).contains("user\0app\0database\0shop\0replication\0database\0"));
        session
    }

    pub(super) async fn send(&mut self, tag: u8, body: &[u8]) {
        self.send_bytes(&message(tag, body)).await;
    }

    pub(super) async fn send_bytes(&mut self, bytes: &[u8]) {
        self.0.write_all(bytes).await.unwrap();
        self.0.flush().await.unwrap();
    }

    pub(super) async fn request(&mut self, code: u32, data: &[u8]) {
        self.send(b'R', &[&code.to_be_bytes(), data].concat()).await;
    }

    pub(super) async fn fail(&mut self, code: &str, text: &str) {
        self.send(b'E', format!("SERROR\0C{code}\0M{text}\0\0").as_bytes()).await;
    }

    pub(super) async fn read(&mut self, tag: u8) -> Vec<u8> {
        assert_eq!(self.0.read_u8().await.unwrap(), tag);
        self.read_body().await
    }

    pub(super) async fn expect_query(&mut self, part: &str) {
        let sql = String::from_utf8(self.read(b'Q').await).unwrap();
        assert!(sql.contains(part), "{sql}");
    }

    /// Answers a query that has this text with one row, or with none.
    pub(super) async fn answer(&mut self, part: &str, values: &[&str]) {
        self.expect_query(part).await;
        if !values.is_empty() {
            let fields =
                values.iter().flat_map(|value| [&(value.len() as u32).to_be_bytes(), value.as_bytes()].concat());
            self.send(b'D', &[0, values.len() as u8].into_iter().chain(fields).collect::<Vec<_>>()).await;
        }
        self.send(b'Z', b"I").await;
    }

    /// Accepts the login, and waits for the first query.
    pub(super) async fn admit(&mut self) {
        self.request(0, b"").await;
        self.send_bytes(&[message(b'S', b"a\0b\0"), message(b'K', &[0; 8]), message(b'Z', b"I")].concat()).await;
        self.expect_query("IDENTIFY_SYSTEM").await;
    }

    /// All steps after the password.
    pub(super) async fn complete(&mut self) {
        self.admit().await;
        self.send(b'Z', b"I").await;
        self.answer("pg_backend_pid", &["42", "150004"]).await;
        self.expect_query("client_connection_check_interval").await;
        self.fail("22023", "not on this platform").await;
        self.send(b'Z', b"I").await;
        self.answer("SET lock_timeout = '0'; SET idle_session_timeout", &[]).await;
    }

    /// Runs SCRAM as a server that knows this password. Returns the client's channel binding.
    pub(super) async fn run_scram(&mut self, mechanisms: &str, password: &str) -> Vec<u8> {
        self.request(10, mechanisms.as_bytes()).await;
        let first = String::from_utf8(self.read(b'p').await).unwrap();
        let nonce = first.split_once(",,n=,r=").unwrap().1;
        let challenge = format!("r={nonce}server,s=c2FsdA==,i=1");
        self.request(11, challenge.as_bytes()).await;
        let last = String::from_utf8(self.read(b'p').await).unwrap();
        let last = last.rsplit_once(",p=").unwrap().0;
        let mut salted = [0; 32];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, NonZeroU32::MIN, b"salt", password.as_bytes(), &mut salted);
        let key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &salted), b"Server Key");
        let signed = format!("n=,r={nonce},{challenge},{last}");
        let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key.as_ref()), signed.as_bytes());
        self.request(12, format!("v={}", BASE64_STANDARD.encode(signature)).as_bytes()).await;
        BASE64_STANDARD.decode(&last[2..last.find(',').unwrap()]).unwrap()
    }

    /// Checks that the client closes the connection, and sends nothing before.
    pub(super) async fn expect_end(mut self) {
        assert!(self.0.read_u8().await.is_err());
    }

    async fn read_body(&mut self) -> Vec<u8> {
        let mut body = vec![0; self.0.read_u32().await.unwrap() as usize - 4];
        self.0.read_exact(&mut body).await.unwrap();
        body
    }
}
