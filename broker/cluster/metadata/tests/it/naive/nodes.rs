//! The nodes of the cluster. Not here: what their commands do to the partitions (`rows`).

use std::collections::BTreeMap;

use levada_metadata::{Image, PartitionImage, Registration};
use levada_model::{DirectoryId, FeatureLevel, Incarnation, NodeId, RegistrationId};
use levada_replication::{Membership, NodeDetails};

#[derive(Clone, Debug, PartialEq)]
struct NaiveNode {
    directory: DirectoryId,
    membership: Membership,
    is_live: bool,
    /// The registrations of the incarnations from 1 on. The generator skips no incarnation.
    registrations: Vec<RegistrationId>,
    details: NodeDetails,
    listeners: BTreeMap<String, String>,
}

/// Each method that changes the nodes says whether its command is taken.
#[derive(Clone, Default)]
pub(super) struct NaiveNodes(BTreeMap<NodeId, NaiveNode>);

impl NaiveNodes {
    pub(super) fn add(&mut self, directory: DirectoryId, details: &NodeDetails) -> bool {
        if self.is_too_old(details) {
            return false;
        }
        if let Some(node) = self.0.values_mut().find(|node| node.directory == directory) {
            if node.membership != Membership::Removed && node.registrations.is_empty() {
                node.details = details.clone();
            }
            return node.membership != Membership::Removed;
        }
        let node = NaiveNode {
            directory,
            membership: Membership::Active,
            is_live: false,
            registrations: Vec::new(),
            details: details.clone(),
            listeners: BTreeMap::new(),
        };
        self.0.insert(NodeId(u32::try_from(self.0.len()).expect("small") + 1), node);
        true
    }

    pub(super) fn register(&mut self, registration: &Registration) -> bool {
        if self.is_too_old(&registration.details) {
            return false;
        }
        let has_copy_checks = self.members().all(|node| node.details.feature_level.number() >= 18);
        let Some(node) = self.member_mut(registration.node) else { return false };
        let number = usize::try_from(registration.incarnation.0).expect("small");
        match node.registrations.get(number - 1) {
            // A repeat is taken, unless a later incarnation has registered.
            Some(id) if *id == registration.id => return number == node.registrations.len(),
            // Two copies of the directory have used this number.
            Some(_) if has_copy_checks => (),
            Some(_) => node.is_live = false,
            None => {
                node.registrations.push(registration.id);
                node.details = registration.details.clone();
                node.is_live = true;
            }
        }
        true
    }

    pub(super) fn raise(&mut self, level: FeatureLevel, runs: &[(NodeId, Incarnation)]) -> bool {
        for (id, incarnation) in runs {
            if let Some(node) = self.member_mut(*id).filter(|node| node.registrations.len() as u64 == incarnation.0) {
                node.details.feature_level = level.max(node.details.feature_level);
            }
        }
        true
    }

    pub(super) fn set_listeners(&mut self, id: NodeId, listeners: &BTreeMap<String, String>) -> bool {
        let Some(node) = self.member_mut(id) else { return false };
        node.listeners = listeners.clone();
        true
    }

    pub(super) fn end(&mut self, id: NodeId, incarnation: Incarnation) -> bool {
        if let Some(node) = self.member_mut(id).filter(|node| node.registrations.len() as u64 == incarnation.0) {
            node.is_live = false;
        }
        true
    }

    pub(super) fn drain(&mut self, id: NodeId, draining: bool) -> bool {
        if draining && self.working().iter().all(|other| *other == id) {
            return false;
        }
        let Some(node) = self.member_mut(id) else { return false };
        node.membership = if draining { Membership::Draining } else { Membership::Active };
        true
    }

    pub(super) fn remove(&mut self, id: NodeId, before: &Image) -> bool {
        let working = self.working();
        let Some(node) = self.member_mut(id) else { return false };
        let mut rows = before.all_rows().filter(|row| row.replicas.contains(&id));
        if working.is_empty() || working.contains(&id) || rows.any(|row| needs(row, id, node.is_live, &working)) {
            return false;
        }
        node.membership = Membership::Removed;
        node.is_live = false;
        true
    }

    pub(super) fn member_count(&self) -> usize {
        self.members().count()
    }

    pub(super) fn check(&self, image: &Image) {
        assert_eq!(image.nodes.0.keys().collect::<Vec<_>>(), self.0.keys().collect::<Vec<_>>());
        for (node, naive) in image.nodes.0.values().zip(self.0.values()) {
            assert_eq!((node.directory, node.membership), (naive.directory, naive.membership));
            assert_eq!((node.is_live, node.incarnation.0), (naive.is_live, naive.registrations.len() as u64));
            assert_eq!((&node.details, &node.kafka_listeners), (&naive.details, &naive.listeners));
        }
    }

    fn is_too_old(&self, details: &NodeDetails) -> bool {
        self.member_count() > 0
            && self.members().all(|node| node.details.feature_level.number() > details.feature_level.number())
    }

    fn members(&self) -> impl Iterator<Item = &NaiveNode> {
        self.0.values().filter(|node| node.membership != Membership::Removed)
    }

    fn member_mut(&mut self, id: NodeId) -> Option<&mut NaiveNode> {
        self.0.get_mut(&id).filter(|node| node.membership != Membership::Removed)
    }

    fn working(&self) -> Vec<NodeId> {
        let working = self.0.iter().filter(|(_, node)| node.is_live && node.membership == Membership::Active);
        working.map(|(id, _)| *id).collect()
    }
}

/// Whether a partition still needs this replica: only it has all records, or it is live and can still move.
fn needs(row: &PartitionImage, node: NodeId, is_live: bool, working: &[NodeId]) -> bool {
    let can_move = row.is_reassigning() || working.iter().any(|other| !row.replicas.contains(other));
    (is_live && can_move) || row.isr.iter().chain(&row.eligible).all(|other| *other == node)
}
