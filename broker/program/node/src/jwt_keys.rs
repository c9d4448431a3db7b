//! The keys that check JWTs: a JWKS file or URL, which is read again while the node runs. Not here: the checks
//! (`levada_access`).

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use levada_access::{ExternalIdentity, JwtIssuer, JwtRules, JwtVerifier, KeyFetch, LoginError, Subject};
use levada_http::{KeysUrl, OptionError};
use levada_model::Timestamp;
use levada_model::limits::{KEY_FETCH_INTERVAL_MS, KEY_FETCH_PAUSE_MS, KEY_RELOAD_INTERVAL_MS};
use levada_threads::{WatchedValue, run_blocking};
use tokio::time::{Instant, sleep_until, timeout};

/// Which JWTs a node accepts.
#[derive(Clone, Debug)]
pub struct JwtSettings {
    /// The file or the URL with the issuer's public keys, as JWKS.
    pub keys: PathBuf,
    /// What a JWT must meet.
    pub rules: JwtRules,
}

/// The last valid keys of the file or the URL.
#[derive(Debug)]
pub(crate) struct JwtKeys {
    path: PathBuf,
    rules: JwtRules,
    /// Set if `path` is a URL.
    url: Option<KeysUrl>,
    demand: WatchedValue<Demand>,
    /// The issuer, with the text that it was read from; `None` until the URL has answered.
    current: RwLock<Option<(String, JwtIssuer)>>,
    /// The principals whose missing groups are in the log. Only the issuer can add one.
    reported: Mutex<BTreeSet<Subject>>,
}

/// Whether a JWT with an unknown key has asked for a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Demand {
    Idle,
    Waiting,
    /// The last such fetch has just ended. Everyone can send an unknown key, so their rate is limited.
    Paused,
}

impl JwtSettings {
    pub(crate) fn check(&self) -> Result<(), OptionError> {
        let JwtRules { issuer, audience, algorithms, .. } = &self.rules;
        let given = [
            ("--jwt-issuer", issuer.is_empty()),
            ("--jwt-audience", audience.is_empty()),
            ("--jwt-algorithms", algorithms.is_empty()),
        ];
        let Some((flag, _)) = given.into_iter().find(|(_, is_empty)| *is_empty) else { return Ok(()) };
        Err(OptionError::new(flag, "", "--jwt-keys needs it, to reject the JWTs that are meant for others"))
    }
}

impl JwtKeys {
    /// Reads a file for the first time. It does not ask a URL: the broker starts and serves tokens while the provider
    /// is down.
    pub(crate) fn open(settings: &JwtSettings) -> Result<Self, OptionError> {
        let path = &settings.keys;
        let keys = Self {
            path: path.clone(),
            rules: settings.rules.clone(),
            url: path.to_str().filter(|text| text.contains("://")).map(KeysUrl::new).transpose()?,
            demand: WatchedValue::new(Demand::Idle),
            current: RwLock::default(),
            reported: Mutex::default(),
        };
        if keys.url.is_none() {
            let first = read(path).and_then(|text| keys.replace(text));
            first.map_err(|rule| OptionError::new("--jwt-keys", path.display(), rule))?;
        }
        Ok(keys)
    }

    /// Follows the changes of the keys for ever. It logs each fault once.
    pub(crate) async fn follow(self: Arc<Self>) {
        let interval =
            Duration::from_millis(if self.url.is_some() { KEY_FETCH_INTERVAL_MS } else { KEY_RELOAD_INTERVAL_MS });
        let mut last_error = None;
        loop {
            let is_demanded = self.demand.read(|demand| *demand == Demand::Waiting);
            let error = self.reload().await.err();
            if error != last_error
                && let Some(error) = &error
            {
                tracing::warn!(path = %self.path.display(), error, "--jwt-keys cannot be read; its last keys stay in use");
            }
            last_error = error;
            if is_demanded {
                self.demand.modify(|demand| *demand = Demand::Paused);
                sleep_until(Instant::now() + Duration::from_millis(KEY_FETCH_PAUSE_MS)).await;
                self.demand.modify(|demand| *demand = Demand::Idle);
            }
            _ = timeout(interval, self.demand.wait_for(|demand| (*demand == Demand::Waiting).then_some(()))).await;
        }
    }

    async fn reload(&self) -> Result<(), String> {
        let path = self.path.clone();
        let text = match &self.url {
            Some(url) => url.fetch().await?,
            None => run_blocking(move || read(&path)).await?,
        };
        self.replace(text)
    }

    fn replace(&self, text: String) -> Result<(), String> {
        let issuer = JwtIssuer::new(text.as_bytes(), self.rules.clone())?;
        let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
        if current.as_ref().is_some_and(|(old, _)| *old == text) {
            return Ok(());
        }
        for key in issuer.unusable_keys() {
            tracing::warn!(path = %self.path.display(), key, "a key of --jwt-keys cannot be used, and is skipped");
        }
        if current.replace((text, issuer)).is_some() {
            tracing::info!(path = %self.path.display(), "read new keys for JWTs");
        }
        Ok(())
    }
}

impl JwtVerifier for JwtKeys {
    fn verify(&self, jwt: &str, now: Timestamp) -> Result<ExternalIdentity, LoginError> {
        let current = self.current.read().unwrap_or_else(PoisonError::into_inner);
        let Some((_, issuer)) = &*current else {
            return Err(LoginError::InvalidJwt(
                "the broker has not got the issuer's keys yet; its log says why".to_owned(),
            ));
        };
        let identity = issuer.verify(jwt, now)?;
        if identity.lacks_groups
            && self.reported.lock().unwrap_or_else(PoisonError::into_inner).insert(identity.principal.clone())
        {
            tracing::warn!(principal = %identity.principal, "{}", ExternalIdentity::LACKS_GROUPS);
        }
        Ok(identity)
    }

    fn fetch_key_of(&self, jwt: &str) -> Option<KeyFetch<'_>> {
        self.url.as_ref()?;
        let current = self.current.read().unwrap_or_else(PoisonError::into_inner);
        if current.as_ref().is_some_and(|(_, issuer)| !issuer.lacks_key_of(jwt)) {
            return None;
        }
        self.demand.modify(|demand| {
            if *demand == Demand::Idle {
                *demand = Demand::Waiting;
            }
        });
        Some(Box::pin(self.demand.wait_for(|demand| (*demand != Demand::Waiting).then_some(()))))
    }
}

fn read(path: &Path) -> Result<String, String> {
    let file = File::open(path).map_err(|error| error.to_string())?;
    levada_input_formats::read_document(file).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use levada_access::{JwtAlgorithm, UserClaims};

    use super::*;

    /// Public Ed25519 keys, each with a JWT that it checks.
    const ISSUED: [(&str, &str); 2] = [
        (
            "rxTGv4i54SBZzfRIBUOdssRHQk9CwlFYesfX5165ynw",
            "eyJhbGciOiJFZERTQSJ9.eyJpc3MiOiJodHRwczovL2xvZ2luLmV4YW1wbGUiLCJhdWQiOiJsZXZhZGEiLCJzdWIiOiJhZGEiLCJncm91cHMiO\
             lsic3RhZmYiXSwiZXhwIjo0MTAyNDQ0ODAwfQ._7MKDU_SrXTQUrTbIVHqg7Ibmrs10G5NHq5SYRwSwgia55t6DDlATCylBgNzNRzStetf7yTptR9SDkag4EoMBA",
        ),
        (
            "bZa0R7b8O8gQVUnODrnI5gIwbn_TryPBQT2ct9twjS0",
            "eyJhbGciOiJFZERTQSJ9.eyJpc3MiOiJodHRwczovL2xvZ2luLmV4YW1wbGUiLCJhdWQiOiJsZXZhZGEiLCJzdWIiOiJhZGEiLCJncm91cHMiO\
             lsic3RhZmYiXSwiZXhwIjo0MTAyNDQ0ODAwfQ.jYz7gSC0vHYohMAHRY8nbDlyMbbW4zjFUFym-ocCACxmv7QQ4b-vetjMRKVBPk2QL2cFtKc5EzoxFvso1SpqCw",
        ),
    ];

    #[expect(clippy::disallowed_methods, reason = "not a file of the broker")]
    fn save(path: &Path, text: &str) {
        std::fs::write(path, text).expect("a temporary file");
    }

    fn jwks(key: &str) -> String {
        format!(r#"{{"keys":[{{"kty":"OKP","crv":"Ed25519","x":"{key}"}}]}}"#)
    }

    #[tokio::test(start_paused = true)]
    async fn new_keys_replace_the_old_ones_and_an_invalid_file_does_not() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("jwks.json");
        save(&path, &jwks(ISSUED[0].0));
        let [issuer, audience] = ["https://login.example", "levada"].map(str::to_owned);
        let algorithms = JwtAlgorithm::ALL.into();
        let rules = JwtRules { issuer, audience, algorithms, claims: UserClaims::default() };
        let settings = JwtSettings { keys: path.clone(), rules };
        let keys = Arc::new(JwtKeys::open(&settings).expect("it is valid"));
        tokio::spawn(Arc::clone(&keys).follow());
        for (text, expected) in [("{\"keys\":[".to_owned(), [true, false]), (jwks(ISSUED[1].0), [false, true])] {
            save(&path, &text);
            sleep_until(Instant::now() + Duration::from_millis(KEY_RELOAD_INTERVAL_MS + 1_000)).await;
            assert_eq!(ISSUED.map(|(_, jwt)| keys.verify(jwt, Timestamp(0)).is_ok()), expected, "{text}");
        }
    }
}
