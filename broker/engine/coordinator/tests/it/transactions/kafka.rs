//! Kafka's producers in the moments that a test over sockets cannot choose: while markers are written, and at the last
//! epoch.

use levada_coordinator::TransactionOutcome::{Abort, Commit};
use levada_coordinator::{
    InitError, KafkaTransaction, Producer, Progress, ResolveError, TransactionError, TransactionHandle, TransactionUse,
};

use super::kit::{TIMEOUT_MS, World, partition, transactional_id};

impl World {
    pub(super) fn init_kafka(&mut self, old: Option<Producer>) -> Result<Progress<Producer>, InitError> {
        let spare = self.spare();
        let step = self.coordinator.init_kafka(self.now(), &transactional_id("t"), TIMEOUT_MS, old, spare);
        self.take(step)
    }

    pub(super) fn resolve(
        &mut self,
        is_older: bool,
        pair: Producer,
        purpose: TransactionUse,
    ) -> Result<Progress<TransactionHandle>, ResolveError> {
        let transaction = KafkaTransaction { id: transactional_id("t"), is_older };
        let spare = self.spare();
        let step = self.coordinator.resolve(self.now(), &transaction, pair, purpose, spare);
        self.take(step)
    }

    pub(super) fn open_kafka(&mut self, is_older: bool, pair: Producer) -> TransactionHandle {
        let transaction = done(self.resolve(is_older, pair, TransactionUse::Extend));
        self.add(transaction, &[0]).expect("it is open");
        transaction
    }
}

pub(super) fn done<T: std::fmt::Debug, E: std::fmt::Debug>(result: Result<Progress<T>, E>) -> T {
    match result {
        Ok(Progress::Done(value)) => value,
        other => panic!("{other:?}"),
    }
}

#[test]
fn while_a_transaction_ends_an_older_client_waits_for_the_next_one_also_after_a_restart() {
    let mut world = World::new();
    let pair = done(world.init_kafka(None));
    let first = world.open_kafka(true, pair);
    assert_eq!(done(world.resolve(true, pair, TransactionUse::End(Commit))), first);
    world.restart();
    assert_eq!(world.resolve(true, pair, TransactionUse::Extend), Ok(Progress::Wait(transactional_id("t"))));
    for purpose in [TransactionUse::End(Abort), TransactionUse::Produce(partition(0))] {
        assert_eq!(world.resolve(true, pair, purpose), Err(TransactionError::UnknownTransaction.into()));
    }
    assert_eq!(done(world.resolve(true, pair, TransactionUse::End(Commit))), first);
    world.ended(first, Commit).expect("it was decided");
    assert_eq!(world.open_kafka(true, pair).producer_epoch.0, first.producer_epoch.0 + 1);
}

#[test]
fn a_request_for_a_new_epoch_survives_a_restart_but_not_a_newer_producer() {
    for has_rival in [false, true] {
        let mut world = World::new();
        let pair = done(world.init_kafka(None));
        world.open_kafka(true, pair);
        assert_eq!(world.init_kafka(Some(pair)), Ok(Progress::Wait(transactional_id("t"))));
        world.restart();
        world.write_some();
        assert_eq!(world.resolve(true, pair, TransactionUse::Extend), Err(TransactionError::ProducerFenced.into()));
        if has_rival {
            world.started("t");
            assert_eq!(world.init_kafka(Some(pair)), Err(InitError::ProducerFenced));
        } else {
            assert!(done(world.init_kafka(Some(pair))) > pair);
        }
    }
}

#[test]
fn clients_of_both_protocols_continue_after_the_last_epoch_of_their_producer_id() {
    for is_older in [false, true] {
        let mut world = World::new();
        while world.started("t").epoch.0 < 32_764 {}
        let mut pair = done(world.init_kafka(None));
        let first_id = pair.id;
        let mut used = Vec::new();
        for _ in 0..4 {
            let transaction = world.open_kafka(is_older, pair);
            used.push((transaction.producer_id == first_id, transaction.producer_epoch.0));
            done(world.resolve(is_older, pair, TransactionUse::End(Commit)));
            let next = world.ended(transaction, Commit).expect("it is open");
            world.restart();
            assert_eq!(done(world.resolve(is_older, pair, TransactionUse::End(Commit))), transaction, "a retry");
            pair = if is_older { pair } else { next };
        }
        assert_eq!(used, [(true, 32_765), (true, 32_766), (false, 0), (false, 1)]);
    }
}
