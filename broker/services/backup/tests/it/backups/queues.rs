//! Queues in backups and after restores.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;

use levada_access::Secret;
use levada_engine::QueueError;
use levada_harness::queues::{Worker, accepting, summary};
use levada_harness::{alter, produce, record};
use levada_metadata::{Command, WebhookBody, WebhookImage};
use levada_model::Header;

use super::secrets::find;
use super::topics::wanted;
use super::*;

const SECRETS: [&str; 4] = ["token-in-url", "value-of-header", "new-secret", "old-secret"];

async fn put_webhook(node: &Node, queue: &str) {
    let [url, header, secret, old] = SECRETS.map(|text| Secret::new(text.to_owned()));
    let webhook = WebhookImage {
        owner: me(),
        topic: name("t"),
        url,
        concurrency: 1,
        timeout_ms: 1_000,
        steps: Vec::new(),
        steps_text: "[]".to_owned(),
        body: WebhookBody::Value,
        headers: BTreeMap::from([("authorization".to_owned(), header)]),
        secret,
        old_secret: Some((old, START)),
        replies: None,
    };
    let put = Command::PutWebhook { queue: group(queue), webhook: Arc::new(webhook) };
    node.handle().propose_if(&me(), put, &|_| true).await.expect("it is stored");
}

#[test]
fn a_restored_queue_keeps_its_delayed_records_from_retention() {
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "t", 1, &[]).await;
        Worker::create(&node, "q", "t", &[("delay.header", "at")]).await;
        let mut later = record("", "later");
        later.record.headers.push(Header { name: "at".to_owned(), value: Some("2099-01-01".into()) });
        produce(&node, "t", vec![later, record("", "now")]).await;
        site.back_up().await;
        site.lose_disk(1);

        let (new, _) = site.restore().await;
        let node = new.node(1);
        alter(&node, "t", &[("retention.ms", 1.into())]).await;
        pass(Duration::from_secs(1)).await;
        node.run_maintenance().await;
        let worker = Worker::new(&node, "q");
        worker.pause(false).await;
        assert_eq!(summary(&worker.receive(9).await), "now");
        assert_eq!(worker.describe().await.delayed, 1);
    });
}

#[test]
fn a_restored_queue_is_paused_has_no_webhook_and_begins_at_its_oldest_open_record() {
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "t", 1, &[]).await;
        let worker = Worker::create(&node, "q", "t", &[("share.delivery.count.limit", "3")]).await;
        write(&node, "t", 0..5).await;
        let jobs = worker.receive(4).await;
        worker.reject(&jobs[..1]).await;
        worker.release(&jobs[1..2], Some(3_600_000)).await;
        worker.accept(&jobs[2..3]).await;
        put_webhook(&node, "q").await;
        eventually("the letter is stored", async || worker.describe().await.dead_letters == 1).await;
        let before = worker.describe().await;
        site.back_up().await;
        for secret in SECRETS {
            assert_eq!(find(&site, secret.as_bytes()), [""; 0], "{secret}");
        }
        site.lose_disk(1);

        let (new, report) = site.restore().await;
        assert_eq!((report.groups, &report.paused_queues[..]), (0, &[group("q")][..]));
        assert!(report.to_string().contains("have no webhooks: q."), "{report}");
        let worker = worker.at(&new.node(1));
        let queue = worker.describe().await;
        assert!(before.has_webhook && queue.paused && !queue.has_webhook);
        assert!(before.owner.is_some() && queue.owner == before.owner, "{queue:?}");
        assert_eq!((queue.config, queue.dead_letters, queue.lag), (before.config, 1, 4));
        assert_eq!(worker.receive(10).await, []);
        worker.pause(false).await;
        assert_eq!(summary(&worker.receive(10).await), "1 2 3 4");
        assert_matches!(worker.acknowledge(accepting(&jobs)).await, Err(QueueError::LockLost { .. }));
        assert_eq!(all(&worker.engine, "t.dead-letter", 0, 0).await, numbered(0..1));
    });
}

#[test]
fn a_restored_queue_skips_no_new_record_and_counts_those_of_a_topic_without_a_tier_as_lost() {
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "t", 1, &[]).await;
        create(&node, "plain", 1, &[("remote.storage.enable", json!(false))]).await;
        write(&node, "t", 0..3).await;
        site.back_up().await;
        alter(&node, "t", &[("remote.log.copy.disable", json!(true))]).await;
        write(&node, "t", 3..8).await;
        write(&node, "plain", 0..3).await;
        Worker::create(&node, "t", "t", &[]).await.finish_all().await;
        Worker::create(&node, "plain", "plain", &[]).await;
        assert_eq!(site.back_up().await.behind, [(name("t"), p(0))]);
        site.lose_disk(1);

        let (new, _) = site.restore().await;
        for (topic, lost) in [("t", 0), ("plain", 3)] {
            let worker = Worker::new(&new.node(1), topic);
            write(&worker.engine, topic, 3..10).await;
            worker.pause(false).await;
            assert_eq!((worker.finish_all().await.len(), worker.describe().await.lost), (7, lost), "{topic}");
        }
    });
}

#[test]
fn a_queue_delivers_a_restored_topic_again_and_the_restore_warns_of_that() {
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "t", 1, &[]).await;
        let worker = Worker::create(&node, "q", "t", &[]).await;
        write(&node, "t", 0..3).await;
        worker.accept(&worker.receive(2).await).await;
        site.back_up().await;
        node.delete_topic(&me(), &name("t")).await.expect("it is deleted");
        let restored = node.backup_service.restore_topic(&operator(), wanted("t", "t")).await.expect("it is restored");
        assert!(restored.warnings.iter().any(|warning| warning.contains("the queue q")), "{restored:?}");
        assert_eq!(worker.finish_all().await, ["0", "1", "2"]);
    });
}
