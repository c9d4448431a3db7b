//! The node's view of who may do what: whether a login is needed, the checks, and the wait for their change.

mod login;
mod logins;
mod meter;
mod owner_groups;
mod recent;
mod tally;

use std::collections::{BTreeMap, HashMap};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use levada_access::{AccessChange, AccessImage, Credential, JwtVerifier, SecretKind, Subject, Token};
use levada_membership::Metadata;
use levada_metadata::Command;
use levada_model::{Clock, CredentialId, Denied, Operation, Principal, Resource, Timestamp};
use levada_threads::{WatchedValue, boxed};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout};

pub use login::Presented;
pub use logins::Logins;
pub use meter::{CountedConnection, Meter};
pub use recent::RecentLogin;
pub use tally::{Tally, TallyKind};

/// A smaller jump of the clock repeats no checks. A stream that gets no records then ends this much after its login.
const CLOCK_JUMP_MS_MIN: i64 = 100;
/// The pause after a command that the cluster could not store.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// When clients have to log in. While a principal is stored, they always have to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LoginMode {
    /// A login is required once a principal has been stored, or a node of the cluster has run with [`On`](Self::On).
    #[default]
    Auto,
    /// A login is always required.
    On,
    /// A login is never required. No principal can be stored while this node runs, and it does not start with one.
    Off,
}

/// How clients log in at this node.
#[derive(Clone, Debug, Default)]
pub struct AccessOptions {
    /// When clients have to log in.
    pub mode: LoginMode,
    /// The token of the operator, from [`new_operator_token`]. It is not stored, so only this node accepts it.
    pub operator_token: Option<Token>,
    /// Checks JWTs. Without it, none is accepted.
    pub jwt: Option<Arc<dyn JwtVerifier>>,
    /// How long after an SSO login its groups count for the work that its principal owns. `None` means not at all.
    pub owner_groups_ms: Option<u64>,
}

/// A check that long-lived work repeats.
pub type AccessCheck<'a> = &'a (dyn Fn() -> Result<(), Denied> + Sync);

/// The node's view of who may do what.
pub struct Access {
    /// When clients have to log in.
    pub mode: LoginMode,
    operator: Option<(CredentialId, Arc<Credential>)>,
    jwt: Option<Arc<dyn JwtVerifier>>,
    owner_groups_ms: Option<u64>,
    /// The company logins that the metadata do not have yet.
    pending_logins: WatchedValue<BTreeMap<Subject, owner_groups::PendingLogin>>,
    metadata: Arc<dyn Metadata>,
    clock: Arc<dyn Clock>,
    /// The last image of which the waiting checks were notified.
    followed: Mutex<Arc<AccessImage>>,
    /// Counts the notifications.
    version: WatchedValue<u64>,
    started_at: Instant,
    /// The lowest [lead of the clock](Self::clock_lead_ms) with which a waiting check may have set its timer.
    lowest_lead_ms: AtomicI64,
    login_codes: Mutex<BTreeMap<CredentialId, Arc<Credential>>>,
    usage: Mutex<HashMap<Box<str>, Arc<meter::Usage>>>,
    /// What the audit topic does not have yet, besides the entries of commands.
    pub tally: Tally,
}

/// A new token for [`AccessOptions::operator_token`].
pub fn new_operator_token() -> Token {
    new_token(SecretKind::Token)
}

/// A token with a new random secret.
pub fn new_token(kind: SecretKind) -> Token {
    Token::new(kind, random())
}

/// Random bytes of the operating system, which are fit for secrets.
pub fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the system has random numbers");
    bytes
}

impl Access {
    /// Needs [`follow_image`](Self::follow_image) after each change of the metadata.
    pub fn new(options: &AccessOptions, metadata: Arc<dyn Metadata>, clock: Arc<dyn Clock>) -> Self {
        let operator = options.operator_token.as_ref().map(|token| {
            let principal = Principal::operator().to_string();
            let verifier = token.verifier(String::new());
            (token.id, Arc::new(Credential { principal, created_at: clock.now(), expires: None, verifier }))
        });
        Self {
            mode: options.mode,
            operator,
            jwt: options.jwt.clone(),
            owner_groups_ms: options.owner_groups_ms,
            pending_logins: WatchedValue::default(),
            followed: Mutex::new(metadata.image().access.clone()),
            metadata,
            clock,
            version: WatchedValue::default(),
            started_at: Instant::now(),
            lowest_lead_ms: AtomicI64::new(i64::MAX),
            login_codes: Mutex::default(),
            usage: Mutex::default(),
            tally: Tally::default(),
        }
    }

    /// The principals, credentials, grants and quotas, as far as this node knows them.
    pub fn image(&self) -> Arc<AccessImage> {
        self.metadata.image().access.clone()
    }

    /// The time of day, by which credentials expire.
    pub fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// The time after this many milliseconds.
    pub fn after(&self, ms: u64) -> Timestamp {
        Timestamp(self.now().0.saturating_add_unsigned(ms))
    }

    /// Whether clients have to log in now.
    pub fn needs_login(&self) -> bool {
        self.needs_login_in(&self.metadata.image().access)
    }

    /// Stores that authentication is enabled, as soon as it is and the cluster can store that. Other nodes, restarts
    /// with other options and restored backups then require it too.
    #[boxed]
    pub async fn store_login_requirement(self: Arc<Self>) {
        while self.metadata.wait_until(|| self.needs_login() && self.metadata.image().nodes.is_upgraded()).await {
            if self.image().settings.requires_login {
                return;
            }
            if self.metadata.propose(Command::ChangeAccess(vec![AccessChange::RequireLogin])).await.is_ok() {
                return;
            }
            sleep_until(Instant::now() + RETRY_PAUSE).await;
        }
    }

    /// Whether a principal is stored. Until then each principal has all permissions or none.
    pub fn has_principals(&self) -> bool {
        self.metadata.image().access.has_principals()
    }

    /// The principal that acts for a stored owner. What `anonymous` owns belongs to the operator while a login is
    /// needed.
    pub fn owner(&self, stored: &Principal) -> Principal {
        if stored.is_anonymous() && self.needs_login() { Principal::operator() } else { stored.clone() }
    }

    /// Checks an attempt to do an operation. A rejection goes to the audit topic.
    pub fn authorize(&self, who: &Principal, operation: Operation, resource: Resource<'_>) -> Result<(), Denied> {
        self.check(who, operation, resource).map_err(|denied| self.reject(denied))
    }

    /// Checks an operation that nobody has attempted. Without a login, everything is allowed except to a ticket.
    pub fn check(&self, who: &Principal, operation: Operation, resource: Resource<'_>) -> Result<(), Denied> {
        let image = &self.metadata.image().access;
        if self.needs_login_in(image) {
            image.authorize(who, operation, resource, self.now()).map_err(|denied| self.explain_for_owner(denied))
        } else {
            image.authorize_without_login(who, operation, resource, self.now())
        }
    }

    /// Checks that the client has a valid login, if it needs one.
    pub fn check_login(&self, who: &Principal) -> Result<(), Denied> {
        let image = &self.metadata.image().access;
        let now = self.now();
        let checked =
            if self.needs_login_in(image) { image.check_login(who, now) } else { image.check_without_login(who, now) };
        checked.map_err(|cause| self.reject(Denied::new(who, Operation::Describe, Resource::Cluster, cause)))
    }

    /// Returns when `check` fails. It runs now, after each change of the permissions, and when the login of `who`
    /// expires.
    #[boxed]
    pub async fn until_denied(&self, who: &Principal, check: AccessCheck<'_>) -> Denied {
        loop {
            // Both before the check, so that no change and no expiry comes in between.
            let seen = self.version();
            let left = self.time_left(who);
            if let Err(denied) = check() {
                return denied;
            }
            let changed = self.version.wait_for(|version| (*version != seen).then_some(()));
            match left.filter(|left| !left.is_zero()) {
                Some(left) => drop(timeout(left, changed).await),
                None => changed.await,
            }
        }
    }

    /// Runs work that may wait, until `check` fails. It also runs after the work, so no result outlives the permission.
    /// Work that is ready at once costs only that one check.
    pub async fn while_allowed<T>(
        &self,
        who: &Principal,
        check: AccessCheck<'_>,
        work: Pin<&mut (dyn Future<Output = T> + Send + '_)>,
    ) -> Result<T, Denied> {
        tokio::select! {
            biased;
            result = work => check().map(|()| result),
            denied = self.until_denied(who, check) => Err(denied),
        }
    }

    /// A number that grows when the permissions may have changed.
    pub fn version(&self) -> u64 {
        self.version.read(|version| *version)
    }

    /// The time until the login of a principal ends by itself.
    pub fn time_left(&self, who: &Principal) -> Option<Duration> {
        let end = who.read_login(|login| self.metadata.image().access.expiry(login))?;
        self.lowest_lead_ms.fetch_min(self.clock_lead_ms(), Ordering::SeqCst);
        Some(Duration::from_millis(u64::try_from(end.0.saturating_sub(self.now().0)).unwrap_or(0)))
    }

    /// Repeats the waiting checks if the permissions have changed. Most changes of the metadata leave them as they are.
    pub fn follow_image(&self) {
        let image = self.image();
        let old = std::mem::replace(&mut *self.followed.lock(), image.clone());
        if !Arc::ptr_eq(&old, &image) {
            self.notify();
        }
    }

    /// Forgets the balances of idle principals. Also repeats the waiting checks after a jump of the clock, which their
    /// timers miss.
    pub fn maintain(&self) {
        self.forget_idle_usage();
        // The checks of 100,000 viewers delay all deliveries for half a second.
        if self.clock_lead_ms().saturating_sub(self.lowest_lead_ms.load(Ordering::SeqCst)) >= CLOCK_JUMP_MS_MIN {
            self.lowest_lead_ms.store(i64::MAX, Ordering::SeqCst);
            self.notify();
        }
    }

    /// How far the time of day is ahead of the time of timers. Only a change of this number has a meaning.
    fn clock_lead_ms(&self) -> i64 {
        self.now().0.saturating_sub(i64::try_from(self.started_at.elapsed().as_millis()).unwrap_or(i64::MAX))
    }

    fn notify(&self) {
        self.version.modify(|version| *version += 1);
    }

    fn needs_login_in(&self, image: &AccessImage) -> bool {
        match self.mode {
            LoginMode::Auto => image.requires_login(),
            LoginMode::On => true,
            LoginMode::Off => image.has_principals(),
        }
    }
}
