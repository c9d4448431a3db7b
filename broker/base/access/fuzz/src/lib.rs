//! What the fuzz target checks of each input. A property test runs it too.

use levada_access::{
    Invitation, JwtAlgorithm, JwtIssuer, JwtRules, JwtVerifier, SecretKind, Subject, TicketKey, UserClaims,
};
use levada_model::Timestamp;

/// The public key of RFC 8037, A.2.
const KEYS: &[u8] = br#"{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;

/// No parser panics, and nothing that was not signed is accepted.
pub fn parse(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    for kind in [SecretKind::Token, SecretKind::Session, SecretKind::LoginCode] {
        drop((kind.id_in(&text), kind.error_for(&text)));
    }
    assert!(TicketKey::new([1; 32]).verify(&text).is_none());
    assert!(Subject::new(&text).ok().is_none_or(|subject| subject.as_str() == text));
    if let Ok(Some(invitation)) = Invitation::parse(&text) {
        assert_eq!(Invitation::parse(invitation.to_text().expose()), Ok(Some(invitation)));
    }
    let [issuer, audience] = ["i", "a"].map(str::to_owned);
    let rules = JwtRules { issuer, audience, algorithms: JwtAlgorithm::ALL.into(), claims: UserClaims::default() };
    drop(JwtIssuer::new(bytes, rules.clone()));
    assert!(JwtIssuer::new(KEYS, rules).expect("the key is valid").verify(&text, Timestamp(0)).is_err());
}
