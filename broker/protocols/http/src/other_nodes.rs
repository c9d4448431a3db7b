//! What only the server of a node knows, and the others ask it for: its latest metric sample, its WebSockets and event
//! streams, its rejected writes and its queries. A node that does not answer soon is named as missing, and fails
//! nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use levada_api::{InletDelivery, InletHealth, Reader, RejectedWrites, RunningQuery};
use levada_engine::{PeerCall, PeerMessage, PeerRejection};
use levada_model::limits::READERS_LISTED_MAX;
use levada_model::{InletName, Principal, TopicId, TopicName};
use serde::{Deserialize, Serialize};

use crate::backend::Backend;
use crate::sample_ring::OwnSample;
use crate::state::AppState;

/// How long a node waits for the others.
pub(crate) const ANSWER_WAIT: Duration = Duration::from_millis(400);

/// Asks a node for its part of its latest sample. It has none in its first second.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadSample;

impl PeerCall for ReadSample {
    const NAME: &'static str = "read-sample";
    type Response = Option<OwnSample>;
}

/// Asks a node why it has rejected writes to a topic.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadRejections(pub(crate) TopicId);

impl PeerCall for ReadRejections {
    const NAME: &'static str = "read-rejections";
    type Response = Vec<RejectedWrites>;
}

/// Asks a node for its WebSockets and event streams, of one topic or of all.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadStreams(pub(crate) Option<TopicName>);

impl PeerCall for ReadStreams {
    const NAME: &'static str = "read-streams";
    /// The readers that fit in a list, and the number of omitted ones.
    type Response = (Vec<Reader>, u64);
}

impl ReadStreams {
    /// The answer of this node.
    pub(crate) fn answer(&self, state: &AppState, backend: &Backend) -> (Vec<Reader>, u64) {
        let streams = state.readers().all();
        let node = backend.engine.node_id();
        let mut all = streams.iter().flat_map(|stream| stream.listed(self.0.as_ref(), node));
        (all.by_ref().take(READERS_LISTED_MAX).collect(), all.count() as u64)
    }
}

/// Asks a node for the running queries that a principal may see.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadQueries(pub(crate) Principal);

impl PeerCall for ReadQueries {
    const NAME: &'static str = "read-queries";
    /// The queries that fit in a list, and the number of omitted ones.
    type Response = (Vec<RunningQuery>, u64);
}

/// Asks a node for the last deliveries of an inlet.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadDeliveries(pub(crate) InletName);

impl PeerCall for ReadDeliveries {
    const NAME: &'static str = "read-deliveries";
    type Response = Vec<InletDelivery>;
}

/// Asks a node for the health of the inlets that have got requests there, by their names.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadInletHealth;

impl PeerCall for ReadInletHealth {
    const NAME: &'static str = "read-inlet-health";
    type Response = BTreeMap<String, InletHealth>;
}

/// Asks a node which ids of an inlet its replicas have forgotten early.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadForgottenIds(pub(crate) InletName);

impl PeerCall for ReadForgottenIds {
    const NAME: &'static str = "read-forgotten-ids";
    type Response = Vec<String>;
}

/// All other members of the cluster by id, each with its answer, if it has given one.
pub(crate) async fn ask_others<C: PeerCall>(backend: &Backend, call: &C) -> Vec<(u32, Option<C::Response>)> {
    let engine = backend.processors.engine();
    let nodes = engine.image().nodes.clone();
    let mut answers = engine.ask_others(call, ANSWER_WAIT).await;
    let others = nodes.members().filter(|(node, _)| *node != engine.node()).map(|(node, _)| {
        let index = answers.iter().position(|(asked, _)| *asked == node);
        (node.0, index.and_then(|index| answers.swap_remove(index).1.ok()))
    });
    others.collect()
}

/// Answers a call that [is for the server](is_for_server), and that the endpoint has authorized.
pub(crate) async fn serve(state: &AppState, name: &str, message: PeerMessage) -> Result<PeerMessage, PeerRejection> {
    let backend = state.backend().map_err(|_| PeerRejection::NotReady)?;
    let engine = backend.processors.engine();
    match name {
        ReadRejections::NAME => {
            let now = engine.now();
            engine.serve(message, |ReadRejections(topic)| async move { state.rejections.of_topic(topic, now) }).await
        }
        ReadSample::NAME => engine.serve(message, |ReadSample| async { state.samples.own.lock().clone() }).await,
        ReadDeliveries::NAME => {
            engine.serve(message, |ReadDeliveries(inlet)| async move { backend.inlets.deliveries_here(&inlet) }).await
        }
        ReadInletHealth::NAME => engine.serve(message, |ReadInletHealth| async { backend.inlets.health_here() }).await,
        ReadForgottenIds::NAME => {
            engine
                .serve(message, |ReadForgottenIds(inlet)| async move { backend.inlets.forgotten_ids_here(&inlet) })
                .await
        }
        ReadQueries::NAME => {
            engine.serve(message, |ReadQueries(who)| async move { backend.queries.running(&who).await }).await
        }
        _ => engine.serve(message, |call: ReadStreams| async move { call.answer(state, backend) }).await,
    }
}

/// Whether a call is for the server. All others are for the engine.
pub(crate) fn is_for_server(name: &str) -> bool {
    [
        ReadRejections::NAME,
        ReadSample::NAME,
        ReadStreams::NAME,
        ReadQueries::NAME,
        ReadDeliveries::NAME,
        ReadInletHealth::NAME,
        ReadForgottenIds::NAME,
    ]
    .contains(&name)
}
