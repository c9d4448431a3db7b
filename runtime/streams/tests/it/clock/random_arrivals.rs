//! Seeded runs of the stream clock. Records are sent in the order of their times, and become readable after random
//! lags. No record may be late, and all times must be released.

use std::time::Duration;

use levada_model::{Offset, SplitMix, Timestamp};
use levada_streams::{
    DELAY_STEP, HOLD, HOLD_STEP, PendingRows, ReleasedTime, RoundClock, RoundOrder, SourceEnd, StageClock, Unread,
};

use super::{TASK, WINDOW_MS, ms, stream_end, task_clock};

const SEEDS: u64 = 200;
const SOURCE_COUNT: usize = 3;
/// The lags in a source without writers, and in a mixed source.
const LAGS_MS_MAX: [(bool, u64); 2] = [(false, 1_000), (true, 5_000)];

/// The records that a reader has not read.
struct Arrivals(Vec<Arrival>);

struct Arrival {
    sent_at: Duration,
    readable_at: Duration,
    source: usize,
    time: i64,
}

/// The stream time of an operator with tumbling windows and no grace.
#[derive(Default)]
struct OperatorTime {
    stream_time: i64,
    latest: i64,
}

#[test]
fn a_task_makes_no_record_late_and_releases_all_times() {
    for (seed, (is_mixed, lag_ms_max)) in cases() {
        let mut random = SplitMix::new(seed);
        let mut arrivals = Arrivals::new(&mut random, lag_ms_max);
        let mut clock = task_clock(&[Offset(0); SOURCE_COUNT]);
        if is_mixed {
            clock.note_mixed();
        }
        let mut operator = OperatorTime::default();
        let mut positions = [Offset(0); SOURCE_COUNT];
        let mut wait_began = None;
        let mut now = ms(0);
        while !arrivals.0.is_empty() || clock.holds_any() {
            assert!(now < ms(120_000), "seed {seed}: a time is never released");
            now += ms(1 + random.draw() % 200);
            let is_checked = clock.begin_check(now) && {
                clock.note_writers_asked(now);
                arrivals.writers_done_at(*wait_began.get_or_insert(now)) <= now
            };
            let readable = arrivals.take(now);
            if is_checked {
                let mut ends = positions.to_vec();
                readable.iter().for_each(|record| ends[record.source].0 += 1);
                clock.note_check_ends(&PendingRows::default(), ends);
                wait_began = None;
            }
            clock.note_positions(&positions);
            clock.note_sources_seen(now);
            let unread = (0..SOURCE_COUNT).map(|source| {
                let next = readable.iter().find(|record| record.source == source);
                next.map_or(Unread::Nothing, |record| Unread::From(Timestamp(record.time)))
            });
            if let Some(release) = clock.next_release(unread) {
                if !release.tasks.is_empty() {
                    operator.release(release.time);
                }
                clock.note_release(release.time, &release.tasks);
            }
            for Arrival { source, time, .. } in readable {
                let is_held = clock.note_record(source, positions[source], Timestamp(time), TASK);
                operator.add(time, is_held, seed);
                positions[source].0 += 1;
                clock.note_activity(source, positions[source], None);
            }
        }
        assert_eq!(operator.stream_time, operator.latest, "seed {seed}");
    }
}

#[test]
fn a_stage_makes_no_record_late_and_releases_all_times_without_polling() {
    for (seed, (is_mixed, lag_ms_max)) in cases() {
        let mut arrivals = Arrivals::new(&mut SplitMix::new(seed), lag_ms_max);
        let record_count = arrivals.0.len();
        let mut clock = StageClock::new(ms(0));
        clock.end_history();
        if is_mixed {
            clock.note_mixed();
        }
        let mut operator = OperatorTime::default();
        let mut now = ms(0);
        let mut last_read_at = now;
        let mut round_count = 0;
        while let Some(next) = arrivals.0.iter().map(|arrival| arrival.readable_at).chain(clock.release_due_at()).min()
        {
            round_count += 1;
            assert!(round_count <= 2 * record_count, "seed {seed}: a round has neither read nor released");
            now = now.max(next);
            clock.note_writers(None);
            if clock.needs_writers(now) {
                clock.note_writers(Some((now, PendingRows::default())));
                now = now.max(arrivals.writers_done_at(now));
            }
            clock.begin_round(now);
            for Arrival { time, .. } in arrivals.take(now) {
                operator.add(time, true, seed);
                clock.note_held(Timestamp(time));
                last_read_at = now;
            }
            if let Some(time) = clock.end_round() {
                operator.release(time);
            }
        }
        assert_eq!(operator.stream_time, operator.latest, "seed {seed}");
        assert!(now <= last_read_at + HOLD + HOLD_STEP, "seed {seed}: the last release is at {now:?}");
    }
}

#[test]
fn a_stream_is_read_after_its_delay_and_at_most_one_step_later() {
    for seed in 0..SEEDS {
        let mut random = SplitMix::new(seed);
        let delay = ms(random.draw() % 4 * 150);
        let mut clock = RoundClock::new(RoundOrder::Plain, delay);
        let mut noted = vec![(ms(0), 0)];
        for table_end in 0..100 {
            let (before, end) = noted[noted.len() - 1];
            let now = before + ms(1 + random.draw() % 80);
            let end = end + random.draw() % 3;
            noted.push((now, end));
            clock.begin_round(false);
            clock.note_writers(None);
            clock.note_ends(&[stream_end(end), SourceEnd { offset: Offset(table_end), is_delayed: false }], now);
            let bound = clock.bounds(0).end.0;
            let allowed = end_before(&noted, now, delay + DELAY_STEP)..=end_before(&noted, now, delay);
            assert!(allowed.contains(&bound), "seed {seed}: {bound} is not in {allowed:?}");
            assert_eq!(clock.bounds(1).end, Offset(table_end), "seed {seed}");
            assert_eq!(clock.delayed_until().is_some(), bound < end, "seed {seed}");
        }
    }
}

impl Arrivals {
    /// Bursts and silences. With a lag below the hold, each source keeps the order in which its records were sent.
    fn new(random: &mut SplitMix, lag_ms_max: u64) -> Self {
        let mut records = Vec::new();
        let mut sent_at = ms(0);
        let mut last_readable_at = [ms(0); SOURCE_COUNT];
        for index in 1..=40 {
            sent_at += ms(random.draw() % [5, 100, 2_000][random.draw() as usize % 3]);
            let source = random.draw() as usize % SOURCE_COUNT;
            let mut readable_at = sent_at + ms(random.draw() % lag_ms_max);
            if ms(lag_ms_max) <= HOLD {
                readable_at = readable_at.max(last_readable_at[source]);
                last_readable_at[source] = readable_at;
            }
            records.push(Arrival { sent_at, readable_at, source, time: index * 60 });
        }
        records.sort_by_key(|record| record.readable_at);
        Self(records)
    }

    /// Removes the readable records.
    fn take(&mut self, now: Duration) -> Vec<Arrival> {
        let count = self.0.partition_point(|record| record.readable_at <= now);
        self.0.drain(..count).collect()
    }

    /// When all unread records are readable that were sent before a wait began.
    fn writers_done_at(&self, began: Duration) -> Duration {
        self.0.iter().filter(|record| record.sent_at <= began).map(|record| record.readable_at).fold(began, Ord::max)
    }
}

impl OperatorTime {
    fn add(&mut self, time: i64, is_held: bool, seed: u64) {
        let stream_time = self.stream_time;
        assert!(time / WINDOW_MS >= stream_time / WINDOW_MS, "seed {seed}: {time} is late at {stream_time}");
        self.latest = self.latest.max(time);
        if !is_held {
            self.stream_time = stream_time.max(time);
        }
    }

    fn release(&mut self, time: ReleasedTime) {
        self.stream_time = self.stream_time.max(self.latest.min(time.limit.0));
    }
}

fn cases() -> impl Iterator<Item = (u64, (bool, u64))> {
    (0..SEEDS).flat_map(|seed| LAGS_MS_MAX.map(|lag| (seed, lag)))
}

/// The last end that was noted at least `age` before `now`.
fn end_before(noted: &[(Duration, u64)], now: Duration, age: Duration) -> u64 {
    noted.iter().rfind(|(at, _)| *at + age <= now).map_or(0, |(_, end)| *end)
}
