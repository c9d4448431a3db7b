//! The producers' state, compared with a naive model that remembers everything.

use std::assert_matches;

use levada_model::{LeaderEpoch, Record};
use proptest::prelude::{Strategy, any, prop, proptest};
use proptest::{prop_assert, prop_assert_eq};

use super::*;
use crate::{BatchBuilder, NewBatch};

const EXPIRATION_MS: i64 = 100;

fn header(id: ProducerId, epoch: i16, sequence: i32, records: usize) -> BatchHeader {
    let producer = Some((id, ProducerEpoch(epoch), Sequence(sequence)));
    let mut builder = BatchBuilder::new(NewBatch { producer, ..NewBatch::default() }, 0);
    (0..records).for_each(|_| builder.push(Timestamp(0), &Record::default()));
    *builder.finish().expect("no compression").stamp(Offset(0), LeaderEpoch(0)).header()
}

fn judging(now: i64) -> Judging {
    Judging { now: Timestamp(now), expiration_ms: EXPIRATION_MS, continued_since: None, ignore_epoch: false }
}

fn record(producers: &mut Producers, header: &BatchHeader, marker: Option<Marker>, base_offset: Offset, now: i64) {
    let now = Timestamp(now);
    producers.record(&BatchHeader { base_offset, max_timestamp: now, ..*header }, marker, now);
}

fn keyed_append(offset: u64) -> KeyedAppend {
    KeyedAppend {
        digest: (ProducerEpoch(0), Sequence(0)),
        base_offset: Offset(offset),
        timestamp: Timestamp(0),
        last_append: Timestamp(0),
    }
}

/// The naive model: all appends.
#[derive(Default)]
struct Naive(Vec<(i16, i32, usize, Offset, i64)>);

impl Naive {
    fn check(&self, epoch: i16, sequence: i32, records: usize, now: i64) -> Result<Verdict, String> {
        let Some((last_epoch, last_sequence, last_records, _, last_now)) = self.0.last().copied() else {
            return Ok(Verdict::New);
        };
        // An entry that expired is forgotten whole.
        if now - last_now > EXPIRATION_MS {
            return Ok(Verdict::New);
        }
        if epoch < last_epoch {
            return Err("fenced".to_owned());
        }
        if epoch > last_epoch {
            return if sequence == 0 { Ok(Verdict::New) } else { Err("expected 0".to_owned()) };
        }
        let of_epoch = self.0.iter().rev().take_while(|append| append.0 == epoch).take(5);
        for (_, base, count, offset, when) in of_epoch {
            if (*base, *count) == (sequence, records) {
                return Ok(Verdict::Duplicate { base_offset: *offset, timestamp: Timestamp(*when) });
            }
        }
        let expected = (i64::from(last_sequence) + last_records as i64) % (1 << 31);
        if i64::from(sequence) == expected { Ok(Verdict::New) } else { Err(format!("expected {expected}")) }
    }
}

fn describe(error: &AppendError) -> String {
    match error {
        AppendError::ProducerFenced { .. } => "fenced".to_owned(),
        AppendError::OutOfOrderSequence { expected, .. } => format!("expected {expected}"),
        other => other.to_string(),
    }
}

/// Epoch, step from the right sequence, records, and the time since the last append.
fn appends() -> impl Strategy<Value = Vec<(i16, i64, usize, i64)>> {
    let step = proptest::prop_oneof![4 => proptest::strategy::Just(0_i64), 2 => -20..20_i64];
    prop::collection::vec((0..3_i16, step, 1..4_usize, 0..60_i64), 1..40)
}

proptest! {
    #[test]
    fn producer_checks_match_a_model_that_remembers_everything(start in any::<bool>(), appends in appends()) {
        let id = ProducerId(7);
        let mut producers = Producers::default();
        let mut naive = Naive::default();
        let mut now = 0;
        let mut next_offset = 0;
        // Near the largest sequence, so that it wraps.
        let mut right = if start { i64::from(i32::MAX) - 3 } else { 0 };
        let mut highest = 0;
        for (epoch, step, records, wait) in appends {
            now += wait;
            if epoch > highest {
                right = 0;
            }
            let sequence = i32::try_from((right + step).rem_euclid(1 << 31)).expect("below");
            let header = header(id, epoch, sequence, records);
            let judged = producers.check(&header, None, judging(now)).map_err(|error| describe(&error));
            prop_assert_eq!(&judged, &naive.check(epoch, sequence, records, now));
            if judged == Ok(Verdict::New) {
                let expired = naive.0.last().is_some_and(|last| now - last.4 > EXPIRATION_MS);
                producers.expire(Timestamp(now), EXPIRATION_MS);
                prop_assert!(!expired || producers.is_empty());
                if expired {
                    naive.0.clear();
                }
                record(&mut producers, &header, None, Offset(next_offset), now);
                naive.0.push((epoch, sequence, records, Offset(next_offset), now));
                next_offset += records as u64;
                right = (i64::from(sequence) + records as i64) % (1 << 31);
                highest = epoch;
            }
        }
    }
}

#[test]
fn ids_derived_from_keys_differ_from_assigned_ids() {
    for hash in [0, 1, u64::MAX, 1 << 62, 1 << 63] {
        let id = derived_producer_id(hash);
        assert!(is_derived(id) && id.0 > 0, "{id}");
    }
    assert!(!is_derived(ProducerId((1 << 53) - 1)));
    assert_ne!(derived_producer_id(1), derived_producer_id(2));
}

#[test]
fn a_key_is_a_repeat_only_with_the_same_digest_and_only_until_it_expires() {
    let mut producers = Producers::default();
    let id = derived_producer_id(99);
    record(&mut producers, &header(id, 4, 1000, 2), None, Offset(40), 5);
    let same = header(id, 4, 1000, 1);
    let other = header(id, 4, 1001, 1);
    let repeat = Verdict::Duplicate { base_offset: Offset(40), timestamp: Timestamp(5) };
    assert_eq!(producers.check(&same, None, judging(105)).expect("a repeat"), repeat);
    for reused in [other, header(id, 5, 1000, 1)] {
        assert_matches!(producers.check(&reused, None, judging(105)), Err(AppendError::KeyReused));
    }
    assert_eq!(producers.check(&other, None, judging(106)).expect("expired"), Verdict::New);
}

#[test]
fn only_the_newest_keys_are_remembered() {
    let mut producers = Producers::default();
    let most = limits::IDEMPOTENCY_KEYS as u64;
    // The oldest key is used again after it expired, so it is now the newest.
    (0..most).for_each(|n| producers.insert_key(derived_producer_id(n), keyed_append(n)));
    producers.insert_key(derived_producer_id(0), keyed_append(most));
    producers.insert_key(derived_producer_id(most), keyed_append(most + 1));
    producers.limit_keys(limits::IDEMPOTENCY_KEYS);
    assert_eq!(producers.keys().count() as u64, most);
    let first = producers.keys().next().map(|(id, _)| id);
    assert_eq!(first, Some(derived_producer_id(2)));
    let newest: Vec<_> = producers.keys().skip(limits::IDEMPOTENCY_KEYS - 2).map(|(id, _)| id).collect();
    assert_eq!(newest, [derived_producer_id(0), derived_producer_id(most)]);
    producers.expire(Timestamp(EXPIRATION_MS + 1), EXPIRATION_MS);
    assert!(producers.is_empty() && producers.keys().next().is_none());
}

#[test]
fn a_producer_beyond_the_limit_evicts_the_one_whose_last_append_is_oldest() {
    let mut producers = Producers::default();
    let most = limits::PRODUCERS_MAX as i64;
    let one = header(ProducerId(0), 0, 0, 1);
    for id in 0..most {
        record(&mut producers, &BatchHeader { producer_id: Some(ProducerId(id)), ..one }, None, Offset(0), id);
    }
    let sequel = BatchHeader { base_sequence: Sequence(1), ..one };
    record(&mut producers, &sequel, None, Offset(1), most);
    record(&mut producers, &BatchHeader { producer_id: Some(ProducerId(most)), ..one }, None, Offset(2), most);
    let ids: Vec<_> = producers.producers().map(|(id, _)| id.0).collect();
    assert_eq!(ids.len() as i64, most);
    assert_eq!((ids[0], ids[1]), (0, 2), "it has appended since, so the next one was the oldest");
    assert_eq!(
        producers.check(&sequel, None, judging(most)).expect("known"),
        Verdict::Duplicate { base_offset: Offset(1), timestamp: Timestamp(most) }
    );
    producers.expire(Timestamp(most + EXPIRATION_MS), EXPIRATION_MS);
    assert_eq!(producers.producers().len(), 2, "those whose last append is not older");
    producers.expire(Timestamp(most + EXPIRATION_MS + 1), EXPIRATION_MS);
    assert!(producers.is_empty() && producers == Producers::default());
}

/// A transactional batch of one record.
fn transactional(id: ProducerId, epoch: i16, sequence: i32) -> BatchHeader {
    BatchHeader { attributes: 0x10, ..header(id, epoch, sequence, 1) }
}

fn data(id: ProducerId, epoch: i16, sequence: i32) -> (BatchHeader, Option<Marker>) {
    (transactional(id, epoch, sequence), None)
}

fn marker(id: ProducerId, epoch: i16, end: TransactionEnd, coordinator: i32) -> (BatchHeader, Option<Marker>) {
    let marker = Marker { end, coordinator_epoch: CoordinatorEpoch(coordinator) };
    (*marker.batch(id, ProducerEpoch(epoch), Timestamp(0)).header(), Some(marker))
}

/// What became of a batch: stored at the next offset, or why not.
fn append(
    producers: &mut Producers,
    next: &mut u64,
    (header, marker): (BatchHeader, Option<Marker>),
    now: i64,
) -> String {
    match producers.check(&header, marker, judging(now)) {
        Ok(Verdict::New) => {
            record(producers, &header, marker, Offset(*next), now);
            *next += 1;
            "stored".to_owned()
        }
        Ok(Verdict::Duplicate { base_offset, .. }) => format!("duplicate of {base_offset}"),
        Err(error) => format!("{error:?}").split([' ', '{']).next().expect("a name").to_owned(),
    }
}

#[test]
fn a_transaction_ends_by_a_higher_epoch_and_what_is_late_is_fenced() {
    use TransactionEnd::{Abort, Commit};
    let id = ProducerId(3);
    let mut producers = Producers::default();
    let mut next = 0;
    let mut step = |what, expected: &str| {
        assert_eq!(append(&mut producers, &mut next, what, 0), expected, "{what:?}");
        (producers.first_open(), producers.open().len())
    };
    assert_eq!(step(data(id, 0, 5), "OutOfOrderSequence"), (None, 0));
    assert_eq!(step(data(id, 0, 0), "stored"), (Some(Offset(0)), 1));
    assert_eq!(step(data(id, 0, 1), "stored"), (Some(Offset(0)), 1));
    assert_eq!(step(data(id, 0, 1), "duplicate of 1"), (Some(Offset(0)), 1));
    step((header(id, 0, 2, 1), None), "TransactionOpen");
    step(data(id, 1, 0), "TransactionOpen");
    // An end of the transaction's own epoch is of the one before.
    step(marker(id, 0, Commit, 7), "ProducerFenced");
    assert_eq!(step(marker(id, 1, Commit, 7), "stored"), (None, 0));
    step(data(id, 0, 2), "ProducerFenced");
    step(marker(id, 1, Commit, 6), "CoordinatorFenced");
    step(marker(id, 1, Commit, 7), "duplicate of 2");
    step(marker(id, 1, Commit, 8), "duplicate of 2");
    step(marker(id, 1, Abort, 8), "TransactionEnded");
    step(data(id, 1, 1), "OutOfOrderSequence");
    assert_eq!(step(data(id, 1, 0), "stored"), (Some(Offset(3)), 1));
    // A late end of the first does not touch the second.
    assert_eq!(step(marker(id, 1, Commit, 8), "duplicate of 2"), (Some(Offset(3)), 1));
    assert_eq!(step(marker(id, 1, Abort, 8), "TransactionEnded"), (Some(Offset(3)), 1));
    assert_eq!(step(marker(id, 2, Abort, 8), "stored"), (None, 0));
    // Where nothing is open, an end fences.
    step(marker(id, 4, Abort, 8), "stored");
    step(data(id, 3, 0), "ProducerFenced");
    step((header(id, 4, 0, 1), None), "stored");
}

#[test]
fn a_producer_is_not_forgotten_while_its_transaction_is_open() {
    let id = ProducerId(3);
    let mut producers = Producers::default();
    let mut next = 0;
    append(&mut producers, &mut next, (transactional(id, 0, 0), None), 0);
    producers.expire(Timestamp(EXPIRATION_MS + 1), EXPIRATION_MS);
    for other in 0..=limits::PRODUCERS_MAX as i64 {
        record(&mut producers, &header(ProducerId(10 + other), 0, 0, 1), None, Offset(1), 1);
    }
    assert_eq!(producers.producers().len(), limits::PRODUCERS_MAX);
    let late = EXPIRATION_MS * 10;
    assert_eq!(append(&mut producers, &mut next, (transactional(id, 0, 0), None), late), "duplicate of 0");
    assert_eq!(append(&mut producers, &mut next, (transactional(id, 0, 1), None), late), "stored");
    assert_eq!(append(&mut producers, &mut next, marker(id, 1, TransactionEnd::Abort, 0), late), "stored");
    producers.expire(Timestamp(late + EXPIRATION_MS + 1), EXPIRATION_MS);
    assert!(producers.is_empty() && producers == Producers::default());
}

#[test]
fn no_more_transactions_are_open_than_producers_are_remembered() {
    let mut producers = Producers::default();
    let mut next = 0;
    let most = limits::PRODUCERS_MAX as i64;
    for id in 0..most {
        assert_eq!(append(&mut producers, &mut next, (transactional(ProducerId(id), 0, 0), None), 0), "stored");
    }
    let one_more = (transactional(ProducerId(most), 0, 0), None);
    assert_eq!(append(&mut producers, &mut next, one_more, 0), "TooManyTransactions");
    assert_eq!(append(&mut producers, &mut next, (transactional(ProducerId(5), 0, 1), None), 0), "stored");
    assert_eq!(append(&mut producers, &mut next, marker(ProducerId(0), 1, TransactionEnd::Commit, 0), 0), "stored");
    assert_eq!(append(&mut producers, &mut next, one_more, 0), "stored");
}

/// The memory of each of `count` entries.
fn measured(count: usize, remember: impl Fn(&mut Producers, u64)) -> usize {
    let mut producers = Producers::default();
    let measured = allocation_counter::measure(|| (0..count as u64).for_each(|n| remember(&mut producers, n)));
    assert!(measured.bytes_current > 0 && producers.used_bytes() > 0);
    usize::try_from(measured.bytes_current).expect("more than nothing") / count
}

#[test]
fn producer_state_uses_no_more_memory_than_is_counted() {
    // Just after and before both tables grow.
    for count in [10_000, 14_337, 28_673, 50_000, 57_345] {
        let key = measured(count, |producers, n| producers.insert_key(derived_producer_id(n), keyed_append(n)));
        assert!(key <= KEY_BYTES && 3 * key > KEY_BYTES, "{key} bytes, of {count} keys");
    }
    let one = header(ProducerId(0), 0, 0, 1);
    let producer = measured(10_000, |producers, n| {
        for sequence in 0..6 {
            let producer_id = Some(ProducerId(n.cast_signed()));
            let header = BatchHeader { producer_id, base_sequence: Sequence(sequence), ..one };
            record(producers, &header, None, Offset(n), n.cast_signed());
        }
    });
    assert!(producer <= PRODUCER_BYTES && 2 * producer > PRODUCER_BYTES, "{producer} bytes, of a producer");
}

#[test]
fn the_sequences_of_a_node_only_have_to_rise() {
    let id = node_producer_id(u64::MAX);
    let mut producers = Producers::default();
    record(&mut producers, &header(id, 0, 7, 3), None, Offset(4), 0);
    let verdicts = [6, 7, 8, 99].map(|sequence| producers.check(&header(id, 0, sequence, 3), None, judging(0)).ok());
    let duplicate = Verdict::Duplicate { base_offset: Offset(4), timestamp: Timestamp(0) };
    assert_eq!(verdicts, [None, Some(duplicate), Some(Verdict::New), Some(Verdict::New)]);
    producers.expire(Timestamp(EXPIRATION_MS + 1), EXPIRATION_MS);
    assert!(producers.is_empty());
}

#[test]
fn the_producers_of_nodes_take_no_memory_from_older_keys() {
    let mut producers = Producers::default();
    (0..1_000).for_each(|number| producers.insert_key(derived_producer_id(number), keyed_append(number)));
    let bytes_max = producers.used_bytes();
    for number in 1_000..1_200 {
        record(&mut producers, &header(node_producer_id(number), 0, 0, 1), None, Offset(number), 1);
        while producers.used_bytes() > bytes_max && producers.forget_oldest().is_some() {}
    }
    assert_eq!((producers.keys().count(), producers.producers().len()), (1_000, NODE_PRODUCERS_KEPT));
}
