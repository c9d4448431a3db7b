//! The life of a node: its lock, its limits, and the options that reach the engine. Requests are tested in
//! `levada-http`.

use std::path::PathBuf;
use std::sync::mpsc;
use std::time::Duration;

use levada_engine::EngineOptions;
use levada_node::{EngineSettings, NodeOptions, StartError, start, start_with};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Options for tests: a free port on loopback.
fn options(data_dir: PathBuf) -> NodeOptions {
    let mut options = NodeOptions { data_dir, ..NodeOptions::default() };
    options.server.listen = "127.0.0.1:0".parse().expect("an address");
    options.engine.watermarks = levada_node::Watermarks::OFF;
    options
}

#[tokio::test]
async fn two_brokers_never_share_a_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = start(options(dir.path().to_owned())).await.expect("it starts");
    match start(options(dir.path().to_owned())).await {
        Err(error @ StartError::InUse { .. }) => {
            assert!(error.to_string().contains(&dir.path().display().to_string()), "{error}");
        }
        Err(other) => panic!("{other}"),
        Ok(_) => panic!("both started"),
    }
    first.shutdown().await.expect("clean");
    let again = start(options(dir.path().to_owned())).await.expect("the directory is free again");
    again.shutdown().await.expect("clean");
}

#[tokio::test]
async fn an_address_in_use_is_named() {
    let dir = tempfile::tempdir().expect("a directory");
    let other = tempfile::tempdir().expect("a directory");
    let first = start(options(dir.path().to_owned())).await.expect("it starts");
    let mut same = options(other.path().to_owned());
    same.server.listen = first.address();
    match start(same).await {
        Err(error @ StartError::Server(levada_http::StartError::Listen { .. })) => {
            assert!(error.to_string().contains(&first.address().to_string()), "{error}");
        }
        Err(other) => panic!("{other}"),
        Ok(_) => panic!("both listen"),
    }
    first.shutdown().await.expect("clean");
}

#[tokio::test]
async fn the_settings_reach_the_engine() {
    let dir = tempfile::tempdir().expect("a directory");
    let data_dir = dir.path().join("created/by/the/start");
    let mut options = options(data_dir.clone());
    options.engine = EngineSettings {
        auto_create_topics: Some(false),
        producer_expiration: Duration::from_secs(7),
        maintenance_interval: Duration::from_secs(8),
        linger: Duration::from_millis(9),
        group_initial_rebalance_delay: Duration::from_millis(10),
        offsets_retention: Duration::from_secs(11),
        ..options.engine
    };
    let (sender, received) = mpsc::channel();
    let open = move |options: EngineOptions| {
        let settings = (
            options.auto_create_topics,
            options.producer_expiration,
            options.maintenance_interval,
            options.linger,
            options.groups.initial_rebalance_delay,
            options.groups.offsets_retention,
            options.data_dir.clone(),
        );
        sender.send(settings).expect("the test receives them");
        Ok(options)
    };
    let mut node = start_with(options, open).await.expect("it starts");
    node.opened().await.expect("it opens");
    let secs = Duration::from_secs;
    let millis = Duration::from_millis;
    let expected = (false, secs(7), secs(8), millis(9), millis(10), secs(11), data_dir);
    assert_eq!(received.recv().expect("the engine was opened"), expected);
    node.shutdown().await.expect("clean");
}

#[tokio::test]
async fn as_many_files_may_be_open_as_the_system_allows() {
    let limit = getrlimit(Resource::Nofile);
    let lower = limit.maximum.map(|most| most.min(1024) - 1);
    setrlimit(Resource::Nofile, Rlimit { current: lower, ..limit }).expect("a lower limit is always allowed");
    let dir = tempfile::tempdir().expect("a directory");
    let _node = start(options(dir.path().to_owned())).await.expect("it starts");
    assert_eq!(getrlimit(Resource::Nofile).current, limit.maximum);
}
