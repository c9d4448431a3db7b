//! The time of the native assignors, with 100 members and 1,000 partitions, and with ten times as many.
//!
//! `cargo bench -p levada-extension`; each result is the median of several runs.
#![expect(clippy::print_stdout, reason = "a bench reports on its standard output")]

use std::hint::black_box;
use std::time::{Duration, Instant};

use levada_extension::{
    Assignor, AssignorInput, AssignorMember, AssignorPartition, AssignorTopic, NATIVE_ASSIGNORS, NativeAssignor,
    TopicPartition, check_assignment, native_assignor,
};
use levada_model::{MemberId, PartitionIndex, TopicId, TopicName};
use uuid::Uuid;

const RUNS: usize = 9;

/// The topics that each member subscribes to.
#[derive(Clone, Copy)]
enum Subscriptions {
    /// All topics.
    Equal,
    /// All topics except one, which differs between members.
    AllButOne,
    /// The first half of the members all topics, the others only the first half of the topics.
    Halves,
    /// Three of the topics, which differ between members.
    Chains,
}

impl Subscriptions {
    fn has(self, member: usize, members: usize, topic: usize, topics: usize) -> bool {
        match self {
            Self::Equal => true,
            Self::AllButOne => topic != member % topics,
            Self::Halves => member < members / 2 || topic < topics / 2,
            Self::Chains => (topic + topics - member % topics) % topics < 3,
        }
    }
}

fn group(subscriptions: Subscriptions, members: usize, topics: usize, partitions: u32) -> AssignorInput {
    let mut input = AssignorInput::default();
    for member in 0..members {
        let mut subscribed: Vec<_> = (0..topics).collect();
        subscribed.retain(|topic| subscriptions.has(member, members, *topic, topics));
        input.members.push(AssignorMember {
            member_id: MemberId::new(&format!("m{member:05}")).expect("within the rule"),
            instance_id: None,
            subscribed: subscribed.into_iter().map(topic_id).collect(),
            owned: Vec::new(),
        });
    }
    for topic in 0..topics {
        let partitions = (0..partitions).map(PartitionIndex);
        input.topics.push(AssignorTopic {
            topic: topic_id(topic),
            name: TopicName::new(&format!("t{topic:05}")).expect("within the rule"),
            partitions: partitions.map(|partition| AssignorPartition { partition, lag: None }).collect(),
        });
    }
    AssignorInput::new(input.members, input.topics)
}

fn topic_id(topic: usize) -> TopicId {
    TopicId(Uuid::from_u128(topic as u128))
}

/// The input of the next rebalance, after one with only the members whose indexes `took_part` accepts.
fn after(input: &AssignorInput, took_part: impl Fn(usize) -> bool) -> AssignorInput {
    let mut next = input.clone();
    let mut earlier = input.clone();
    let mut place = 0..;
    earlier.members.retain(|_| place.next().is_some_and(&took_part));
    let answer = NativeAssignor::Sticky.assign(&earlier).expect("the native assignors never fail");
    let owners = (0..input.members.len()).filter(|member| took_part(*member));
    owners.zip(answer).for_each(|(member, owned)| next.members[member].owned = owned);
    next
}

/// The input of the next rebalance, after one that ignored subscriptions and was not even.
fn scattered(input: &AssignorInput) -> AssignorInput {
    let mut next = input.clone();
    let members = next.members.len();
    let partitions = input.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|known| TopicPartition { topic: topic.topic, partition: known.partition })
    });
    for (place, partition) in partitions.enumerate() {
        // The square gives most partitions to the first members.
        let draw = place * 7_919 % members;
        next.members[draw * draw / members].owned.push(partition);
    }
    next
}

fn without(mut input: AssignorInput, member: usize) -> AssignorInput {
    input.members.remove(member);
    input
}
fn median(mut run: impl FnMut()) -> Duration {
    let mut times: Vec<Duration> = (0..RUNS)
        .map(|_| {
            let start = Instant::now();
            run();
            start.elapsed()
        })
        .collect();
    times.sort();
    times[RUNS / 2]
}

fn report(what: &str, assignor: &dyn Assignor, input: &AssignorInput) {
    let time = median(|| drop(black_box(assignor.assign(black_box(input)))));
    println!(
        "{:>4} members  {what:<40} {:<18} {:>9.2} ms",
        input.members.len(),
        assignor.name(),
        time.as_secs_f64() * 1e3
    );
}

fn main() {
    for scale in [1, 10] {
        let members = 100 * scale;
        let topics = 10 * scale;
        let partitions = 100;
        let equal = group(Subscriptions::Equal, members, topics, partitions);
        for name in NATIVE_ASSIGNORS {
            report("first assignment", &*native_assignor(name).expect(name), &equal);
        }
        let answer = NativeAssignor::Sticky.assign(&equal).expect("the native assignors never fail");
        let time = median(|| check_assignment(&equal, black_box(&answer)).expect("a valid assignment"));
        println!(
            "{members:>4} members  {:<40} {:<18} {:>9.2} ms",
            "check of an assignment",
            "",
            time.as_secs_f64() * 1e3
        );
        let all = [
            ("equal", Subscriptions::Equal),
            ("all but one", Subscriptions::AllButOne),
            ("halves", Subscriptions::Halves),
            ("chains", Subscriptions::Chains),
        ];
        for (name, subscriptions) in all {
            let input = group(subscriptions, members, topics, partitions);
            for (what, input) in [
                ("first assignment", input.clone()),
                ("nothing changed", after(&input, |_| true)),
                ("one joins", after(&input, |member| member > 0)),
                ("one leaves", without(after(&input, |_| true), members / 2)),
                ("as many join as there were", after(&input, |member| member % 2 == 0)),
                ("all join one", after(&input, |member| member == 0)),
                ("scattered before", scattered(&input)),
            ] {
                report(&format!("{name}: {what}"), &NativeAssignor::Sticky, &input);
            }
        }
        let one_topic = group(Subscriptions::Equal, members, 1, u32::try_from(1_000 * scale).expect("small"));
        report("one topic, first assignment", &NativeAssignor::Sticky, &one_topic);
    }
}
