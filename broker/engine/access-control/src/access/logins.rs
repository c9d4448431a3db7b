//! The part of [`Access`] that an interface needs to log its clients in. Not here: whatever reads principals or issues
//! credentials, because the calls of the engine check a permission first.

use std::time::Duration;

use levada_access::{LoginError, ScramKeys, ScramMechanism};
use levada_model::{Principal, RequestSource};

use super::{Access, LoginMode, Meter, Presented, RecentLogin};

/// The steps of a login, which need no permission. Each is the method of [`Access`] with the same name.
#[derive(Clone, Copy)]
pub struct Logins<'a>(&'a Access);

impl<'a> Logins<'a> {
    pub fn new(access: &'a Access) -> Self {
        Self(access)
    }

    /// When clients have to log in at this node.
    pub fn mode(self) -> LoginMode {
        self.0.mode
    }

    pub fn accepts_jwts(self) -> bool {
        self.0.accepts_jwts()
    }

    pub fn authenticate_again(
        self,
        recent: &mut RecentLogin,
        presented: Presented<'_>,
        source: RequestSource,
    ) -> Result<(Principal, Meter), LoginError> {
        self.0.authenticate_again(recent, presented, source)
    }

    pub fn scram_keys(self, user: &str, mechanism: ScramMechanism) -> Option<ScramKeys> {
        self.0.scram_keys(user, mechanism)
    }

    pub fn authenticate_scram(
        self,
        user: &str,
        mechanism: ScramMechanism,
        proven: Option<&ScramKeys>,
        source: RequestSource,
    ) -> Result<Principal, LoginError> {
        self.0.authenticate_scram(user, mechanism, proven, source)
    }

    pub fn until_remembered(self, who: &'a Principal) -> impl Future<Output = ()> + Send + 'a {
        self.0.until_remembered(who)
    }

    pub fn renew(self, who: &Principal, new: &Principal) -> Result<(), LoginError> {
        self.0.renew(who, new)
    }

    pub fn time_left(self, who: &Principal) -> Option<Duration> {
        self.0.time_left(who)
    }
}
