//! Tests that need an engine and read the state of runners.

mod cycles;
mod follow;

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_engine::{CreateTopic, Engine, EngineOptions};
use levada_log::SimStorage;
use levada_model::{ManualClock, Principal, TopicName};

use crate::service::ProcessorService;

/// An engine with processors on this disk, with this clock.
fn open_on(disk: Arc<SimStorage>, clock: Arc<ManualClock>) -> (Engine, Arc<ProcessorService>) {
    Engine::open_with(EngineOptions::for_tests(disk, clock), |engine| ProcessorService::new(engine, 1 << 30))
        .expect("it opens")
}

async fn create_topic(engine: &Engine, name: &TopicName, partitions: u32) {
    let new = CreateTopic { name: name.clone(), partitions, config: BTreeMap::new() };
    engine.create_topic(&Principal::anonymous(), new).await.expect("created");
}
