//! A simple model of the coordinator of transactions: the state of every epoch that a client ever got.

use std::collections::{BTreeMap, BTreeSet};

use levada_coordinator::{BeginError, Participants, Producer, TransactionError, TransactionOutcome};

use levada_model::ProducerEpoch;

use super::kit::{OPTIONS, TIMEOUT_MS};

/// The state of an epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// The transaction of this epoch may begin.
    Given,
    /// The transaction of this epoch has begun.
    Open {
        since_wall: i64,
        participants: Participants,
        until: u64,
    },
    /// The outcome of the transaction is decided.
    Ending {
        outcome: TransactionOutcome,
        fences: bool,
        missing: Participants,
    },
    /// The transaction of this epoch was the last to end; `next` was returned.
    Ended {
        outcome: TransactionOutcome,
        next: Producer,
    },
    Fenced,
    /// The transactional id was deleted.
    Forgotten,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Named {
    pub(super) fates: BTreeMap<Producer, Fate>,
    /// When it is deleted, while it has no transaction.
    pub(super) forget_at: u64,
    pub(super) written_at: i64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    pub(super) ids: BTreeMap<&'static str, Named>,
    /// The outcome of every transaction with content, after it was decided.
    pub(super) outcomes: BTreeMap<Producer, (TransactionOutcome, Participants)>,
}

/// Whether a result is returned now or later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer<T> {
    Done(T),
    Wait,
}

/// The tick at which a time-out ends that began at time `since`, if the coordinator is loaded now.
fn remaining(now: (u64, i64), since: i64, millis: u64) -> u64 {
    let passed = u64::try_from(now.1 - since).unwrap_or(0);
    now.0 + millis.saturating_sub(passed)
}

impl Model {
    /// The transactional id of an epoch, if a client ever got it.
    pub(super) fn find(&self, producer: Producer) -> Option<&'static str> {
        let mut found = self.ids.iter().filter(|(_, named)| named.fates.contains_key(&producer));
        found.next().map(|(id, _)| *id)
    }

    fn fate(&mut self, producer: Producer) -> &mut Fate {
        let mut all = self.ids.values_mut();
        all.find_map(|named| named.fates.get_mut(&producer)).expect("a client has it")
    }

    /// The start of a producer: whether it must wait. [`Self::given`] adds the epoch that it gets.
    pub(super) fn init(&mut self, now: (u64, i64), id: &'static str) -> Answer<()> {
        let named = self.ids.entry(id).or_default();
        for (producer, fate) in &mut named.fates {
            match fate {
                Fate::Ending { .. } => return Answer::Wait,
                Fate::Open { participants, .. } if !participants.is_empty() => {
                    let participants = participants.clone();
                    self.outcomes.insert(*producer, (TransactionOutcome::Abort, participants.clone()));
                    *fate = Fate::Ending { outcome: TransactionOutcome::Abort, fences: true, missing: participants };
                    return Answer::Wait;
                }
                _ => {}
            }
        }
        for fate in named.fates.values_mut() {
            if matches!(fate, Fate::Given | Fate::Open { .. }) {
                *fate = Fate::Fenced;
            }
        }
        named.forget_at = now.0 + OPTIONS.id_expiration_ms;
        Answer::Done(())
    }

    /// A client got an epoch: a new one, higher than all others of its producer id.
    pub(super) fn given(&mut self, id: &'static str, producer: Producer) {
        assert_eq!(self.find(producer), None, "{producer:?} is not new");
        let named = self.ids.get_mut(id).expect("it was started");
        let older = named.fates.keys().filter(|older| older.id == producer.id);
        assert!(older.max().is_none_or(|older| *older < producer), "{producer:?} is too low");
        named.fates.insert(producer, Fate::Given);
    }

    pub(super) fn begin(&mut self, now: (u64, i64), producer: Producer) -> Result<(), BeginError> {
        let fate = self.fate(producer);
        match fate {
            Fate::Given => {
                *fate = opened(now);
                Ok(())
            }
            Fate::Open { .. } => Ok(()),
            Fate::Ending { fences: false, .. } => Err(BeginError::ConcurrentTransactions),
            Fate::Ending { .. } | Fate::Ended { .. } | Fate::Fenced => Err(BeginError::ProducerFenced),
            Fate::Forgotten => Err(BeginError::UnknownProducer),
        }
    }

    pub(super) fn add(
        &mut self,
        now: (u64, i64),
        producer: Producer,
        more: &Participants,
    ) -> Result<(), TransactionError> {
        let fate = self.fate(producer);
        admit(fate)?;
        if *fate == Fate::Given {
            *fate = opened(now);
        }
        let Fate::Open { participants, .. } = fate else { unreachable!("admitted") };
        participants.partitions.extend(&more.partitions);
        participants.groups.extend(more.groups.iter().cloned());
        Ok(())
    }

    /// The end of a transaction: whether it must wait.
    pub(super) fn end(
        &mut self,
        now: (u64, i64),
        producer: Producer,
        outcome: TransactionOutcome,
    ) -> Result<Answer<Option<Producer>>, TransactionError> {
        match self.fate(producer) {
            Fate::Ending { outcome: ending, fences: false, .. } if *ending == outcome => return Ok(Answer::Wait),
            Fate::Ended { outcome: ended, next } if *ended == outcome => return Ok(Answer::Done(Some(*next))),
            fate => admit(fate)?,
        }
        Ok(if self.finish(now, producer, outcome) { Answer::Wait } else { Answer::Done(None) })
    }

    /// Decides an outcome. Returns whether markers are needed.
    fn finish(&mut self, now: (u64, i64), producer: Producer, outcome: TransactionOutcome) -> bool {
        let fate = self.fate(producer);
        let missing = match fate {
            Fate::Open { participants, .. } => participants.clone(),
            Fate::Given => Participants::default(),
            other => unreachable!("{other:?} does not end"),
        };
        *fate = Fate::Ending { outcome, fences: false, missing: missing.clone() };
        if missing.is_empty() {
            self.close(now, producer);
            return false;
        }
        self.outcomes.insert(producer, (outcome, missing));
        true
    }

    /// Markers were written. Returns whether these were the last ones.
    pub(super) fn markers(&mut self, now: (u64, i64), producer: Producer, written: &Participants) -> bool {
        if self.find(producer).is_none() {
            return false;
        }
        let Fate::Ending { missing, .. } = self.fate(producer) else { return false };
        missing.partitions.retain(|partition| !written.partitions.contains(partition));
        missing.groups.retain(|group| !written.groups.contains(group));
        let is_done = missing.is_empty();
        if is_done {
            self.close(now, producer);
        }
        is_done
    }

    fn close(&mut self, now: (u64, i64), producer: Producer) {
        let id = self.find(producer).expect("a client has it");
        let named = self.ids.get_mut(id).expect("found");
        named.forget_at = now.0 + OPTIONS.id_expiration_ms;
        let Some(Fate::Ending { outcome, fences, .. }) = named.fates.get(&producer).cloned() else {
            unreachable!("only an end is closed")
        };
        for fate in named.fates.values_mut() {
            if matches!(fate, Fate::Ended { .. }) {
                *fate = Fate::Fenced;
            }
        }
        if fences {
            named.fates.insert(producer, Fate::Fenced);
            return;
        }
        let next = Producer { epoch: ProducerEpoch(producer.epoch.0 + 1), ..producer };
        named.fates.insert(producer, Fate::Ended { outcome, next });
        self.given(id, next);
    }

    /// Time has passed: aborts transactions after their time-out, and deletes unused ids.
    pub(super) fn tick(&mut self, now: (u64, i64)) {
        let mut over = Vec::new();
        for (producer, fate) in self.ids.values().flat_map(|named| &named.fates) {
            if matches!(fate, Fate::Open { until, .. } if *until <= now.0) {
                over.push(*producer);
            }
        }
        for producer in over {
            self.finish(now, producer, TransactionOutcome::Abort);
        }
        for named in self.ids.values_mut() {
            let rests = !named.fates.values().any(|fate| matches!(fate, Fate::Open { .. } | Fate::Ending { .. }));
            if rests && named.forget_at <= now.0 {
                named.fates.values_mut().for_each(|fate| *fate = Fate::Forgotten);
            }
        }
    }

    /// The coordinator was loaded again. Empty transactions must begin again.
    pub(super) fn restart(&mut self, now: (u64, i64)) {
        for named in self.ids.values_mut() {
            named.forget_at = remaining(now, named.written_at, OPTIONS.id_expiration_ms);
            for fate in named.fates.values_mut() {
                match fate {
                    Fate::Open { participants, .. } if participants.is_empty() => *fate = Fate::Given,
                    Fate::Open { since_wall, until, .. } => *until = remaining(now, *since_wall, TIMEOUT_MS),
                    _ => {}
                }
            }
        }
    }

    /// Open and ending transactions.
    pub(super) fn open(&self) -> BTreeSet<Producer> {
        let all = self.ids.values().flat_map(|named| &named.fates);
        let open = all.filter(|(_, fate)| matches!(fate, Fate::Open { .. } | Fate::Ending { .. }));
        open.map(|(producer, _)| *producer).collect()
    }

    /// Whether an id was deleted.
    pub(super) fn is_forgotten(&self, id: &str) -> bool {
        self.ids.get(id).is_none_or(|named| named.fates.values().all(|fate| *fate == Fate::Forgotten))
    }
}

fn opened(now: (u64, i64)) -> Fate {
    Fate::Open { since_wall: now.1, participants: Participants::default(), until: now.0 + TIMEOUT_MS }
}

fn admit(fate: &Fate) -> Result<(), TransactionError> {
    match fate {
        Fate::Given | Fate::Open { .. } => Ok(()),
        Fate::Ending { fences: true, .. } | Fate::Fenced => Err(TransactionError::ProducerFenced),
        Fate::Ending { outcome, .. } | Fate::Ended { outcome, .. } => {
            Err(TransactionError::TransactionEnded { outcome: *outcome })
        }
        Fate::Forgotten => Err(TransactionError::UnknownTransaction),
    }
}
