//! The forms of tokens and tickets, and the keys of SCRAM.

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use levada_access::{
    Credential, LoginError, SCRAM_ITERATIONS, ScramKeys, ScramMechanism, SecretKind, Subject, Ticket, TicketKey, Token,
};
use levada_model::{CredentialId, Login, Timestamp, TopicName};
use proptest::prelude::{prop_assert, proptest};

use crate::seeded;

fn token(kind: SecretKind) -> Token {
    Token::new(kind, std::array::from_fn(|index| index as u8))
}

fn ticket() -> Ticket {
    let ticket_topics = Some(vec![TopicName::new("orders").expect("a name")]);
    let login = Login { expires: Some(Timestamp(5)), ticket_topics, ..Login::default() };
    Ticket { principal: "page".to_owned(), login, operator_token: None }
}

/// The text with each of its characters replaced in turn.
fn mistyped(text: &str) -> impl Iterator<Item = String> {
    text.char_indices()
        .map(|(at, old)| format!("{}{}{}", &text[..at], if old == '0' { '1' } else { '0' }, &text[at + 1..]))
}

#[test]
fn a_token_has_its_id_its_secret_and_a_checksum() {
    let token = token(SecretKind::Token);
    // The checksum is that of zlib.
    let expected = "lvd_0001020304050607_08090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f20212223242526275815bb05";
    assert_eq!((token.secret.expose(), token.id), (expected, CredentialId(0x0001_0203_0405_0607)));
    assert_eq!(SecretKind::Token.id_in(expected), Some(token.id));
    assert_eq!(SecretKind::Token.error_for(expected), LoginError::UnknownToken);
    assert!(LoginError::MalformedToken.to_string().contains(&format!("{} characters", expected.len())));
}

#[test]
fn a_mistyped_or_cut_token_matches_nothing_and_is_called_malformed() {
    let token = token(SecretKind::Token);
    let text = token.secret.expose();
    let verifier = token.verifier(String::new());
    let stored = Credential { principal: "a".to_owned(), created_at: Timestamp(0), expires: None, verifier };
    assert!(stored.matches(text));
    for wrong in mistyped(text).chain((0..text.len()).map(|end| text[..end].to_owned())) {
        assert!(!stored.matches(&wrong), "{wrong}");
        // Without its checksum it has the form of a token that an operator has made.
        let expected =
            if wrong.len() == text.len() - 8 { LoginError::UnknownToken } else { LoginError::MalformedToken };
        assert_eq!(SecretKind::Token.error_for(&wrong), expected, "{wrong}");
    }
    let shown = format!("{token:?} {stored:?} {}", serde_json::to_string(&stored).expect("JSON"));
    assert!(!shown.contains(&text[21..40]), "{shown}");
}

#[test]
fn each_kind_of_secret_has_an_id_only_as_that_kind() {
    let kinds = [SecretKind::Token, SecretKind::Session, SecretKind::LoginCode];
    for (made, read) in kinds.into_iter().flat_map(|made| kinds.map(|read| (made, read))) {
        assert_eq!(read.id_in(token(made).secret.expose()).is_some(), made == read, "{made:?} as {read:?}");
    }
}

#[test]
fn a_token_in_the_place_of_a_name_is_not_repeated() {
    let error = Subject::new(token(SecretKind::Token).secret.expose()).expect_err("it is no name").to_string();
    assert_eq!(error, "invalid name \"lvd_…\": expected a name, not a token");
}

#[test]
fn scram_has_the_exchange_of_rfc_7677() {
    let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    let message = format!("n=user,r=rOprNGfwEbeRWgbNEkqO,r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096,c=biws,r={nonce}");
    let [salt, proof, signature] = [
        "W22ZaJ0SNY7soEsUEjb6gQ==",
        "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
        "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
    ]
    .map(|text| BASE64_STANDARD.decode(text).expect("Base64"));
    let salted = ScramMechanism::Sha256.salt_password(b"pencil", &salt, SCRAM_ITERATIONS);
    let keys = ScramKeys::new(ScramMechanism::Sha256, salt.into(), SCRAM_ITERATIONS, &salted);
    assert_eq!(keys.verify(message.as_bytes(), &proof), Some(signature.into()));
    assert_eq!(keys.verify(message.replace("k0", "k1").as_bytes(), &proof), None);
    for wrong in [&[][..], &proof[1..], &[&proof[..], &[0]].concat(), &[0; 32]] {
        assert_eq!(keys.verify(message.as_bytes(), wrong), None);
    }
}

#[test]
fn only_an_unchanged_ticket_of_this_key_is_read() {
    let key = TicketKey::new([1; 32]);
    let signed = key.sign(&ticket());
    let text = signed.expose();
    assert_eq!(key.verify(text), Some(ticket()));
    assert!(
        text.bytes().all(|c| c.is_ascii_alphanumeric() || b"-_.".contains(&c)),
        "it fits a URL and a subprotocol: {text}"
    );
    assert_eq!(TicketKey::new([2; 32]).verify(text), None);
    for wrong in mistyped(text).chain((0..text.len()).map(|end| text[..end].to_owned())) {
        assert_eq!(key.verify(&wrong), None, "{wrong}");
    }
    let claims = serde_json::to_vec(&Ticket { principal: "operator".to_owned(), ..ticket() }).expect("JSON");
    let signature = text.split_once('.').expect("two parts").1;
    assert_eq!(key.verify(&format!("lvt_{}.{signature}", BASE64_URL_SAFE_NO_PAD.encode(claims))), None);
}

proptest! {
    #![proptest_config(seeded(2_000))]

    #[test]
    fn no_text_makes_a_parser_panic_or_is_a_ticket(text in "(lv[dscti]_)?[0-9a-f]{0,17}[_.é😀]{0,2}\\PC{0,80}") {
        for kind in [SecretKind::Token, SecretKind::Session, SecretKind::LoginCode] {
            prop_assert!(kind.error_for(&text) != LoginError::UnknownToken);
            prop_assert!(kind.id_in(&text).is_none_or(|id| text[4..].starts_with(&id.to_string())));
        }
        levada_access_fuzz::parse(text.as_bytes());
    }
}
