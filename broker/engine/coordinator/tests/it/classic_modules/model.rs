//! Random histories of a group whose module moves partitions at random. Each step checks that no partition has two
//! readers. At the end, each partition must have one.

use levada_coordinator::GroupState;
use levada_extension::AssignorError;
use levada_model::SplitMix;
use levada_soak::{quick_or_full, seeds};

use super::consumers::{COOPERATIVE, Consumers, MODULE, Partitions, State, assign};

const SUBSCRIPTIONS: [&[&str]; 3] = [&["t"], &["t", "u"], &["u", "missing"]];
const CONSUMERS_MAX: usize = 5;

struct History {
    consumers: Consumers,
    random: SplitMix,
}

impl History {
    fn below(&mut self, count: usize) -> usize {
        (self.random.draw() % count as u64) as usize
    }

    fn add_event(&mut self) {
        let index = self.below(self.consumers.all.len());
        let topics = SUBSCRIPTIONS[self.below(SUBSCRIPTIONS.len())];
        let count = self.consumers.all.len();
        match self.below(100) {
            0..=1 if count < CONSUMERS_MAX => self.consumers.start(None, topics),
            2..=3 if count < CONSUMERS_MAX => self.consumers.start(Some(&format!("i{count}")), topics),
            // The first consumer stays, so that the group can always finish a rebalance.
            4 if index > 0 => self.consumers.kill(index),
            5 => self.consumers.restart(index),
            6 => {
                self.consumers.restart(index);
                self.consumers.all[index].topics = topics.to_vec();
            }
            7 => self.consumers.fail_over(),
            8 => self.consumers.activate_version(),
            9 => {
                let partitions = self.consumers.partitions().iter().filter(|(topic, _)| topic == "u").count();
                self.consumers.world.topics.set("u", 2, partitions as u32 + 1);
            }
            10..=11 if !self.consumers.world.tasks.is_empty() => {
                let result = if index == 0 { Ok(Vec::new()) } else { Err(AssignorError { reason: "no".to_owned() }) };
                self.consumers.world.answer(result);
            }
            12..=29 => self.answer_tasks(),
            30..=59 => self.consumers.step(index),
            _ => self.consumers.tick(),
        }
    }

    fn answer_tasks(&mut self) {
        while let Some(task) = self.consumers.world.tasks.first().cloned() {
            let assignment = assign(&task, |_, subscribers| self.below(subscribers));
            self.consumers.world.answer(Ok(assignment));
        }
    }

    /// Long enough for several rebalances that wait for a dead static member.
    fn settle(&mut self) {
        for _ in 0..150 {
            self.consumers.tick();
            self.answer_tasks();
        }
    }

    fn check_owners(&self) {
        let view = self.consumers.world.describe();
        assert_eq!((view.state, view.assignor.as_deref(), &view.fallback), (GroupState::Stable, Some(MODULE), &None));
        let mut assigned = Vec::new();
        for member in &view.members {
            let mut share = Partitions::new();
            for (topic, indexes) in &member.classic_assignment {
                assert!(member.topics.contains(topic));
                share.extend(indexes.iter().map(|index| (topic.to_string(), index.0)));
            }
            let mut living = self.consumers.all.iter().filter(|consumer| consumer.state != State::Dead);
            match living.find(|consumer| consumer.id.as_ref() == Some(&member.view.member_id)) {
                Some(consumer) => assert_eq!((&consumer.state, &consumer.owned), (&State::Reading, &share)),
                None => assert!(member.instance_id.is_some(), "only a static member outlives its consumer"),
            }
            assigned.extend(share);
        }
        assigned.sort();
        let topics: Vec<_> = view.members.iter().flat_map(|member| &member.topics).map(ToString::to_string).collect();
        let subscribed = self.consumers.partitions().into_iter().filter(|(topic, _)| topics.contains(topic));
        assert_eq!(assigned, subscribed.collect::<Vec<_>>());
    }
}

/// Names the seed of a history that fails.
struct Seed(u64);

impl Drop for Seed {
    #[expect(clippy::print_stderr, reason = "the seed replays the failure")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("LEVADA_FIRST_SEED={}", self.0);
        }
    }
}

#[test]
fn no_partition_has_two_owners_and_none_stays_without_one() {
    for seed in seeds(quick_or_full(40, 2_000)) {
        let _seed = Seed(seed);
        let mut consumers = Consumers::new(if seed.is_multiple_of(4) { "range" } else { COOPERATIVE });
        consumers.set_assignor(Some(MODULE));
        consumers.start(None, &["t"]);
        let mut history = History { consumers, random: SplitMix::new(seed) };
        for _ in 0..3 {
            for _ in 0..100 {
                history.add_event();
            }
            history.settle();
            // The leader of these tests does not watch the topics, and believes the subscriptions of dead members.
            if history.consumers.world.describe().fallback.is_some() {
                history.consumers.activate_version();
                history.settle();
            }
            history.check_owners();
        }
    }
}
