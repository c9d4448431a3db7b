//! The least that a company login needs of its provider. Not here: the checks of that login (tests of the server).

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use rcgen::{KeyPair, PKCS_ED25519, SigningKey as _};
use serde_json::{Value, json};

/// A provider without pages.
pub(super) struct Provider {
    pub(super) issuer: String,
    key: KeyPair,
    id_tokens: Sender<String>,
}

impl Provider {
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let issuer = format!("http://{}", listener.local_addr().expect("it is bound"));
        let key = KeyPair::generate_for(&PKCS_ED25519).expect("a key");
        let (id_tokens, unused) = channel();
        // One document serves as the discovery document and as the keys.
        let description = json!({
            "issuer": issuer, "authorization_endpoint": issuer, "token_endpoint": issuer, "jwks_uri": issuer,
            "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": BASE64_URL_SAFE_NO_PAD.encode(key.public_key_raw()) }],
        });
        thread::spawn(move || listener.incoming().flatten().for_each(|stream| respond(&stream, &description, &unused)));
        Self { issuer, key, id_tokens }
    }

    /// Returns the ID token that the broker gets for its next code.
    pub(super) fn approve(&self, nonce: &str) -> String {
        let claims =
            json!({ "iss": self.issuer, "aud": "levada", "sub": "bob", "exp": 4_102_444_800_u64, "nonce": nonce });
        let message =
            [json!({ "alg": "EdDSA" }), claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = BASE64_URL_SAFE_NO_PAD.encode(self.key.sign(message.as_bytes()).expect("a signature"));
        let id_token = format!("{message}.{signature}");
        self.id_tokens.send(id_token.clone()).expect("it serves");
        id_token
    }
}

/// Answers a request as the provider. A rejection repeats the code, which the broker must not pass on.
fn respond(mut stream: &TcpStream, description: &Value, id_tokens: &Receiver<String>) {
    let mut input = BufReader::new(stream);
    let mut head = String::new();
    let mut body = String::new();
    while input.read_line(&mut head).expect("a line") > "\r\n".len() {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    input.take(length.unwrap_or(0)).read_to_string(&mut body).expect("a body");
    let (status, json) = if head.starts_with("GET") {
        (200, description.clone())
    } else if let Ok(id_token) = id_tokens.try_recv() {
        (200, json!({ "id_token": id_token }))
    } else {
        (400, json!({ "error": "invalid_grant", "error_description": body }))
    };
    write!(stream, "HTTP/1.1 {status} \r\nconnection: close\r\n\r\n{json}").expect("the broker reads");
}
