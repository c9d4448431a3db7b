//! A model checker runs the real rule for a vote, with 1, 3 and 5 voters and changes of them. It must find no
//! [`Violation`], and one for each planted fault.
//!
//! It searches all runs with a few entries, and long runs at random. `LEVADA_SOAK=N` makes N times as many of these,
//! and adds an entry to the others for each factor of 100.

mod world;

use std::mem::discriminant;

use levada_replication::PlantedFault;
use levada_soak::{quick_or_full, soak};
use stateright::{Checker, Chooser, Model, Property};

use self::world::{Step, Violation, World};
use crate::support::Random;

const GUARANTEES: &str = "the guarantees hold";
/// The numbers of nodes, of first voters, and of the entries up to which all runs are searched.
const SHORT_RUNS: [(usize, usize, u32); 4] = [(3, 1, 4), (4, 3, 3), (5, 3, 2), (6, 5, 2)];
/// The numbers of nodes and of first voters of random runs.
const LONG_RUNS: [(usize, usize); 4] = [(4, 3), (5, 3), (6, 5), (7, 5)];
const LONG_RUN_ENTRIES: u32 = 12;

/// Most runs in which a planted fault is searched.
const SEARCH_RUNS: u64 = 20_000;
/// Each fault, what it breaks, and the seeds of runs that show it with 3 and with 5 first voters. If the model changes,
/// the search continues with other runs.
const FAULTS: [(PlantedFault, Violation, [u64; 2]); 8] = [
    (PlantedFault::NoCredit, Violation::NoLeader, [0, 0]),
    (PlantedFault::BaseWithNewestMembers, Violation::NoLeader, [0, 0]),
    (PlantedFault::VoterCredits, Violation::CommittedEntryLost, [0, 0]),
    (PlantedFault::CreditWithoutBase, Violation::CommittedEntryLost, [2, 4]),
    (PlantedFault::AppliedMembersDecide, Violation::CommittedEntryLost, [0, 0]),
    (PlantedFault::BaseWithoutMembers, Violation::CommittedEntryLost, [2, 4]),
    (PlantedFault::BaseWithoutTermStart, Violation::CommittedEntryLost, [420, 430]),
    (PlantedFault::EarlyChangeOfVoters, Violation::CommittedEntryLost, [244, 236]),
];

/// The runs in which leaders write up to a number of entries. Each state also checks all elections that could follow
/// it.
struct Runs {
    first: Vec<World>,
    entries: u32,
    /// The planted bug, with the only violation to search for.
    fault: Option<(PlantedFault, Violation)>,
}

/// Chooses a kind of step first, so that the many sets of voters do not crowd out the other steps.
#[derive(Clone)]
struct ByKind;

impl Runs {
    fn new(sizes: &[(usize, usize)], entries: u32, fault: Option<(PlantedFault, Violation)>) -> Self {
        Self { first: sizes.iter().map(|(nodes, voters)| World::new(*nodes, *voters)).collect(), entries, fault }
    }

    /// The checker has its own threads.
    fn plant(&self) {
        PlantedFault::plant(self.fault.map(|(fault, _)| fault));
    }
}

impl Model for Runs {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        self.first.clone()
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        self.plant();
        world.steps(world.written <= self.entries, steps);
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        Some(world.after(step))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always(GUARANTEES, |runs: &Self, world: &World| {
            runs.plant();
            world.violation().is_none_or(|found| runs.fault.is_some_and(|(_, searched)| found != searched))
        })]
    }
}

impl Chooser<Runs> for ByKind {
    type State = Random;

    fn new_state(&self, seed: u64) -> Random {
        Random(seed)
    }

    fn choose_initial_state(&self, random: &mut Random, worlds: &[World]) -> usize {
        random.below(worlds.len())
    }

    fn choose_action(&self, random: &mut Random, _: &World, steps: &[Step]) -> usize {
        let kinds: Vec<_> = steps.chunk_by(|one, next| discriminant(one) == discriminant(next)).collect();
        let mut left = random.below(kinds.iter().map(|kind| weight(kind[0])).sum());
        let mut first = 0;
        for kind in kinds {
            let Some(rest) = left.checked_sub(weight(kind[0])) else { return first + random.below(kind.len()) };
            (left, first) = (rest, first + kind.len());
        }
        unreachable!("the number is below the sum of the weights")
    }
}

/// Entries must spread faster than leaders change, or no change of the voters is ever committed.
fn weight(step: Step) -> usize {
    match step {
        Step::Copy(_) | Step::CatchUp(_) | Step::ChangeVoters(_) => 8,
        Step::Elect(_) => 2,
        Step::Cut(_) | Step::WriteCommand => 1,
    }
}

#[expect(clippy::print_stdout, reason = "the size of the search")]
fn assert_no_violation(checker: &impl Checker<Runs>) {
    println!("{} states", checker.unique_state_count());
    if let Some(path) = checker.discovery(GUARANTEES) {
        panic!("{:?} after {path:#?}", path.last_state().violation());
    }
}

#[test]
fn no_short_run_loses_a_committed_entry_or_lacks_a_leader() {
    for (nodes, voters, entries) in SHORT_RUNS {
        let runs = Runs::new(&[(nodes, voters)], entries + soak().ilog(100), None);
        assert_no_violation(&runs.checker().spawn_dfs().join());
    }
}

#[test]
fn no_long_run_loses_a_committed_entry_or_lacks_a_leader() {
    let runs = Runs::new(&LONG_RUNS, LONG_RUN_ENTRIES, None);
    assert_no_violation(
        &runs
            .checker()
            .target_state_count(quick_or_full(15_000, 80_000) * soak() as usize)
            .spawn_simulation(1, ByKind)
            .join(),
    );
}

#[test]
#[expect(clippy::print_stdout, reason = "after a change of the model, these are the new seeds")]
fn each_planted_fault_is_found_with_three_and_with_five_voters() {
    for (fault, violation, first_seeds) in FAULTS {
        let seeds = [(4, 3), (6, 5)].into_iter().zip(first_seeds).map(|(size, first)| {
            let found = (first..first + SEARCH_RUNS).find(|seed| {
                let one_run =
                    Runs::new(&[size], LONG_RUN_ENTRIES, Some((fault, violation))).checker().target_state_count(1);
                one_run.spawn_simulation(*seed, ByKind).join().discovery(GUARANTEES).is_some()
            });
            found.unwrap_or_else(|| panic!("{fault:?} was not found with {size:?}"))
        });
        println!("(PlantedFault::{fault:?}, Violation::{violation:?}, {:?}),", seeds.collect::<Vec<_>>());
    }
}
