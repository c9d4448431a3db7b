//! The keys that check JWTs: a JWKS file, which is read again while the node runs. Not here: the checks (`levada_access`).

use std::collections::BTreeSet;
use std::fs::File;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use levada_access::{
    ExternalIdentity, JwtAlgorithm, JwtIssuer, JwtRules, JwtVerifier, LoginError, Subject, UserClaims,
};
use levada_http::OptionError;
use levada_model::Timestamp;
use levada_model::limits::KEY_RELOAD_INTERVAL_MS;
use levada_threads::run_blocking;
use tokio::time::{Instant, sleep_until};

/// Which JWTs a node accepts.
#[derive(Clone, Debug)]
pub struct JwtSettings {
    /// The file with the issuer's public keys, as JWKS.
    pub keys: PathBuf,
    /// The value of `iss`.
    pub issuer: String,
    /// The value of `aud`.
    pub audience: String,
    /// The allowed values of `alg`.
    pub algorithms: Vec<JwtAlgorithm>,
    /// Where a JWT names its user.
    pub claims: UserClaims,
}

/// The last valid keys of the file.
#[derive(Debug)]
pub(crate) struct JwtKeys {
    path: PathBuf,
    rules: JwtRules,
    /// With the text that it was read from.
    current: RwLock<(String, JwtIssuer)>,
    /// The principals whose missing groups are in the log. Only the issuer can add one.
    reported: Mutex<BTreeSet<Subject>>,
}

impl JwtSettings {
    pub(crate) fn rules(&self) -> Result<JwtRules, OptionError> {
        let Self { issuer, audience, algorithms, claims, .. } = self.clone();
        let given = [
            ("--jwt-issuer", issuer.is_empty()),
            ("--jwt-audience", audience.is_empty()),
            ("--jwt-algorithms", algorithms.is_empty()),
        ];
        if let Some((flag, _)) = given.into_iter().find(|(_, is_empty)| *is_empty) {
            return Err(OptionError::new(
                flag,
                "",
                "--jwt-keys needs it, to reject the JWTs that are meant for others",
            ));
        }
        Ok(JwtRules { issuer, audience, algorithms, claims })
    }
}

impl JwtKeys {
    /// Reads the file for the first time.
    pub(crate) fn open(settings: &JwtSettings) -> Result<Self, OptionError> {
        let path = settings.keys.clone();
        let rules = settings.rules()?;
        let current = read(&path, &rules).map_err(|rule| OptionError::new("--jwt-keys", path.display(), rule))?;
        warn_of_unusable_keys(&path, &current.1);
        Ok(Self { path, rules, current: RwLock::new(current), reported: Mutex::default() })
    }

    /// Follows the changes of the file for ever. It logs each fault once.
    pub(crate) async fn follow(self: Arc<Self>) {
        let mut last_error = None;
        loop {
            sleep_until(Instant::now() + Duration::from_millis(KEY_RELOAD_INTERVAL_MS)).await;
            let keys = Arc::clone(&self);
            let error = run_blocking(move || keys.reload()).await.err();
            if let Some(error) = error.as_ref().filter(|_| error != last_error) {
                tracing::warn!(path = %self.path.display(), error, "the file of --jwt-keys is invalid; its last keys stay in use");
            }
            last_error = error;
        }
    }

    fn reload(&self) -> Result<(), String> {
        let new = read(&self.path, &self.rules)?;
        let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
        if current.0 != new.0 {
            warn_of_unusable_keys(&self.path, &new.1);
            *current = new;
            tracing::info!(path = %self.path.display(), "read new keys for JWTs");
        }
        Ok(())
    }
}

impl JwtVerifier for JwtKeys {
    fn verify(&self, jwt: &str, now: Timestamp) -> Result<ExternalIdentity, LoginError> {
        let identity = self.current.read().unwrap_or_else(PoisonError::into_inner).1.verify(jwt, now)?;
        if identity.lacks_groups
            && self.reported.lock().unwrap_or_else(PoisonError::into_inner).insert(identity.principal.clone())
        {
            tracing::warn!(principal = %identity.principal, "{}", ExternalIdentity::LACKS_GROUPS);
        }
        Ok(identity)
    }
}

fn warn_of_unusable_keys(path: &std::path::Path, issuer: &JwtIssuer) {
    for key in issuer.unusable_keys() {
        tracing::warn!(path = %path.display(), key, "a key of --jwt-keys cannot be used, and is skipped");
    }
}

fn read(path: &std::path::Path, rules: &JwtRules) -> Result<(String, JwtIssuer), String> {
    let file = File::open(path).map_err(|error| {
        let is_url = path.starts_with("https:") || path.starts_with("http:");
        if is_url {
            "expected a file; save what this URL returns, such as with curl".to_owned()
        } else {
            error.to_string()
        }
    })?;
    let text = levada_input_formats::read_document(file).map_err(|error| error.to_string())?;
    let issuer = JwtIssuer::new(text.as_bytes(), rules.clone()).map_err(|error| error.to_string())?;
    Ok((text, issuer))
}

#[cfg(test)]
mod tests {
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
    fn save(path: &std::path::Path, text: &str) {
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
        let settings = JwtSettings { keys: path.clone(), issuer, audience, algorithms, claims: UserClaims::default() };
        let keys = Arc::new(JwtKeys::open(&settings).expect("it is valid"));
        tokio::spawn(Arc::clone(&keys).follow());
        for (text, expected) in [("{\"keys\":[".to_owned(), [true, false]), (jwks(ISSUED[1].0), [false, true])] {
            save(&path, &text);
            sleep_until(Instant::now() + Duration::from_millis(KEY_RELOAD_INTERVAL_MS + 1_000)).await;
            assert_eq!(ISSUED.map(|(_, jwt)| keys.verify(jwt, Timestamp(0)).is_ok()), expected, "{text}");
        }
    }
}
