//! The TLS of simulated nodes that have a join secret: which calls pass, and which responses count as proved. The rules
//! are those of `broker/protocols/http/src/peers`, without handshakes.

use std::io;
use std::path::Path;
use std::sync::Arc;

use levada_access::{Fingerprint, NodeKeys};
use levada_engine::{JOIN_SECRET_CALLS, PeerError, PeerRejection, PeerTls, STANDING_CALL};
use levada_log::Storage;
use levada_threads::random_id;
use parking_lot::Mutex;

/// The key and the join secret of one process, and the keys that it knows.
pub(crate) struct Keys {
    own: Result<Fingerprint, String>,
    join_secret: u32,
    known: Mutex<Arc<NodeKeys>>,
}

impl Keys {
    pub(crate) fn open(disk: &dyn Storage, join_secret: u32) -> Self {
        Self { own: read_or_create_key(disk).map_err(|error| error.to_string()), join_secret, known: Mutex::default() }
    }

    /// Checks a call of this process. Returns whether the receiver proves its response.
    pub(crate) fn check_call(&self, name: &str, receiver: &Self) -> Result<bool, PeerError> {
        let shares_secret = self.join_secret == receiver.join_secret;
        if name == STANDING_CALL {
            Ok(shares_secret || self.knows(receiver))
        } else if JOIN_SECRET_CALLS.contains(&name) {
            shares_secret.then_some(true).ok_or_else(|| forbidden("the nodes have no join secret in common"))
        } else if !self.knows(receiver) {
            Err(PeerError::NotSent("the key of the other end is not that of a node of this cluster".to_owned()))
        } else {
            receiver.check_caller(self).map(|()| true)
        }
    }

    /// The receiver's check of any call without a rule of its own.
    pub(crate) fn check_caller(&self, caller: &Self) -> Result<(), PeerError> {
        if self.knows(caller) { Ok(()) } else { Err(forbidden("the cluster does not know the key of the caller")) }
    }

    fn knows(&self, other: &Self) -> bool {
        other.own.as_ref().is_ok_and(|key| self.keys().contains(key))
    }
}

impl PeerTls for Keys {
    fn own_key(&self) -> Result<Fingerprint, String> {
        self.own.clone()
    }

    fn keys(&self) -> Arc<NodeKeys> {
        self.known.lock().clone()
    }

    fn offer_keys(&self, keys: &Arc<NodeKeys>) {
        let mut known = self.known.lock();
        if keys.version > known.version {
            *known = keys.clone();
        }
    }
}

/// The key is the name of an empty file, so it moves with its disk.
fn read_or_create_key(disk: &dyn Storage) -> io::Result<Fingerprint> {
    let root = Path::new(".");
    let name = match disk.list(root)?.into_iter().find(|name| name.starts_with("key-")) {
        Some(name) => name,
        None => format!("key-{}", random_id()),
    };
    disk.open(Path::new(&name))?.sync_data()?;
    disk.sync_dir(root)?;
    Ok(Fingerprint::of(name.as_bytes()))
}

fn forbidden(reason: &str) -> PeerError {
    PeerRejection::Forbidden(reason.to_owned()).into()
}
