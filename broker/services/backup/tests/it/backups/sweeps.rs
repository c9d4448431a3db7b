//! What a sweep deletes, and what it keeps.

use std::assert_matches;

use bytes::Bytes;
use levada_object_store::{Store, names};

use super::*;

fn store(site: &Site) -> Store {
    site.bucket.root().store(site.node(1).image().store.as_ref().expect("a store").id)
}

/// Stores an object that no row reaches.
async fn put_stray(site: &Site, key: String) -> String {
    store(site).put(&key, Bytes::new()).await.expect("it is stored");
    key
}

#[test]
fn a_sweep_deletes_exactly_what_the_base_does_not_need_and_no_writer_can_publish() {
    sweep_regularly();
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "t", 1, &[]).await;
        let topic = node.topic_id("t");
        let mut backups = Vec::new();
        for round in 0..3 {
            write(&node, "t", round..round + 1).await;
            backups.push(site.back_up().await.id);
        }
        let row = node.image().tier(topic, p(0)).expect("a row").clone();
        let directory = names::tier_directory(topic, p(0));
        let orphan = put_stray(&site, format!("{directory}/{}", names::file(row.version - 1, "batches"))).await;
        let under_way = put_stray(&site, format!("{directory}/{}", names::file(row.version, "batches"))).await;
        let not_ours = put_stray(&site, format!("{directory}/notes.txt")).await;
        pass(KEEP - 2 * SECOND).await;
        assert_eq!(site.bucket.calls(Call::Delete), 0, "no backup is old enough");

        write(&node, "t", 3..4).await;
        let young = site.back_up().await.id;
        pass(KEEP / 2).await;
        assert_eq!([&orphan, &under_way, &not_ours].map(|key| paths(&site, key).len()), [0, 1, 1]);
        assert_eq!(paths(&site, ".manifest").len(), 2);
        let listed = node.backup_service.list_backups(&me()).await.expect("a list");
        assert_eq!(listed.iter().map(|backup| backup.id).collect::<Vec<_>>(), [young, backups[2]]);
        assert_eq!(node.image().store.as_ref().expect("a store").backups, [backups[2], young]);
        assert_eq!(all(&site.restore_with(Some(backups[2])).await.0.node(1), "t", 0, 0).await, numbered(0..3));
    });
}

#[test]
fn a_topic_that_is_created_again_has_no_old_record_and_an_earlier_backup_has_the_old_topic() {
    sweep_regularly();
    on_site(1, async |site| {
        let node = site.node(1);
        site.back_up().await;
        pass(KEEP / 2).await;
        // The base has neither topic.
        create(&node, "t", 1, &[("iceberg.enable", json!(true))]).await;
        write(&node, "t", 0..5).await;
        let old = node.topic_id("t").to_string();
        let earlier = site.back_up().await.id;
        node.delete_topic(&me(), &name("t")).await.expect("it is deleted");
        create(&node, "t", 1, &[]).await;
        write(&node, "t", 0..2).await;
        pass(KEEP - 5 * SECOND).await;
        assert_eq!(paths(&site, ".floor").len(), 1);
        site.back_up().await;

        for (backup, end) in [(Some(earlier.to_string()), 5), (None, 2)] {
            let new = site.empty_site_on(site.bucket.copy()).await;
            restore(RestoreOptions { backup, ..new.restore_options() }, &|_| ()).await.expect("it is restored");
            new.restart(1).await;
            assert_eq!(all(&new.node(1), "t", 0, 0).await, numbered(0..end));
        }
        pass_sweep().await;
        assert_eq!(paths(&site, &old), [""; 0]);
        assert_eq!(node.image().store.as_ref().expect("a store").deletions, []);
        dry_run(&site, None).await.expect("the new topic is whole");
    });
}

#[test]
fn the_files_of_a_table_stay_while_a_backup_reaches_them() {
    sweep_regularly();
    on_site(1, async |site| {
        let node = site.node(1);
        let config = [
            ("iceberg.enable", json!(true)),
            ("iceberg.commit.ms", json!(1_000)),
            ("remote.storage.enable", json!(false)),
        ];
        create(&node, "t", 1, &config).await;
        for round in 0..3 {
            write(&node, "t", round..round + 1).await;
            pass(3 * SECOND).await;
        }
        assert!(paths(&site, ".metadata.json").len() > 2);
        site.back_up().await;
        pass_sweep().await;
        assert_eq!([".metadata.json", ".parquet", "version-hint"].map(|part| paths(&site, part).len()), [1, 3, 1]);
        assert_eq!(dry_run(&site, None).await.expect("it is whole").tables, [name("t")]);

        alter(&node, "t", &[("iceberg.enable", json!(false))]).await;
        pass(KEEP / 2).await;
        dry_run(&site, None).await.expect("the backup still has the table");
        site.back_up().await;
        pass_sweep().await;
        assert_eq!(paths(&site, "/tables/"), [""; 0]);
    });
}

#[test]
fn a_directory_with_an_unreadable_manifest_is_skipped_and_the_others_are_swept() {
    sweep_regularly();
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "t", 2, &[]).await;
        for _ in 0..2 {
            produce(&node, "t", vec![to(0, "a"), to(1, "a")]).await;
            site.back_up().await;
        }
        let [first, second] = [0, 1].map(|partition| names::tier_directory(node.topic_id("t"), p(partition)));
        let before = paths(&site, &first);
        site.bucket.damage(before.iter().rfind(|path| path.ends_with(".manifest")).expect("a manifest"), 3);
        pass_sweep().await;
        assert_eq!((paths(&site, &first), paths(&site, &second).len()), (before, 2));
    });
}

#[test]
fn a_backup_that_arrives_after_the_sweep_has_passed_it_is_not_restored_and_stops_no_cluster() {
    sweep_regularly();
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "t", 1, &[]).await;
        write(&node, "t", 0..1).await;
        let pause = site.bucket.pause_before(Call::Put, ".json.zst");
        let (late, ()) = tokio::join!(site.back_up(), async {
            pause.reached().await;
            write(&node, "t", 1..2).await;
            site.back_up().await;
            pass_sweep().await;
            drop(pause);
        });
        assert_matches!(dry_run(&site, Some(late.id)).await, Err(RestoreError::Claim(_)));
        pass(KEEP / 2).await;
        assert_eq!((paths(&site, &late.id.to_string()).len(), state(&site).await), (0, StoreState::Ok));
    });
}

#[test]
fn a_paused_sweep_does_not_delete_a_topic_that_a_later_sweep_has_forgotten_without_a_floor() {
    sweep_regularly();
    on_site(1, async |site| {
        let node = site.node(1);
        site.back_up().await;
        create(&node, "t", 1, &[]).await;
        write(&node, "t", 0..1).await;
        pass(KEEP / 2).await;
        let with_topic = site.back_up().await.id;
        node.delete_topic(&me(), &name("t")).await.expect("it is deleted");
        let later = site.back_up().await.id;
        let pause = site.bucket.pause_after(Call::Put, ".floor");
        pause.reached().await;
        // The first step of the next controller's sweep.
        let forget = levada_metadata::Command::ChangeStore(levada_metadata::StoreChange::ForgetBefore { base: later });
        node.handle().propose(&operator(), forget).await.expect("it is an own backup");
        drop(pause);
        pass(SECOND / 2).await;
        dry_run(&site, Some(with_topic)).await.expect("no floor is after it, so it must be whole");
    });
}
