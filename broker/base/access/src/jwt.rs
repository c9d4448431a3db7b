//! JWTs (RFC 7519) of another issuer, and that issuer's public keys (RFC 7517). Not here: where the keys come from.
//!
//! One claim identifies a user, by default `sub`: others, such as an e-mail address, can often be changed by the user.
//! The header of a JWT only selects among the given keys and algorithms; keys and URLs in it are ignored (RFC 8725).

use std::fmt;
use std::str::FromStr;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use jsonwebtoken::{Algorithm, DecodingKey};
use levada_model::Timestamp;
use levada_model::json::read_tree;
use levada_model::limits::{JSON_INTEGER_MAX, JWT_CLOCK_LEEWAY_MS, PRINCIPAL_GROUPS_MAX, PRINCIPAL_NAME_CHARS_MAX};
use serde_json::Value;

use crate::{ExternalIdentity, JwtVerifier, LoginError, Subject};

/// The sizes of an RSA modulus that aws-lc accepts: 2,048 to 8,192 bits.
const RSA_MODULUS_BYTES: std::ops::RangeInclusive<usize> = 256..=1_024;
/// The claims by which people know a user, the best one first.
const NAME_CLAIMS: [&str; 3] = ["email", "preferred_username", "name"];

/// An algorithm with public keys. There is none with a shared secret, and none without a signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JwtAlgorithm {
    name: &'static str,
    /// `crv` of its keys, or `RSA`.
    key_kind: &'static str,
    algorithm: Algorithm,
}

/// The requirements that a JWT must meet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JwtRules {
    /// The value of `iss`.
    pub issuer: String,
    /// The value of `aud`, or one of its values.
    pub audience: String,
    /// The allowed values of `alg`.
    pub algorithms: Vec<JwtAlgorithm>,
    /// The claims that identify the user.
    pub claims: UserClaims,
}

/// The claims about a user. Each is a name, or a path such as `realm_access.roles`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserClaims {
    /// The claim that identifies the user.
    pub subject: String,
    /// The claim with the names of groups.
    pub groups: String,
}

/// The keys of an issuer, with the rules for its JWTs.
#[derive(Clone, Debug)]
pub struct JwtIssuer {
    rules: JwtRules,
    keys: Vec<Key>,
    unusable_keys: Vec<String>,
}

#[derive(Clone, Debug)]
struct Key {
    id: Option<String>,
    /// The allowed algorithms that fit the key; at least one.
    algorithms: Vec<JwtAlgorithm>,
    key: DecodingKey,
}

impl Default for UserClaims {
    fn default() -> Self {
        Self { subject: "sub".to_owned(), groups: "groups".to_owned() }
    }
}

impl JwtAlgorithm {
    pub const ALL: [Self; 9] = [
        Self::new("RS256", "RSA", Algorithm::RS256),
        Self::new("RS384", "RSA", Algorithm::RS384),
        Self::new("RS512", "RSA", Algorithm::RS512),
        Self::new("PS256", "RSA", Algorithm::PS256),
        Self::new("PS384", "RSA", Algorithm::PS384),
        Self::new("PS512", "RSA", Algorithm::PS512),
        Self::new("ES256", "P-256", Algorithm::ES256),
        Self::new("ES384", "P-384", Algorithm::ES384),
        Self::new("EdDSA", "Ed25519", Algorithm::EdDSA),
    ];

    const fn new(name: &'static str, key_kind: &'static str, algorithm: Algorithm) -> Self {
        Self { name, key_kind, algorithm }
    }
}

impl FromStr for JwtAlgorithm {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|algorithm| algorithm.name == name);
        found.ok_or_else(|| format!("expected one of {}", names(&Self::ALL)))
    }
}

impl fmt::Display for JwtAlgorithm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl JwtIssuer {
    /// Reads a JWKS document. Keys for other uses and algorithms are skipped, and so are unusable ones (RFC 7517 §5).
    ///
    /// # Errors
    /// When it is malformed, or has no key for the allowed algorithms. The message contains no part of a key.
    pub fn new(jwks: &[u8], rules: JwtRules) -> Result<Self, String> {
        let form = r#"expected a JWKS document, such as {"keys": [{"kty": "RSA", "n": "…", "e": "AQAB"}]}"#;
        let document = read_tree(jwks).map_err(|error| format!("it is not JSON ({error}); {form}"))?;
        let listed = document["keys"].as_array().ok_or(form)?;
        let mut keys = Vec::new();
        let mut unusable_keys = Vec::new();
        for (index, key) in listed.iter().enumerate() {
            match read_key(key, &rules) {
                Ok(key) => keys.extend(key),
                Err(rule) => unusable_keys.push(format!("/keys/{index}: {rule}")),
            }
        }
        if keys.is_empty() {
            let none = format!("it has no public key for signatures with {}", names(&rules.algorithms));
            return Err(unusable_keys.into_iter().next().unwrap_or(none));
        }
        Ok(Self { rules, keys, unusable_keys })
    }

    /// The place and the fault of each key that was skipped because it cannot be used. The texts contain no part of a
    /// key.
    pub fn unusable_keys(&self) -> &[String] {
        &self.unusable_keys
    }

    /// The identity in an ID token of OpenID Connect (Core 1.0 §3.1.3.7), for the login that was begun with `nonce`.
    ///
    /// # Errors
    /// When the token is not valid at this time, or belongs to another login.
    pub fn verify_id_token(&self, jwt: &str, nonce: &str, now: Timestamp) -> Result<ExternalIdentity, LoginError> {
        let claims = self.signed_claims(jwt)?;
        if claims["nonce"] != nonce {
            return Err(invalid("its nonce belongs to another login"));
        }
        if claims.get("azp").is_some_and(|party| *party != self.rules.audience) {
            return Err(invalid("its azp names another client"));
        }
        self.identity(&claims, now)
    }

    /// Whether a JWT has the claim with the groups, even if that is empty.
    pub fn has_groups_claim(&self, jwt: &str) -> bool {
        self.signed_claims(jwt).is_ok_and(|claims| !claim(&claims, &self.rules.claims.groups).is_null())
    }

    /// The identity in a verified ID token, with the groups and names that only the response of `UserInfo` has (Core
    /// 1.0 §5.3.2).
    ///
    /// # Errors
    /// When the response is about another user, or has too many groups.
    pub fn add_user_info(&self, jwt: &str, info: &Value, now: Timestamp) -> Result<ExternalIdentity, LoginError> {
        let mut claims = self.signed_claims(jwt)?;
        if !info["sub"].is_string() || info["sub"] != claims["sub"] {
            return Err(invalid("its sub is not that of the provider's UserInfo"));
        }
        for name in NAME_CLAIMS.into_iter().chain([self.rules.claims.groups.as_str()]) {
            if claim(&claims, name).is_null() {
                claims[name] = claim(info, name).clone();
            }
        }
        self.identity(&claims, now)
    }

    /// Whether the header of a JWT has a `kid` that none of the keys has.
    pub fn lacks_key_of(&self, jwt: &str) -> bool {
        let header = jwt.split('.').next().and_then(read_object).unwrap_or_default();
        header["kid"].as_str().is_some_and(|id| self.keys.iter().all(|key| key.id.as_deref() != Some(id)))
    }

    /// Checks at most one signature. The claims are not parsed before that.
    fn signed_claims(&self, jwt: &str) -> Result<Value, LoginError> {
        let malformed =
            || invalid("expected a header, claims and a signature, in Base64 for URLs and separated by dots");
        let (message, signature) = jwt.rsplit_once('.').ok_or_else(malformed)?;
        let (header, claims) = message.split_once('.').ok_or_else(malformed)?;
        let header = read_object(header).ok_or_else(malformed)?;
        let Some(algorithm) = self.rules.algorithms.iter().find(|allowed| header["alg"] == allowed.name) else {
            return Err(invalid(format!("its alg is not one of {}", names(&self.rules.algorithms))));
        };
        if header.get("crit").is_some() {
            return Err(invalid("it needs an extension (crit) that the broker does not know"));
        }
        if header["typ"].as_str().is_some_and(is_foreign_type) {
            return Err(invalid("its typ says that it is made for another purpose; expected JWT or at+jwt"));
        }
        let key = self.find_key(*algorithm, header["kid"].as_str());
        let key = key.ok_or_else(|| invalid("its kid and alg select no key of the issuer"))?;
        match jsonwebtoken::crypto::verify(signature, message.as_bytes(), key, algorithm.algorithm) {
            Ok(true) => read_object(claims).ok_or_else(malformed),
            _ => Err(invalid("its signature is wrong")),
        }
    }

    /// The key with this id. If the JWT or the key has no id, the only key that fits.
    fn find_key(&self, algorithm: JwtAlgorithm, id: Option<&str>) -> Option<&DecodingKey> {
        let fitting: Vec<_> = self.keys.iter().filter(|key| key.algorithms.contains(&algorithm)).collect();
        match fitting[..] {
            [only] if id.is_none() || only.id.is_none() => Some(&only.key),
            _ => fitting.into_iter().find(|key| id.is_some() && key.id.as_deref() == id).map(|key| &key.key),
        }
    }

    fn identity(&self, claims: &Value, now: Timestamp) -> Result<ExternalIdentity, LoginError> {
        let JwtRules { issuer, audience, claims: user, .. } = &self.rules;
        if claims["iss"] != *issuer {
            return Err(invalid(format!("its iss is not {issuer}")));
        }
        // A provider sends such a token to end a session (OpenID Connect Back-Channel Logout 1.0 §2.4). It needs no
        // `typ`.
        if claims["events"].get("http://schemas.openid.net/event/backchannel-logout").is_some() {
            return Err(invalid("it is a logout token"));
        }
        if !texts(&claims["aud"]).any(|own| own == audience) {
            return Err(invalid(format!("its aud does not contain {audience}")));
        }
        let expires = time(&claims["exp"]).ok_or_else(|| invalid("it has no exp"))?;
        if expires <= now {
            return Err(LoginError::Expired);
        }
        let latest_start = now.0.saturating_add(JWT_CLOCK_LEEWAY_MS);
        if claims.get("nbf").is_some_and(|start| time(start).is_none_or(|start| start.0 > latest_start)) {
            return Err(invalid("it is not valid yet (nbf); compare the clocks of the issuer and the broker"));
        }
        let principal = claim(claims, &user.subject).as_str().and_then(|name| Subject::of_jwt(name).ok());
        let principal = principal
            .ok_or_else(|| invalid(format!("it has no {} that can be the name of a principal", user.subject)))?;
        let listed = claim(claims, &user.groups);
        // Entra ID writes one of these claims in place of more groups than it puts into a token.
        let lacks_groups =
            listed.is_null() && (claims["_claim_names"].get(&user.groups).is_some() || claims["hasgroups"] == true);
        // No grant can name a group with an invalid name, so it is left out.
        let groups: Vec<_> = texts(listed).filter_map(|name| Subject::group(name).ok()).collect();
        if groups.len() > PRINCIPAL_GROUPS_MAX {
            return Err(invalid(format!(
                "it names more than {PRINCIPAL_GROUPS_MAX} groups; let the issuer filter them"
            )));
        }
        let issued_at = time(&claims["iat"]).map(|issued| issued.min(Timestamp(latest_start)));
        let display_name = NAME_CLAIMS.into_iter().find_map(|name| claims[name].as_str());
        let display_name = display_name.map(|name| {
            name.chars().filter(|character| !character.is_control()).take(PRINCIPAL_NAME_CHARS_MAX).collect()
        });
        Ok(ExternalIdentity { principal, groups, lacks_groups, expires: Some(expires), issued_at, display_name })
    }
}

impl JwtVerifier for JwtIssuer {
    fn verify(&self, jwt: &str, now: Timestamp) -> Result<ExternalIdentity, LoginError> {
        self.identity(&self.signed_claims(jwt)?, now)
    }
}

/// Parses a public key. Returns `None` if it is not a signing key for an allowed algorithm.
fn read_key(key: &Value, rules: &JwtRules) -> Result<Option<Key>, String> {
    let kind = if text(key, "kty")? == "RSA" { "RSA" } else { key["crv"].as_str().unwrap_or_default() };
    let fitting = rules.algorithms.iter().copied().filter(|allowed| allowed.key_kind == kind);
    let algorithms: Vec<_> = fitting.filter(|allowed| key.get("alg").is_none_or(|own| own == allowed.name)).collect();
    if algorithms.is_empty() || key.get("use").is_some_and(|purpose| purpose != "sig") {
        return Ok(None);
    }
    if key.get("d").is_some() {
        return Err("it is a private key; give the broker only the public part".to_owned());
    }
    let decoded = match kind {
        "RSA" => {
            let modulus = number(key, "n")?;
            if !RSA_MODULUS_BYTES.contains(&modulus.len()) {
                return Err("expected an RSA key of 2,048 to 8,192 bits".to_owned());
            }
            Ok(DecodingKey::from_rsa_raw_components(&modulus, &number(key, "e")?))
        }
        "Ed25519" => DecodingKey::from_ed_components(&coordinate(key, "x", 32)?),
        _ => {
            let bytes = if kind == "P-256" { 32 } else { 48 };
            DecodingKey::from_ec_components(&coordinate(key, "x", bytes)?, &coordinate(key, "y", bytes)?)
        }
    };
    let decoded = decoded.map_err(|_| format!("it is no key of {kind}"))?;
    Ok(Some(Key { id: key["kid"].as_str().map(str::to_owned), algorithms, key: decoded }))
}

/// A number of a key, without leading zeros. Some issuers write these zeros, padding, or the other alphabet of Base64,
/// although RFC 7518 §6.3.1.1 forbids it.
fn number(key: &Value, name: &str) -> Result<Vec<u8>, String> {
    let base64 = text(key, name)?.trim_end_matches('=').replace('+', "-").replace('/', "_");
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(base64).map_err(|_| format!("the field {name} is not Base64"))?;
    Ok(bytes.into_iter().skip_while(|byte| *byte == 0).collect())
}

/// Reads a fixed-length number of a key, in Base64 for URLs.
fn coordinate(key: &Value, name: &str, bytes: usize) -> Result<String, String> {
    let number = number(key, name)?;
    let zeros = bytes.checked_sub(number.len()).ok_or_else(|| format!("expected {bytes} bytes in the field {name}"))?;
    Ok(BASE64_URL_SAFE_NO_PAD.encode([vec![0; zeros], number].concat()))
}

/// Whether a `typ` names a kind of JWT that is neither an access token nor an ID token, such as `logout+jwt` (RFC 8725
/// §3.11). Some providers put their name before the kind.
fn is_foreign_type(typ: &str) -> bool {
    let typ = typ.to_ascii_lowercase();
    let kind = typ.strip_suffix("+jwt").and_then(|kind| kind.rsplit(['/', '-', '.']).next());
    kind.is_some_and(|kind| !matches!(kind, "at" | "id_token"))
}

/// The claim with this name, or at this path.
fn claim<'a>(claims: &'a Value, name: &str) -> &'a Value {
    claims.get(name).unwrap_or_else(|| name.split('.').fold(claims, |at, name| &at[name]))
}

fn text<'a>(key: &'a Value, name: &str) -> Result<&'a str, String> {
    key[name].as_str().ok_or_else(|| format!("expected a string in the field {name}"))
}

/// Returns a single string, or the strings of a list.
fn texts(value: &Value) -> impl Iterator<Item = &str> {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice).iter().filter_map(Value::as_str)
}

/// Seconds since 1970, which may have a fraction.
fn time(seconds: &Value) -> Option<Timestamp> {
    Some(Timestamp(((seconds.as_f64()? * 1000.0) as i64).min(JSON_INTEGER_MAX.cast_signed())))
}

fn read_object(base64: &str) -> Option<Value> {
    read_tree(BASE64_URL_SAFE_NO_PAD.decode(base64).ok()?).ok().filter(Value::is_object)
}

fn names(algorithms: &[JwtAlgorithm]) -> String {
    algorithms.iter().map(|algorithm| algorithm.name).collect::<Vec<_>>().join(", ")
}

fn invalid(reason: impl Into<String>) -> LoginError {
    LoginError::InvalidJwt(reason.into())
}
