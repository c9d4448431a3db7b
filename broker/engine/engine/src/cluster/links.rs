//! Each node pings all other members, also dead ones, and learns their links from the responses. A single node sends no
//! pings.
//!
//! Not here: the rules (`levada_replication::Links`), and ending an excluded node (`heartbeats`).

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use levada_metadata::Image;
use levada_model::{NodeId, ordered};
use levada_node_context::Context;
use levada_peers::PeerCall;
use levada_replication::{LinkReport, Links};
use levada_threads::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until};

use super::controller::{controls_others, tick_since};

/// What this node knows about the links between the nodes.
pub(crate) struct LinkMonitor {
    context: Arc<Context>,
    outcome: Mutex<Outcome>,
}

/// What follows from the pings so far.
#[derive(Default)]
struct Outcome {
    report: LinkReport,
    broken: Vec<(NodeId, NodeId)>,
    excluded: Vec<NodeId>,
    /// Whether a controller may end the excluded nodes.
    is_final: bool,
}

/// A node checks that it can call another one, and asks for that node's links.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadLinks;

impl PeerCall for ReadLinks {
    const NAME: &'static str = "heartbeat-links";
    type Response = LinkReport;
}

impl LinkMonitor {
    pub(crate) fn new(context: Arc<Context>) -> Self {
        Self { context, outcome: Mutex::default() }
    }

    /// Answers [`ReadLinks`].
    pub(crate) fn report(&self) -> LinkReport {
        self.outcome.lock().report.clone()
    }

    /// The caller and the receiver of each broken link between running nodes.
    pub(crate) fn broken(&self) -> Vec<(NodeId, NodeId)> {
        self.outcome.lock().broken.clone()
    }

    /// Whether a dead node must stay dead while this node is the controller.
    pub(super) fn excludes(&self, node: NodeId) -> bool {
        self.outcome.lock().excluded.contains(&node)
    }

    /// The nodes that this node should end as the controller.
    pub(super) fn nodes_to_end(&self) -> Vec<NodeId> {
        let outcome = self.outcome.lock();
        if outcome.is_final { outcome.excluded.clone() } else { Vec::new() }
    }

    /// Pings in rounds, until the metadata close.
    pub(crate) async fn run(self: Arc<Self>) {
        let context = &self.context;
        let session_ms = context.cluster.timing.session_ms;
        let started = Instant::now();
        while context.metadata.wait_until(|| needs_pings(&context.metadata.image())).await {
            let links = Mutex::new(Links::new(context.node(), session_ms / 2));
            while needs_pings(&context.metadata.image()) {
                let next = Instant::now() + Duration::from_millis(session_ms / 6);
                let nodes = context.metadata.image().nodes.clone();
                let others = nodes.members().map(|(node, _)| node).filter(|node| *node != context.node());
                join_all(others.map(|node| self.ping(node, &links, started))).await;
                self.evaluate(&mut links.lock());
                sleep_until(next).await;
            }
            self.evaluate(&mut Links::new(context.node(), 0));
        }
    }

    async fn ping(&self, node: NodeId, links: &Mutex<Links>, started: Instant) {
        let context = &self.context;
        let deadline = Instant::now() + Duration::from_millis(context.cluster.timing.session_ms / 3);
        let report = context.peers.call(node, &ReadLinks, deadline).await.ok();
        let mut links = links.lock();
        let has_responded = report.is_some();
        links.note_ping(node, report, tick_since(started));
        // A silent node delays the end of the round, and the others must not read a repaired link as broken meanwhile.
        if has_responded {
            self.outcome.lock().report.unreachable.retain(|unreachable| *unreachable != node);
        }
    }

    fn evaluate(&self, links: &mut Links) {
        let metadata = &self.context.metadata;
        let image = metadata.image();
        let voters = metadata.voters();
        let mut members: Vec<_> = image.nodes.members().map(|(node, _)| node).collect();
        links.retain(&members);
        // Live nodes come first also before an election, so that a new controller does not admit an excluded node.
        ordered::sort_by_key(&mut members, |node| !image.nodes.is_live(*node));
        // The full order visits all partitions, so only a controller computes it, and only when it has a choice.
        let is_controller = controls_others(&self.context);
        if is_controller && !links.excluded(&members).is_empty() {
            members.sort_by_cached_key(|node| Reverse(importance(&image, *node)));
        }
        let abstains = links.should_abstain(&voters);
        metadata.set_abstaining(abstains);
        let outcome = Outcome {
            report: links.report(&voters),
            broken: links.broken(),
            excluded: links.excluded(&members),
            is_final: is_controller && links.is_settled() && !abstains,
        };
        let mut earlier = self.outcome.lock();
        for (from, to) in outcome.broken.iter().filter(|link| !earlier.broken.contains(link)) {
            tracing::warn!(%from, %to, "a node cannot call another one; check the network");
        }
        *earlier = outcome;
    }
}

fn needs_pings(image: &Image) -> bool {
    image.nodes.members().count() > 1
}

/// The more important end of a broken link stays in service. A live node comes first, so that the choice never
/// alternates. Then come the partitions that would have no in-sync replica without it, and those that would have fewer.
fn importance(image: &Image, node: NodeId) -> (bool, usize, usize, bool) {
    let mut in_sync = 0;
    let mut only_copies = 0;
    for (_, row) in image.topics.iter().flat_map(|(_, topic)| topic.rows()) {
        in_sync += usize::from(row.isr.contains(&node));
        only_copies += usize::from(row.isr == [node]);
    }
    (image.nodes.is_live(node), only_copies, in_sync, image.nodes.accepts_work(node))
}
