//! Tokens, grants and logins that the tests of security share.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use levada_access::{AccessChange, Grant, Pattern, ScramMechanism, Subject};
use levada_engine::NewToken;
use levada_kafka::messages::{sasl_authenticate, sasl_handshake};
use levada_kafka::{ErrorCode, TestClient};
use levada_model::{CredentialId, Operation, Principal, ResourceKind};

use crate::harness::Broker;

pub(crate) const CLIENT_NONCE: &str = "fyko+d2lbbFgONRv9qkxdawL";

/// The client's side of SCRAM.
pub(crate) struct Scram {
    mechanism: ScramMechanism,
    bare: String,
    /// The server's first message.
    pub(crate) challenge: String,
}

impl Broker {
    /// The id and the text of a new token. The first one turns the login on.
    pub(crate) async fn token(&self, principal: &str, lifetime_ms: Option<u64>) -> (CredentialId, String) {
        let new = NewToken { principal: subject(principal), lifetime_ms, description: String::new(), groups: None };
        let (info, secret) = self.engine.create_token(&Principal::operator(), new).await.expect("a token");
        (info.id, secret.expose().to_owned())
    }

    pub(crate) async fn change_access(&self, changes: Vec<AccessChange>) {
        self.engine.change_access(&Principal::operator(), changes).await.expect("the changes are possible");
    }

    /// Replaces the grants of a principal with these operations on all names.
    pub(crate) async fn allow_only(&self, principal: &str, allowed: &[(ResourceKind, Operation)]) {
        let old = ResourceKind::ALL.map(|kind| AccessChange::Revoke(subject(principal), on_all(kind, &Operation::ALL)));
        let new = allowed
            .iter()
            .map(|(kind, operation)| AccessChange::Grant(subject(principal), on_all(*kind, &[*operation])));
        self.change_access(old.into_iter().chain(new).collect()).await;
    }

    pub(crate) async fn client_with(&self, token: &str) -> TestClient {
        let mut client = self.client().await;
        assert_eq!(log_in(&mut client, token).await.error_code, ErrorCode::NONE);
        client
    }

    /// A connection of a new principal with these permissions, and its token.
    pub(crate) async fn user(&self, principal: &str, allowed: &[(ResourceKind, Operation)]) -> (TestClient, String) {
        let (_, token) = self.token(principal, None).await;
        self.allow_only(principal, allowed).await;
        (self.client_with(&token).await, token)
    }
}

impl Scram {
    pub(crate) async fn begin(client: &mut TestClient, mechanism: ScramMechanism, user: &str) -> Self {
        let bare = format!("n={user},r={CLIENT_NONCE}");
        let response = exchange(client, mechanism.as_str(), &format!("n,,{bare}")).await;
        assert_eq!(response.error_code, ErrorCode::NONE);
        Self { mechanism, bare, challenge: String::from_utf8(response.auth_bytes.to_vec()).expect("a text") }
    }

    /// A value of the challenge.
    pub(crate) fn field(&self, key: &str) -> &str {
        self.challenge.split(',').find_map(|field| field.strip_prefix(key)).expect("the challenge has it")
    }

    /// Sends the right proof of a message with this nonce. After a success, it checks the server's signature.
    pub(crate) async fn prove(
        &self,
        client: &mut TestClient,
        password: &str,
        nonce: &str,
    ) -> sasl_authenticate::Response {
        let mechanism = self.mechanism;
        let salt = BASE64_STANDARD.decode(self.field("s=")).expect("Base64");
        let salted = mechanism.salt_password(password.as_bytes(), &salt, self.field("i=").parse().expect("a number"));
        let key = mechanism.sign(&salted, b"Client Key");
        let start = format!("c=biws,r={nonce}");
        let signed = format!("{},{},{start}", self.bare, self.challenge);
        let signature = mechanism.sign(&mechanism.hash(&key), signed.as_bytes());
        let proof: Vec<_> = key.iter().zip(&signature).map(|(key, signature)| key ^ signature).collect();
        let response = authenticate(client, &format!("{start},p={}", BASE64_STANDARD.encode(proof))).await;
        if response.error_code == ErrorCode::NONE {
            let expected = mechanism.sign(&mechanism.sign(&salted, b"Server Key"), signed.as_bytes());
            assert_eq!(response.auth_bytes, format!("v={}", BASE64_STANDARD.encode(expected)));
        }
        response
    }
}

/// A whole exchange of SCRAM.
pub(crate) async fn scram(
    client: &mut TestClient,
    mechanism: ScramMechanism,
    user: &str,
    password: &str,
) -> sasl_authenticate::Response {
    let begun = Scram::begin(client, mechanism, user).await;
    begun.prove(client, password, begun.field("r=")).await
}

/// Logs in with OAUTHBEARER.
pub(crate) async fn log_in(client: &mut TestClient, token: &str) -> sasl_authenticate::Response {
    exchange(client, "OAUTHBEARER", &bearer_message(token)).await
}

pub(crate) fn bearer_message(token: &str) -> String {
    format!("n,,\x01auth=Bearer {token}\x01\x01")
}

/// Selects a mechanism, and sends its first message.
pub(crate) async fn exchange(client: &mut TestClient, mechanism: &str, message: &str) -> sasl_authenticate::Response {
    assert_eq!(client.call(&sasl_handshake::Request { mechanism: mechanism.into() }).await.error_code, ErrorCode::NONE);
    authenticate(client, message).await
}

pub(crate) async fn authenticate(client: &mut TestClient, message: &str) -> sasl_authenticate::Response {
    client.call(&sasl_authenticate::Request { auth_bytes: message.to_owned().into() }).await
}

pub(crate) fn subject(name: &str) -> Subject {
    Subject::new(name).expect("a valid name")
}

fn on_all(kind: ResourceKind, operations: &[Operation]) -> Grant {
    Grant::new(kind, Pattern::Prefix, "", operations)
}
