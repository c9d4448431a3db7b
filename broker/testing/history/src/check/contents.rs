//! The records that readers saw at each offset. Checks that all readers saw the same, that no record is stored twice,
//! and that each one was sent.

use std::collections::{BTreeMap, HashMap};

use levada_model::Offset;

use crate::account::Account;
use crate::event::{At, Partition, Read, Value, View};
use crate::violation::{Rule, Violation};

/// What readers with one isolation level saw at one offset.
#[derive(Clone, Copy)]
pub(super) struct Observation {
    /// The record; `None` if the read skipped this offset.
    pub(super) value: Option<Value>,
    /// The first read that saw it.
    pub(super) first: At,
    /// When the latest read of this offset was requested.
    pub(super) last_asked: At,
}

/// Where a record was seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Sighting {
    pub(super) partition: Partition,
    pub(super) offset: Offset,
    /// The first read that saw the record, for each isolation level.
    pub(super) committed: Option<At>,
    pub(super) uncommitted: Option<At>,
}

impl Sighting {
    /// The first time that any reader saw it.
    fn first(&self) -> Option<At> {
        [self.committed, self.uncommitted].into_iter().flatten().min()
    }
}

/// What readers found, by offset.
type Observations = HashMap<(View, Partition), Vec<Option<Observation>>>;

/// The partitions as readers saw them.
pub(super) struct Contents {
    found: Observations,
    sightings: BTreeMap<Value, Vec<Sighting>>,
    changes: Vec<(Partition, Offset, Observation, At, Option<Value>)>,
}

impl Contents {
    pub(super) fn of(account: &Account<'_>) -> Self {
        let mut contents = Self { found: HashMap::new(), sightings: BTreeMap::new(), changes: Vec::new() };
        for (at, read) in &account.reads {
            contents.take(*at, read);
        }
        contents
    }

    fn take(&mut self, at: At, read: &Read) {
        let key = (read.view, read.partition.clone());
        let found = self.found.entry(key).or_default();
        let end = usize::try_from(read.next.0).expect("few");
        if found.len() < end {
            found.resize(end, None);
        }
        let mut records = read.records.iter().copied().peekable();
        for offset in read.from.0..read.next.0 {
            while records.peek().is_some_and(|(next, _)| next.0 < offset) {
                records.next();
            }
            let value = records.next_if(|(next, _)| next.0 == offset).map(|(_, value)| value);
            let found = &mut found[usize::try_from(offset).expect("few")];
            match found {
                None => *found = Some(Observation { value, first: at, last_asked: read.asked }),
                Some(known) => {
                    if known.value != value {
                        self.changes.push((read.partition.clone(), Offset(offset), *known, at, value));
                    }
                    known.last_asked = known.last_asked.max(read.asked);
                }
            }
        }
        for (offset, value) in &read.records {
            self.sight(*value, read, *offset, at);
        }
    }

    fn sight(&mut self, value: Value, read: &Read, offset: Offset, at: At) {
        let sightings = self.sightings.entry(value).or_default();
        let known = sightings.iter_mut().find(|known| (&known.partition, known.offset) == (&read.partition, offset));
        let sighting = match known {
            Some(known) => known,
            None => {
                let partition = read.partition.clone();
                sightings.push(Sighting { partition, offset, committed: None, uncommitted: None });
                sightings.last_mut().expect("just pushed")
            }
        };
        match read.view {
            View::Committed => sighting.committed.get_or_insert(at),
            View::Uncommitted => sighting.uncommitted.get_or_insert(at),
        };
    }

    /// What readers with an isolation level saw there, if any of them read this offset.
    pub(super) fn found(&self, view: View, partition: &Partition, offset: Offset) -> Option<Observation> {
        let found = self.found.get(&(view, partition.clone()))?;
        *found.get(usize::try_from(offset.0).ok()?)?
    }

    /// Where readers saw a record.
    pub(super) fn sightings(&self, value: Value) -> &[Sighting] {
        self.sightings.get(&value).map_or(&[], Vec::as_slice)
    }

    /// The first sighting of a record and its time, for one isolation level or for any.
    pub(super) fn first_sight(&self, value: Value, view: Option<View>) -> Option<(At, &Sighting)> {
        let seen = self.sightings(value).iter().filter_map(|sighting| {
            let at = match view {
                Some(View::Committed) => sighting.committed,
                Some(View::Uncommitted) => sighting.uncommitted,
                None => sighting.first(),
            };
            Some((at?, sighting))
        });
        seen.min_by_key(|(at, _)| *at)
    }

    pub(super) fn check(&self, account: &Account<'_>) -> Vec<Violation> {
        let mut violations: Vec<Violation> =
            self.changes.iter().map(|change| changed(account, change)).chain(self.disagreements(account)).collect();
        for (value, sightings) in &self.sightings {
            violations.extend(is_sound(account, *value, sightings));
        }
        violations
    }

    /// Offsets at which the two isolation levels show different records. One may skip a record that the other shows,
    /// but they may not show two different ones.
    fn disagreements<'a>(&'a self, account: &'a Account<'_>) -> impl Iterator<Item = Violation> + 'a {
        let committed = self.found.iter().filter(|((view, _), _)| *view == View::Committed);
        let shown = committed.flat_map(|((_, partition), found)| {
            let found = (0..).map(Offset).zip(found).filter_map(|(offset, found)| Some((offset, (*found)?)));
            found.filter(|(_, found)| found.value.is_some()).map(move |(offset, found)| (partition, offset, found))
        });
        shown.filter_map(|(partition, offset, found)| {
            let other = self.found(View::Uncommitted, partition, offset)?;
            let differs = other.value != found.value;
            differs.then(|| changed(account, &(partition.clone(), offset, found, other.first, other.value)))
        })
    }
}

fn changed(account: &Account<'_>, change: &(Partition, Offset, Observation, At, Option<Value>)) -> Violation {
    let (partition, offset, known, at, value) = change;
    let [before, after] =
        [known.value, *value].map(|value| value.map_or("skipped".to_owned(), |value| value.to_string()));
    let what = format!("{partition} at {offset} was {before}, and then {after}");
    Violation::new(Rule::NothingChanges, what, account.events, [known.first, *at])
}

/// Checks that a record was sent to this partition before a reader saw it, and that it has only one offset.
fn is_sound(account: &Account<'_>, value: Value, sightings: &[Sighting]) -> Vec<Violation> {
    let mut violations = Vec::new();
    let seen: Vec<At> = sightings.iter().filter_map(Sighting::first).collect();
    let Some(sent) = account.sends.get(&value) else {
        let what = format!("{value} was never sent");
        violations.push(Violation::new(Rule::NothingInvented, what, account.events, seen));
        return violations;
    };
    for sighting in sightings {
        let at = sighting.first().expect("a reader saw it");
        if sighting.partition != sent.partition || at < sent.asked {
            let what = format!("{value} in {}, sent to {} at {}", sighting.partition, sent.partition, sent.asked.0);
            violations.push(Violation::new(Rule::NothingInvented, what, account.events, [sent.asked, at]));
        }
    }
    let acknowledged = sent.acknowledged.map(|(at, offset)| (at, &sent.partition, offset));
    let is_retried = account.is_retried(value.transaction);
    let offsets = sightings
        .iter()
        .filter(|sighting| sighting.committed.is_some() || !is_retried)
        .filter_map(|sighting| Some((sighting.first()?, &sighting.partition, sighting.offset)));
    let mut all = acknowledged.into_iter().chain(offsets);
    let first = all.next();
    if let Some((known, other)) = first.and_then(|first| Some((first, all.find(|other| other.2 != first.2)?))) {
        let what = format!("{value} in {} is at {} and at {}", sent.partition, known.2, other.2);
        violations.push(Violation::new(Rule::NothingDoubled, what, account.events, [sent.asked, known.0, other.0]));
    }
    if let Some(refused) = sent.refused {
        let what = format!("{value} was refused and is in {}", sent.partition);
        let events = [sent.asked, refused].into_iter().chain(seen);
        violations.push(Violation::new(Rule::NothingRefused, what, account.events, events));
    }
    violations
}
