//! Turns the flags of JWTs and of OpenID Connect into options of the node. A flag that could have no effect is an error.

use levada_node::{JwtSettings, OidcOptions, Secret};

use crate::config::ServeConfig;
use crate::connection::read_secret;
use crate::failure::Usage;

pub(super) fn jwt(config: &ServeConfig) -> Result<Option<JwtSettings>, Usage> {
    match (config.jwt_keys.clone(), config.jwt_issuer.clone(), config.jwt_audience.clone()) {
        (None, None, None) => Ok(None),
        (Some(keys), Some(issuer), Some(audience)) => {
            let (algorithms, groups_claim) = (config.jwt_algorithms.clone(), config.jwt_groups_claim.clone());
            Ok(Some(JwtSettings { keys, issuer, audience, algorithms, groups_claim }))
        }
        _ => Err(Usage("JWTs need all of --jwt-keys, --jwt-issuer and --jwt-audience".to_owned())),
    }
}

pub(super) fn oidc(config: &ServeConfig) -> Result<Option<OidcOptions>, Usage> {
    match (config.oidc_issuer.clone(), config.oidc_client_id.clone(), &config.oidc_client_secret_file) {
        (None, None, None) => Ok(None),
        (Some(issuer), Some(client_id), file) => {
            let secret = file.as_deref().map(|path| read_secret("--oidc-client-secret-file", path)).transpose()?;
            let groups_claim = config.jwt_groups_claim.clone();
            Ok(Some(OidcOptions { issuer, client_id, client_secret: secret.map(Secret::new), groups_claim }))
        }
        _ => Err(Usage("the company login needs both --oidc-issuer and --oidc-client-id".to_owned())),
    }
}
