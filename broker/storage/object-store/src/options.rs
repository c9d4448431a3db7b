//! The options of a store, their checks, and what the environment adds to them.
//!
//! Not here: the URL (`url`), and the client that they configure (`library`).

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use crate::error::OptionsError;
use crate::url::{StoreUrl, clean, trim};

/// A read needs a manifest, a footer and a block, and half of the cache is for prefetching.
const CACHE_BYTES_MIN: usize = 4 << 20;
const ENDPOINT_FLAG: &str = "--store-endpoint";
const REGION_FLAG: &str = "--store-region";
const CREDENTIALS_FLAG: &str = "--store-credentials";
/// The variables that select a source of [`Credentials::Platform`] only together.
const PLATFORM_PAIRS: [[&str; 2]; 2] = [
    ["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
    ["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
];

/// How to reach a store.
#[derive(Clone, Debug)]
pub struct StoreOptions {
    /// The directory or bucket.
    pub url: StoreUrl,
    /// The address of an S3 server. None is `AWS_ENDPOINT_URL_S3` or `AWS_ENDPOINT_URL`, and without these AWS.
    pub endpoint: Option<String>,
    /// The region, by default `AWS_REGION` or `AWS_DEFAULT_REGION`. Without these, a server at an endpoint gets
    /// `us-east-1`.
    pub region: Option<String>,
    /// The source of the keys for S3.
    pub credentials: Credentials,
    /// The memory for cold reads.
    pub cache_bytes: usize,
}

/// The source of the keys for S3.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Credentials {
    /// `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and `AWS_SESSION_TOKEN`.
    #[default]
    Env,
    /// A web identity, or the role of the container or instance. Only this source asks a metadata service.
    Platform,
    /// Explicit access keys.
    Keys(AccessKeys),
}

/// Keys for S3. `Debug` does not show them.
#[derive(Clone, PartialEq, Eq)]
pub struct AccessKeys {
    /// The equivalent of `AWS_ACCESS_KEY_ID`.
    pub id: String,
    /// The equivalent of `AWS_SECRET_ACCESS_KEY`.
    pub secret: String,
    /// The equivalent of `AWS_SESSION_TOKEN`.
    pub token: Option<String>,
}

/// Returns the value of a variable of the environment.
pub(crate) type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

impl StoreOptions {
    /// The default of `cache_bytes`.
    pub const CACHE_BYTES: usize = 256 << 20;

    /// The defaults for a URL.
    pub fn new(url: StoreUrl) -> Self {
        Self { url, endpoint: None, region: None, credentials: Credentials::Env, cache_bytes: Self::CACHE_BYTES }
    }

    /// Checks all that does not depend on the environment.
    ///
    /// # Errors
    /// When a value is invalid, or has no effect with this URL.
    pub fn check(&self) -> Result<(), OptionsError> {
        if self.cache_bytes < CACHE_BYTES_MIN {
            let rule = format!("expected {CACHE_BYTES_MIN} or more");
            return Err(OptionsError::invalid("--store-cache-bytes", &self.cache_bytes.to_string(), &rule));
        }
        let for_s3 = [
            (ENDPOINT_FLAG, self.endpoint.is_some()),
            (REGION_FLAG, self.region.is_some()),
            (CREDENTIALS_FLAG, self.credentials != Credentials::Env),
        ];
        if self.url.as_directory().is_some()
            && let Some((flag, _)) = for_s3.iter().find(|(_, is_set)| *is_set)
        {
            return Err(OptionsError(format!(
                "{flag} is only for S3: remove it, or set --store-url s3://BUCKET/PREFIX"
            )));
        }
        self.region.as_deref().map(|region| parse_region(REGION_FLAG, region)).transpose()?;
        self.find_endpoint(&|_| None).map(drop)
    }

    /// The endpoint, with its scheme in lower case and without a final slash.
    pub(crate) fn find_endpoint(&self, environment: Environment<'_>) -> Result<Option<String>, OptionsError> {
        if let Some(endpoint) = &self.endpoint {
            return parse_endpoint(ENDPOINT_FLAG, endpoint).map(Some);
        }
        for name in ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"] {
            if let Some(endpoint) = variable(environment, name) {
                return parse_endpoint(name, &endpoint).map(Some);
            }
        }
        Ok(None)
    }

    pub(crate) fn find_region(&self, environment: Environment<'_>) -> Result<String, OptionsError> {
        if let Some(region) = &self.region {
            return parse_region(REGION_FLAG, region);
        }
        for name in ["AWS_REGION", "AWS_DEFAULT_REGION"] {
            if let Some(region) = variable(environment, name) {
                return parse_region(name, &region);
            }
        }
        match self.find_endpoint(environment)? {
            Some(_) => Ok("us-east-1".to_owned()),
            None => Err(OptionsError(format!(
                "the region of {} is unknown: set {REGION_FLAG} or AWS_REGION, or {ENDPOINT_FLAG} if the server is not AWS",
                self.url
            ))),
        }
    }

    /// The keys; none only for [`Credentials::Platform`].
    pub(crate) fn find_keys(&self, environment: Environment<'_>) -> Result<Option<AccessKeys>, OptionsError> {
        const NAMES: [&str; 3] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];
        let values = match &self.credentials {
            Credentials::Platform => return check_platform(environment).map(|()| None),
            Credentials::Keys(keys) => [Some(keys.id.clone()), Some(keys.secret.clone()), keys.token.clone()],
            Credentials::Env => NAMES.map(|name| variable(environment, name)),
        };
        for (name, value) in NAMES.iter().zip(&values) {
            // The library panics if a key cannot be in a header.
            if value.as_ref().is_some_and(|value| value.bytes().any(|byte| !matches!(byte, b' '..=b'~'))) {
                return Err(OptionsError(format!(
                    "invalid value for {name}: expected printable ASCII; look for curly quotes and invisible characters"
                )));
            }
        }
        match values {
            [Some(id), Some(secret), token] => Ok(Some(AccessKeys { id, secret, token })),
            [id, ..] => Err(OptionsError(format!(
                "{} is not set, but {} needs keys: set {} and {}, or use {CREDENTIALS_FLAG} platform for the role of this machine",
                NAMES[usize::from(id.is_some())],
                self.url,
                NAMES[0],
                NAMES[1]
            ))),
        }
    }
}

impl FromStr for Credentials {
    type Err = OptionsError;

    fn from_str(text: &str) -> Result<Self, OptionsError> {
        match trim(text) {
            "env" => Ok(Self::Env),
            "platform" => Ok(Self::Platform),
            // The text may be a key, so the message does not repeat it.
            _ => Err(OptionsError(format!(
                "invalid value for {CREDENTIALS_FLAG}: expected env or platform, without quotes"
            ))),
        }
    }
}

impl fmt::Debug for AccessKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AccessKeys")
    }
}

/// The trimmed value of a variable; an empty one counts as not set.
pub(crate) fn variable(environment: Environment<'_>, name: &str) -> Option<String> {
    environment(name).map(|value| trim(&value).to_owned()).filter(|value| !value.is_empty())
}

/// Rejects half of a pair of variables, with which the library would silently take the role of the instance.
fn check_platform(environment: Environment<'_>) -> Result<(), OptionsError> {
    for [first, second] in PLATFORM_PAIRS {
        let (set, unset) = match [first, second].map(|name| variable(environment, name).is_some()) {
            [true, false] => (first, second),
            [false, true] => (second, first),
            _ => continue,
        };
        return Err(OptionsError(format!(
            "{set} is set, but {unset} is not: with {CREDENTIALS_FLAG} platform set both, or neither for the role of this machine"
        )));
    }
    Ok(())
}

fn parse_region(source: &str, text: &str) -> Result<String, OptionsError> {
    let text = clean(source, text)?;
    if (1..=63).contains(&text.len()) && text.bytes().all(is_in_label) {
        return Ok(text.to_owned());
    }
    Err(OptionsError::invalid(source, text, "expected letters, digits and hyphens, as in eu-central-1"))
}

/// The library parses an endpoint only at the first call, and panics if that fails. So the rules here are strict.
fn parse_endpoint(source: &str, text: &str) -> Result<String, OptionsError> {
    let text = clean(source, text)?;
    let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
    let scheme = scheme.to_ascii_lowercase();
    let rest = rest.trim_end_matches('/');
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let rule = if rest.contains('@') {
        "an endpoint has no keys; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
    } else if !matches!(scheme.as_str(), "http" | "https") {
        "expected https://HOST or http://HOST:PORT"
    } else if !is_authority(authority) {
        "expected a host name or an IP address, and a port from 1 to 65535"
    } else if rest.len() > 1024 || !path.bytes().all(|byte| is_in_label(byte) || b"./".contains(&byte)) {
        "expected a short path of letters, digits and hyphens, without a query"
    } else {
        return Ok(format!("{scheme}://{rest}"));
    };
    Err(OptionsError::invalid(source, text, rule))
}

fn is_authority(authority: &str) -> bool {
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !authority.ends_with(']') => (host, port),
        _ => (authority, "80"),
    };
    if port.starts_with('+') || !port.parse::<u16>().is_ok_and(|port| port > 0) {
        return false;
    }
    if let Some(address) = host.strip_circumfix('[', ']') {
        return address.parse::<Ipv6Addr>().is_ok();
    }
    // A URL whose host ends with a number has an IPv4 address, and one with `xn--` has Punycode.
    let host = host.trim_suffix('.').to_ascii_lowercase();
    let last = host.rsplit('.').next().unwrap_or_default();
    if last.starts_with("0x") || last.bytes().all(|byte| byte.is_ascii_digit()) {
        return host.parse::<Ipv4Addr>().is_ok();
    }
    host.split('.').all(|label| !label.is_empty() && !label.starts_with("xn--") && label.bytes().all(is_in_label))
}

fn is_in_label(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn environment(pairs: &'static [(&str, &str)]) -> impl Fn(&str) -> Option<String> {
        |name| pairs.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned())
    }

    fn bucket() -> StoreOptions {
        StoreOptions::new("s3://logs".parse().expect("a URL"))
    }

    #[test]
    fn keys_come_from_the_environment_or_the_error_names_the_variable() {
        const ID: &str = "AWS_ACCESS_KEY_ID";
        const SECRET: &str = "AWS_SECRET_ACCESS_KEY";
        let saved = environment(&[(ID, "\u{feff}name\r"), (SECRET, "hunter2\r\n"), ("AWS_SESSION_TOKEN", "")]);
        let keys = bucket().find_keys(&saved).expect("they are set");
        assert_eq!(keys, Some(AccessKeys { id: "name".into(), secret: "hunter2".into(), token: None }));
        assert!(!format!("{keys:?}").contains("hunter2"));

        let cases: [(&[_], _); 4] = [
            (&[], "AWS_ACCESS_KEY_ID is not set"),
            (&[(ID, "name"), (SECRET, " ")], "AWS_SECRET_ACCESS_KEY is not set"),
            (&[(ID, "name"), (SECRET, "“hunter2”")], "invalid value for AWS_SECRET_ACCESS_KEY"),
            (&[(ID, "na\nme"), (SECRET, "hunter2")], "invalid value for AWS_ACCESS_KEY_ID"),
        ];
        for (pairs, expected) in cases {
            let message = bucket().find_keys(&environment(pairs)).expect_err(expected).to_string();
            assert!(message.starts_with(expected) && !message.contains("hunter2"), "{message}");
        }
    }

    #[test]
    fn the_endpoint_is_the_flag_then_the_variable_for_s3_and_then_the_general_one() {
        const GENERAL: (&str, &str) = ("AWS_ENDPOINT_URL", "HTTP://127.0.0.1:1/");
        let both = environment(&[GENERAL, ("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:2")]);
        let with_flag = StoreOptions { endpoint: Some("http://127.0.0.1:3".into()), ..bucket() };
        assert_eq!(with_flag.find_endpoint(&both), Ok(Some("http://127.0.0.1:3".into())));
        assert_eq!(bucket().find_endpoint(&both), Ok(Some("http://127.0.0.1:2".into())));
        assert_eq!(bucket().find_endpoint(&environment(&[GENERAL])), Ok(Some("http://127.0.0.1:1".into())));
        assert_eq!(bucket().find_region(&environment(&[GENERAL])).as_deref(), Ok("us-east-1"));
        assert_eq!(bucket().find_endpoint(&environment(&[("AWS_ENDPOINT_URL", " ")])), Ok(None));
        let error = bucket().find_endpoint(&environment(&[("AWS_ENDPOINT_URL", "minio")])).expect_err("no scheme");
        assert!(error.to_string().starts_with(r#"invalid value "minio" for AWS_ENDPOINT_URL"#), "{error}");
    }

    #[test]
    fn the_platform_needs_both_variables_of_a_pair_or_neither() {
        let options = StoreOptions { credentials: Credentials::Platform, ..bucket() };
        assert_eq!(options.find_keys(&environment(&[])), Ok(None));
        for pair @ [first, second] in PLATFORM_PAIRS {
            assert_eq!(options.find_keys(&|name| pair.contains(&name).then(|| "x".into())), Ok(None));
            for (set, unset) in [(first, second), (second, first)] {
                let error = options.find_keys(&|name| (name == set).then(|| "x".into())).expect_err(set);
                assert!(error.to_string().starts_with(&format!("{set} is set, but {unset} is not")), "{error}");
            }
        }
    }

    #[test]
    fn the_region_is_the_flag_then_the_environment_and_has_a_default_only_with_an_endpoint() {
        let both = environment(&[("AWS_DEFAULT_REGION", "second"), ("AWS_REGION", "first")]);
        let with_flag = StoreOptions { region: Some("flag".into()), ..bucket() };
        let with_endpoint = StoreOptions { endpoint: Some("http://127.0.0.1:9000".into()), ..bucket() };
        assert_eq!(with_flag.find_region(&both).as_deref(), Ok("flag"));
        assert_eq!(with_endpoint.find_region(&both).as_deref(), Ok("first"));
        assert_eq!(with_endpoint.find_region(&environment(&[])).as_deref(), Ok("us-east-1"));
        let message = bucket().find_region(&environment(&[])).expect_err("none is set").to_string();
        assert!(message.contains("set --store-region or AWS_REGION"), "{message}");
    }
}
