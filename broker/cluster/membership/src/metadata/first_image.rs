//! The metadata with which a cluster begins: its nodes, their keys, and its first administrators. Not here: when
//! several nodes may found a cluster (`membership`).

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_access::{Fingerprint, TrustChange};
use levada_metadata::{Command, Image, Refusal};
use levada_model::{ClusterId, CollectTree, DirectoryId};
use levada_replication::NodeDetails;
use levada_threads::random_id;
use serde::{Deserialize, Serialize};

use super::host::state_of;
use super::{Metadata, ReplicatedMetadata};

/// A node with which a cluster begins.
#[derive(Serialize, Deserialize)]
pub(crate) struct FirstNode {
    pub(crate) directory: DirectoryId,
    pub(crate) details: NodeDetails,
    /// The node's key, or `None` if the cluster begins without TLS between its nodes.
    key: Option<Fingerprint>,
}

impl ReplicatedMetadata {
    /// This node as a part of a new cluster. It blocks if it has to create the key; a node with a join secret has one
    /// already.
    pub(crate) fn as_first_node(&self) -> Result<FirstNode, String> {
        let options = &self.host.options;
        // The calls of a node need no login, so a cluster with a principal must be secured.
        let needs_key = options.has_join_secret || !options.first_admins.changes.is_empty();
        let key = match self.host.peers.tls() {
            Some(tls) if needs_key => Some(tls.own_key()?),
            _ => None,
        };
        Ok(FirstNode { directory: self.host.identity.lock().directory, details: options.details(), key })
    }

    /// Begins the metadata of a new cluster in memory. `voters` gets the number of nodes, and says how many of them
    /// vote.
    pub(crate) fn found_with(&self, nodes: &[FirstNode], voters: impl Fn(usize) -> usize) -> Result<(), String> {
        let mut image = Image::clone(&self.image());
        self.fill_first_image(&mut image, ClusterId(random_id()), nodes).map_err(|refusal| refusal.to_string())?;
        let members: Vec<_> = image.nodes.members().map(|(node, _)| node).collect();
        self.quorum.begin(state_of(Arc::new(image)), &members, voters(members.len()));
        Ok(())
    }

    /// Gives an image without nodes its cluster. One from a backup has no credentials, so it gets the administrators
    /// too.
    pub(super) fn fill_first_image(
        &self,
        image: &mut Image,
        cluster: ClusterId,
        nodes: &[FirstNode],
    ) -> Result<(), Refusal> {
        image.cluster_id = cluster;
        for node in nodes {
            image.apply(&Command::AddNode { directory: node.directory, details: node.details.clone() })?;
        }
        let keys: BTreeMap<_, _> =
            nodes.iter().filter_map(|node| Some((node.directory, node.key.clone()?))).collect_tree();
        if !keys.is_empty() {
            image.apply(&Command::ChangeTrust(TrustChange::AddKeys(keys)))?;
            image.apply(&Command::ChangeTrust(TrustChange::RequireKeys))?;
        }
        let admins = &self.host.options.first_admins;
        if !admins.changes.is_empty() {
            let command = Box::new(Command::ChangeAccess(admins.changes.clone()));
            image.apply(&Command::Audited { entries: admins.entries.clone(), command })?;
        }
        Ok(())
    }
}
