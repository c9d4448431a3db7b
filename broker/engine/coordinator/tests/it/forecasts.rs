//! Forecasts against a simulated producer, reader and retention: each one must come true.

use levada_coordinator::{CatchUp, Committed, Coordinator, LogEnd, Outlook, Piece, Reading, ReadingOrigin, Retention};
use levada_model::{LeaderEpoch, Offset, Rate, RateMeter, Timestamp};
use proptest::prelude::{ProptestConfig, any, proptest};

use crate::kit::{OPTIONS, World, group, partition};

const RECORD_BYTES: u64 = 100;
/// After this many seconds the forecast is made.
const WARM_UP: i64 = 120;
/// What has not happened after so many seconds never happens.
const HORIZON: i64 = 12_000;

/// Records in each second, and the seconds between two batches or commits.
#[derive(Clone, Copy, Debug)]
struct Pace(u64, i64);

#[derive(Clone, Copy, Debug)]
struct Case {
    /// Records before the reader and the producer begin.
    backlog: u64,
    writes: Pace,
    reads: Pace,
    retention_s: Option<i64>,
    retention_records: Option<u64>,
    segment_s: i64,
    segment_records: u64,
    /// The number of records in an object, if the topic has tiered storage.
    object_records: Option<u64>,
}

const PLAIN: Case = Case {
    backlog: 50_000,
    writes: Pace(100, 1),
    reads: Pace(150, 5),
    retention_s: None,
    retention_records: None,
    segment_s: 1_000_000,
    segment_records: 10_000,
    object_records: None,
};

/// One partition and its reader, second by second.
struct Simulation {
    case: Case,
    second: i64,
    pieces: Vec<Piece>,
    active: Piece,
    active_since: Option<Timestamp>,
    appends: RateMeter,
    committed: u64,
    commits: RateMeter,
}

impl Simulation {
    fn after_warm_up(case: Case) -> Self {
        let active = empty_at(Offset(0));
        let appends = RateMeter::default();
        let commits = appends.clone();
        let mut new = Self {
            case,
            second: -600,
            pieces: vec![active],
            active,
            active_since: None,
            appends,
            committed: 0,
            commits,
        };
        while new.second < 0 {
            new.append(case.backlog / 500);
            new.second += if new.second == -101 { 101 } else { 1 };
        }
        (0..WARM_UP).for_each(|_| new.step());
        new
    }

    fn now(&self) -> Timestamp {
        Timestamp(self.second * 1_000)
    }

    fn step(&mut self) {
        self.second += 1;
        let Case { writes, reads, segment_s, .. } = self.case;
        if self.active_since.is_some_and(|since| self.now().0 - since.0 >= segment_s * 1_000) {
            self.roll();
        }
        if self.second % writes.1 == 0 {
            self.append(writes.0 * writes.1.cast_unsigned());
        }
        if self.second % reads.1 == 0 {
            self.committed = (self.committed + reads.0 * reads.1.cast_unsigned()).min(self.active.end.0);
            self.commits.note(self.now(), Offset(self.committed));
        }
        while self.is_oldest_expired() {
            self.pieces.remove(0);
        }
    }

    fn append(&mut self, records: u64) {
        if records == 0 {
            return;
        }
        let now = self.now();
        let bytes = records * RECORD_BYTES;
        if self.active.bytes + bytes > self.case.segment_records * RECORD_BYTES {
            self.roll();
        } else if self.pieces.last().expect("a piece").bytes + bytes > self.piece_bytes() {
            self.pieces.push(empty_at(self.active.end));
        }
        self.appends.note(now, self.active.end);
        self.active_since.get_or_insert(now);
        for piece in [self.pieces.last_mut().expect("a piece"), &mut self.active] {
            *piece = Piece { end: piece.end.advance(records), bytes: piece.bytes + bytes, newest: now, ..*piece };
        }
    }

    fn roll(&mut self) {
        (self.active, self.active_since) = (empty_at(self.active.end), None);
        self.pieces.push(self.active);
    }

    fn piece_bytes(&self) -> u64 {
        self.case.object_records.unwrap_or(self.case.segment_records) * RECORD_BYTES
    }

    fn is_oldest_expired(&self) -> bool {
        let oldest = self.pieces[0];
        let Case { retention_s, retention_records, .. } = self.case;
        let is_too_old = retention_s.is_some_and(|seconds| self.now().0 - oldest.newest.0 > seconds * 1_000);
        let is_too_much = retention_records.is_some_and(|most| self.active.end.0 - oldest.base.0 > most);
        self.pieces.len() > 1 && oldest.end <= self.active.base && (is_too_old || is_too_much)
    }

    fn forecast(&self) -> Outlook {
        let retention = Retention {
            ms: self.case.retention_s.map(|seconds| seconds * 1_000),
            bytes: self.case.retention_records.map(|records| records * RECORD_BYTES),
            segment_ms: self.case.segment_s * 1_000,
            segment_bytes: self.case.segment_records * RECORD_BYTES,
            piece_bytes: self.piece_bytes(),
            pieces: self.pieces.clone(),
            active: self.active,
            active_since: self.active_since.unwrap_or(self.now()),
        };
        let start = self.pieces[0].base;
        let end = self.active.end;
        let reading = Reading {
            at: partition(0),
            next: Offset(self.committed),
            rate: self.commits.rate(self.now()),
            origin: ReadingOrigin::Commit,
        };
        LogEnd { now: self.now(), start, end, appends: self.appends.clone() }.outlook(&reading, Some(&retention))
    }

    /// The seconds until the lag is gone, and until the first loss.
    fn outcome(&mut self) -> (Option<i64>, Option<i64>) {
        for seconds in 1..HORIZON {
            self.step();
            if self.committed < self.pieces[0].base.0 {
                return (None, Some(seconds));
            }
            if self.committed == self.active.end.0 {
                return (Some(seconds), None);
            }
        }
        (None, None)
    }
}

fn empty_at(offset: Offset) -> Piece {
    Piece { base: offset, end: offset, bytes: 0, newest: Timestamp(0) }
}

fn assert_near(forecast_ms: Option<u64>, seconds: Option<i64>, slack: i64, what: &str) {
    let is_near = match (forecast_ms, seconds) {
        (Some(ms), Some(seconds)) => (ms.cast_signed() / 1_000 - seconds).abs() <= slack,
        (ms, seconds) => ms.is_none() && seconds.is_none(),
    };
    assert!(is_near, "{what}: the forecast is {forecast_ms:?} ms, and it happens after {seconds:?} s");
}

#[test]
fn the_lag_is_gone_when_the_forecast_says() {
    for (what, case, slack) in [
        ("a faster reader", PLAIN, 5),
        ("no producer", Case { writes: Pace(0, 1), ..PLAIN }, 5),
        ("a commit each minute", Case { reads: Pace(150, 60), ..PLAIN }, 60),
        ("a batch each half minute", Case { writes: Pace(100, 30), ..PLAIN }, 60),
        ("retention that comes too late", Case { retention_s: Some(900), retention_records: Some(80_000), ..PLAIN }, 5),
    ] {
        let mut simulation = Simulation::after_warm_up(case);
        let forecast = simulation.forecast();
        let (caught_up, lost) = simulation.outcome();
        let CatchUp::In(ms) = forecast.catch_up else { panic!("{what}: {forecast:?}") };
        assert_near(Some(ms), caught_up, slack, what);
        assert_eq!((forecast.loss_in_ms, lost), (None, None), "{what}");
    }
}

#[test]
fn records_are_lost_when_the_forecast_says() {
    let stopped = Case { reads: Pace(0, 1), ..PLAIN };
    let slow = Case { reads: Pace(60, 1), ..PLAIN };
    let small = Case { backlog: 500, segment_records: 1 << 30, ..stopped };
    let idle = Pace(0, 1);
    for (what, case, is_lost) in [
        ("stopped, by time", Case { retention_s: Some(2_000), ..stopped }, true),
        ("stopped, by size", Case { retention_records: Some(200_000), ..stopped }, true),
        (
            "stopped, by the earlier",
            Case { retention_s: Some(2_000), retention_records: Some(90_000), ..stopped },
            true,
        ),
        ("stopped, no limit", stopped, false),
        ("stopped, by size, no producer", Case { retention_records: Some(60_000), writes: idle, ..stopped }, false),
        ("in the active segment", Case { retention_s: Some(300), segment_s: 2_000, ..small }, true),
        ("in an idle active segment", Case { retention_s: Some(300), segment_s: 2_000, writes: idle, ..small }, true),
        ("in an active segment above the size", Case { retention_records: Some(10), segment_s: 2_000, ..small }, true),
        ("slow, by time, in a present segment", Case { retention_s: Some(780), ..slow }, true),
        ("slow, by time, in a later segment", Case { retention_s: Some(3_000), ..slow }, true),
        ("slow, by size, in a later segment", Case { retention_records: Some(205_000), ..slow }, true),
        ("slow, segments by age", Case { retention_s: Some(3_000), segment_s: 70, ..slow }, true),
        ("as fast as the producer", Case { retention_s: Some(900), reads: Pace(100, 1), ..PLAIN }, false),
        ("faster, but too late", Case { backlog: 500_000, retention_s: Some(800), ..PLAIN }, true),
        ("slow, objects", Case { retention_s: Some(3_010), object_records: Some(1_000), ..slow }, true),
        (
            "objects of the active segment",
            Case { retention_records: Some(5_000), object_records: Some(1_000), segment_records: 90_000, ..stopped },
            true,
        ),
    ] {
        let mut simulation = Simulation::after_warm_up(case);
        assert!(simulation.committed >= simulation.pieces[0].base.0, "{what}: nothing is lost yet");
        let forecast = simulation.forecast();
        let (_, lost) = simulation.outcome();
        assert_eq!(lost.is_some(), is_lost, "{what}");
        assert_near(forecast.loss_in_ms, lost, 2, what);
        assert_eq!(forecast.catch_up == CatchUp::Never, case.reads.0 <= case.writes.0, "{what}");
    }
}

#[test]
fn a_reader_that_keeps_up_gets_no_warning_at_any_moment() {
    for (writes, reads) in [(1, 1), (1, 5), (1, 60), (7, 5), (45, 7), (200, 7)] {
        let writes = Pace(100, writes);
        let reads = Pace(100_000, reads);
        let case = Case { backlog: 0, writes, reads, retention_s: Some(600), segment_records: 50_000, ..PLAIN };
        let mut simulation = Simulation::after_warm_up(case);
        (0..600).for_each(|_| simulation.step());
        for _ in 0..600 {
            simulation.step();
            let Outlook { catch_up, loss_in_ms, .. } = simulation.forecast();
            assert_eq!((catch_up, loss_in_ms), (CatchUp::KEEPS_UP, None), "{case:?} at {}", simulation.second);
        }
    }
}

#[test]
fn a_forecast_follows_a_change_and_says_while_it_measures() {
    let mut simulation = Simulation::after_warm_up(Case { retention_s: Some(100_000), ..PLAIN });
    // The pace from now on, the seconds that pass, and the forecast after them; none for any time.
    for (reads, writes, seconds, expected) in [
        (0, 100, 25, Some(CatchUp::Never)),
        (0, 100, 95, Some(CatchUp::Never)),
        (150, 100, 5, Some(CatchUp::Measuring)),
        (150, 100, 10, None),
        (150, 200, 60, Some(CatchUp::Never)),
        (150, 0, 20, None),
        (150, 0, 1_000, Some(CatchUp::KEEPS_UP)),
        (0, 100, 15, Some(CatchUp::Measuring)),
        (0, 100, 10, Some(CatchUp::Never)),
    ] {
        (simulation.case.reads.0, simulation.case.writes.0) = (reads, writes);
        (0..seconds).for_each(|_| simulation.step());
        let Outlook { catch_up, loss_in_ms, .. } = simulation.forecast();
        let is_expected = expected.map_or(matches!(catch_up, CatchUp::In(1..)), |expected| catch_up == expected);
        assert!(is_expected, "{catch_up:?} at {}", simulation.second);
        assert_eq!(loss_in_ms.is_some(), catch_up >= CatchUp::Measuring, "at {}", simulation.second);
    }
}

#[test]
fn a_meter_starts_again_when_the_offset_or_the_clock_goes_back() {
    for (seconds, offset) in [(40, 5), (-3_600, 400)] {
        let mut meter = RateMeter::default();
        (0..4).for_each(|step| meter.note(Timestamp(step * 10_000), Offset(step.cast_unsigned() * 100)));
        meter.note(Timestamp(seconds * 1_000), Offset(offset));
        assert_eq!(meter.rate(Timestamp(seconds * 1_000)), None);
        meter.note(Timestamp(seconds * 1_000 + 10_000), Offset(offset + 20_000));
        assert_eq!(meter.rate(Timestamp(seconds * 1_000 + 10_000)).map(Rate::per_ms), Some(2.0));
    }
}

#[test]
fn a_coordinator_measures_commits_and_the_next_one_reads_them_from_the_log() {
    let mut world = World::new(1);
    let mut next = Coordinator::new(OPTIONS);
    for offset in [0, 5_000, 10_000] {
        world.pass(10_000);
        let now = world.now();
        let leader_epoch = LeaderEpoch(0);
        let offset = Offset(offset);
        let committed_at = now.time.latest;
        let committed = Committed { offset, leader_epoch, committed_at, metadata: String::new() };
        let step = world.coordinator.commit_standalone(now, &world.topics, &group(), vec![(partition(0), committed)]);
        step.records
            .iter()
            .for_each(|record| next.replay(&record.key, record.value.as_deref()).expect("it can be read"));
        world.take(step).expect("it has no members");
    }
    let readings = world.coordinator.readings(&group(), world.now().time.latest);
    assert_eq!((readings[0].next, readings[0].rate.map(Rate::per_ms)), (Offset(10_000), Some(0.5)));
    assert_eq!(next.readings(&group(), world.now().time.latest), readings);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_numbers_make_a_forecast_panic_or_leave_its_range(
        numbers in any::<[(u64, u8); 16]>(),
    ) {
        let [a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p] = numbers.map(|(number, shift)| number >> (shift % 64));
        let mut meter = RateMeter::default();
        [(a, b), (a.wrapping_add(10_000), c)].iter().for_each(|sample| meter.note(Timestamp(sample.0.cast_signed()), Offset(sample.1)));
        let piece = Piece { base: Offset(d), end: Offset(e), bytes: f, newest: Timestamp(g.cast_signed()) };
        let retention = Retention {
            ms: Some(h.cast_signed()),
            bytes: Some(i),
            segment_ms: j.cast_signed(),
            segment_bytes: k,
            piece_bytes: l,
            pieces: vec![piece; 2],
            active: piece,
            active_since: Timestamp(m.cast_signed()),
        };
        let now = Timestamp(a.cast_signed());
        let reading = Reading { at: partition(0), next: Offset(n), rate: meter.rate(now), origin: ReadingOrigin::Commit };
        let outlook = LogEnd { now, start: Offset(o), end: Offset(p), appends: meter }.outlook(&reading, Some(&retention));
        assert!(outlook.loss_in_ms < Some(1 << 53));
    }
}
