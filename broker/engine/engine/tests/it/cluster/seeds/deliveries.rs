//! What the workers of a queue have seen, and what must be true of it:
//!
//! 1. Each record is delivered until it is accepted or dead. It is dead only after a reject or its last delivery.
//! 2. A record has one lock at a time.
//! 3. No record is delivered after its accept was confirmed.
//! 4. Exactly the outputs of confirmed transactions are stored, each once. So is each dead letter.
//! 5. With order by key, a record is delivered only after the earlier ones of its key have finished.
//!
//! A step of the broker lies between its request and its response. Each check assumes the moment that is best for the
//! broker.

use std::collections::BTreeMap;
use std::time::Duration;

use levada_harness::queues::Job;
use levada_model::dead_letter::DeadLetter;
use tokio::time::Instant;

/// The broker's clocks count whole milliseconds.
const CLOCK_STEP: Duration = Duration::from_millis(1);

/// The settings of the queue.
#[derive(Clone, Copy)]
pub(super) struct QueueRules {
    pub(super) lock: Duration,
    pub(super) deliveries_max: u32,
    pub(super) is_ordered: bool,
}

/// How a worker ends a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Accept,
    /// An accept with an output, in a transaction.
    Copy,
    Release,
    Reject,
}

pub(super) struct Deliveries {
    rules: QueueRules,
    /// The deliveries by partition and offset, and then by delivery count.
    records: BTreeMap<(u32, u64), BTreeMap<u32, Delivery>>,
    /// The number of ends that have no final response yet.
    unanswered: usize,
}

#[derive(Debug)]
struct Delivery {
    value: String,
    requested: Instant,
    received: Instant,
    /// The lock lasts at least until then, unless the worker ends it.
    locked_until: Instant,
    /// How the worker has ended the delivery, with the time of its first request.
    end: Option<(End, Instant)>,
    confirmed: Option<Instant>,
}

impl Deliveries {
    pub(super) fn new(rules: QueueRules) -> Self {
        Self { rules, records: BTreeMap::new(), unanswered: 0 }
    }

    pub(super) fn add(&mut self, jobs: &[Job], requested: Instant) {
        for job in jobs {
            let value = job.value.clone();
            let received = Instant::now();
            let locked_until = requested + self.rules.lock;
            let delivery = Delivery { value, requested, received, locked_until, end: None, confirmed: None };
            let duplicate =
                self.records.entry((job.partition, job.offset)).or_default().insert(job.delivery_count, delivery);
            assert!(duplicate.is_none(), "two workers have got {job:?}");
            assert!(job.delivery_count <= self.rules.deliveries_max, "{job:?}");
        }
    }

    pub(super) fn extend(&mut self, jobs: &[Job], requested: Instant) {
        let until = requested + self.rules.lock;
        jobs.iter().for_each(|job| self.delivery(job).locked_until = until);
    }

    pub(super) fn begin_end(&mut self, jobs: &[Job], end: End) {
        self.unanswered += jobs.len();
        jobs.iter().for_each(|job| self.delivery(job).end = Some((end, Instant::now())));
    }

    /// The other jobs were refused.
    pub(super) fn confirm_end(&mut self, jobs: &[Job], confirmed: &[Job]) {
        self.unanswered -= jobs.len();
        confirmed.iter().for_each(|job| self.delivery(job).confirmed = Some(Instant::now()));
    }

    pub(super) fn is_answered(&self) -> bool {
        self.unanswered == 0
    }

    /// Checks the history against the records of each partition, the outputs and the dead letters. Returns a summary.
    pub(super) fn check(
        &self,
        stored: &[Vec<(u64, String)>],
        mut outputs: Vec<String>,
        letters: &[DeadLetter],
    ) -> String {
        let mut attempts = BTreeMap::new();
        for letter in letters {
            let origin = letter.original_partition.zip(letter.original_offset).expect("an origin");
            assert_eq!(attempts.insert(origin, letter.attempts.expect("a count")), None, "two letters of {origin:?}");
        }
        let unseen = BTreeMap::new();
        for (partition, records) in (0..).zip(stored) {
            let mut last_of_key = BTreeMap::new();
            for (offset, value) in records {
                let at = (partition, *offset);
                let deliveries = self.records.get(&at).unwrap_or(&unseen);
                let attempts = attempts.get(&at).copied();
                let mut checked = self.check_end(value, deliveries, attempts).and_then(|()| check_locks(deliveries));
                let key = value.split_once(':').expect("a key").0;
                if let Some(earlier) = last_of_key.insert(key, (deliveries, attempts))
                    && self.rules.is_ordered
                    && !key.is_empty()
                {
                    checked = checked.and_then(|()| check_order(earlier, deliveries));
                }
                checked.unwrap_or_else(|broken| panic!("{value} at {at:?} {broken}: {deliveries:#?}"));
            }
        }
        let all = self.records.values().flat_map(BTreeMap::values);
        let mut copied: Vec<_> = all
            .clone()
            .filter(|delivery| delivery.is_confirmed(End::Copy))
            .map(|delivery| delivery.value.clone())
            .collect();
        copied.sort();
        outputs.sort();
        assert_eq!(outputs, copied, "exactly the confirmed outputs are stored");
        let records = self.records.len();
        let deliveries = all.count();
        format!("{records} records, {deliveries} deliveries, {} outputs, {} letters", outputs.len(), letters.len())
    }

    /// `attempts` are those in its dead letter.
    fn check_end(
        &self,
        value: &str,
        deliveries: &BTreeMap<u32, Delivery>,
        attempts: Option<u32>,
    ) -> Result<(), &'static str> {
        let last = deliveries.keys().last().copied().max(attempts);
        let is_accepted = deliveries.values().last().is_some_and(Delivery::is_accepted);
        let was_rejected =
            deliveries.get(&attempts.unwrap_or(0)).is_some_and(|delivery| delivery.was_ended_by(End::Reject));
        if deliveries.values().any(|delivery| delivery.value != value) {
            Err("was delivered with another value")
        } else if deliveries
            .iter()
            .any(|(count, delivery)| delivery.is_confirmed(End::Copy) && (Some(*count) != last || attempts.is_some()))
        {
            Err("was still open after its transaction")
        } else if attempts.is_none() && !is_accepted {
            Err("is finished, but neither accepted nor dead")
        } else if attempts.is_some()
            && (attempts != last || !was_rejected && attempts != Some(self.rules.deliveries_max))
        {
            Err("is dead without a reason")
        } else {
            Ok(())
        }
    }

    fn delivery(&mut self, job: &Job) -> &mut Delivery {
        let deliveries = self.records.get_mut(&(job.partition, job.offset));
        deliveries.and_then(|by_count| by_count.get_mut(&job.delivery_count)).expect("it was received")
    }
}

impl Delivery {
    fn was_ended_by(&self, end: End) -> bool {
        self.end.is_some_and(|(own, _)| own == end)
    }

    fn is_confirmed(&self, end: End) -> bool {
        self.was_ended_by(end) && self.confirmed.is_some()
    }

    fn is_accepted(&self) -> bool {
        self.is_confirmed(End::Accept) || self.is_confirmed(End::Copy)
    }
}

fn check_locks(deliveries: &BTreeMap<u32, Delivery>) -> Result<(), &'static str> {
    for (count, earlier) in deliveries {
        for (_, later) in deliveries.range(count + 1..) {
            let is_released = earlier.end.is_some_and(|(end, at)| end == End::Release && at <= later.received);
            if !is_released && later.received + CLOCK_STEP < earlier.locked_until {
                return Err("had two locks at once");
            }
        }
        let accepted = if earlier.is_accepted() { earlier.confirmed } else { None };
        if accepted.is_some_and(|accepted| deliveries.values().any(|other| other.requested > accepted)) {
            return Err("was delivered after its accept");
        }
    }
    Ok(())
}

fn check_order(
    (earlier, attempts): (&BTreeMap<u32, Delivery>, Option<u32>),
    later: &BTreeMap<u32, Delivery>,
) -> Result<(), &'static str> {
    let Some(first) = later.values().map(|delivery| delivery.received).min() else { return Ok(()) };
    let is_ended = attempts.is_some()
        || earlier.values().last().and_then(|delivery| delivery.end).is_some_and(|(_, at)| at <= first);
    if is_ended && earlier.values().all(|delivery| delivery.requested <= first) {
        Ok(())
    } else {
        Err("has passed its key")
    }
}
