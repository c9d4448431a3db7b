//! Sorted stateful modules. Their model is the unsorted one without a grace, which gets the records of a sorted list.

use levada_model::{Header, PartitionIndex, Record, TopicName};
use levada_soak::quick_or_full;
use levada_streams::RecordPlace;

use super::*;

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_or_full(32, 256), rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn batches_aborts_kills_and_evictions_give_each_key_the_events_of_a_sorted_list(
        model in model(), inputs in inputs(), schedule in schedule(), evictions in evictions(), evicts: bool,
        events_max in select(&[1, 3, 100_000][..]),
    ) {
        let events: Vec<_> = inputs.iter().map(|(event, ..)| event.clone()).collect();
        let mut records = keyed(&events);
        for (record, (_, is_held, is_other)) in records.iter_mut().zip(&inputs) {
            record.is_held = *is_held;
            record.origin = Some(place("t", (*is_other).into(), record.offset));
        }
        let mut task = sorted_task(model.grace_ms, model.ttl_ms);
        let evictions = if evicts { &evictions[..] } else { &[] };
        let done = run_schedule(&mut task, &module(1), &records, &schedule, evictions, events_max);

        let mut sorter = Sorter::new(model);
        records.iter().enumerate().for_each(|(index, record)| sorter.add(index, *record));
        assert_eq!(by_key(done.rows), by_key(sorter.model.lines.clone()));
        assert_eq!(done.late, sorter.late);
        task.commit(b"");
        task.lose_file();
        task.restart().expect("a valid log");
        assert_eq!(state(&task, all()), sorter.model.state());
        assert_eq!(task.operator.part_count(), sorter.model.keys.len() + sorter.waiting.len());
    }
}

#[test]
fn records_and_timers_wait_until_the_grace_has_passed_and_a_late_record_comes_at_once() {
    let mut task = sorted_task(5, None);
    assert_eq!(task.lines(&module(1), &keyed(&events("a@3=x a@1=T2 a@6=x"))), [""; 0]);
    assert_eq!(task.operator.pending_from(), Some(Timestamp(1)));
    assert_eq!(task.lines(&module(1), &keyed(&events("b@9=x"))), ["a 1::", "a timer 3::", "a 3::"]);
    let outcome = task.process(&module(1), &keyed(&events("a@4=x a@3=x")));
    assert_eq!(show_outcome(&outcome).collect::<Vec<_>>(), ["a 3::"]);
    assert_eq!(outcome.late.iter().map(|late| late.index).collect::<Vec<_>>(), [1]);
}

#[test]
fn equal_times_have_the_order_of_source_partition_and_offset_and_each_record_keeps_its_parts() {
    let sources = ["z", "y"].map(|topic| (TopicName::new(topic).expect("a name"), topic.to_owned()));
    let module = StatefulAggregator { names: TopicAliases { sources: sources.to_vec(), outputs: vec![] }, ..module(1) };
    let places = [("y", 0, 1), ("z", 9_999, 2), ("z", 0, 3), ("y", 0, 4), ("z", 0, 5)];
    let headers = vec![Header { name: "h".to_owned(), value: None }];
    let record = Record { key: Some(Bytes::new()), value: None, headers };
    let stored = Record { value: Some("bytes".into()), ..Record::default() };
    let all = events("a@1 a@1 a@1 a@1 a@1");
    let records = keyed(&all).into_iter().zip(places).map(|(input, (topic, partition, offset))| KeyedRecord {
        origin: Some(place(topic, partition, Offset(offset))),
        stored_at: Timestamp(7),
        key: record.key.as_deref(),
        value: None,
        headers: &record.headers,
        stored: Some(&stored),
        ..input
    });
    let mut task = sorted_task(0, None);
    task.lines(&module, &records.collect::<Vec<_>>());
    task.commit(b"");
    task.restart().expect("a valid log");
    task.operator.advance_to(Timestamp(2));
    let handled = task.operator.process(calls(&module), &[]).expect("an outcome").handled;
    assert_eq!(handled.iter().map(|record| record.place().offset.0).collect::<Vec<_>>(), [3, 5, 2, 1, 4]);
    let first = &handled[0];
    assert_eq!((first.stored_at, &first.record, first.stored.as_deref()), (Timestamp(7), &record, Some(&stored)));
}

#[test]
fn a_migration_and_a_query_leave_waiting_records_alone_also_in_the_group_of_a_key() {
    let mut task = sorted_task(5, None);
    let mut all_events = events("k@0=S k@9=x");
    // The name of the first bundle.
    all_events.iter_mut().for_each(|(key, ..)| *key = "\u{0}1".to_owned());
    task.lines(&module(1), &keyed(&all_events));
    task.commit(b"");
    assert_eq!(task.operator.migrate(calls(&module(2)), &mut MigrationCursor::default(), usize::MAX), Ok(true));
    task.commit(b"");
    assert_eq!(state(&task, all()), ["\u{0}1 S2 "]);
    task.operator.advance_to(Timestamp(15));
    assert_eq!(task.lines(&module(2), &[]), ["\u{0}1 9:S2:"]);
}

#[test]
fn more_waiting_records_than_a_page_of_the_file_come_once_each_and_in_order() {
    let mut task = sorted_task(10_000, None);
    let arrivals = (0..3_000).map(|index| format!("a@{} ", index * 7 % 3_000));
    task.lines(&module(1), &keyed(&events(&arrivals.collect::<String>())));
    task.commit(b"");
    task.evict(usize::MAX);
    task.operator.advance_to(Timestamp(20_000));
    assert_eq!(task.lines(&module(1), &[]), (0..3_000).map(|time| format!("a {time}::")).collect::<Vec<_>>());
}

/// Gives a model its records in order.
struct Sorter<'a> {
    model: Model,
    grace_ms: i64,
    /// Events up to this time are done.
    due: i64,
    waiting: Vec<KeyedRecord<'a>>,
    late: Vec<usize>,
}

impl<'a> Sorter<'a> {
    fn new(model: Model) -> Self {
        let grace_ms = model.grace_ms;
        Self { model: Model { grace_ms: 0, ..model }, grace_ms, due: -1, waiting: Vec::new(), late: Vec::new() }
    }

    fn add(&mut self, index: usize, record: KeyedRecord<'a>) {
        if record.time.0 < 0 {
            return;
        }
        if record.time.0 <= self.due {
            self.late.push(index);
            return self.handle(record);
        }
        self.waiting.push(record);
        self.waiting.sort_by_key(|waiting| (waiting.time, waiting.origin.map(|place| place.partition)));
        if !record.is_held {
            self.due = self.due.max(record.time.0 - self.grace_ms - 1);
        }
        while self.waiting.first().is_some_and(|first| first.time.0 <= self.due) {
            let first = self.waiting.remove(0);
            self.advance(first.time.0);
            self.handle(first);
        }
        self.advance(self.due);
    }

    fn advance(&mut self, time: i64) {
        self.model.stream_time = self.model.stream_time.max(time);
        self.model.catch_up();
    }

    fn handle(&mut self, record: KeyedRecord<'_>) {
        if record.value == Some(b"F") {
            self.model.lines.push(format!("{} failed record {}", record.group, record.time));
        } else {
            self.model.add(&record);
        }
    }
}

fn sorted_task(grace_ms: i64, ttl_ms: Option<i64>) -> Task {
    Task::with(OperatorOptions::Stateful { grace_ms, ttl_ms, is_sorted: true }, false)
}

fn place(topic: &str, partition: u32, offset: Offset) -> RecordPlace<'_> {
    RecordPlace { topic, partition: PartitionIndex(partition), offset }
}

/// The failed records of a key come last. They have no effect, so their place among its timers is open.
fn by_key(mut lines: Vec<String>) -> Vec<String> {
    lines.sort_by_key(|line| (line.split(' ').next().map(str::to_owned), line.contains("failed record")));
    lines
}
