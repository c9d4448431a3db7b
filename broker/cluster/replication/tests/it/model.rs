//! A model checker runs the real row, leader, follower and controller with late, lost and repeated messages, power cuts
//! and operators. It must find no [`Violation`] of the guarantees, and one for each planted fault.
//!
//! It searches all short runs, and long runs at random. `LEVADA_SOAK=N` makes about N times as many steps.

mod replica;
mod world;

use std::hash::{Hash, Hasher};

use levada_replication::{PlantedFault, TopicRules};
use levada_soak::{quick_or_full, soak};
use stateright::{Checker, Chooser, Model, Property};

use self::world::{Step, Violation, World};
use crate::support::Random;

const GUARANTEES: &str = "the guarantees hold";
/// The steps of a random run. The last one heals all faults.
const RUN_STEPS: usize = 120;
/// Most runs in which a planted fault is searched.
const SEARCH_RUNS: u64 = 100_000;

/// The steps of random runs, and how often each is chosen. Those below [`USUAL`] are missing in half of the runs.
const WEIGHTS: [(Step, u64); 25] = [
    (Step::Append, 16),
    (Step::Sync, 12),
    (Step::SendFetch, 8),
    (Step::Replicate, 20),
    (Step::Propose, 12),
    (Step::LearnLatest, 12),
    (Step::Register, 8),
    (Step::Deliver, 16),
    (Step::WorkWithout, 7),
    (Step::LearnNext, 6),
    (Step::Repeat, 7),
    (Step::Lose, 2),
    (Step::Compact, 6),
    (Step::Kill, 2),
    (Step::PowerCut, 2),
    (Step::FindDamage, 1),
    (Step::EndNode, 4),
    (Step::Control, 5),
    (Step::PassTime, 3),
    (Step::Reassign, 4),
    (Step::ElectUnclean, 4),
    (Step::Drain, 1),
    (Step::Remove, 1),
    (Step::SetMinimum, 2),
    (Step::SetFactor, 2),
];
const USUAL: u64 = 8;

/// Each fault, and the seed of a run that shows it. If the model changes, the search continues with other runs.
const FAULTS: [(PlantedFault, u64); 23] = [
    (PlantedFault::AckBeforeSync, 3),
    (PlantedFault::UnsyncedLeaderEnd, 3),
    (PlantedFault::CutToHighWatermark, 48),
    (PlantedFault::PendingMemberIgnored, 12),
    (PlantedFault::MinimumIgnored, 4),
    (PlantedFault::PendingMemberInMinimum, 107),
    (PlantedFault::AddedBelowElectionEnd, 90),
    (PlantedFault::OldAlterIsr, 6423),
    (PlantedFault::OldChangeReplicas, 339),
    (PlantedFault::ProposalForgotten, 12),
    (PlantedFault::FormerIncarnation, 2200),
    (PlantedFault::EligibleAfterLowerMinimum, 875),
    (PlantedFault::EligibleAfterUnclean, 3673),
    (PlantedFault::RemovalKeepsEpoch, 2142),
    (PlantedFault::ResignationKeepsEpoch, 2488),
    (PlantedFault::LateResponse, 246),
    (PlantedFault::NewLeaderUnsynced, 77),
    (PlantedFault::DroppedIgnored, 347),
    (PlantedFault::SettledEarly, 4),
    (PlantedFault::OldLogTrusted, 1),
    (PlantedFault::NewerEpochSucceeds, 43577),
    (PlantedFault::EpochStartBeforeCuts, 169),
    (PlantedFault::EpochStartIgnored, 25370),
];

/// All runs of three nodes with two records and two elections, up to a number of steps. A message that is never
/// delivered is lost.
struct ShortRuns(Option<PlantedFault>);

/// Runs with all kinds of steps and settings.
struct LongRuns(Option<PlantedFault>);

#[derive(Clone, Debug, PartialEq)]
struct Run {
    world: World,
    steps: usize,
}

/// Chooses steps by weights that differ from run to run (swarm testing).
#[derive(Clone)]
struct Swarm;

struct SwarmState {
    random: Random,
    /// Places in [`WEIGHTS`], each as often as its weight in this run.
    kinds: Vec<usize>,
}

impl Model for ShortRuns {
    type State = World;
    type Action = (Step, usize);

    fn init_states(&self) -> Vec<World> {
        vec![World::new(3, TopicRules::default())]
    }

    fn actions(&self, world: &World, actions: &mut Vec<(Step, usize)>) {
        use Step::{Append, EndNode, LearnLatest, PowerCut, Propose, Register, Replicate, SendFetch, WorkWithout};
        for step in [Append, SendFetch, Replicate, WorkWithout, Propose, LearnLatest, EndNode, PowerCut, Register] {
            actions.extend((0..world.replicas.len()).map(|number| (step, number)));
        }
        actions.extend((0..world.network.len()).map(|number| (Step::Repeat, number)));
    }

    fn next_state(&self, world: &World, action: (Step, usize)) -> Option<World> {
        Some(after(world, action, self.0)).filter(|next| next != world)
    }

    fn within_boundary(&self, world: &World) -> bool {
        world.appended <= 2 && world.image().row.leader_epoch.0 <= 2
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always(GUARANTEES, |_, world: &World| world.violation.is_none())]
    }
}

impl Model for LongRuns {
    type State = Run;
    type Action = (Step, usize);

    fn init_states(&self) -> Vec<Run> {
        let shapes = [
            (3, None, None),
            (3, None, Some(1)),
            (3, None, Some(3)),
            (3, Some(2), None),
            (4, None, None),
            (3, Some(1), None),
        ];
        let worlds = shapes.into_iter().flat_map(|(nodes, replication_factor, min_insync_replicas)| {
            [false, true].map(|is_page_cache| {
                World::new(nodes, TopicRules { replication_factor, min_insync_replicas, is_page_cache })
            })
        });
        let mut runs: Vec<_> = worlds.map(|world| Run { world, steps: 0 }).collect();
        if matches!(self.0, None | Some(PlantedFault::OldLogTrusted)) {
            for (minimum, number, records) in [(1, 0, 1), (1, 2, 0), (2, 0, 0), (2, 1, 1), (3, 0, 1)] {
                let world = World::new(3, TopicRules { min_insync_replicas: Some(minimum), ..TopicRules::default() });
                runs.push(Run { world: world.with_old_log(number, records), steps: 0 });
            }
        }
        if matches!(self.0, None | Some(PlantedFault::EpochStartBeforeCuts | PlantedFault::EpochStartIgnored)) {
            let usual = runs.len();
            runs.extend_from_within(..);
            runs[usual..].iter_mut().for_each(|run| run.world.requests_final = true);
        }
        runs
    }

    fn actions(&self, run: &Run, actions: &mut Vec<(Step, usize)>) {
        if run.steps + 1 == RUN_STEPS {
            actions.push((Step::Heal, 0));
        } else if run.steps < RUN_STEPS {
            for (step, _) in WEIGHTS {
                let is_of_message = matches!(step, Step::Deliver | Step::Repeat | Step::Lose);
                let count = if is_of_message { run.world.network.len().max(1) } else { run.world.replicas.len() };
                actions.extend((0..count).map(|number| (step, number)));
            }
        }
    }

    fn next_state(&self, run: &Run, action: (Step, usize)) -> Option<Run> {
        Some(Run { world: after(&run.world, action, self.0), steps: run.steps + 1 })
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always(GUARANTEES, |_, run: &Run| run.world.violation.is_none())]
    }
}

impl Hash for Run {
    /// The checker compares only the states of one run.
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.steps.hash(hasher);
    }
}

impl Chooser<LongRuns> for Swarm {
    type State = SwarmState;

    fn new_state(&self, seed: u64) -> SwarmState {
        let mut state = SwarmState { random: Random(seed), kinds: Vec::new() };
        for (place, (_, weight)) in WEIGHTS.into_iter().enumerate() {
            let factor = if weight < USUAL && state.random.below(2) == 0 { 0 } else { 1 + state.random.below(4) };
            state.kinds.extend(std::iter::repeat_n(place, weight as usize * factor));
        }
        state
    }

    fn choose_initial_state(&self, state: &mut SwarmState, runs: &[Run]) -> usize {
        state.random.below(runs.len())
    }

    fn choose_action(&self, state: &mut SwarmState, _: &Run, actions: &[(Step, usize)]) -> usize {
        let place = state.random.below(state.kinds.len());
        let (chosen, _) = WEIGHTS[state.kinds[place]];
        let Some(first) = actions.iter().position(|(step, _)| *step == chosen) else { return 0 };
        first + state.random.below(actions[first..].iter().take_while(|(step, _)| *step == chosen).count())
    }
}

fn after(world: &World, (step, number): (Step, usize), fault: Option<PlantedFault>) -> World {
    // The checker has its own threads.
    PlantedFault::plant(fault);
    let mut next = world.clone();
    next.step(step, number);
    next
}

#[test]
fn no_short_run_breaks_a_guarantee() {
    let depth = 6 + soak().ilog(6) as usize;
    ShortRuns(None).checker().target_max_depth(quick_or_full(5, depth)).spawn_bfs().join().assert_properties();
    let broken = ShortRuns(Some(PlantedFault::MinimumIgnored)).checker().target_max_depth(depth).spawn_bfs().join();
    assert_eq!(broken.assert_any_discovery(GUARANTEES).last_state().violation, Some(Violation::CommittedRecordLost));
}

#[test]
fn no_long_run_breaks_a_guarantee() {
    let checker = LongRuns(None)
        .checker()
        .target_state_count(quick_or_full(20_000, 100_000) * soak() as usize)
        .spawn_simulation(1, Swarm)
        .join();
    if let Some(path) = checker.discovery(GUARANTEES) {
        panic!("{path}\n{:?}", path.last_state());
    }
}

#[test]
#[expect(clippy::print_stdout, reason = "after a change of the model, these are the new seeds")]
fn each_planted_fault_breaks_a_guarantee_in_a_run_that_is_correct_without_it() {
    for (fault, seed) in FAULTS {
        let found = (seed..seed + SEARCH_RUNS).find_map(|seed| {
            let one_run = LongRuns(Some(fault)).checker().target_state_count(1).spawn_simulation(seed, Swarm).join();
            Some((seed, one_run.discovery(GUARANTEES)?))
        });
        let (seed, path) = found.unwrap_or_else(|| panic!("{fault:?} was not found"));
        println!("(PlantedFault::{fault:?}, {seed}),");
        let first = path.clone().into_states().remove(0).world;
        let correct = path.into_actions().into_iter().fold(first, |world, action| after(&world, action, None));
        assert_eq!(correct.violation, None, "the run that shows {fault:?}");
    }
}
