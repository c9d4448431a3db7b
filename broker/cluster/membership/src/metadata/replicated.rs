//! The metadata of a node, replicated by the quorum: opening them, founding a cluster, proposing, registering.
//!
//! Not here: joining and the choice of voters (`membership`), and a new cluster after a lost quorum (`recovery`).

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use arc_swap::ArcSwap;
use futures_util::future::BoxFuture;
use levada_log::Storage;
use levada_metadata::{Applied, Command, Image, NodeRefusal, Refusal, Registration, decode_result};
use levada_model::{ClusterCause, ClusterError, ClusterId, Incarnation, NodeId};
use levada_partition::FenceError;
use levada_peers::PeerClient;
use levada_raft::{Quorum, QuorumError, QuorumOptions, Stored};
use levada_replication::FIRST_NODE;
use levada_threads::{WatchedValue, random_id, run_blocking};
use parking_lot::Mutex;

use super::host::{OnWriteError, QuorumHost, image_of, state_of};
use super::identity::Identity;
use super::store::{self, Store, open_error};
use super::{Change, Condition, Metadata, MetadataError, Proposal};
use crate::error::{NodeFailure, OpenError};
use crate::options::ClusterOptions;

/// The metadata of a node. A single node is a quorum of one.
pub struct ReplicatedMetadata {
    pub(crate) host: Arc<QuorumHost>,
    pub(crate) quorum: Arc<Quorum>,
    /// This node and its registered address at the start, if it advertises another one now.
    pub(crate) moved_from: Option<(NodeId, String)>,
    node: AtomicU32,
    /// Locked from the check of a condition until its command is applied, so that this node's own do not make each
    /// other fail.
    conditions: tokio::sync::Mutex<()>,
    /// Whether the node has ended its last incarnation. Locked while it registers again.
    has_left: tokio::sync::Mutex<bool>,
}

impl ReplicatedMetadata {
    /// Writes the metadata of a directory that has none. If the image has no nodes, the directory starts as the first
    /// node of its cluster. Blocks.
    pub fn create(storage: &dyn Storage, data_dir: &Path, image: &Image) -> Result<(), OpenError> {
        store::create(storage, data_dir, image)
    }

    /// Checks that the release which wrote a directory can return after this node has run with `--hold-upgrade`.
    /// Blocks.
    pub fn check_held_upgrade(
        storage: &dyn Storage,
        data_dir: &Path,
        options: &ClusterOptions,
    ) -> Result<(), OpenError> {
        if !store::exists(storage, data_dir) {
            return Ok(());
        }
        let (_, contents) = Store::open(storage, data_dir, false)?;
        if contents.predates_clusters() || options.needs_migration(&contents.image) {
            let detail = "they are older than the previous release, so this start would migrate them, and --hold-upgrade \
                          could not keep the way back open; copy the data directories of all nodes, and start without the flag";
            return Err(open_error(data_dir, detail));
        }
        Ok(())
    }

    /// Reads the metadata in `data_dir`, or creates empty ones if there are none and `may_be_new`. Nothing runs yet.
    /// Blocks.
    pub fn load(
        storage: &dyn Storage,
        data_dir: &Path,
        may_be_new: bool,
        options: ClusterOptions,
        on_write_error: OnWriteError,
    ) -> Result<Self, OpenError> {
        let (store, contents) = Store::open(storage, data_dir, may_be_new)?;
        let mut identity = contents.identity.unwrap_or_else(Identity::random);
        identity.history.raise();
        let moved_from = identity.member.and_then(|(_, node)| {
            let address = &contents.image.nodes.get(node)?.details.address;
            (*address != options.advertise).then(|| (node, address.clone()))
        });
        let peers = Arc::new(options.peer_client());
        contents.image.nodes.0.iter().for_each(|(id, node)| peers.set_address(*id, &node.details.address));
        peers.tls().inspect(|tls| tls.offer_keys(&contents.image.trust.nodes));
        let quorum_options =
            QuorumOptions { election_timeout: options.election_timeout, kept_entries: options.kept_entries };
        let host = Arc::new(QuorumHost {
            options,
            peers,
            identity: Mutex::new(identity),
            failure: WatchedValue::default(),
            store: Mutex::new(store),
            image: ArcSwap::new(contents.image.clone()),
            changes: Arc::new(WatchedValue::new(Some(0))),
            on_write_error,
        });
        let state = state_of(contents.image);
        let stored = Stored { head: contents.head, entries: contents.entries, applied: contents.applied, state };
        let quorum = Quorum::load(host.clone(), quorum_options, stored)
            .map_err(|detail| open_error(data_dir, &format!("{detail}; nothing was changed")))?;
        Ok(Self {
            host,
            quorum: Arc::new(quorum),
            moved_from,
            node: 0.into(),
            conditions: ().into(),
            has_left: false.into(),
        })
    }

    /// Registers and starts a node that needs no other one, with one durable write: the only voter, a directory from
    /// before there were clusters, or an empty one that founds a cluster. Returns false for any other node. Blocks.
    ///
    /// `next_command` gets the image with the registration. Its command is part of the same write.
    pub fn start_alone(
        &self,
        data_dir: &Path,
        kept: bool,
        next_command: &dyn Fn(&Image, NodeId) -> Option<Command>,
    ) -> Result<bool, OpenError> {
        let identity = self.host.identity.lock().clone();
        if let Some(failure) = identity.failure_as_copy() {
            return Err(failure.into());
        }
        let Identity { member, is_founding, .. } = identity;
        if self.host.options.needs_migration(&self.image()) && self.image().nodes.members().count() > 1 {
            // The node must first check that the other members are stopped.
            return Ok(false);
        }
        let stored_id = self.image().cluster_id;
        let (cluster, node) = match member {
            Some((cluster, node)) if self.quorum.is_only_voter(node) && !is_founding => (cluster, node),
            None if !stored_id.0.is_nil() => (stored_id, FIRST_NODE),
            None if self.host.options.join.is_empty() => (ClusterId(random_id()), FIRST_NODE),
            Some(_) | None => return Ok(false),
        };
        let first = member.is_none().then(|| self.as_first_node()).transpose().map_err(NodeFailure::Broken)?;
        let mut is_registered = false;
        let led = self.lead_alone(node, |image| {
            if member.is_none() {
                self.fill_first_image(image, cluster, first.as_slice())?;
            }
            // A node that was removed must still pass its vote on.
            if image.nodes.is_member(node) {
                let registration = self.registration(image, node, kept);
                is_registered = image.apply(&registration)? == Applied::Done;
            }
            if let Some(command) = next_command(image, node) {
                image.apply(&command)?;
            }
            Ok(())
        });
        led.map_err(|detail| open_error(data_dir, &detail))?;
        self.host.identity.lock().member = Some((cluster, node));
        match self.quorum.flush() {
            Err(error) if !error.is_full => return Err(open_error(data_dir, &error.reason)),
            // On a full disk the node serves reads and deletions. The write is repeated before the next command.
            Ok(()) | Err(_) if is_registered => self.start(cluster, node),
            Ok(()) | Err(_) => (),
        }
        Ok(is_registered)
    }

    /// Whether the directory has the format of one with a journal, which earlier versions reject.
    pub fn has_journal_format(&self) -> bool {
        self.host.store.lock().has_journal()
    }

    /// Durably gives the directory that format. Returns whether it has it. Blocks.
    pub fn raise_journal_format(&self) -> bool {
        let mut store = self.host.store.lock();
        !store.is_closed() && store.set_has_journal(true).inspect_err(&self.host.on_write_error).unwrap_or(false)
    }

    /// Durably gives closed metadata the format of a directory without a journal. Blocks.
    pub fn lower_journal_format(storage: &dyn Storage, data_dir: &Path) -> Result<(), OpenError> {
        let (mut store, _) = Store::open(storage, data_dir, false)?;
        store.set_has_journal(false).map(drop).map_err(|error| open_error(data_dir, &error.reason))
    }

    /// This node's end of the calls between nodes. The metadata keep its identity and addresses current.
    pub fn peers(&self) -> &Arc<PeerClient> {
        &self.host.peers
    }

    /// Changes the image without the log: see [`Quorum::lead_alone`].
    pub(crate) fn lead_alone(
        &self,
        node: NodeId,
        mut change: impl FnMut(&mut Image) -> Result<(), Refusal>,
    ) -> Result<(), String> {
        self.quorum.lead_alone(node, &mut |state| {
            let mut image = Image::clone(image_of(&state));
            change(&mut image).map_err(|refusal| refusal.to_string())?;
            Ok(state_of(Arc::new(image)))
        })
    }

    /// Begins to take part in the quorum.
    pub(crate) fn start(&self, cluster: ClusterId, node: NodeId) {
        self.node.store(node.0, Ordering::Release);
        self.host.peers.set_identity(cluster, node);
        let (incarnation, _) = self.host.identity.lock().history.newest();
        self.quorum.start(node, incarnation.0);
    }

    /// Makes the identity durable.
    pub(crate) async fn store_identity(&self) -> Result<(), MetadataError> {
        let quorum = self.quorum.clone();
        let flushed = run_blocking(move || quorum.flush()).await;
        flushed.map_err(|error| explain(&self.host, &self.quorum, QuorumError::Unavailable { error, possible: false }))
    }

    /// Registers the newest incarnation, which is stored. If the cluster rejects it, the node has a failure.
    pub(crate) async fn register(&self, kept: bool) -> Result<(), MetadataError> {
        let node = self.node();
        let options = &self.host.options;
        if options.hold_upgrade {
            // A new node does not know the level of the cluster yet.
            self.quorum.catch_up().await.map_err(|error| explain(&self.host, &self.quorum, error))?;
        }
        let refusal = match self.propose(self.registration(&self.image(), node, kept)).await {
            Ok(Change { applied: Applied::OldCopy, .. }) => NodeRefusal::LateRegistration(node).into(),
            Err(MetadataError::Refused(refusal)) => refusal,
            other => return other.map(drop),
        };
        self.host.set_failure(match &refusal {
            Refusal::Node(NodeRefusal::LateRegistration(_)) => NodeFailure::OldCopy(node),
            // The others may need its vote to remove it from the quorum. They report the removal after that.
            Refusal::Node(NodeRefusal::Removed(_)) => return Err(refusal.into()),
            // The upgrade was finalized meanwhile. The next attempt has the new level.
            Refusal::Node(NodeRefusal::OldVersion { needed, .. }) if *needed <= options.feature_level => {
                return Err(refusal.into());
            }
            other => NodeFailure::Rejected(other.to_string()),
        });
        Err(refusal.into())
    }

    /// Ends this node's incarnation, and begins no other one.
    pub(crate) async fn leave(&self) -> Result<(), MetadataError> {
        *self.has_left.lock().await = true;
        self.propose(Command::EndNode { node: self.node(), incarnation: self.incarnation() }).await.map(drop)
    }

    fn registration(&self, image: &Image, node: NodeId, kept: bool) -> Command {
        let (incarnation, id) = self.host.identity.lock().history.newest();
        let mut details = self.host.options.details();
        let of_cluster = image.nodes.feature_level();
        if self.host.options.hold_upgrade && of_cluster < details.feature_level {
            details.feature_level = of_cluster;
        }
        Command::RegisterNode(Registration { node, incarnation, id, details, kept })
    }

    fn submit(
        &self,
        command: &Command,
        if_revision: Option<u64>,
    ) -> impl Future<Output = Result<Option<Change>, MetadataError>> + use<> {
        debug_assert!(!command.needs_upgrade() || self.image().nodes.is_upgraded(), "an older node cannot read it");
        let command = String::from_utf8(command.to_bytes()).expect("JSON is UTF-8");
        let host = self.host.clone();
        let quorum = self.quorum.clone();
        async move {
            let answer = quorum.propose(command.into(), if_revision).await;
            let Some(answer) = answer.map_err(|error| explain(&host, &quorum, error))? else { return Ok(None) };
            let result = decode_result(answer.as_bytes()).map_err(|error| {
                let reason = format!("the result of a change of the metadata: {error}");
                MetadataError::Fenced { error: FenceError::new(reason).or_possible(true), is_full: false }
            })?;
            Ok(Some(Change { applied: result?, image: host.image.load_full() }))
        }
    }
}

#[cfg(feature = "sim")]
impl ReplicatedMetadata {
    /// Stores a state that no command can create, as an earlier version may have stored it. For a single node that is
    /// not started.
    pub fn put_unchecked(&self, change: impl Fn(&mut Image)) {
        let changed = self.lead_alone(FIRST_NODE, |image| {
            change(image);
            Ok(())
        });
        changed.expect("the log can be read");
        self.quorum.flush().expect("written");
    }
}

impl Metadata for ReplicatedMetadata {
    fn propose(&self, command: Command) -> Proposal {
        let change = self.submit(&command, None);
        Box::pin(async { Ok(change.await?.expect("a command without a condition has an answer")) })
    }

    fn propose_if<'a>(
        &'a self,
        command: Command,
        condition: Condition<'a>,
    ) -> BoxFuture<'a, Result<Option<Change>, MetadataError>> {
        Box::pin(async move {
            // Without a quorum all calls fail here together, and not one after the other.
            self.quorum.catch_up().await.map_err(|error| explain(&self.host, &self.quorum, error))?;
            let _guard = self.conditions.lock().await;
            loop {
                let revision = self.quorum.revision();
                if !condition(&self.image()) {
                    return Ok(None);
                }
                if let Some(change) = self.submit(&command, Some(revision)).await? {
                    return Ok(Some(change));
                }
            }
        })
    }

    fn catch_up(&self) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(async {
            self.quorum.catch_up().await.map_err(|error| match error {
                QuorumError::NoQuorum { .. } => self.no_quorum(),
                QuorumError::Unavailable { error, .. } => {
                    let message =
                        format!("node {} cannot follow the controller: {error}; use another node", self.node());
                    ClusterError::new(ClusterCause::NoQuorum, message)
                }
            })
        })
    }

    fn register_again(&self, ended: Incarnation) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let has_left = self.has_left.lock().await;
            if *has_left || self.incarnation() > ended || !self.image().nodes.is_member(self.node()) {
                return;
            }
            // A higher one is left from an attempt that failed.
            if self.host.identity.lock().history.newest().0 <= ended {
                self.host.identity.lock().history.raise();
            }
            let registered = async {
                self.store_identity().await?;
                self.register(true).await
            };
            match registered.await {
                Ok(()) => {
                    tracing::info!(node = %self.node(), incarnation = %self.incarnation(), "the node has registered again")
                }
                Err(error) => tracing::warn!(node = %self.node(), %error, "the node could not register again"),
            }
        })
    }

    fn image(&self) -> Arc<Image> {
        self.host.image.load_full()
    }

    fn changes(&self) -> Arc<WatchedValue<Option<u64>>> {
        self.host.changes.clone()
    }

    fn node(&self) -> NodeId {
        NodeId(self.node.load(Ordering::Acquire))
    }

    fn incarnation(&self) -> Incarnation {
        self.host.image.load().nodes.get(self.node()).map_or(Incarnation(0), |node| node.incarnation)
    }

    fn controller(&self) -> Option<NodeId> {
        self.quorum.leader()
    }

    fn voters(&self) -> Vec<NodeId> {
        self.quorum.members().voters.into_iter().collect()
    }

    fn set_abstaining(&self, abstains: bool) {
        self.quorum.set_abstaining(abstains);
    }

    fn no_quorum(&self) -> ClusterError {
        no_quorum(&self.host, &self.quorum)
    }

    fn close(&self) {
        self.quorum.stop();
        self.host.store.lock().close();
        self.host.changes.modify(|count| *count = None);
    }
}

impl Drop for ReplicatedMetadata {
    fn drop(&mut self) {
        self.close();
    }
}

fn explain(host: &QuorumHost, quorum: &Quorum, error: QuorumError) -> MetadataError {
    match error {
        QuorumError::NoQuorum { possible } => no_quorum(host, quorum).or_possible(possible).into(),
        QuorumError::Unavailable { error, possible } => {
            MetadataError::Fenced { error: FenceError::new(error.reason).or_possible(possible), is_full: error.is_full }
        }
    }
}

fn no_quorum(host: &QuorumHost, quorum: &Quorum) -> ClusterError {
    let image = host.image.load();
    let sets = quorum.voter_sets();
    let majorities = sets.iter().zip(["voters", "new voters"]).map(|(voters, kind)| {
        let names = voters.iter().map(|id| match image.nodes.get(*id) {
            Some(node) => format!("node {id} at {}", node.details.address),
            None => format!("node {id}"),
        });
        format!("{} of the {kind} ({})", voters.len() / 2 + 1, names.collect::<Vec<_>>().join(", "))
    });
    let message = if sets.iter().all(Vec::is_empty) {
        format!(
            "no quorum: the controller has not called this node; check that it can reach {}",
            host.options.advertise
        )
    } else {
        format!(
            "no quorum: this node has no contact with a controller, which needs {}; start them or \
             repair the network; if they are lost for ever, see `levada cluster recover`",
            majorities.collect::<Vec<_>>().join(" and "),
        )
    };
    ClusterError::new(ClusterCause::NoQuorum, message)
}
