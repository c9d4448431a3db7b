//! Tests of credentials, grants and quotas through the crate's public items.

mod authorization;
mod changes;
mod credentials;
mod jwts;
mod presets;
mod quotas;
mod trust;

use std::sync::Arc;

use levada_access::{AccessChange, AccessImage, Credential, Subject, Verifier};
use levada_model::{CredentialId, Timestamp};
use proptest::test_runner::{Config, RngSeed};

/// The settings of a property test that has the same cases in each run.
fn seeded(cases: u32) -> Config {
    Config { cases, rng_seed: RngSeed::Fixed(26), failure_persistence: None, ..Config::default() }
}

fn subject(name: &str) -> Subject {
    Subject::new(name).expect("a valid name")
}

fn image(changes: &[AccessChange]) -> AccessImage {
    AccessImage::default().with_changes(changes).expect("the changes are possible")
}

/// Stores a token that no secret matches. Its keys for SCRAM would take milliseconds.
fn put_token(id: u64, principal: &str, expires: Option<i64>) -> AccessChange {
    put(
        id,
        principal,
        0,
        expires,
        Verifier::Token { digest: "".into(), scram: Vec::new(), description: String::new(), original: None },
    )
}

fn put(id: u64, principal: &str, created_at: i64, expires: Option<i64>, verifier: Verifier) -> AccessChange {
    let created_at = Timestamp(created_at);
    let expires = expires.map(Timestamp);
    AccessChange::PutCredential(
        CredentialId(id),
        Arc::new(Credential { principal: principal.to_owned(), created_at, expires, verifier }),
    )
}
