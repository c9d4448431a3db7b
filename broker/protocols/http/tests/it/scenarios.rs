//! Requests for each part of the interface. The contract test runs all of them and then checks that each response of
//! the document has occurred.

mod access;
pub(crate) mod all_operations;
mod cluster;
mod compaction;
mod dashboard;
mod groups;
mod iceberg;
mod inlets;
mod mirrors;
mod modules;
mod processors;
mod produce;
mod queues;
mod read;
mod registry;
mod rest_proxy;
mod sql;
mod store;
mod topics;
mod transactions;
mod ws;

use crate::harness::Harness;

pub(crate) async fn run_all(harness: &Harness) {
    all_operations::run(harness).await;
    access::run(harness).await;
    cluster::run(harness).await;
    store::run(harness).await;
    topics::run(harness).await;
    compaction::run(harness).await;
    groups::run(harness).await;
    queues::run(harness).await;
    inlets::run(harness).await;
    mirrors::run(harness).await;
    produce::run(harness).await;
    rest_proxy::run(harness).await;
    read::run(harness).await;
    transactions::run(harness).await;
    dashboard::run(harness).await;
    ws::run(harness).await;
    modules::run(harness).await;
    processors::run(harness).await;
    sql::run(harness).await;
    iceberg::run(harness).await;
    registry::run(harness).await;
}
