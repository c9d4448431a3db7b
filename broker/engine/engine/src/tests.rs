//! Tests that need a whole engine and read the state of its parts. Tests of the public calls are in `tests/`.

mod execute;
mod follow;
mod group_offsets;
mod markers;
mod produce;
mod read;
mod reconcile;
mod shards;
mod transactions;

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_log::{SimStorage, Storage};
use levada_model::{ManualClock, Principal, Timestamp, TopicName};

use crate::engine::{Engine, EngineOptions};
use crate::topics::CreateTopic;

/// An engine on a simulated disk of its own, with a clock that only tests move.
fn open() -> Engine {
    let clock = Arc::new(ManualClock::at(Timestamp(1)));
    open_on(Arc::new(SimStorage::new(clock.clone())), clock)
}

/// An engine on this disk, with this clock.
fn open_on(storage: Arc<dyn Storage>, clock: Arc<ManualClock>) -> Engine {
    Engine::open(EngineOptions::for_tests(storage, clock)).expect("it opens")
}

/// The name of the topic in most tests.
fn topic() -> TopicName {
    TopicName::new("t").expect("a name")
}

async fn create_topic(engine: &Engine, name: &TopicName, partitions: u32) {
    let new = CreateTopic { name: name.clone(), partitions, config: BTreeMap::new() };
    engine.create_topic(&Principal::anonymous(), new).await.expect("created");
}
