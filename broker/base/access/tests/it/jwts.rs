//! JWTs: their keys, algorithms and claims.

use aws_lc_rs::hmac;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use levada_access::{ExternalIdentity, JwtAlgorithm, JwtIssuer, JwtRules, JwtVerifier, LoginError, UserClaims};
use levada_model::Timestamp;
use proptest::prelude::{any, prop_assert, proptest};
use proptest::sample::Index;
use serde_json::{Value, json};

use crate::{seeded, subject};

const NOW: Timestamp = Timestamp(1_000_000);
const VECTORS: &[u8] = include_bytes!("../data/jwts.json");

fn rules() -> JwtRules {
    let [issuer, audience] = ["https://issuer.test", "levada"].map(str::to_owned);
    JwtRules { issuer, audience, algorithms: JwtAlgorithm::ALL.into(), claims: UserClaims::default() }
}

fn pair(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).expect("any seed is a key")
}

fn public_key(seed: u8) -> Value {
    json!({ "kty": "OKP", "crv": "Ed25519", "kid": seed.to_string(), "x": BASE64_URL_SAFE_NO_PAD.encode(pair(seed).public_key()) })
}

fn issuer(seeds: &[u8], rules: JwtRules) -> JwtIssuer {
    let keys: Vec<_> = seeds.iter().copied().map(public_key).collect();
    JwtIssuer::new(json!({ "keys": keys }).to_string().as_bytes(), rules).expect("a key set")
}

/// The header and valid claims. The members of `more` replace claims, and null removes one.
fn message(header: &Value, more: &Value) -> String {
    let mut claims = json!({ "iss": "https://issuer.test", "aud": "levada", "sub": "ada", "exp": 2000 });
    let all = claims.as_object_mut().expect("an object");
    all.extend(more.as_object().expect("an object").clone());
    all.retain(|_, value| !value.is_null());
    [header, &claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".")
}

fn signed(seed: u8, header: &Value, more: &Value) -> String {
    let message = message(header, more);
    format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(pair(seed).sign(message.as_bytes())))
}

fn jwt(more: &Value) -> String {
    signed(1, &json!({ "alg": "EdDSA" }), more)
}

fn verify(more: &Value) -> Result<ExternalIdentity, LoginError> {
    issuer(&[1], rules()).verify(&jwt(more), NOW)
}

#[track_caller]
fn assert_rejected(result: Result<ExternalIdentity, LoginError>, words: &str) {
    let error = result.expect_err(words).to_string();
    assert!(error.contains(words), "{error}");
}

#[test]
fn each_algorithm_accepts_the_jwt_of_another_library_if_it_is_allowed() {
    let vectors: Value = serde_json::from_slice(VECTORS).expect("JSON");
    let expected = ExternalIdentity {
        principal: subject("jwt:ada"),
        groups: Vec::new(),
        lacks_groups: false,
        issued_at: None,
        display_name: None,
        expires: Some(Timestamp(2_000_000)),
    };
    for allowed in JwtAlgorithm::ALL {
        assert_eq!(allowed.to_string().parse(), Ok(allowed));
        let issuer = JwtIssuer::new(VECTORS, JwtRules { algorithms: vec![allowed], ..rules() }).expect("a key set");
        for used in JwtAlgorithm::ALL {
            let jwt = vectors["jwts"][used.to_string()].as_str().expect("a JWT");
            assert_eq!(
                issuer.verify(jwt, NOW).ok(),
                (used == allowed).then(|| expected.clone()),
                "{used} for {allowed}"
            );
        }
    }
}

/// Pulsar CVE-2021-22160: a JWT with `alg: none` was accepted.
#[test]
fn a_jwt_without_a_signature_or_with_the_public_key_as_its_secret_is_rejected() {
    let issuer = issuer(&[1], rules());
    for alg in [json!("none"), json!("None"), json!(""), json!(null), json!("HS256")] {
        let message = message(&json!({ "alg": alg }), &json!({}));
        let mac = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, pair(1).public_key().as_ref()), message.as_bytes());
        for signature in [String::new(), BASE64_URL_SAFE_NO_PAD.encode(mac)] {
            assert_rejected(issuer.verify(&format!("{message}.{signature}"), NOW), "its alg is not one of RS256, ");
        }
        alg.as_str().unwrap_or_default().parse::<JwtAlgorithm>().expect_err("no setting allows it");
    }
    assert_rejected(
        issuer.verify(&format!("{}.", message(&json!({ "alg": "EdDSA" }), &json!({}))), NOW),
        "signature is wrong",
    );
}

/// Grafana CVE-2023-3128: an e-mail address, which any user could set, identified the account.
#[test]
fn only_sub_identifies_the_user() {
    let mut claims = json!({ "email": "root", "preferred_username": "root", "name": "root", "sub": "operator" });
    assert_eq!(verify(&claims).expect("valid").principal, subject("jwt:operator"));
    for sub in [json!(null), json!(""), json!(7), json!("a\nb")] {
        claims["sub"] = sub;
        assert_rejected(verify(&claims), "it has no sub");
    }
}

#[test]
fn the_issuer_the_audience_and_the_times_are_checked() {
    for claims in [
        json!({ "aud": ["other", "levada"] }),
        json!({ "exp": 1000.5 }),
        json!({ "exp": 1e300 }),
        json!({ "nbf": 1060 }),
    ] {
        verify(&claims).unwrap_or_else(|error| panic!("{claims}: {error}"));
    }
    for (claims, words) in [
        (json!({ "iss": null }), "its iss is not https://issuer.test"),
        (json!({ "iss": "https://issuer.test/" }), "its iss is not"),
        (json!({ "aud": null }), "its aud does not contain levada"),
        (json!({ "aud": ["levada2"] }), "its aud does not contain"),
        (json!({ "exp": null }), "it has no exp"),
        (json!({ "exp": "2000" }), "it has no exp"),
        (json!({ "exp": 1000 }), "has expired"),
        (json!({ "nbf": 1061 }), "not valid yet"),
        (json!({ "nbf": "0" }), "not valid yet"),
        (json!({ "groups": (0..201).map(|n| n.to_string()).collect::<Vec<_>>() }), "more than 200 groups"),
    ] {
        assert_rejected(verify(&claims), words);
    }
}

#[test]
fn groups_come_from_the_configured_claim() {
    let claims =
        json!({ "groups": ["a", 7, ""], "one": "b", "realm": { "roles": ["c"] }, "https://x.test/groups": ["d"] });
    for (claim, group) in [
        ("groups", Some("a")),
        ("one", Some("b")),
        ("realm.roles", Some("c")),
        ("https://x.test/groups", Some("d")),
        ("one.two", None),
    ] {
        let user = UserClaims { groups: claim.to_owned(), ..UserClaims::default() };
        let identity = issuer(&[1], JwtRules { claims: user, ..rules() }).verify(&jwt(&claims), NOW);
        let expected: Vec<_> = group.into_iter().map(|name| subject(&format!("group:{name}"))).collect();
        assert_eq!(identity.expect("valid").groups, expected);
    }
}

#[test]
fn another_claim_can_identify_the_user_and_sub_then_does_not() {
    let user = UserClaims { subject: "oid".to_owned(), ..UserClaims::default() };
    let issuer = issuer(&[1], JwtRules { claims: user, ..rules() });
    assert_eq!(issuer.verify(&jwt(&json!({ "oid": "7" })), NOW).expect("valid").principal, subject("jwt:7"));
    assert_rejected(issuer.verify(&jwt(&json!({})), NOW), "it has no oid");
}

#[test]
fn groups_that_the_issuer_has_left_out_are_noticed() {
    for (claims, lacks_groups) in [
        (json!({ "_claim_names": { "groups": "src1" } }), true),
        (json!({ "hasgroups": true }), true),
        (json!({ "hasgroups": true, "groups": ["a"] }), false),
        (json!({ "_claim_names": { "address": "src1" } }), false),
        (json!({}), false),
    ] {
        assert_eq!(verify(&claims).expect("valid").lacks_groups, lacks_groups, "{claims}");
    }
}

#[test]
fn a_jwt_for_another_purpose_is_no_login() {
    let with_type =
        |typ| issuer(&[1], rules()).verify(&signed(1, &json!({ "alg": "EdDSA", "typ": typ }), &json!({})), NOW);
    for typ in ["JWT", "JOSE", "at+jwt", "application/AT+JWT", "application/okta-internal-at+jwt", "id_token+jwt"] {
        with_type(typ).expect(typ);
    }
    for typ in ["logout+jwt", "application/Logout+JWT", "secevent+jwt", "dpop+jwt", "token-introspection+jwt"] {
        assert_rejected(with_type(typ), "its typ");
    }
    assert_rejected(
        verify(&json!({ "events": { "http://schemas.openid.net/event/backchannel-logout": {} } })),
        "logout",
    );
}

#[test]
fn unusable_keys_are_skipped_and_numbers_may_have_leading_zeros_and_padding() {
    let mut vectors: Value = serde_json::from_slice(VECTORS).expect("JSON");
    let keys = vectors["keys"].as_array_mut().expect("a list");
    for key in keys.iter_mut().filter_map(Value::as_object_mut) {
        for (_, number) in key.iter_mut().filter(|(name, _)| ["n", "e", "x", "y"].contains(&name.as_str())) {
            let bytes = BASE64_URL_SAFE_NO_PAD.decode(number.as_str().expect("text")).expect("Base64");
            *number = json!(BASE64_STANDARD.encode([vec![0], bytes].concat()));
        }
    }
    let short = json!({ "kty": "RSA", "kid": "old", "n": BASE64_URL_SAFE_NO_PAD.encode([255; 128]), "e": "AQAB" });
    keys.splice(0..0, [short, json!({ "kty": "EC", "crv": "P-256" }), json!({ "kty": "oct" })]);
    let issuer = JwtIssuer::new(vectors.to_string().as_bytes(), rules()).expect("it has usable keys");
    let faults = ["/keys/0: expected an RSA key of 2,048 to 8,192 bits", "/keys/1: expected a string in the field x"];
    assert_eq!(issuer.unusable_keys(), faults);
    for (algorithm, jwt) in vectors["jwts"].as_object().expect("an object") {
        issuer.verify(jwt.as_str().expect("a JWT"), NOW).expect(algorithm);
    }
}

#[test]
fn the_header_selects_one_of_the_issuers_keys_and_brings_none() {
    let issuer = issuer(&[1, 2], rules());
    let claims = json!({});
    issuer.verify(&signed(2, &json!({ "alg": "EdDSA", "kid": "2" }), &claims), NOW).expect("the second key");
    for (seed, header, words) in [
        (2, json!({ "alg": "EdDSA", "kid": "1" }), "signature is wrong"),
        (3, json!({ "alg": "EdDSA", "kid": "1", "jwk": public_key(3) }), "signature is wrong"),
        (3, json!({ "alg": "EdDSA", "kid": "3" }), "select no key"),
        (1, json!({ "alg": "EdDSA" }), "select no key"),
        (1, json!({ "alg": "ES256", "kid": "1" }), "select no key"),
        (1, json!({ "alg": "EdDSA", "kid": "1", "crit": ["b64"] }), "(crit)"),
    ] {
        assert_rejected(issuer.verify(&signed(seed, &header, &claims), NOW), words);
    }
}

#[test]
fn an_id_token_belongs_to_one_login_of_one_client() {
    let issuer = issuer(&[1], rules());
    issuer.verify_id_token(&jwt(&json!({ "nonce": "n", "azp": "levada" })), "n", NOW).expect("valid");
    for (claims, words) in
        [(json!({}), "nonce"), (json!({ "nonce": "m" }), "nonce"), (json!({ "nonce": "n", "azp": "other" }), "azp")]
    {
        assert_rejected(issuer.verify_id_token(&jwt(&claims), "n", NOW), words);
    }
}

#[test]
fn a_key_set_that_cannot_be_used_gets_its_place_and_its_rule() {
    for (jwks, words) in [
        ("-----BEGIN PUBLIC KEY-----", "it is not JSON"),
        (r#"{"kty": "RSA"}"#, "expected a JWKS document"),
        (r#"{"keys": [{"kty": "oct", "k": "c2VjcmV0"}]}"#, "no public key for signatures"),
        (
            r#"{"keys": [{"kty": "RSA", "use": "enc"}, {"kty": "RSA", "alg": "RSA-OAEP"}]}"#,
            "no public key for signatures",
        ),
        (r#"{"keys": [{"kty": "oct"}, 7]}"#, "/keys/1: expected a string in the field kty"),
        (r#"{"keys": [{"kty": "RSA", "n": "AQAB", "e": "AQAB"}]}"#, "/keys/0: expected an RSA key of 2,048"),
        (r#"{"keys": [{"kty": "OKP", "crv": "Ed25519", "x": "AA", "d": "c2VjcmV0"}]}"#, "it is a private key"),
        (r#"{"keys": [{"kty": "EC", "crv": "P-256", "x": "?", "y": "?"}]}"#, "not Base64"),
    ] {
        let error = JwtIssuer::new(jwks.as_bytes(), rules()).expect_err(jwks);
        assert!(error.contains(words) && !error.contains("c2VjcmV0"), "{error}");
    }
}

proptest! {
    #![proptest_config(seeded(500))]

    #[test]
    fn no_changed_jwt_is_accepted_and_no_changed_key_set_causes_a_panic(
        algorithm in any::<Index>(),
        at in any::<Index>(),
        removed in 0..4_usize,
        added in "[A-Za-z0-9_.=\"é-]{0,3}",
    ) {
        let vectors: Value = serde_json::from_slice(VECTORS).expect("JSON");
        let jwt = vectors["jwts"][algorithm.get(&JwtAlgorithm::ALL).to_string()].as_str().expect("a JWT");
        let jwks = json!({ "keys": vectors["keys"] }).to_string();
        let [changed_jwt, changed_jwks] = [jwt, &jwks].map(|text| {
            let at = at.index(text.len());
            format!("{}{added}{}", &text[..at], &text[text.len().min(at + removed)..])
        });
        let issuer = JwtIssuer::new(VECTORS, rules()).expect("a key set");
        prop_assert!(changed_jwt == jwt || issuer.verify(&changed_jwt, NOW).is_err(), "{changed_jwt}");
        if let Ok(issuer) = JwtIssuer::new(changed_jwks.as_bytes(), rules()) {
            prop_assert!(issuer.verify(jwt, NOW).ok().is_none_or(|identity| identity.principal == subject("jwt:ada")));
        }
    }
}
