//! The keys of invited nodes. Not here: TLS itself, which the tests of the program have.

use levada_access::{Fingerprint, Invitation, NodeKeys};
use levada_engine::{PeerError, PeerFuture, PeerMessage, PeerTls, Peers, REDEEM_CALL};
use levada_model::DirectoryId;
use levada_model::limits::INVITATION_LIFETIME_MS;
use levada_threads::Simulation;
use parking_lot::Mutex;

use super::*;

/// A transport with keys, over which no other node answers.
#[derive(Clone, Default)]
struct Transport(Arc<Mutex<Arc<NodeKeys>>>);

impl Peers for Transport {
    fn call(&self, _: &str, _: &'static str, _: PeerMessage) -> PeerFuture {
        Box::pin(std::future::ready(Err(PeerError::Refused)))
    }

    fn tls(&self) -> Option<Arc<dyn PeerTls>> {
        Some(Arc::new(self.clone()))
    }
}

impl PeerTls for Transport {
    fn own_key(&self) -> Result<Fingerprint, String> {
        Ok(Fingerprint::of(b"own"))
    }

    fn keys(&self) -> Arc<NodeKeys> {
        self.0.lock().clone()
    }

    fn offer_keys(&self, keys: &Arc<NodeKeys>) {
        *self.0.lock() = keys.clone();
    }
}

/// This test takes longer than `simulate` allows.
#[tokio::test(start_paused = true)]
async fn the_key_of_an_invited_node_is_removed_if_that_never_joins() {
    let _simulation = Simulation::begin(1);
    let transport = Transport::default();
    let (bench, _) = Bench::sim();
    let mut options = bench.options();
    options.cluster.peers = Some(Arc::new(transport.clone()));
    options.cluster.advertise = "node-1:8080".into();
    let node = Node::open(options).expect("the engine opens");
    node.ready().await.expect("it is alone");
    let text = node.invite_node(&operator()).await.expect("an invitation").secret;
    let secret = Invitation::parse(text.expose()).expect("it is whole").expect("it is one").secret;
    let keys = [Fingerprint::of(b"own"), Fingerprint::of(b"invited")];
    let call = json!({ "secret": secret, "directory": DirectoryId(Default::default()), "key": keys[1] });
    let message = PeerMessage { head: json!({ "call": call }).to_string().into(), parts: Vec::new() };
    node.serve_peer(REDEEM_CALL, message).await.expect("a response");
    for (wait, expected) in
        [(Duration::from_millis(INVITATION_LIFETIME_MS) - MOMENT, [true, true]), (2 * MOMENT, [true, false])]
    {
        pass(wait).await;
        assert_eq!(keys.each_ref().map(|key| transport.keys().contains(key)), expected);
    }
}
