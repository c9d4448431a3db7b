//! The calls about the store, and the backups that come by themselves.

use std::assert_matches;

use futures_util::future::join_all;
use levada_access::{AccessChange, AuditEntry, Grant, Subject};
use levada_backup::list_backups;
use levada_harness::simulate;
use levada_model::Operation;

use super::*;

#[test]
fn the_default_store_stays_untouched_until_a_topic_needs_it() {
    set_backup_options(BackupOptions { backup_interval: 5 * SECOND, backup_keep: KEEP });
    simulate(1, async {
        let site = Site::start_with(1, |_, options| options.store.as_mut().expect("a store").has_url = false).await;
        let node = site.node(1);
        create(&node, "t", 1, &[]).await;
        pass(KEEP).await;
        let described = node.backup_service.describe_store(&me()).await.expect("a description");
        assert_eq!(
            (described.state, described.id, described.topics_without_tier),
            (StoreState::Unused, None, vec![name("t")])
        );
        assert_matches!(node.backup_service.back_up(&me(), None).await, Err(BackupError::Unused));
        assert_matches!(node.backup_service.take_over(&me()).await, Err(BackupError::Unused));
        assert_matches!(node.backup_service.forget_store(&me()).await, Err(BackupError::Unused));
        assert_eq!(node.backup_service.list_backups(&me()).await.expect("a list"), []);
        assert_eq!([Call::Put, Call::Get, Call::List].map(|call| site.bucket.calls(call)), [0; 3]);

        alter(&node, "t", &[("remote.storage.enable", json!(true))]).await;
        eventually("a backup is made", async || node.backup_service.backup_age().is_some()).await;
        assert_eq!((state(&site).await, node.backup_service.store_state()), (StoreState::Ok, StoreState::Ok));

        // Only a backup on request copies the other topics to the same disk.
        create(&node, "u", 1, &[]).await;
        pass(10 * SECOND).await;
        let untiered = async || node.backup_service.describe_store(&me()).await.unwrap().topics_without_tier;
        assert_eq!(untiered().await, [name("u")]);
        node.backup_service.back_up(&me(), None).await.expect("a backup");
        assert_eq!(untiered().await, []);
    });
}

#[test]
fn backups_come_at_their_interval_also_across_failovers_and_every_node_knows_the_last() {
    let interval = 20 * SECOND;
    set_backup_options(BackupOptions { backup_interval: interval, backup_keep: NEVER });
    on_site(3, async |site| {
        pass(interval + interval / 2).await;
        let controller = site.controller().await;
        site.kill(controller);
        pass(interval).await;
        let node = site.node(site.other_than(&[]));
        let listed = node.backup_service.list_backups(&me()).await.expect("a list");
        let [second, first] = listed[..] else { panic!("{listed:?}") };
        assert!((20_000..22_000).contains(&(second.time.0 - first.time.0)), "{listed:?}");
        assert_eq!(list_backups(&site.bucket.root(), None).await.expect("a list").1, listed);
        for node in site.running().into_iter().map(|node| site.node(node)) {
            assert_eq!(
                node.backup_service.describe_store(&me()).await.expect("a description").last_backup,
                Some(second)
            );
            assert!(node.backup_service.backup_age().is_some_and(|age| age < interval));
        }
    });
}

#[test]
fn backups_at_several_nodes_at_once_all_succeed_and_a_partition_without_a_leader_is_behind() {
    on_site(3, async |site| {
        create(&site.node(1), "t", 3, &[("replication.factor", json!(1))]).await;
        produce(&site.node(1), "t", (0..3).map(|partition| to(partition, "a")).collect()).await;
        let nodes = [1, 2, 3].map(|node| site.node(node));
        for made in join_all(nodes.iter().map(async |node| node.backup_service.back_up(&me(), None).await)).await {
            let made = made.expect("a backup");
            assert_eq!(made.behind, []);
            dry_run(&site, Some(made.id)).await.expect("it is whole");
        }
        assert_eq!(state(&site).await, StoreState::Ok);

        site.kill(site.leader("t", 1).await);
        site.in_sync().await;
        assert_eq!(site.back_up().await.behind, [(name("t"), p(1))]);
    });
}

#[test]
fn a_store_that_is_down_slow_or_full_is_reported_and_backups_continue_after_it() {
    on_site(1, async |site| {
        let node = site.node(1);
        site.back_up().await;
        let none = Faults::default();
        for faults in
            [Faults { is_down: true, ..none }, Faults { is_full: true, ..none }, Faults { latency: KEEP, ..none }]
        {
            site.bucket.set_faults(faults);
            if faults.latency.is_zero() {
                assert_fails(
                    node.backup_service.back_up(&me(), None).await,
                    "the object store is unavailable at s3://sim",
                );
            }
            let described = node.backup_service.describe_store(&me()).await.expect("a description");
            assert!(described.state == StoreState::Unavailable && described.error.is_some(), "{described:?}");
            site.bucket.set_faults(Faults::default());
            site.back_up().await;
            assert_eq!(state(&site).await, StoreState::Ok);
        }
    });
}

#[test]
fn a_lost_store_is_forgotten_and_the_local_records_go_to_a_new_one() {
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "t", 1, &[]).await;
        write(&node, "t", 0..5).await;
        site.back_up().await;
        site.unmount();
        let lost = node.backup_service.describe_store(&me()).await.expect("a description");
        assert_eq!(lost.state, StoreState::Unavailable);
        assert_fails(node.backup_service.back_up(&me(), None).await, "store.json");

        let new = node.backup_service.forget_store(&me()).await.expect("it is forgotten");
        assert!(new.id != lost.id && new.last_backup.is_none() && new.state == StoreState::Ok, "{new:?}");
        assert_eq!(site.back_up().await.behind, []);
        assert_eq!(all(&site.restore().await.0.node(1), "t", 0, 0).await, numbered(0..5));
    });
}

#[test]
fn each_call_needs_alter_on_the_cluster_and_changes_are_audited() {
    on_site(1, async |site| {
        let node = site.node(1);
        let [admin, viewer] = ["admin", "viewer"].map(Principal::named);
        let grants = [("admin", Operation::Alter), ("viewer", Operation::Describe)].map(|(to, operation)| {
            AccessChange::Grant(Subject::new(to).expect("a name"), Grant::on_cluster(&[operation]))
        });
        node.change_access(&operator(), grants.to_vec()).await.expect("granted");
        for (who, is_denied) in [(&viewer, true), (&admin, false)] {
            let errors = [
                node.backup_service.describe_store(who).await.err(),
                node.backup_service.back_up(who, None).await.err(),
                node.backup_service.list_backups(who).await.err(),
                node.backup_service.take_over(who).await.err(),
                node.backup_service.forget_store(who).await.err(),
            ];
            let as_expected = errors
                .iter()
                .all(|error| if is_denied { matches!(error, Some(BackupError::Denied(_))) } else { error.is_none() });
            assert!(as_expected, "{errors:?}");
        }
        node.run_maintenance().await;
        let audit =
            node.fetch(&operator(), &name("__audit"), p(0), read_from(StartPosition::Earliest)).await.expect("a read");
        let entries =
            values(&audit).into_iter().map(|(_, text)| serde_json::from_str::<AuditEntry>(&text).expect("an entry"));
        let of_admin: Vec<_> =
            entries.filter(|entry| entry.principal.as_deref() == Some("admin")).map(|entry| entry.action).collect();
        assert_eq!(of_admin, ["make backup", "forget store"]);
    });
}

#[test]
fn an_option_outside_its_limits_is_named() {
    let default = BackupOptions::default();
    assert_eq!(default.check(), Ok(()));
    assert_fails(BackupOptions { backup_interval: Duration::ZERO, ..default }.check(), "0 for --backup-interval-ms");
    assert_fails(BackupOptions { backup_keep: Duration::MAX, ..default }.check(), "--backup-keep-ms");
}
