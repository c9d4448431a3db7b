//! The credential of a socket: the notification before it expires, its renewal, and its end.

use std::time::Duration;

use futures_util::future::BoxFuture;
use levada_access::LoginError;
use levada_engine::{Engine, Presented};
use levada_model::limits::LOGIN_NOTICE_MS;
use levada_model::{Denied, Principal};
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

/// How long before its credential expires the client is notified. If the credential has less than twice this time left,
/// the notice comes after half of that time, so that a client with short-lived credentials does not renew them without
/// a pause.
const NOTICE: Duration = Duration::from_millis(LOGIN_NOTICE_MS);

/// What happens to a socket's credential.
pub(super) enum LoginEvent {
    /// The credential expires after this time.
    Expiring(Duration),
    /// The credential has expired or was revoked, or the broker requires authentication and the socket has none.
    Ended(Denied),
}

/// Watches the credential of a socket.
pub(super) struct LoginWatch {
    engine: Engine,
    who: Principal,
    next: BoxFuture<'static, LoginEvent>,
    renewals: watch::Sender<()>,
}

impl LoginWatch {
    pub(super) fn new(engine: &Engine, who: &Principal) -> Self {
        Self {
            engine: engine.clone(),
            who: who.clone(),
            next: first_event(engine, who),
            renewals: watch::Sender::new(()),
        }
    }

    /// Notifies of each later renewal. A new ticket may lack a query of the old one.
    pub(super) fn renewals(&self) -> watch::Receiver<()> {
        self.renewals.subscribe()
    }

    /// Waits for the next event. The future may be dropped, and the function called again, at any time.
    pub(super) async fn event(&mut self) -> LoginEvent {
        let event = self.next.as_mut().await;
        self.next = Box::pin(next_event(self.engine.clone(), self.who.clone(), None));
        event
    }

    /// Lets the socket and all its subscriptions continue with another credential. Returns the time until that ends.
    ///
    /// # Errors
    /// When the credential is not valid, or belongs to another principal or subject. The old one stays in use.
    pub(super) async fn renew(&mut self, credential: &str) -> Result<Option<Duration>, LoginError> {
        self.engine.prepare_login(Presented::Bearer(credential)).await;
        let new = self.engine.authenticate(Presented::Bearer(credential), self.who.source().clone())?;
        self.engine.access().renew(&self.who, &new)?;
        self.next = first_event(&self.engine, &self.who);
        self.renewals.send_replace(());
        Ok(self.engine.access().time_left(&self.who))
    }
}

fn first_event(engine: &Engine, who: &Principal) -> BoxFuture<'static, LoginEvent> {
    let notice = engine.access().time_left(who).map_or(NOTICE, |left| NOTICE.min(left / 2));
    Box::pin(next_event(engine.clone(), who.clone(), Some(notice)))
}

/// Waits for the credential's next event. `notice` is `None` if the client was already notified of the expiry.
async fn next_event(engine: Engine, who: Principal, notice: Option<Duration>) -> LoginEvent {
    let changed = Notify::new();
    // The check runs after each change. A change can also move the credential's expiry: the rotation of a token does.
    let check = || {
        changed.notify_one();
        engine.check_login(&who)
    };
    let mut ended = engine.until_denied(&who, &check);
    let Some(notice) = notice else { return LoginEvent::Ended(ended.await) };
    loop {
        let left = engine.access().time_left(&who).unwrap_or(Duration::MAX);
        tokio::select! {
            biased;
            denied = &mut ended => return LoginEvent::Ended(denied),
            () = std::future::ready(()), if left <= notice => return LoginEvent::Expiring(left),
            _ = timeout(left.saturating_sub(notice), changed.notified()) => {}
        }
    }
}
