//! Which nodes belong to the cluster: each has its own key for TLS, and the metadata list the public keys.
//!
//! There is no certificate authority. Every node would have its private key in the metadata, so a removed node could
//! still make certificates. A list has no secret and nothing that expires, and removing a node takes its key off the
//! list.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use levada_model::{ClusterId, DirectoryId, Timestamp};
use serde::{Deserialize, Serialize};

use crate::{AccessRefusal, ScramMechanism, Secret};

const INVITATION_PREFIX: &str = "lvi_";
/// The suffix that distinguishes an invitation from a shared secret, even if its beginning was cut off.
const INVITATION_SUFFIX: &str = ".invitation";

/// A SHA-256 digest in Base64 for URLs, such as of a node's public key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Fingerprint(String);

/// The keys of all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeKeys {
    /// Counts the changes. A node that gets lists from several sources uses the highest version.
    pub version: u64,
    /// Whether nodes call each other only over TLS. It never becomes false again.
    pub is_required: bool,
    /// The key of each data directory that is a node, or that was invited to become one.
    pub keys: BTreeMap<DirectoryId, Fingerprint>,
}

/// The keys of the nodes, and the invitations that are not used yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TrustImage {
    pub nodes: Arc<NodeKeys>,
    /// When each invitation ends, by the fingerprint of its secret.
    pub invitations: BTreeMap<Fingerprint, Timestamp>,
}

/// A change of a [`TrustImage`]. The names of variants and fields are part of the serialized form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum TrustChange {
    /// Adds keys. Calls without TLS are still accepted.
    AddKeys(BTreeMap<DirectoryId, Fingerprint>),
    /// Removes the key of a directory.
    RemoveKey(DirectoryId),
    /// Ends calls without TLS, and with them the shared secret.
    RequireKeys,
    /// Stores an invitation, and removes those that have ended.
    Invite {
        /// The fingerprint of its secret.
        secret: Fingerprint,
        /// The present time.
        now: Timestamp,
        /// When it ends.
        expires: Timestamp,
    },
    /// Uses up an invitation for the key of a directory.
    Redeem {
        /// The fingerprint of its secret.
        secret: Fingerprint,
        /// The present time.
        now: Timestamp,
        directory: DirectoryId,
        key: Fingerprint,
    },
}

/// What a new node needs to find its cluster, to recognise it, and to be accepted.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitation {
    pub cluster: ClusterId,
    /// The addresses of its nodes.
    pub addresses: Vec<String>,
    /// The keys of its nodes.
    pub nodes: Arc<NodeKeys>,
    /// The single-use secret.
    pub secret: String,
}

impl Fingerprint {
    /// The fingerprint of these bytes.
    pub fn of(bytes: &[u8]) -> Self {
        Self(BASE64_URL_SAFE_NO_PAD.encode(ScramMechanism::Sha256.hash(bytes)))
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl NodeKeys {
    /// Whether a key is that of a node.
    pub fn contains(&self, key: &Fingerprint) -> bool {
        self.keys.values().any(|own| own == key)
    }
}

impl TrustImage {
    /// Whether no node has ever had a key.
    pub fn is_unused(&self) -> bool {
        self.nodes.version == 0
    }

    /// Applies a change.
    ///
    /// # Errors
    /// When an invitation is not valid.
    pub fn apply(&mut self, change: &TrustChange) -> Result<(), AccessRefusal> {
        match change {
            TrustChange::AddKeys(keys) => self.change_nodes().keys.extend(keys.clone()),
            TrustChange::RemoveKey(directory) => drop(self.change_nodes().keys.remove(directory)),
            TrustChange::RequireKeys => self.change_nodes().is_required = true,
            TrustChange::Invite { secret, now, expires } => {
                self.invitations.retain(|_, end| *end > *now);
                self.invitations.insert(secret.clone(), *expires);
            }
            TrustChange::Redeem { secret, now, directory, key } => {
                self.check_invitation(secret, *now)?;
                self.invitations.remove(secret);
                self.change_nodes().keys.insert(*directory, key.clone());
            }
        }
        Ok(())
    }

    /// Checks that an invitation can be used.
    ///
    /// # Errors
    /// When it cannot.
    pub fn check_invitation(&self, secret: &Fingerprint, now: Timestamp) -> Result<(), AccessRefusal> {
        if self.invitations.get(secret).is_some_and(|end| *end > now) {
            return Ok(());
        }
        let reason = "the invitation was already used, or has expired; `levada cluster invite` writes a new one";
        Err(AccessRefusal::Invalid(reason.to_owned()))
    }

    fn change_nodes(&mut self) -> &mut NodeKeys {
        let nodes = Arc::make_mut(&mut self.nodes);
        nodes.version += 1;
        nodes
    }
}

impl Invitation {
    /// The invitation in the text of a file; none if the text is not meant as one.
    ///
    /// # Errors
    /// The rule, when it is damaged.
    pub fn parse(text: &str) -> Result<Option<Self>, &'static str> {
        // Mail programs and terminals wrap long lines.
        let text: String = text.split_whitespace().collect();
        if !text.starts_with(INVITATION_PREFIX) && !text.contains(INVITATION_SUFFIX) {
            return Ok(None);
        }
        let encoded = text.strip_prefix(INVITATION_PREFIX).unwrap_or_default().trim_end_matches(INVITATION_SUFFIX);
        serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(encoded).unwrap_or_default())
            .map(Some)
            .or(Err("the invitation is incomplete or damaged; copy the whole file again"))
    }

    /// The text for a file.
    pub fn to_text(&self) -> Secret {
        let json = serde_json::to_vec(self).expect("plain data has a JSON form");
        Secret::new(format!("{INVITATION_PREFIX}{}{INVITATION_SUFFIX}", BASE64_URL_SAFE_NO_PAD.encode(json)))
    }
}

impl fmt::Debug for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Invitation").field("cluster", &self.cluster).finish_non_exhaustive()
    }
}
