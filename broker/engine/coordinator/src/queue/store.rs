//! A queue and the log: the records of its changes, and its state from records. Not here: their bytes (`records`).

use levada_model::ProducerId;

use super::Queue;
use super::transactions::Accept;
use crate::records::{AcceptRecord, HeadRecord, PositionRecord, QueueKey, RunRecord, ShareMemberRecord};
use crate::saved::SavedQueue;
use crate::{CoordinatorRecord, Now};

/// The approximate memory of a position, including its last round and its counts.
const POSITION_BYTES: usize = 256;

impl Queue {
    /// Applies a record of the log. `producer` has the transaction of an accept. An unreadable record changes nothing.
    pub(crate) fn replay(
        &mut self,
        key: QueueKey,
        value: Option<&[u8]>,
        producer: Option<ProducerId>,
    ) -> Result<(), String> {
        match (key, value) {
            (QueueKey::Head, _) => self.stored_head = value.map(HeadRecord::decode).transpose()?,
            (QueueKey::Position(at), _) => self.positions.load(at, value.map(PositionRecord::decode).transpose()?),
            (QueueKey::Member(id), _) => self.members.load(id, value.map(ShareMemberRecord::decode).transpose()?),
            (QueueKey::Run(slot), _) => self.replayed_runs.set(slot, value.map(RunRecord::decode).transpose()?),
            (QueueKey::Accept(slot), Some(value)) => {
                self.accepts.insert(slot, Accept { record: AcceptRecord::decode(value)?, producer });
            }
            (QueueKey::Accept(slot), None) => _ = self.accepts.remove(&slot),
        }
        Ok(())
    }

    /// Ends the replay. Locks and sessions start again.
    pub(crate) fn loaded(&mut self, now: Now) {
        self.head = self.stored_head.clone().unwrap_or_default();
        self.count_for_creator();
        self.index_topics();
        self.runs.load(now, &mut self.replayed_runs);
        for accept in self.accepts.values().cloned().collect::<Vec<_>>() {
            self.apply_accept(&accept);
        }
        for member in self.members.keys().cloned().collect::<Vec<_>>() {
            self.start_session(now, &member);
        }
        self.repair();
        self.has_news = true;
    }

    /// The records of all changes since the last call, and whether waiting workers must check again.
    pub(crate) fn take_changes(&mut self) -> (Vec<CoordinatorRecord>, bool) {
        let name = &self.name;
        let mut records = Vec::new();
        let head = (!self.head.is_empty()).then_some(&self.head);
        if head != self.stored_head.as_ref() {
            records.push(QueueKey::Head.record(name, head.map(HeadRecord::encode)));
            self.stored_head = head.cloned();
        }
        for at in self.positions.take_changed() {
            records.push(QueueKey::Position(at).record(name, self.positions.get(&at).map(PositionRecord::encode)));
        }
        self.runs.take_changes(|slot, run| records.push(QueueKey::Run(slot).record(name, run.map(RunRecord::encode))));
        for (slot, _) in self.accepts.extract_if(.., |_, accept| accept.producer.is_none()) {
            records.push(QueueKey::Accept(slot).record(name, None));
        }
        for id in self.members.take_changed() {
            let value = self.members.get(&id).map(ShareMemberRecord::encode);
            records.push(QueueKey::Member(id).record(name, value));
        }
        // Beyond the budget, partitions stop opening records.
        let position_bytes = self.positions.len() * POSITION_BYTES;
        _ = self.memory.0.set(position_bytes + self.runs.evict() + self.outlines.memory_bytes());
        let has_changed = std::mem::take(&mut self.has_news) || !records.is_empty();
        (records, has_changed)
    }

    /// Records with the whole state, as it is after a plain step.
    pub(crate) fn all_records(&self) -> Vec<CoordinatorRecord> {
        let head = self.stored_head.iter().map(|head| (QueueKey::Head, head.encode()));
        let positions = self.positions.iter().map(|(at, position)| (QueueKey::Position(*at), position.encode()));
        let runs = self.runs.stored().map(|(slot, run)| (QueueKey::Run(slot), run.encode()));
        let members = self.members.iter().map(|(id, member)| (QueueKey::Member(id.clone()), member.encode()));
        head.chain(positions)
            .chain(runs)
            .chain(members)
            .map(|(key, value)| key.record(&self.name, Some(value)))
            .collect()
    }

    /// What a backup has of the queue.
    pub(crate) fn saved(&self) -> SavedQueue {
        let HeadRecord { epoch, counts, topic, creator, config, owner, .. } = self.head.clone();
        let topics = self.topics.iter().map(|(name, id)| (*id, name.clone())).collect();
        let oldest = self.positions.iter().map(|(at, position)| (*at, self.oldest(*at, position))).collect();
        SavedQueue { oldest, topics, topic, config, epoch, creator, owner, counts }
    }

    /// Removes what contradicts the head or the positions, which only damage can cause.
    fn repair(&mut self) {
        if !self.exists() {
            self.clear();
        }
        for partition in self.runs.partitions() {
            let next = self.positions.get(&partition).map(|position| position.next);
            self.runs.finish_from(partition, next.unwrap_or_default());
        }
    }
}
