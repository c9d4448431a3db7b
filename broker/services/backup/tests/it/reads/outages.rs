//! While the store is down, hangs or has a damaged object, cold reads fail clearly, hot ones continue, and no position
//! moves.

use std::collections::BTreeMap;
use std::time::Duration;

use levada_engine::{
    ColdReadError, FetchError, GroupError, KafkaReadError, OffsetCommit, OffsetQuery, RejectRecords, StartPosition,
};
use levada_harness::{all, fetch, me, name, p, pass, values};
use levada_model::{Offset, Timestamp};
use levada_object_store::Faults;
use tokio::time::{Instant, timeout};

use super::{
    Member, SECOND, cool, create_on, end_of, find, group, kafka_fetch, records, set_latency, topic_reader, write,
};
use crate::support::{Site, on_site};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Outage {
    Down,
    Hung,
    Damaged,
    Missing,
}

impl Outage {
    fn begin(self, site: &Site) {
        let objects = site.bucket.paths().into_iter().filter(|path| path.ends_with(".batches"));
        match self {
            Self::Down => site.bucket.set_faults(Faults { is_down: true, ..Faults::default() }),
            Self::Hung => set_latency(site, 100 * SECOND),
            Self::Damaged => objects.for_each(|path| site.bucket.damage(&path, 80)),
            Self::Missing => objects.for_each(|path| site.bucket.remove(&path)),
        }
    }

    #[track_caller]
    fn check(self, error: &ColdReadError) {
        let is_damage = matches!(self, Self::Damaged | Self::Missing);
        assert_eq!(matches!(error, ColdReadError::Damaged { .. }), is_damage, "{self:?}: {error}");
        assert!(error.to_string().contains("partition 0"), "{error}");
    }

    #[track_caller]
    fn check_fetch<T>(self, result: Result<T, FetchError>) {
        let Err(FetchError::Store(error)) = result else { panic!("{self:?}: {:?}", result.err()) };
        self.check(&error);
    }

    #[track_caller]
    fn check_group<T>(self, result: Result<T, GroupError>) {
        let Err(GroupError::Store(error)) = result else { panic!("{self:?}: {:?}", result.err()) };
        self.check(&error);
    }
}

/// Partition 0 has the cold offsets 0 to 2 and the hot offset 3. Partition 1 has the hot offset 0.
async fn fill(site: &Site) {
    create_on(site, &[&[1], &[1]]).await;
    write(&site.node(1), 0, 0..3).await;
    cool(site, 0..1, 3).await;
    write(&site.node(1), 0, 3..4).await;
    write(&site.node(1), 1, 0..1).await;
}

#[test]
fn each_reader_gets_its_hot_records_then_an_error_and_later_the_cold_records() {
    for outage in [Outage::Down, Outage::Hung, Outage::Damaged, Outage::Missing] {
        on_site(1, async |site| {
            let node = site.node(1);
            fill(&site).await;
            outage.begin(&site);
            let mut reader = topic_reader(&node).await;
            let mut member = Member::join(&node).await;
            let began = Instant::now();
            assert_eq!(all(&node, "t", 0, 3).await, records(3..4));
            let hot = reader.next(100, 1 << 20, Duration::ZERO).await.expect("a read");
            assert_eq!(hot.iter().map(|part| part.partition).collect::<Vec<_>>(), [p(1)]);
            let hot = member.fetch(&node, 100).await.expect("a fetch").parts;
            assert_eq!(hot.iter().map(|part| part.fetched.partition).collect::<Vec<_>>(), [p(1)]);
            let mut results = kafka_fetch(&node, "t", &BTreeMap::from([(0, 0), (1, 0)]), 1 << 20).await;
            assert_eq!(end_of(&results.remove(1).expect("a read")), Some(1));
            assert!(began.elapsed() < SECOND / 10, "{outage:?}: hot records do not wait");
            assert_eq!(find(&node, OffsetQuery::Earliest).await.map(|(offset, _)| offset), Some(0));

            outage.check_fetch(reader.next(100, 1 << 20, Duration::ZERO).await);
            assert!(began.elapsed() < 11 * SECOND);
            outage.check_group(member.fetch(&node, 100).await);
            let result = kafka_fetch(&node, "t", &BTreeMap::from([(0, 0), (1, 1)]), 1 << 20).await.remove(0);
            let Err(KafkaReadError::Fetch(error)) = result else { panic!("{result:?}") };
            outage.check_fetch::<()>(Err(error));
            for from in [StartPosition::Earliest, StartPosition::Time(Timestamp(0)), StartPosition::Tail(2)] {
                outage.check_fetch(fetch(&node, "t", 0, from).await);
            }
            if matches!(outage, Outage::Down | Outage::Hung) {
                site.bucket.set_faults(Faults::default());
                pass(100 * SECOND).await;
                assert_eq!(values(&reader.next(100, 1 << 20, Duration::ZERO).await.expect("a read")[0]), records(0..3));
                assert_eq!(values(&member.fetch(&node, 100).await.expect("a fetch").parts[0].fetched), records(0..3));
            }
        });
    }
}

#[test]
fn a_stream_waits_for_the_store_and_gets_new_records_meanwhile() {
    on_site(1, async |site| {
        let node = site.node(1);
        fill(&site).await;
        Outage::Down.begin(&site);
        let mut stream = topic_reader(&node).await.patient();
        let mut got = [vec![], vec![]];
        let reading = async {
            loop {
                let parts = stream.next(100, 1 << 20, SECOND).await.expect("a stream has no error");
                parts.iter().for_each(|part| got[part.partition.0 as usize].extend(values(part)));
            }
        };
        let writing = async {
            pass(30 * SECOND).await;
            write(&node, 1, 1..2).await;
            site.bucket.set_faults(Faults::default());
        };
        drop(tokio::join!(timeout(40 * SECOND, reading), writing));
        assert_eq!(got, [records(0..4), records(0..2)]);
    });
}

#[test]
fn a_group_rebalances_and_is_described_but_loses_no_dead_letter_and_is_not_reset() {
    for outage in [Outage::Down, Outage::Hung] {
        on_site(1, async |site| {
            let node = site.node(1);
            fill(&site).await;
            outage.begin(&site);
            let commit = OffsetCommit { topic: name("t"), partition: p(0), offset: StartPosition::Time(Timestamp(0)) };
            outage.check_group(node.commit_group_offsets(&me(), &group(), vec![commit.clone()], false).await);
            let commit = OffsetCommit { offset: StartPosition::Earliest, ..commit };
            node.commit_group_offsets(&me(), &group(), vec![commit], false).await.expect("it needs no record");
            let began = Instant::now();
            let described = node.describe_group(&me(), &group()).await.expect("a group");
            assert_eq!((described.offsets[0].lag, described.offsets[0].lag_ms), (4, None));
            assert!(began.elapsed() < 2 * SECOND);

            let mut first = Member::join(&node).await;
            first.fetch(&node, 100).await.expect("the hot record");
            let reject =
                RejectRecords { records: vec![(name("t"), p(0), Offset(0))], reason: "no".into(), attempts: None };
            outage.check_group(node.reject(&me(), &group(), &first.id, reject).await);
            outage.check_group(first.fetch(&node, 100).await);
            Member::join(&node).await;
            let fetched = first.fetch(&node, 100).await.expect("it learns that it must give up a partition");
            assert!(fetched.parts.is_empty());
        });
    }
}
