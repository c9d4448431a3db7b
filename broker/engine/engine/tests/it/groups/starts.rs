//! The start of a group is fixed once. The group misses no record after it, whichever member reads and when.

use std::collections::BTreeSet;

use levada_api::{OffsetReset, ResetCause};
use levada_engine::{AlterTopic, Engine, GroupStart, JoinGroup, OffsetCommit, StartPosition};
use levada_harness::{Bench, START, create, me, name, p, produce, to, until};
use levada_model::{Offset, Timestamp};
use levada_soak::quick_or_full;
use proptest::prelude::{Just, ProptestConfig, Strategy, prop_oneof, proptest};
use tokio::runtime::Builder;

use super::{Member, committed, fill, filled, group, joining, kill, open, pass, settle};

fn latest() -> JoinGroup {
    JoinGroup { start: GroupStart::Latest, ..joining(&["t"]) }
}

async fn grow(engine: &Engine, partitions: u32) {
    let change = AlterTopic { partitions: Some(partitions), ..AlterTopic::default() };
    engine.alter_topic(&me(), &name("t"), change).await.expect("altered");
}

/// Fetches until this number of records has arrived.
async fn take(member: &mut Member, count: usize) -> Vec<String> {
    until("all records come", async || {
        member.fetch().await;
        member.got.len() >= count
    })
    .await;
    member.values().into_iter().map(str::to_owned).collect()
}

#[tokio::test]
async fn records_stored_after_the_join_are_delivered_however_late_the_first_fetch_is() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 2, 3).await;
    let mut member = Member::join_as(&engine, "g", latest()).await;
    assert_eq!(
        committed(&engine, "g").await,
        [("t".to_owned(), 0, 3), ("t".to_owned(), 1, 3)],
        "the start is committed"
    );
    fill(&engine, "t", 2, 3..4).await;
    member.settled().await;
    fill(&engine, "t", 2, 4..5).await;
    assert_eq!(take(&mut member, 4).await, ["t/0/3", "t/0/4", "t/1/3", "t/1/4"]);
}

#[tokio::test]
async fn partitions_that_are_added_later_are_read_from_their_start() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 3).await;
    let mut member = Member::join_as(&engine, "g", latest()).await;
    member.settled().await;
    member.fetch().await;
    grow(&engine, 3).await;
    produce(&engine, "t", vec![to(1, "one"), to(2, "two")]).await;
    assert_eq!(take(&mut member, 2).await, ["one", "two"]);
    // Also partitions that are added while the group has no members.
    member.commit().await.expect("committed");
    engine.leave_group(&me(), &group("g"), &member.id).await.expect("it leaves");
    grow(&engine, 4).await;
    produce(&engine, "t", vec![to(3, "three")]).await;
    let mut next = Member::join_as(&engine, "g", latest()).await;
    next.settled().await;
    assert_eq!(take(&mut next, 1).await, ["three"]);
}

#[tokio::test]
async fn records_that_a_member_read_and_did_not_commit_are_delivered_to_the_next() {
    for first in [GroupStart::Latest, GroupStart::Earliest, GroupStart::Time(Timestamp(START.0 + 1))] {
        let (bench, _) = Bench::sim();
        let engine = open(&bench);
        create(&engine, "t", 1, &[]).await;
        let mut member = Member::join_as(&engine, "g", JoinGroup { start: first, ..joining(&["t"]) }).await;
        // After the first member's start, though before its time.
        fill(&engine, "t", 1, 0..3).await;
        member.settled().await;
        assert_eq!(take(&mut member, 3).await.len(), 3, "{first:?}");
        engine.leave_group(&me(), &group("g"), &member.id).await.expect("it leaves");
        let mut next = Member::join_as(&engine, "g", latest()).await;
        next.settled().await;
        assert_eq!(take(&mut next, 3).await, ["t/0/0", "t/0/1", "t/0/2"], "{first:?}");
    }
}

#[tokio::test]
async fn a_partition_that_moves_without_a_commit_begins_where_the_group_started() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 2, 5).await;
    let mut members = vec![Member::join_as(&engine, "g", latest()).await];
    settle(&mut members).await;
    members.push(Member::join_as(&engine, "g", latest()).await);
    fill(&engine, "t", 2, 5..10).await;
    settle(&mut members).await;
    until("every record comes to one of the two", async || {
        for member in &mut members {
            member.fetch().await;
        }
        members.iter().flat_map(Member::values).collect::<BTreeSet<_>>().len() == 10
    })
    .await;
}

#[tokio::test]
async fn a_start_survives_a_restart_before_the_first_fetch() {
    let (bench, _) = Bench::sim();
    let mut engine = open(&bench);
    filled(&engine, "t", 1, 3).await;
    let member = Member::join_as(&engine, "g", latest()).await;
    let kept = kill(engine, vec![member]).remove(0);
    engine = open(&bench);
    fill(&engine, "t", 1, 3..4).await;
    let mut member = kept.at(&engine);
    member.settled().await;
    assert_eq!(take(&mut member, 1).await, ["t/0/3"]);
}

#[tokio::test]
async fn a_topic_that_replaces_another_under_its_readers_is_read_from_its_start() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 3).await;
    let mut member = Member::join_as(&engine, "g", latest()).await;
    member.settled().await;
    member.fetch().await;
    engine.delete_topic(&me(), &name("t")).await.expect("deleted");
    filled(&engine, "t", 1, 2).await;
    assert_eq!(take(&mut member, 2).await, ["t/0/0", "t/0/1"]);
}

#[tokio::test]
async fn offsets_expire_only_without_later_records_and_the_group_then_starts_again_and_reports_it() {
    const WEEK_MS: i64 = 7 * 24 * 60 * 60 * 1_000;
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    create(&engine, "t", 1, &[("retention.ms", serde_json::json!(-1))]).await;
    let member = Member::join_as(&engine, "g", latest()).await;
    engine.leave_group(&me(), &group("g"), &member.id).await.expect("it leaves");
    fill(&engine, "t", 1, 0..3).await;
    for log_start in [0, 2, 3] {
        engine.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(log_start))]).await.expect("truncated");
        pass(&bench, &engine, WEEK_MS - 1).await;
        assert_eq!(committed(&engine, "g").await, [("t".to_owned(), 0, 0)]);
        pass(&bench, &engine, 1).await;
    }
    let mut next = Member::join_as(&engine, "g", latest()).await;
    fill(&engine, "t", 1, 3..4).await;
    next.settled().await;
    let fetched = next.fetch().await;
    let reset = OffsetReset { topic: "t".to_owned(), partition: 0, offset: 3, cause: ResetCause::Expired };
    assert_eq!((fetched.resets, next.values()), (vec![reset], vec!["t/0/3"]));
}

#[tokio::test]
async fn commits_without_members_are_kept_and_other_partitions_start_at_the_first_commit() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 2, 3).await;
    let commit = OffsetCommit { topic: name("t"), partition: p(0), offset: StartPosition::Offset(Offset(2)) };
    engine.commit_group_offsets(&me(), &group("g"), vec![commit], false).await.expect("committed");
    assert_eq!(committed(&engine, "g").await, [("t".to_owned(), 0, 2)]);
    grow(&engine, 3).await;
    produce(&engine, "t", vec![to(1, "after"), to(2, "new")]).await;
    let mut member = Member::join_as(&engine, "g", latest()).await;
    member.settled().await;
    assert_eq!(take(&mut member, 3).await, ["after", "new", "t/0/2"]);
}

/// What happens to a group.
#[derive(Clone, Debug)]
enum Event {
    Produce,
    Grow,
    Join(GroupStart),
    Leave(usize),
    Fetch(usize),
    /// Commits the records that it has received.
    Commit(usize),
    Restart,
}

fn events() -> impl Strategy<Value = Event> {
    let start = prop_oneof![3 => Just(GroupStart::Latest), 1 => Just(GroupStart::Earliest)];
    prop_oneof![
        6 => Just(Event::Produce),
        2 => Just(Event::Grow),
        2 => start.prop_map(Event::Join),
        1 => (0..4_usize).prop_map(Event::Leave),
        6 => (0..4_usize).prop_map(Event::Fetch),
        2 => (0..4_usize).prop_map(Event::Commit),
        1 => Just(Event::Restart),
    ]
}

/// A group whose topic grows; every record that is stored after the first join must reach a member.
struct Group {
    bench: Bench,
    /// None while it restarts.
    engine: Option<Engine>,
    members: Vec<Member>,
    partitions: u32,
    stored: BTreeSet<String>,
    got: BTreeSet<String>,
}

impl Group {
    fn engine(&self) -> &Engine {
        self.engine.as_ref().expect("it runs")
    }

    async fn apply(&mut self, event: &Event) {
        match event {
            Event::Produce => {
                let values: Vec<_> = (0..self.partitions).map(|at| format!("{at}/{}", self.stored.len())).collect();
                let records = values.iter().zip(0..).map(|(value, partition)| to(partition, value)).collect();
                produce(self.engine(), "t", records).await;
                self.stored.extend(values);
            }
            Event::Grow => {
                self.partitions += 1;
                grow(self.engine(), self.partitions).await;
            }
            Event::Join(start) => {
                let join = JoinGroup { start: *start, ..joining(&["t"]) };
                self.members.push(Member::join_as(self.engine(), "g", join).await);
            }
            Event::Leave(who) if *who < self.members.len() => {
                let member = self.members.remove(*who);
                self.engine().leave_group(&me(), &group("g"), &member.id).await.expect("it leaves");
                self.note(member);
            }
            Event::Fetch(who) if *who < self.members.len() => drop(self.members[*who].fetch().await),
            // The whole commit may be rejected, if the member has lost its partitions.
            Event::Commit(who) if self.members.get(*who).is_some_and(|member| member.cursor.is_some()) => {
                drop(self.members[*who].commit().await);
            }
            Event::Leave(_) | Event::Fetch(_) | Event::Commit(_) => {}
            Event::Restart => {
                let members = std::mem::take(&mut self.members);
                let kept = kill(self.engine.take().expect("it runs"), members);
                self.engine = Some(open(&self.bench));
                self.members = kept.into_iter().map(|kept| kept.at(self.engine())).collect();
            }
        }
    }

    fn note(&mut self, member: Member) {
        self.got.extend(member.got.into_iter().map(|(_, _, _, value)| value));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_or_full(10, 40), max_shrink_iters: 200, ..ProptestConfig::default() })]

    #[test]
    fn no_record_after_the_start_of_a_group_is_missed(events in proptest::collection::vec(events(), 1..40)) {
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(async {
            let (bench, _) = Bench::sim();
            let engine = open(&bench);
            filled(&engine, "t", 1, 3).await;
            let members = vec![Member::join_as(&engine, "g", latest()).await];
            let stored = BTreeSet::new();
            let got = BTreeSet::new();
            let mut all = Group { bench, engine: Some(engine), members, partitions: 1, stored, got };
            for event in &events {
                all.apply(event).await;
            }
            // The last member gets all records that were not committed.
            while !all.members.is_empty() {
                all.apply(&Event::Leave(0)).await;
            }
            let mut last = Member::join_as(all.engine(), "g", latest()).await;
            last.settled().await;
            while !last.fetch().await.parts.is_empty() {}
            all.note(last);
            let missed: Vec<_> = all.stored.difference(&all.got).collect();
            assert!(missed.is_empty(), "{missed:?} never came");
        });
    }
}
