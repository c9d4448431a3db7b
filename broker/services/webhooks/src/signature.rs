//! The secrets and signatures of [Standard Webhooks](https://www.standardwebhooks.com/), version `v1`.

use std::ops::RangeInclusive;

use aws_lc_rs::{hmac, rand};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use levada_access::Secret;

const SECRET_PREFIX: &str = "whsec_";
const KEY_BYTES: RangeInclusive<usize> = 24..=64;
/// The rule for a secret.
pub(crate) const SECRET_RULE: &str = "expected whsec_ and then 24 to 64 random bytes in Base64";

/// A secret with 256 random bits.
pub(crate) fn new_secret() -> Secret {
    let mut key = [0; 32];
    rand::fill(&mut key).expect("the system has random numbers");
    Secret::new(format!("{SECRET_PREFIX}{}", STANDARD.encode(key)))
}

/// Returns the signing key of a secret, or `None` if the secret does not follow [`SECRET_RULE`].
pub(crate) fn key_of(secret: &Secret) -> Option<hmac::Key> {
    let key = STANDARD.decode(secret.expose().strip_prefix(SECRET_PREFIX)?).ok()?;
    KEY_BYTES.contains(&key.len()).then(|| hmac::Key::new(hmac::HMAC_SHA256, &key))
}

/// The value of `webhook-signature`: one signature for each key.
pub(crate) fn sign<'a>(keys: impl Iterator<Item = &'a hmac::Key>, id: &str, time_s: i64, body: &[u8]) -> String {
    let signatures = keys.map(|key| {
        let mut context = hmac::Context::with_key(key);
        context.update(format!("{id}.{time_s}.").as_bytes());
        context.update(body);
        format!("v1,{}", STANDARD.encode(context.sign()))
    });
    signatures.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected signature is that of the Python package `standardwebhooks`.
    #[test]
    fn a_signature_is_that_of_the_reference_library() {
        let key = key_of(&Secret::new("whsec_AAECAwQFBgcICQoLDA0ODxAREhMUFRYX".to_owned())).expect("24 bytes");
        let signature = sign([&key].into_iter(), "msg_1", 1_700_000_000, br#"{"n":1}"#);
        assert_eq!(signature, "v1,352QjHs5qSgRbn+/Qoo4jcmGERFbP8faUsji48K3Ars=");
    }
}
