//! Two clusters with one store: after a restore, and after a copy of a data directory has started.

use std::assert_matches;

use levada_backup::ClaimError;

use super::*;

/// Makes two backups of the topic `t`, and returns the first. The second replaces its objects.
async fn two_backups(site: &Site) -> BackupId {
    create(&site.node(1), "t", 1, &[]).await;
    write(&site.node(1), "t", 0..3).await;
    let first = site.back_up().await.id;
    write(&site.node(1), "t", 3..5).await;
    site.back_up().await;
    first
}

async fn assert_stopped(site: &Site) {
    assert_matches!(site.node(1).backup_service.back_up(&me(), None).await, Err(BackupError::TakenOver));
    assert_eq!(state(site).await, StoreState::TakenOver);
}

#[test]
fn a_restore_at_any_step_of_a_sweep_is_whole_or_fails() {
    sweep_regularly();
    // Until its floor is stored the sweep must give way, and afterwards the restore.
    for (call, part, is_restored) in
        [(Call::Put, ".floor", true), (Call::List, "/tier/", false), (Call::Delete, "", false)]
    {
        on_site(1, async |site| {
            let first = two_backups(&site).await;
            let mut pause = site.bucket.pause_before(Call::Put, ".floor");
            let new = site.empty_site().await;
            pause.reached().await;
            // Only now, because the checks of earlier sweeps list the tiers too.
            if !is_restored {
                pause = site.bucket.pause_before(call, part);
                pause.reached().await;
            }
            let restored =
                restore(RestoreOptions { backup: Some(first.to_string()), ..new.restore_options() }, &|_| ()).await;
            drop(pause);
            pass(KEEP / 2).await;
            if is_restored {
                restored.expect("no floor is stored");
                new.restart(1).await;
                assert_eq!(all(&new.node(1), "t", 0, 0).await, numbered(0..3));
                assert_stopped(&site).await;
            } else {
                assert_matches!(restored, Err(RestoreError::Claim(ClaimError::Swept(_))));
                assert_eq!(state(&site).await, StoreState::Ok);
            }
        });
    }
}

#[test]
fn a_restore_fails_if_a_whole_sweep_comes_before_its_claim() {
    sweep_regularly();
    on_site(1, async |site| {
        let first = two_backups(&site).await;
        let pause = site.bucket.pause_before(Call::Put, ".claim");
        let new = site.empty_site().await;
        let options = RestoreOptions { backup: Some(first.to_string()), ..new.restore_options() };
        let (restored, ()) = tokio::join!(restore(options, &|_| ()), async {
            pass_sweep().await;
            drop(pause);
        });
        assert_matches!(restored, Err(RestoreError::Claim(ClaimError::Swept(_))));
        assert_eq!(paths(&site, ".claim"), [""; 0]);
        restore(new.restore_options(), &|_| ()).await.expect("the newest backup is whole, and the directory is empty");
    });
}

#[test]
fn of_two_restores_at_the_same_time_one_fails() {
    on_site(1, async |site| {
        two_backups(&site).await;
        let one = site.empty_site().await;
        let other = site.empty_site().await;
        let pause = site.bucket.pause_before(Call::Put, ".claim");
        let (slow, fast) = tokio::join!(restore(one.restore_options(), &|_| ()), async {
            pause.reached().await;
            let restored = restore(other.restore_options(), &|_| ()).await;
            drop(pause);
            restored
        });
        assert!(fast.is_ok() && matches!(slow, Err(RestoreError::Claim(ClaimError::Contested))), "{slow:?}");
        other.restart(1).await;
        other.back_up().await;
    });
}

#[test]
fn a_restore_stops_the_old_cluster_which_can_take_the_store_back_until_the_new_one_sweeps() {
    sweep_regularly();
    on_site(1, async |site| {
        let node = site.node(1);
        two_backups(&site).await;
        let (new, _) = site.restore().await;
        assert_stopped(&site).await;
        write(&node, "t", 5..7).await;
        let before = site.bucket.paths();
        node.run_uploads().await;
        pass_sweep().await;
        assert_eq!(site.bucket.paths(), before);

        assert_eq!(node.backup_service.take_over(&me()).await.expect("nothing is deleted").state, StoreState::Ok);
        assert_stopped(&new).await;
        assert_eq!(site.back_up().await.id.generation, 3);
        let (newest, _) = site.restore().await;
        assert_eq!(all(&newest.node(1), "t", 0, 0).await, numbered(0..7));

        newest.back_up().await;
        pass_sweep().await;
        assert_fails(node.backup_service.take_over(&me()).await, "has begun to delete");
        assert_eq!(state(&newest).await, StoreState::Ok);
    });
}

#[test]
fn a_directory_that_is_started_after_a_restore_stops_without_a_backup() {
    on_site(1, async |site| {
        two_backups(&site).await;
        site.kill(1);
        site.restore().await;
        site.restart(1).await;
        pass(Duration::from_secs(1)).await;
        assert_eq!(state(&site).await, StoreState::TakenOver);
    });
}

#[test]
fn of_a_directory_and_its_copy_the_one_that_is_later_with_its_backup_stops() {
    on_site(1, async |site| {
        two_backups(&site).await;
        let copy = site.empty_site().await;
        copy.set_disk(1, site.disk(1).restart());
        copy.restart(1).await;
        write(&site.node(1), "t", 5..6).await;
        write(&copy.node(1), "t", 9..10).await;
        site.back_up().await;
        assert_stopped(&copy).await;
        site.back_up().await;

        // It has lost an object that it needs, so it cannot become the owner.
        let manifest = copy.node(1).image().tier(site.node(1).topic_id("t"), p(0)).and_then(|row| row.manifest.clone());
        site.bucket.remove(&paths(&site, &manifest.expect("a manifest"))[0]);
        assert_fails(copy.node(1).backup_service.take_over(&me()).await, "is missing");
        assert_eq!(all(&site.restore().await.0.node(1), "t", 0, 0).await, numbered(0..6));
    });
}
