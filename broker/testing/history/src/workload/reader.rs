//! Readers, which sometimes start again from the beginning, and the last read of everything.

use levada_model::{GroupName, Offset};

use super::{Workload, until_answered};
use crate::broker::{Broker, Refusal};
use crate::dice::Dice;
use crate::event::{Event, Life, OffsetFetch, Partition, Read, View};

impl<B: Broker> Workload<B> {
    /// Reads a partition continuously; after each crash, and sometimes in between, starts again at offset 0. Ends when
    /// the load is stopped.
    pub async fn read(&self, view: View, partition: &Partition, seed: u64) {
        let mut dice = Dice::new(seed);
        let mut from = Offset(0);
        while !self.is_stopped() {
            match self.read_once(view, partition, from).await {
                Ok(next) if next > from && dice.falls(2) => from = Offset(0),
                Ok(next) => from = next,
                Err(Refusal::Unknown) => from = Offset(0),
                Err(Refusal::Later) => (),
                Err(other) => return self.unexpected(format!("{partition} from {from}: {other:?}")),
            }
        }
    }

    /// Reads from an offset. Returns the offset for the next read.
    async fn read_once(&self, view: View, partition: &Partition, from: Offset) -> Result<Offset, Refusal> {
        let asked = self.history.now();
        let found = self.broker.read(view, partition, from).await?;
        let next = found.next;
        if next > from {
            self.history.note(Event::Read(Read {
                asked,
                view,
                partition: partition.clone(),
                from,
                records: found.records,
                next,
                marks: found.marks,
            }));
        }
        Ok(next)
    }

    /// Requests the committed offset of a group.
    pub(super) async fn fetch_offset(&self, group: &GroupName) {
        let asked = self.history.now();
        let partition = self.setting.source.clone();
        match self.broker.group_offset(group, &partition).await {
            Ok(offset) => {
                self.history.note(Event::OffsetFetch(OffsetFetch { asked, group: group.clone(), partition, offset }))
            }
            Err(Refusal::Unknown | Refusal::Later) => (),
            Err(other) => self.unexpected(format!("the offset of {group}: {other:?}")),
        }
    }

    /// Call it after the load was stopped and its tasks have ended. Starts every producer once more, so that no
    /// transaction is open, and reads everything to the end.
    pub async fn settle(&self, producers: u32) {
        for producer in 0..producers {
            self.start(Life { producer, number: u32::MAX }).await;
        }
        self.read_to_end().await;
    }

    /// Runs only the last read, for loads that do not end properly.
    pub async fn read_to_end(&self) {
        self.history.note(Event::Settled);
        for partition in &self.setting.partitions {
            for view in [View::Committed, View::Uncommitted] {
                let mut from = Offset(0);
                loop {
                    match until_answered(|| self.read_once(view, partition, from)).await {
                        Ok(next) if next > from => from = next,
                        Ok(_) => break,
                        Err(error) => {
                            self.unexpected(format!("{partition} from {from}: {error:?}"));
                            break;
                        }
                    }
                }
            }
        }
        for group in &self.setting.groups {
            self.fetch_offset(group).await;
        }
    }
}
