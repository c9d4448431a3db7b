//! Engines and clusters with a host that runs native modules, and short forms of the calls for modules.

use std::sync::Arc;

use bytes::Bytes;
use levada_engine::{Engine, EngineOptions, PutModule};
use levada_fake_host::HostHandle;
use levada_model::{ModuleName, ModuleRef};

use crate::calls::me;
use crate::cluster::Cluster;
use crate::node::{Bench, Node};

/// An engine with a host.
pub fn open(bench: &Bench, host: &HostHandle) -> Node {
    let options = EngineOptions { modules: Some(Arc::new(host.clone())), ..bench.options() };
    Node::open(options).expect("the engine opens")
}

/// An engine on a simulated disk, with a host.
pub fn engine() -> (Node, HostHandle) {
    let (bench, _) = Bench::sim();
    let host = HostHandle::default();
    (open(&bench, &host), host)
}

/// A simulated cluster in which each process has its own host.
pub async fn start_cluster(nodes: u32) -> Cluster {
    Cluster::start_with(nodes, |_, options| options.modules = Some(Arc::new(HostHandle::simulated()))).await
}

pub fn named(name: &str) -> ModuleName {
    ModuleName::new(name).expect("a module's name")
}

pub fn of(text: &str) -> ModuleRef {
    ModuleRef::new(text).expect("a module")
}

/// Uploads a version and activates it.
pub async fn put(engine: &Engine, name: &str, wasm: Bytes) -> PutModule {
    engine.put_module(&me(), &named(name), wasm, true).await.expect("the module is taken")
}
