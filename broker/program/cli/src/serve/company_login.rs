//! Turns the flags of JWTs and of OpenID Connect into options of the node. A flag that could have no effect is an
//! error.

use levada_access::{JwtAlgorithm, JwtRules, UserClaims};
use levada_node::{JwtSettings, OidcOptions, OptionError, Secret};

use crate::config::ServeConfig;
use crate::connection::read_secret;
use crate::failure::Usage;

pub(super) fn jwt(config: &ServeConfig) -> Result<Option<JwtSettings>, Usage> {
    let algorithms = config.jwt_algorithms.iter().map(|name| algorithm(name)).collect::<Result<_, _>>()?;
    let claims = UserClaims {
        subject: claim("--jwt-subject-claim", &config.jwt_subject_claim)?,
        groups: config.jwt_groups_claim.clone(),
    };
    match (config.jwt_keys.clone(), config.jwt_issuer.clone(), config.jwt_audience.clone()) {
        (None, None, None) => Ok(None),
        (Some(keys), Some(issuer), Some(audience)) => {
            Ok(Some(JwtSettings { keys, rules: JwtRules { issuer, audience, algorithms, claims } }))
        }
        _ => Err(Usage("JWTs need all of --jwt-keys, --jwt-issuer and --jwt-audience".to_owned())),
    }
}

pub(super) fn oidc(config: &ServeConfig) -> Result<Option<OidcOptions>, Usage> {
    let ServeConfig { oidc_client_secret_file: file, oidc_scopes: scopes, oidc_subject_claim: subject, .. } = config;
    match (config.oidc_issuer.clone(), config.oidc_client_id.clone()) {
        (None, None) if file.is_none() && scopes.is_none() && subject.is_none() => Ok(None),
        (Some(issuer), Some(client_id)) => {
            let secret = file.as_deref().map(|path| read_secret("--oidc-client-secret-file", path)).transpose()?;
            // Providers write scopes with spaces between them.
            let scopes = scopes
                .as_ref()
                .map(|all| all.iter().flat_map(|scopes| scopes.split_whitespace()).map(str::to_owned).collect());
            let claims = UserClaims {
                subject: claim("--oidc-subject-claim", subject.as_ref().unwrap_or(&config.jwt_subject_claim))?,
                groups: config.jwt_groups_claim.clone(),
            };
            Ok(Some(OidcOptions { issuer, client_id, client_secret: secret.map(Secret::new), scopes, claims }))
        }
        _ => Err(Usage("single sign-on (SSO) needs both --oidc-issuer and --oidc-client-id".to_owned())),
    }
}

fn algorithm(name: &str) -> Result<JwtAlgorithm, Usage> {
    name.parse().map_err(|rule: String| Usage(OptionError::new("--jwt-algorithms", name, rule).to_string()))
}

fn claim(flag: &'static str, name: &str) -> Result<String, Usage> {
    if name.is_empty() || name.contains([',', ' ']) {
        return Err(Usage(OptionError::new(flag, name, "expected the name of one claim, such as sub").to_string()));
    }
    Ok(name.to_owned())
}
