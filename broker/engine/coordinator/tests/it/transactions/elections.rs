//! A commit that comes before the coordinator's own abort after an unclean election.

use std::sync::Arc;

use levada_coordinator::TransactionOutcome::{Abort, Commit};
use levada_coordinator::{
    ElectionsView, Participants, TransactionError, TransactionState, TransactionUse, UncleanElections,
};
use levada_model::LeaderEpoch;

use super::kafka::done;
use super::kit::{World, partition};
use super::reservations::TASK;

const ABORTED: TransactionError = TransactionError::TransactionEnded { outcome: Abort };

/// The last unclean election of partition 0.
#[derive(Debug)]
struct Election {
    epoch: i32,
}

impl ElectionsView for Election {
    fn last_unclean(&self, participants: &Participants) -> UncleanElections {
        participants.partitions.get(&partition(0)).map(|at| (*at, LeaderEpoch(self.epoch))).into_iter().collect()
    }
}

fn elect(world: &mut World, epoch: i32) {
    world.coordinator.watch_elections(Arc::new(Election { epoch }));
}

#[test]
fn only_a_later_election_aborts_also_with_reservations_and_after_a_load() {
    for id in ["of-a-user", TASK] {
        for (last_epoch, loads, commits) in [(1, false, true), (1, true, true), (2, false, false), (2, true, false)] {
            let mut world = World::new();
            elect(&mut world, 1);
            let producer = world.started(id);
            let first = world.begin(producer).expect("it may begin");
            world.add(first, &[0]).expect("it is open");
            let producer = world.ended(first, Commit).expect("the election was before it");
            let second = world.begin(producer).expect("it may begin");
            world.add(second, &[0]).expect("it is open");
            assert!(world.log.values().all(|record| record[0] == 2), "the version");
            if loads {
                world.restart();
                world.write_all();
            }
            elect(&mut world, last_epoch);
            world.add(second, &[0, 1]).expect("it is open");
            let expected = if commits { Ok(()) } else { Err(ABORTED.into()) };
            assert_eq!(world.ended(second, Commit).map(drop), expected, "{id} {last_epoch} {loads}");
        }
    }
}

#[test]
fn an_older_kafka_client_cannot_commit_and_gets_a_new_epoch() {
    let mut world = World::new();
    let pair = done(world.init_kafka(None));
    world.open_kafka(true, pair);
    elect(&mut world, 1);
    assert_eq!(world.resolve(true, pair, TransactionUse::End(Commit)), Err(TransactionError::ProducerFenced.into()));
    assert_eq!(world.state("t"), Some(TransactionState::Prepared(Abort)));
    world.write_all();
    assert!(done(world.init_kafka(Some(pair))) > pair);
}
