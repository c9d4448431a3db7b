//! The task that proposes the controller's changes of replicas and leaders, while this node is the controller.

use std::sync::Arc;
use std::time::Duration;

use levada_metadata::{Command, Image, Topics};
use levada_model::Tick;
use levada_node_context::Context;
use levada_replication::{Controller, ReplicaChange, RowChange, TopicRows};
use levada_threads::is_simulated;
use tokio::time::{Instant, sleep};

/// The least time between two visits of all partitions, so that many changes of the image share one.
pub(super) const ROUND_PAUSE: Duration = Duration::from_millis(20);

/// Runs until the metadata close. It costs nothing while the image is unchanged and no timer is set.
#[expect(clippy::disallowed_methods, reason = "the pause lets many changes share one round")]
pub(crate) async fn run_controller(context: Arc<Context>) {
    let timing = context.cluster.timing;
    let changes = context.metadata.changes();
    let started = Instant::now();
    let mut controller = Controller::new(timing);
    let mut settled = None;
    while let Some(seen) = changes.read(|count| *count) {
        let mut has_failed = false;
        if controls_others(&context) {
            let image = context.metadata.image();
            let entries = react(&mut controller, &image, settled.take(), tick_since(started));
            settled = (entries.is_empty() && !controller.is_waiting()).then_some(image);
            if !entries.is_empty() {
                tracing::info!(node = %context.node(), partitions = entries.len(), "changing replicas or leaders");
                if let Err(error) = context.metadata.propose(Command::ChangeReplicas(entries)).await {
                    tracing::warn!(%error, "replicas and leaders were not changed");
                    has_failed = true;
                }
            }
            sleep(ROUND_PAUSE).await;
        } else {
            (controller, settled) = (Controller::new(timing), None);
        }
        tokio::select! {
            biased;
            () = changes.wait_for(|count| (*count != Some(seen)).then_some(())) => (),
            () = sleep(Duration::from_millis(timing.heartbeat_ms)), if has_failed || controller.is_waiting() => (),
        }
    }
}

/// Whether this node is the controller of a cluster of several nodes.
pub(super) fn controls_others(context: &Context) -> bool {
    context.metadata.controller() == Some(context.node()) && context.metadata.image().nodes.members().count() > 1
}

/// The time of the runtime. A jump of the system's clock does not move it.
pub(super) fn tick_since(started: Instant) -> Tick {
    Tick(u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX))
}

/// The next changes. After an image that needed none and set no timer, only the topics that differ can need one.
fn react(
    controller: &mut Controller,
    image: &Image,
    settled: Option<Arc<Image>>,
    now: Tick,
) -> Vec<RowChange<ReplicaChange>> {
    let nodes = &image.nodes;
    let loads = image.topics.loads();
    let Some(settled) = settled.filter(|settled| settled.nodes == *nodes) else {
        return controller.react(nodes, loads, &topics_by_urgency(image, &Topics::default()), now);
    };
    let of_all = (cfg!(debug_assertions) && is_simulated()).then(|| react(&mut controller.clone(), image, None, now));
    let entries = controller.react(nodes, loads, &topics_by_urgency(image, &settled.topics), now);
    assert!(of_all.is_none_or(|of_all| of_all == entries), "an unchanged topic needs a change");
    entries
}

/// The topics that differ from `old`. Internal ones come first: groups and transactions of all other topics depend on
/// them.
fn topics_by_urgency<'a>(image: &'a Image, old: &'a Topics) -> Vec<TopicRows<'a>> {
    let changed = image.topics.changes(old).filter_map(|(name, _, topic)| Some((name, topic?)));
    let (internal, others): (Vec<_>, Vec<_>) = changed.partition(|(name, _)| name.is_internal());
    let topics = internal.into_iter().chain(others);
    topics.map(|(_, topic)| TopicRows { id: topic.id, rules: topic.rules(), partitions: &topic.partitions }).collect()
}
