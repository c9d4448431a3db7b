//! New replicas, lost logs and unclean elections. With a planted fault, the invariants must find the harm.

use std::time::Duration;

use levada_engine::{Acks, Idempotence, ProduceRequest};
use levada_harness::{Calls, Effect, eventually, me, name, p, pass, produce, request, simulate, to};
use levada_log::Storage;
use levada_model::{NodeId, Offset, TransactionalId};
use levada_replication::PlantedFault;

use super::invariants::Invariants;
use super::{
    assert_records, create_on, elect_unclean, hold_back, maintain, move_to_store, replica, row, set_store_down, starts,
    value, write,
};
use crate::support::{Site, on_site};

/// Checks that a scenario keeps the invariants, and with the fault breaks the one that is named.
fn assert_found(fault: PlantedFault, invariant: &str, nodes: u32, scenario: impl AsyncFn(&Site) -> Result<(), String>) {
    let [sound, faulty] = [None, Some(fault)].map(|fault| {
        PlantedFault::plant(fault);
        let result = simulate(1, async { scenario(&Site::start(nodes).await).await });
        PlantedFault::plant(None);
        result
    });
    assert_eq!(sound, Ok(()), "without {fault:?}");
    assert!(faulty.as_ref().is_err_and(|broken| broken.contains(invariant)), "{fault:?}: {faulty:?}");
}

#[test]
fn a_new_replica_copies_only_what_the_store_lacks_and_serves_all_as_the_leader() {
    on_site(2, async |site| {
        create_on(&site, &[&[1]], &[]).await;
        write(&site, 0..10).await;
        site.back_up().await;
        write(&site, 10..11).await;
        site.node(1).reassign_partition(&me(), &name("t"), p(0), Some(&[NodeId(2)])).await.expect("the node exists");
        eventually("it has moved", async || site.replicas(1, "t", 0).row.replicas == [NodeId(2)]).await;
        assert_eq!(starts(&site, 2), (0, 10));
        write(&site, 11..16).await;
        move_to_store(&site).await;
        assert_records(&site, 0..16).await;
    });
}

#[test]
fn a_single_node_whose_log_is_deleted_continues_where_the_store_ends() {
    on_site(1, async |site| {
        create_on(&site, &[&[1]], &[]).await;
        write(&site, 0..5).await;
        move_to_store(&site).await;
        let replica = replica(&site, 1);
        site.stop(1).await;
        site.disk(1).remove_dir_all(replica.path()).expect("it is removed");
        site.restart(1).await;
        write(&site, 5..6).await;
        assert_records(&site, 0..6).await;
    });
}

/// Node 3 leads first and keeps so many records that no other node has. Node 2 uploads 7 others, stores one more, and
/// dies.
async fn elect_stray(site: &Site, own_records: usize) -> Result<(), String> {
    let mut invariants = Invariants::default();
    create_on(site, &[&[3, 2]], &[]).await;
    site.block(Calls::all().named("fetch"), Effect::Lose);
    for _ in 0..own_records {
        let stray = ProduceRequest { acks: Acks::Leader, ..request(vec![to(0, "stray")]) };
        assert!(site.node(3).produce(&me(), &name("t"), stray).await.expect("it is accepted").records[0].is_ok());
    }
    site.kill(3);
    assert_eq!(site.leader("t", 0).await, 2);
    site.restart(3).await;
    write(site, 0..7).await;
    move_to_store(site).await;
    write(site, 7..8).await;
    site.kill(2);
    elect_unclean(site).await;
    assert_eq!(site.leader("t", 0).await, 3);
    invariants.check(site).await?;
    site.heal();
    write(site, 7..9).await;
    site.restart(2).await;
    site.in_sync().await;
    move_to_store(site).await;
    assert_records(site, 0..9).await;
    invariants.check(site).await
}

#[test]
fn an_unclean_election_of_an_empty_or_diverged_replica_changes_nothing_that_the_store_has() {
    for own_records in [0, 9] {
        assert_found(PlantedFault::ShortLogLeads, "O1", 3, async |site| elect_stray(site, own_records).await);
    }
}

#[test]
fn a_replica_that_lacks_only_records_beyond_the_store_keeps_its_log_in_an_unclean_election() {
    on_site(3, async |site| {
        create_on(&site, &[&[2, 3]], &[]).await;
        write(&site, 0..4).await;
        move_to_store(&site).await;
        write(&site, 4..5).await;
        hold_back(&site, 3).await;
        write(&site, 5..6).await;
        site.kill(2);
        elect_unclean(&site).await;
        assert_eq!((site.leader("t", 0).await, starts(&site, 3)), (3, (0, 3)));
        assert_records(&site, 0..5).await;
    });
}

#[test]
fn local_retention_that_does_not_wait_for_the_store_is_found() {
    assert_found(PlantedFault::UnstoredRemoved, "O1", 1, async |site| {
        create_on(site, &[&[1]], &[]).await;
        write(site, 0..4).await;
        move_to_store(site).await;
        set_store_down(site, true);
        write(site, 4..10).await;
        maintain(site).await;
        Invariants::default().check(site).await
    });
}

#[test]
fn an_upload_of_an_open_transaction_is_found() {
    assert_found(PlantedFault::UnstableUploaded, "O4", 1, async |site| {
        let node = site.node(1);
        let id = TransactionalId::new("p").expect("an id");
        create_on(site, &[&[1]], &[]).await;
        produce(&node, "t", vec![to(0, &value(0))]).await;
        let producer = node.init_transactional_producer(&me(), &id, 60_000).await.expect("it starts");
        let transaction = node.begin_transaction(&me(), producer.id, producer.epoch).await.expect("it begins");
        let once = Idempotence::Transaction { transaction, sequence: None };
        let open = ProduceRequest { once, ..request(vec![to(0, "open")]) };
        assert!(node.produce(&me(), &name("t"), open).await.expect("it is accepted").records[0].is_ok());
        node.backup_service.back_up(&me(), Some(Duration::from_secs(1))).await.expect("the store works");
        pass(Duration::from_secs(1)).await;
        assert!(row(site).end >= Offset(1));
        let mut invariants = Invariants::default();
        invariants.set_open(p(0), Some(Offset(1)));
        invariants.check(site).await
    });
}
