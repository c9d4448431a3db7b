//! A node runs only in a cluster that has at least the level of the previous release. Older metadata are migrated
//! once, by one command, after all nodes have been stopped. Not here: the upgrade from the previous release, which goes
//! node by node (`levada_engine`).

use levada_metadata::{Command, Image};
use levada_model::NodeId;
use levada_peers::{PeerCall, PeerError, PeerRejection};
use levada_threads::join_all;
use serde::{Deserialize, Serialize};

use super::Membership;
use crate::error::NodeFailure;
use crate::metadata::{Metadata, MetadataError};
use crate::options::ClusterOptions;

/// Asks a node for the level of its binary, also while it starts. Releases before 0.5.0 reject the call as unknown.
#[derive(Serialize, Deserialize)]
pub(super) struct ReadRelease;

impl PeerCall for ReadRelease {
    const NAME: &'static str = "quorum-release";
    type Response = u32;
}

impl Membership {
    /// Raises an older cluster to the lowest level at which this node runs. It never returns if an older node runs.
    pub(super) async fn migrate(&self) -> Result<(), MetadataError> {
        let options = &self.metadata.host.options;
        if self.metadata.image().nodes.feature_level() >= options.lowest_level() {
            return Ok(());
        }
        // Another node may have migrated the cluster, and a new node does not know its level yet.
        if let Err(error) = self.metadata.catch_up().await {
            // Only a write tells a failed disk from a missing quorum.
            return self.metadata.store_identity().await.and(Err(error.into()));
        }
        // Read before the check, so that the command skips a node that registers after it.
        let Some(command) = migration(&self.metadata.image(), options) else { return Ok(()) };
        self.refuse_older_nodes().await;
        self.metadata.propose(command).await?;
        tracing::info!(level = options.lowest_level().number(), "the metadata of an older release were migrated");
        Ok(())
    }

    /// Fails this node if the cluster needs the migration while a node runs another release. It then never returns.
    pub(super) async fn refuse_older_nodes(&self) {
        let image = self.metadata.image();
        if !self.metadata.host.options.needs_migration(&image) {
            return;
        }
        let own = self.metadata.host.identity.lock().member.map(|(_, node)| node);
        let others: Vec<_> = image.nodes.members().map(|(node, _)| node).filter(|node| Some(*node) != own).collect();
        let are_older = join_all(others.iter().map(|node| self.runs_older_release(*node))).await;
        if let Some((&node, _)) = others.iter().zip(are_older).find(|(_, is_older)| *is_older) {
            self.fail(NodeFailure::OlderRelease { node, level: image.nodes.feature_level().number() });
            std::future::pending().await
        }
    }

    /// A node that does not answer counts as stopped. If it runs nevertheless, it stops at the first command that it
    /// cannot read.
    async fn runs_older_release(&self, node: NodeId) -> bool {
        let host = &self.metadata.host;
        match host.peers.call(node, &ReadRelease, self.after(1)).await {
            Ok(level) => level < host.options.feature_level,
            Err(error) => matches!(error, PeerError::Rejected(PeerRejection::UnknownCall(_))),
        }
    }
}

/// The command raises all members, because the level of a cluster also counts the dead ones.
fn migration(image: &Image, options: &ClusterOptions) -> Option<Command> {
    let nodes = image.nodes.members().map(|(node, member)| (node, member.incarnation)).collect();
    options.needs_migration(image).then(|| Command::RaiseLevel { level: options.lowest_level(), nodes })
}
