//! Appends: a batch is checked and staged, and all staged batches are written at once. Not here: what is remembered of
//! producers.

use std::sync::Arc;

use levada_model::{LeaderEpoch, Offset, TimeRange, Timestamp, limits};

use super::{Group, PartitionLog, Roll};
use crate::partition::error::AppendError;
use crate::partition::stable::EndedTransaction;
use crate::partition::types::{Append, AppendNumbers, Appended};
use crate::partition::walk::BatchBoundary;
use crate::producers::{Judging, Verdict, is_derived};
use crate::{Batch, Marker, SequenceCheck, StorageError};

impl PartitionLog {
    /// The offset and the largest timestamp of the first append with these numbers, if it is remembered. Nothing else
    /// is checked: a repeat is found even if a new append would be rejected.
    ///
    /// # Errors
    /// [`AppendError::KeyReused`] if the idempotency key was used with another body.
    pub fn find_repeat(
        &self,
        numbers: &AppendNumbers,
        now: Timestamp,
    ) -> Result<Option<(Offset, Timestamp)>, AppendError> {
        self.producers.find_repeat(numbers, self.judging(now))
    }

    /// Checks a batch (producer, expected offset), assigns its offset and keeps it for the next [`write`](Self::write).
    /// Later batches are checked as if it were written. Whether a producer has expired is judged by the earliest time
    /// that it may be now, and its append is remembered with the latest.
    ///
    /// # Errors
    /// When it is rejected; the log is as it was.
    ///
    /// # Panics
    /// When a [`SequenceCheck::Key`] comes without a derived id, a derived id in a transaction,
    /// [`SequenceCheck::Assigned`] outside of one, a control batch that is not a marker or comes under another check
    /// than [`SequenceCheck::Marker`], or a batch that [`BatchBuf::check_records`](crate::BatchBuf::check_records)
    /// rejects by its header: without a record for each offset, or with a delete horizon.
    pub fn stage(
        &mut self,
        mut append: Append,
        leader_epoch: LeaderEpoch,
        now: impl Into<TimeRange>,
    ) -> Result<Appended, AppendError> {
        let now = now.into();
        if let Some(poison) = &self.poison {
            return Err(AppendError::Poisoned(poison.clone()));
        }
        if append.check == SequenceCheck::Assigned {
            assert!(append.batch.header().is_transactional(), "sequences are given to transactions' batches");
            append
                .batch
                .set_base_sequence(self.producers.next_sequence(append.batch.header(), self.judging(now.earliest)));
        }
        let header = *append.batch.header();
        let is_dense = header.record_count == header.last_offset_delta + 1 && header.delete_horizon().is_none();
        assert!(is_dense, "what only compaction makes is refused when a batch is checked");
        let is_keyed = header.producer_id.is_some_and(is_derived);
        assert!(append.check != SequenceCheck::Key || is_keyed, "an idempotency key comes as a derived producer id");
        assert!(
            !(is_keyed && header.is_transactional()),
            "a transaction's producer has an id that the broker assigned"
        );
        let marker = append.batch.control();
        let is_marker = append.check == SequenceCheck::Marker;
        assert!(is_marker == header.is_control() && is_marker == marker.is_some(), "control batches are markers");
        let continued_since = if let SequenceCheck::Continued { since } = append.check { Some(since) } else { None };
        // A repeat of a conditional append is a repeat, though its offset is not the next one any more.
        let verdict =
            self.producers.check(&header, marker, Judging { continued_since, ..self.judging(now.earliest) })?;
        if let Verdict::Duplicate { base_offset, timestamp } = verdict {
            return Ok(Appended::Duplicate { base_offset, timestamp });
        }
        let next_offset = self.staged_end.offset;
        if append.expected_offset.is_some_and(|expected| expected != next_offset) {
            return Err(AppendError::OffsetMismatch { next_offset });
        }
        if header.size_bytes > limits::BATCH_BYTES_MAX {
            let limit_bytes = limits::BATCH_BYTES_MAX;
            return Err(AppendError::TooLarge { size_bytes: header.size_bytes, limit_bytes });
        }
        let leader_epoch = self.begin_epoch(leader_epoch, next_offset)?;
        let batch = append.batch.stamp(next_offset, leader_epoch);
        self.stage_checked(batch.clone(), marker, now.latest);
        Ok(Appended::Stored(batch))
    }

    /// Keeps a batch for the next [`write`](Self::write) that a leader has stored, as [`LogReader::read_stored`]
    /// returns it. Its offset and leader epoch stay. The leader has checked its producer: here the batch is never
    /// rejected for that, and updates the producers' state. Returns the batch as it will be stored: a batch without
    /// records that begins before the log's end (a compaction covers adjacent batches by one) is stored from there on.
    ///
    /// # Errors
    /// [`AppendError::OffsetMismatch`] when it does not continue the log, [`AppendError::StaleEpoch`], or when the log
    /// accepts no writes. The log is as it was.
    pub fn append_stored(&mut self, batch: Batch, now: Timestamp) -> Result<Batch, AppendError> {
        if let Some(poison) = &self.poison {
            return Err(AppendError::Poisoned(poison.clone()));
        }
        let next_offset = self.staged_end.offset;
        let header = *batch.header();
        let batch = if header.base_offset == next_offset {
            batch
        } else {
            let rest = if header.producer_id.is_none() { batch.cover_from(next_offset) } else { None };
            rest.ok_or(AppendError::OffsetMismatch { next_offset })?
        };
        self.begin_epoch(header.leader_epoch, next_offset)?;
        self.stage_checked(batch.clone(), batch.control(), now);
        // A follower that catches up is faster than the producers.
        self.state.appends.lock().meter.clear();
        Ok(batch)
    }

    /// Writes all that was staged with as few calls as there are segments, rolling where needed. Afterwards
    /// `log_end` includes it and readers with that bound may see it.
    ///
    /// # Errors
    /// When the file system fails: the log then accepts no more writes, and `log_end` stays.
    pub fn write(&mut self, now: Timestamp) -> Result<(), Arc<StorageError>> {
        self.unless_poisoned(|log| log.write_staged(now))
    }

    /// Whether storing batches with this total of bytes and offsets may sync on the way: at the first write, at a new
    /// leader epoch, and where a segment is full. A caller that must not wait for the disk checks this before it stages
    /// them.
    pub fn may_sync(&self, size_bytes: u64, offsets: u64, leader_epoch: LeaderEpoch) -> bool {
        !self.is_on_disk
            || self.is_epoch_new
            || self.is_beyond_segment(size_bytes, offsets)
            || self.state.epochs().latest().is_none_or(|latest| latest < leader_epoch)
    }

    /// Writes zeros ahead of the end if the last groups were small and little is left. Call after the acks went out.
    /// A full disk is not an error here; a failed sync is found by the next call.
    pub fn prepare_ahead(&mut self) {
        if self.options.write_ahead_zeros {
            let segment_bytes = self.options.segment_bytes;
            // The error is kept, and the next call returns it.
            let _ = self.unless_poisoned(|log| Ok(log.active.write_ahead(&log.state, segment_bytes)?));
        }
    }

    /// Stages a batch that was checked and has its offset; `marker` is the content of a control batch.
    fn stage_checked(&mut self, batch: Batch, marker: Option<Marker>, now: Timestamp) {
        let header = *batch.header();
        if self.has_no_room_for(header.size_bytes as u64, header.last_offset_delta) {
            self.stage_roll();
        }
        if let Some(id) = header.producer_id {
            let open_since = self.producers.open_since(id);
            self.producers.record(&header, marker, now);
            let ended = match open_since {
                Some(first_offset) if self.producers.open_since(id) != open_since => {
                    Some(EndedTransaction { first_offset, marker_offset: header.base_offset })
                }
                _ => None,
            };
            self.state.with_undecided(|undecided| undecided.note(ended, self.producers.first_open()));
            self.limit_producers();
        }
        let position = self.staged_end.position + header.size_bytes as u64;
        self.staged_end = BatchBoundary { position, offset: header.next_offset() };
        if self.staged.is_empty() {
            self.staged.push(Group::default());
        }
        self.staged.last_mut().expect("pushed above").batches.push(batch);
    }

    /// Notes the epoch of a batch at `offset`, and returns the one to store it with. An older one than the newest is
    /// rejected: a leader that does not know of its successor would write in that one's name.
    fn begin_epoch(&mut self, epoch: LeaderEpoch, offset: Offset) -> Result<LeaderEpoch, AppendError> {
        let raises = self.state.plants.raise_epochs;
        self.state.with_epochs(|epochs| match epochs.latest().filter(|latest| *latest > epoch) {
            Some(latest) if raises => Ok(latest),
            Some(current) => Err(AppendError::StaleEpoch { got: epoch, current }),
            None => {
                self.is_epoch_new |= epochs.note(epoch, offset);
                Ok(epoch)
            }
        })
    }

    pub(super) fn has_no_room_for(&self, size_bytes: u64, last_offset_delta: u32) -> bool {
        // An empty segment takes a batch of any size.
        self.staged_end.position > 0 && self.is_beyond_segment(size_bytes, last_offset_delta.into())
    }

    pub(super) fn is_beyond_segment(&self, size_bytes: u64, offsets: u64) -> bool {
        let BatchBoundary { position, offset } = self.staged_end;
        let last_delta = offset.0 - self.staged_base.0 + offsets;
        position + size_bytes > self.options.segment_bytes || last_delta > u64::from(u32::MAX)
    }

    /// The batches from here on go into a new segment. The snapshot is taken now, before they change the producers.
    fn stage_roll(&mut self) {
        let offset = self.staged_end.offset;
        let snapshot = self.encode_snapshot(offset);
        self.staged.push(Group { roll: Some(Roll { offset, snapshot }), batches: Vec::new() });
        self.staged_end.position = 0;
        self.staged_base = offset;
    }

    pub(super) fn write_staged(&mut self, now: Timestamp) -> Result<(), Arc<StorageError>> {
        if self.staged.is_empty() {
            return Ok(());
        }
        self.is_dirty = true;
        if !self.is_on_disk {
            self.create_files()?;
        } else if self.is_epoch_new {
            self.save_checkpoint()?;
        }
        self.is_epoch_new = false;
        for group in std::mem::take(&mut self.staged) {
            if let Some(roll) = group.roll {
                assert!(roll.offset == self.active.end.offset, "a roll comes where it was staged");
                self.roll(roll.snapshot)?;
            }
            self.active.append(&self.state, &group.batches, now)?;
            let size_bytes: u64 = group.batches.iter().map(|batch| batch.header().size_bytes as u64).sum();
            self.written_bytes += size_bytes;
            self.unsnapshotted_bytes += size_bytes;
            self.unsnapshotted_since.get_or_insert(now);
        }
        self.spares.clear();
        self.state.set_log_end(self.active.end.offset);
        if self.state.plants.recovery_point_ahead {
            self.state.set_synced_end(self.active.end.offset);
            self.save_checkpoint()?;
        }
        Ok(())
    }

    pub(super) fn judging(&self, now: Timestamp) -> Judging {
        let expiration_ms = self.options.producer_expiration_ms;
        Judging { now, expiration_ms, continued_since: None, ignore_epoch: self.state.plants.ignore_epoch }
    }
}
