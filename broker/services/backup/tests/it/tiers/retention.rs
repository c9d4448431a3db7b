//! Retention and truncation raise the log start by a command, with or without the store.

use std::time::Duration;

use levada_engine::{OffsetCommit, StartPosition};
use levada_harness::{eventually, me, name, p, pass, produce, to};
use levada_model::{GroupName, Offset};
use levada_object_store::Call;
use serde_json::json;

use super::{
    SEGMENT_BYTES, assert_records, create_on, maintain, move_to_store, row, set_store_down, starts, truncate, value,
    write,
};
use crate::support::{Site, alter, on_site};

const MINUTE_MS: i64 = 60_000;

/// Lets time pass on all nodes, in steps that they do not doubt.
async fn age(site: &Site, minutes: i64) {
    for _ in 0..minutes {
        site.pass_on_all_clocks(MINUTE_MS).await;
        maintain(site).await;
    }
}

fn segment_count(site: &Site, node: u32) -> usize {
    let id = site.node(1).topic_id("t").to_string();
    site.disk(node).paths().iter().filter(|path| path.contains(&id) && path.ends_with(".log")).count()
}

/// KAFKA-20732: a new leader counted the records twice that are in the store and on its disk.
#[test]
fn a_new_leader_removes_nothing_until_the_size_is_above_the_limit() {
    on_site(3, async |site| {
        create_on(&site, &[&[2, 3]], &[("local.retention.bytes", json!(2 * SEGMENT_BYTES))]).await;
        write(&site, 0..13).await;
        move_to_store(&site).await;
        let batch_bytes = row(&site).bytes / 13;
        write(&site, 13..14).await;
        alter(&site.node(1), "t", &[("retention.bytes", json!(14 * batch_bytes))]).await;
        site.stop(2).await;
        assert_eq!(site.leader("t", 0).await, 3);
        maintain(&site).await;
        assert_eq!(starts(&site, 3), (0, 9));
        assert_records(&site, 0..14).await;
        write(&site, 14..15).await;
        maintain(&site).await;
        assert_records(&site, 3..15).await;
    });
}

#[test]
fn both_size_limits_work_below_the_segment_size() {
    on_site(1, async |site| {
        create_on(&site, &[&[1]], &[("segment.bytes", json!(1 << 30)), ("local.retention.bytes", json!(-2))]).await;
        let large = "x".repeat(100_000);
        for _ in 0..12 {
            produce(&site.node(1), "t", vec![to(0, &large)]).await;
        }
        alter(&site.node(1), "t", &[("retention.bytes", json!(1_100_000))]).await;
        for _ in 0..2 {
            move_to_store(&site).await;
        }
        assert_eq!(starts(&site, 1), (1, 1), "the newest records of the only segment stay");

        alter(&site.node(1), "t", &[("retention.bytes", json!(-1)), ("local.retention.bytes", json!(500_000))]).await;
        for _ in 0..12 {
            produce(&site.node(1), "t", vec![to(0, &large)]).await;
        }
        for _ in 0..2 {
            move_to_store(&site).await;
        }
        assert_eq!(starts(&site, 1), (1, 24));
    });
}

#[test]
fn an_object_stays_until_the_later_records_fill_half_of_the_size_limit() {
    on_site(1, async |site| {
        create_on(&site, &[&[1]], &[]).await;
        write(&site, 0..4).await;
        move_to_store(&site).await;
        let batch_bytes = row(&site).bytes / 4;
        alter(&site.node(1), "t", &[("retention.bytes", json!(3 * batch_bytes))]).await;
        maintain(&site).await;
        assert_eq!(starts(&site, 1), (0, 3));
        write(&site, 4..5).await;
        maintain(&site).await;
        assert_records(&site, 3..5).await;
    });
}

#[test]
fn objects_below_a_truncation_do_not_count_for_the_size() {
    on_site(1, async |site| {
        create_on(&site, &[&[1]], &[]).await;
        write(&site, 0..13).await;
        move_to_store(&site).await;
        let batch_bytes = row(&site).bytes / 13;
        alter(&site.node(1), "t", &[("retention.bytes", json!(13 * batch_bytes))]).await;
        let _manifest = site.bucket.pause_before(Call::Put, ".manifest");
        truncate(&site, 6).await;
        alter(&site.node(1), "t", &[("retention.bytes", json!(7 * batch_bytes))]).await;
        maintain(&site).await;
        assert!(row(&site).has_dead_entries);
        assert_records(&site, 6..13).await;
    });
}

#[test]
fn old_objects_leave_the_row_and_then_old_segments() {
    on_site(1, async |site| {
        create_on(&site, &[&[1]], &[("retention.ms", json!(3 * MINUTE_MS + 30_000)), ("segment.ms", json!(1_000))])
            .await;
        for records in [0..6, 6..9] {
            write(&site, records).await;
            age(&site, 1).await;
            move_to_store(&site).await;
            age(&site, 1).await;
        }
        assert_records(&site, 6..9).await;
        site.node(1).run_uploads().await;
        assert!(!row(&site).has_dead_entries && row(&site).bytes <= SEGMENT_BYTES, "{:?}", row(&site));
        age(&site, 2).await;
        assert_eq!((row(&site).manifest, starts(&site, 1)), (None, (9, 9)));
    });
}

#[test]
fn a_forecast_counts_each_record_once_and_local_retention_is_no_loss() {
    on_site(1, async |site| {
        create_on(&site, &[&[1]], &[("retention.ms", json!(-1))]).await;
        write(&site, 0..7).await;
        move_to_store(&site).await;
        let group = GroupName::new("g").expect("a name");
        let offset = StartPosition::Earliest;
        let commit = OffsetCommit { topic: name("t"), partition: p(0), offset };
        site.node(1).commit_group_offsets(&me(), &group, vec![commit], false).await.expect("committed");
        age(&site, 1).await;
        assert_eq!(starts(&site, 1), (0, 6));
        let all_bytes = row(&site).bytes.cast_signed();
        for (bytes, ms, minutes) in
            [(all_bytes, -1, None), (all_bytes - 1, -1, Some(0)), (-1, 3 * MINUTE_MS + 30_000, Some(2))]
        {
            alter(&site.node(1), "t", &[("retention.bytes", json!(bytes)), ("retention.ms", json!(ms))]).await;
            let forecast = site.node(1).describe_group(&me(), &group).await.expect("a group").forecast;
            assert_eq!(forecast.loss.map(|loss| loss.in_ms.cast_signed() / MINUTE_MS), minutes);
        }
        for (minutes, start) in [(2, 0), (1, 7)] {
            age(&site, minutes).await;
            assert_eq!(starts(&site, 1).0, start);
        }
    });
}

/// KAFKA-19952: retention waited for uploads, and the disk filled up.
#[test]
fn the_disks_stay_bounded_in_an_outage_that_is_longer_than_the_retention() {
    for limit in [("retention.ms", json!(MINUTE_MS + 30_000)), ("retention.bytes", json!(3 * SEGMENT_BYTES))] {
        on_site(2, async |site| {
            create_on(&site, &[&[1, 2]], std::slice::from_ref(&limit)).await;
            write(&site, 0..6).await;
            move_to_store(&site).await;
            set_store_down(&site, true);
            // So that no manifest is in a cache.
            for node in [2, 1] {
                site.stop(node).await;
                site.restart(node).await;
                site.in_sync().await;
            }
            for first in (6..30).step_by(6) {
                write(&site, first..first + 6).await;
                age(&site, 1).await;
                assert!([1, 2].into_iter().all(|node| segment_count(&site, node) <= 3), "{limit:?} at {first}");
            }
            let start = starts(&site, 1).0;
            assert!((21..=24).contains(&start), "{limit:?}: {start}");
            set_store_down(&site, false);
            move_to_store(&site).await;
            assert_eq!((starts(&site, 2), row(&site).end), ((start, 27), Offset(30)));
            assert_records(&site, start..30).await;
        });
    }
}

#[test]
fn retention_makes_space_on_a_full_disk_without_the_store() {
    on_site(1, async |site| {
        set_store_down(&site, true);
        create_on(&site, &[&[1]], &[("retention.bytes", json!(SEGMENT_BYTES))]).await;
        write(&site, 0..9).await;
        site.disk(1).set_free_bytes(0);
        assert!(produce(&site.node(1), "t", vec![to(0, &value(9))]).await.records[0].is_err());
        eventually("retention has run", async || starts(&site, 1) == (6, 6)).await;
        assert_eq!(row(&site).start, Some(Offset(6)));
    });
}

/// redpanda#26052: uploads stopped, because no batch began at the row's end.
#[test]
fn uploads_continue_after_a_truncation_within_a_batch_beyond_the_store() {
    on_site(2, async |site| {
        create_on(&site, &[&[2, 1]], &[]).await;
        write(&site, 0..4).await;
        move_to_store(&site).await;
        set_store_down(&site, true);
        produce(&site.node(1), "t", (4..7).map(|offset| to(0, &value(offset))).collect()).await;
        truncate(&site, 5).await;
        assert_eq!((row(&site).end, row(&site).manifest, starts(&site, 1)), (Offset(5), None, (5, 5)));
        set_store_down(&site, false);
        write(&site, 7..13).await;
        move_to_store(&site).await;
        assert!(row(&site).end == Offset(13) && starts(&site, 2).1 > 7);
        assert_records(&site, 5..13).await;
        truncate(&site, 6).await;
        assert_records(&site, 6..13).await;
    });
}

#[test]
fn a_crash_at_any_step_of_a_truncation_leaves_the_old_start_or_the_new_one() {
    on_site(1, async |site| {
        create_on(&site, &[&[1]], &[("local.retention.bytes", json!(-2))]).await;
        write(&site, 0..16).await;
        move_to_store(&site).await;
        let mut has_failed_after_command = false;
        for step in 0.. {
            let before = starts(&site, 1).0 + 1;
            site.disk(1).fail_after(step);
            let result = site.node(1).truncate_topic(&me(), &name("t"), vec![(p(0), Offset(before))]).await;
            site.power_cut(1);
            site.restart(1).await;
            let start = row(&site).start.expect("it was uploaded").0;
            assert!(start == before || result.is_err());
            has_failed_after_command |= start == before && result.is_err();
            assert_records(&site, start..16).await;
            if result.is_ok() {
                break;
            }
        }
        assert!(has_failed_after_command);
    });
}

#[test]
fn without_a_quorum_retention_removes_nothing() {
    on_site(3, async |site| {
        create_on(&site, &[&[1]], &[("local.retention.bytes", json!(-2)), ("retention.bytes", json!(1))]).await;
        write(&site, 0..7).await;
        site.isolate(1);
        site.node(1).run_maintenance().await;
        assert_eq!(starts(&site, 1), (0, 0));
        site.heal();
        site.in_sync().await;
        maintain(&site).await;
        assert_records(&site, 6..7).await;
    });
}

#[test]
fn retention_waits_for_a_table_and_truncation_does_not() {
    for has_tier in [false, true] {
        on_site(1, async |site| {
            set_store_down(&site, true);
            let settings = [
                ("remote.storage.enable", json!(has_tier)),
                ("local.retention.bytes", json!(-2)),
                ("retention.bytes", json!(1)),
                ("iceberg.enable", json!(true)),
                ("iceberg.commit.ms", json!(1_000)),
            ];
            create_on(&site, &[&[1]], &settings).await;
            write(&site, 0..7).await;
            maintain(&site).await;
            assert_records(&site, 0..7).await;
            truncate(&site, 1).await;
            set_store_down(&site, false);
            eventually("the table has the records", async || {
                pass(Duration::from_secs(1)).await;
                maintain(&site).await;
                starts(&site, 1) == (6, 6)
            })
            .await;
        });
    }
}

#[test]
fn local_retention_stops_with_the_uploads_and_turning_the_tier_off_drops_the_cold_records() {
    on_site(1, async |site| {
        create_on(&site, &[&[1]], &[]).await;
        write(&site, 0..4).await;
        move_to_store(&site).await;
        write(&site, 4..7).await;
        site.back_up().await;
        alter(&site.node(1), "t", &[("remote.log.copy.disable", json!(true)), ("local.retention.bytes", json!(-2))])
            .await;
        maintain(&site).await;
        assert_eq!(starts(&site, 1), (0, 3));
        alter(
            &site.node(1),
            "t",
            &[("remote.storage.enable", json!(false)), ("remote.log.delete.on.disable", json!(true))],
        )
        .await;
        assert_records(&site, 3..7).await;
    });
}

#[test]
fn the_records_of_a_quiet_topic_expire_on_all_replicas() {
    for has_tier in [false, true] {
        on_site(2, async |site| {
            let settings = [
                ("remote.storage.enable", json!(has_tier)),
                ("local.retention.bytes", json!(-2)),
                ("retention.ms", json!(MINUTE_MS + 30_000)),
            ];
            create_on(&site, &[&[1, 2]], &settings).await;
            write(&site, 0..1).await;
            site.back_up().await;
            age(&site, 1).await;
            assert_records(&site, 0..1).await;
            age(&site, 1).await;
            eventually("the follower has followed", async || starts(&site, 2) == (1, 1)).await;
            for node in [1, 2] {
                let id = site.node(1).topic_id("t").to_string();
                let first = format!("{:020}.log", 0);
                assert!(!site.disk(node).paths().iter().any(|path| path.contains(&id) && path.ends_with(&first)));
            }
            assert!(!has_tier || row(&site).manifest.is_none());
            write(&site, 1..2).await;
            assert_records(&site, 1..2).await;
        });
    }
}
