//! Random runs of a cluster whose nodes die and pause while half of the store's calls fail. All that an image or an own
//! backup reaches must exist at every moment.

use levada_engine::{CreateTopic, ProduceRecord};
use levada_harness::simulate;
use levada_history::Dice;
use levada_soak::is_soak;
use tokio::time::timeout;

use super::*;

const TOPICS: [&str; 3] = ["tier", "compacted", "table"];

fn new_topic(topic: &str) -> CreateTopic {
    let config = match topic {
        "compacted" => vec![("cleanup.policy", json!("compact"))],
        "table" => vec![("iceberg.enable", json!(true)), ("iceberg.commit.ms", json!(4_000))],
        _ => vec![("segment.bytes", json!(1_024))],
    };
    CreateTopic { name: name(topic), partitions: 1, config: set(&config) }
}

/// One request of a client, which may fail.
async fn act(node: &Node, dice: &mut Dice) {
    let topic = *dice.pick(&TOPICS);
    match dice.below(10) {
        0 => {
            _ = node.delete_topic(&me(), &name(topic)).await;
            _ = node.create_topic(&me(), new_topic(topic)).await;
        }
        1 => {
            let end = node
                .describe_topic(&me(), &name(topic))
                .map_or(0, |described| described.partitions[0].high_watermark.0);
            _ = node.truncate_topic(&me(), &name(topic), vec![(p(0), Offset(end / 2))]).await;
        }
        2 | 3 => _ = node.backup_service.back_up(&me(), Some(SECOND)).await,
        _ => {
            let records: Vec<ProduceRecord> = (0..3).map(|key| record(&key.to_string(), &"x".repeat(100))).collect();
            _ = node.produce(&me(), &name(topic), request(records)).await;
        }
    }
}

/// Checks the newest image, and each of its own backups that exists.
async fn check_whole(site: &Site) {
    let node = site.node(site.controller().await);
    node.confirm_metadata().await.expect("a quorum");
    let image = node.image();
    let bucket = site.bucket.copy();
    let own = image.store.as_ref().expect("a store");
    let paths = bucket.paths();
    assert!(!own.is_taken_over);
    let store = bucket.root().store(own.id);
    for (topic, stored) in &image.stored {
        let Some(manifest) = &stored.tiers[0].manifest else { continue };
        for (key, _) in store.tier(*topic, p(0)).reach(manifest).await.expect("the manifest is there") {
            assert!(paths.contains(&format!("{}/{key}", own.id)), "{key}");
        }
    }
    for id in own.backups.iter().filter(|id| paths.iter().any(|path| path.ends_with(&format!("{id}.json.zst")))) {
        let options = RestoreOptions {
            store: bucket.root(),
            backup: Some(id.to_string()),
            dry_run: true,
            ..site.restore_options()
        };
        restore(options, &|_| ()).await.unwrap_or_else(|error| panic!("{error}"));
    }
}

async fn run(seed: u64) {
    let site = Site::start(3).await;
    let mut dice = Dice::new(seed);
    let mut deletes = 0;
    for topic in TOPICS {
        site.node(1).create_topic(&me(), new_topic(topic)).await.expect("it is created");
    }
    site.back_up().await;
    for step in 0..if is_soak() { 60 } else { 20 } {
        // A sweep has so many calls that it needs better times to get far.
        let percent = if step / 10 % 2 == 1 { 29 } else { 1 };
        site.bucket.set_faults(Faults {
            fail_percent: percent,
            lose_percent: percent,
            jitter: SECOND / 20,
            ..Faults::default()
        });
        _ = timeout(5 * SECOND, act(&site.node(*dice.pick(&[1, 2, 3])), &mut dice)).await;
        let controller = site.controller().await;
        match dice.below(20) {
            0 => {
                site.power_cut(controller);
                site.restart(controller).await;
            }
            1 => {
                site.pause(controller);
                pass(8 * SECOND).await;
                site.resume(controller);
            }
            _ => pass(SECOND).await,
        }
        if std::mem::replace(&mut deletes, site.bucket.calls(Call::Delete)) < deletes {
            check_whole(&site).await;
        }
    }
    site.bucket.set_faults(Faults::default());
    site.in_sync().await;
    eventually("a sweep has deleted something", async || site.bucket.calls(Call::Delete) > 0).await;
    eventually("all is uploaded", async || site.back_up().await.behind.is_empty()).await;
    check_whole(&site).await;

    let (new, _) = site.restore().await;
    for topic in TOPICS {
        let Ok(described) = site.node(1).inspect_topic(&me(), &name(topic)).await else { continue };
        let start = described.partitions[0].log_start_offset.0;
        assert_eq!(all(&new.node(1), topic, 0, start).await, all(&site.node(1), topic, 0, start).await, "{topic}");
    }
}

#[test]
fn no_sweep_deletes_what_an_image_or_a_backup_reaches_while_nodes_and_calls_fail() {
    set_backup_options(BackupOptions { backup_interval: 4 * SECOND, backup_keep: 8 * SECOND });
    for seed in seeds() {
        assert!(std::panic::catch_unwind(|| simulate(seed, run(seed))).is_ok(), "seed {seed} failed");
    }
}
