//! Remembers the last login of a connection. HTTP repeats the credential with each request, and its check costs a
//! digest or a signature.

use std::ops::Range;
use std::sync::{Arc, Weak};

use levada_access::{AccessImage, LoginError, Secret};
use levada_model::{Login, Principal, RequestSource, Timestamp};

use super::{Access, Meter, Presented};

/// How long a login is remembered. Then the audit topic counts it again, and a JWT needs a key that is still accepted.
const REMEMBERED_MS: u64 = 1_000;

/// The last login of a connection. Any change of principals, credentials or quotas ends it.
#[derive(Default)]
pub struct RecentLogin(Option<Remembered>);

struct Remembered {
    bearer: Secret,
    name: Box<str>,
    login: Login,
    meter: Meter,
    /// Weak, so that an idle connection does not keep the principals of an old image.
    image: Weak<AccessImage>,
    valid: Range<Timestamp>,
}

impl Access {
    /// The principal of a valid credential, with its quotas, for one of many requests of a connection. A token or JWT
    /// that the connection has just sent is not checked again.
    pub fn authenticate_again(
        &self,
        recent: &mut RecentLogin,
        presented: Presented<'_>,
        source: RequestSource,
    ) -> Result<(Principal, Meter), LoginError> {
        // Both before the check, so that a change during it ends the login.
        let image = &self.metadata.image().access;
        let now = self.now();
        if let (Some(last), Presented::Bearer(text)) = (&recent.0, presented)
            && last.image.as_ptr() == Arc::as_ptr(image)
            && last.valid.contains(&now)
            && last.bearer.matches(text)
        {
            return Ok((Principal::new(&last.name, last.login.clone(), source), last.meter.clone()));
        }
        let who = self.authenticate(presented, source)?;
        let meter = self.meter(&who);
        if let Presented::Bearer(text) = presented {
            let login = who.read_login(Login::clone);
            let end = self.after(REMEMBERED_MS);
            recent.0 = Some(Remembered {
                bearer: Secret::new(text.to_owned()),
                name: who.as_str().into(),
                meter: meter.clone(),
                image: Arc::downgrade(image),
                valid: now..image.expiry(&login).map_or(end, |expiry| expiry.min(end)),
                login,
            });
        }
        Ok((who, meter))
    }
}
