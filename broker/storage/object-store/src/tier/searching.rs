//! Searches by time and by leader epoch. Each goes from the entries of the manifest to a footer, and only then to
//! blocks.

use std::ops::Range;

use levada_log::{AbortedTransaction, Batch};
use levada_model::{LeaderEpoch, Offset, Principal, Timestamp, cancellation_point, in_background};
use levada_threads::{CpuWork, boxed, run_for};

use super::{Object, Tier};
use crate::error::StoreError;
use crate::manifest::Entry;

/// The offset and timestamp of a record.
type Stamp = (Offset, Timestamp);

/// A search among records. Markers are not records.
#[derive(Clone)]
struct Search {
    /// Only records with this timestamp or a later one count.
    time: Timestamp,
    within: Range<Offset>,
    /// Whether the records of aborted transactions are left out.
    is_committed: bool,
}

impl Tier {
    /// The first record in `within` whose timestamp is `time` or later. With `is_committed`, aborted records do not
    /// count.
    #[boxed]
    pub async fn offset_for_time(
        &self,
        who: &Principal,
        manifest: &str,
        time: Timestamp,
        within: Range<Offset>,
        is_committed: bool,
    ) -> Result<Option<(Offset, Timestamp)>, StoreError> {
        let manifest = self.load_manifest(manifest).await?;
        let mut from = within.start;
        let search = Search { time, within, is_committed };
        while let Some(entry) = self.first_object(&manifest, from, &|entry| search.may_be_in(entry)).await? {
            from = entry.end;
            let object = self.load_object(entry).await?;
            for block in search.blocks_of(&object) {
                if let Some(found) = self.search_block(who, &object, block, search.clone()).await? {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }

    /// The leader epoch of the batch with an offset; none if the manifest does not have it.
    #[boxed]
    pub async fn epoch_at(&self, manifest: &str, offset: Offset) -> Result<Option<LeaderEpoch>, StoreError> {
        let manifest = self.load_manifest(manifest).await?;
        let Some(entry) = self.first_object(&manifest, offset, &|entry| entry.base <= offset).await? else {
            return Ok(None);
        };
        let footer = self.load_object(entry).await?.footer;
        Ok(footer.epochs.iter().rfind(|start| start.offset <= offset).map(|start| start.epoch))
    }

    /// The newest epoch that is not newer than `epoch`, and the offset after its last batch; none if all are newer. If
    /// that offset is the end of the manifest, the epoch may continue in the log.
    #[boxed]
    pub async fn end_of_epoch(
        &self,
        manifest: &str,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, StoreError> {
        let manifest = self.load_manifest(manifest).await?;
        let Some(newer) = self.first_object(&manifest, Offset(0), &|entry| entry.last_epoch > epoch).await? else {
            return Ok(Some((manifest.last().last_epoch, manifest.last().end)));
        };
        let Object { entry, footer } = self.load_object(newer).await?;
        if let Some([own, next]) = footer.epochs.windows(2).rfind(|pair| pair[0].epoch <= epoch) {
            return Ok(Some((own.epoch, next.offset)));
        }
        // The object begins with a newer epoch.
        let last = Offset(entry.base.0.saturating_sub(1));
        let before = self.first_object(&manifest, last, &|before| before.base < entry.base).await?;
        Ok(before.map(|before| (before.last_epoch, before.end)))
    }

    #[boxed]
    async fn search_block(
        &self,
        who: &Principal,
        object: &Object,
        block: usize,
        search: Search,
    ) -> Result<Option<Stamp>, StoreError> {
        let batches = self.load_block(object, block).await?;
        let footer = &object.footer;
        let aborted = if search.is_committed { footer.aborted_in(footer.offsets_of(block)) } else { Vec::new() };
        let work = move || in_background(|| search.find_in(&batches, &aborted));
        Ok(run_for(who, CpuWork::Unpack, object.block_bytes(block), work).await)
    }
}

impl Search {
    fn may_be_in(&self, entry: &Entry) -> bool {
        self.may_be_among(entry.base..entry.end, entry.largest_timestamp)
    }

    fn may_be_among(&self, offsets: Range<Offset>, largest: Timestamp) -> bool {
        largest >= self.time && offsets.start < self.within.end && offsets.end > self.within.start
    }

    /// The blocks in which it may find a record.
    fn blocks_of(&self, Object { footer, .. }: &Object) -> Vec<usize> {
        let all = 0..footer.blocks.len();
        all.filter(|&block| self.may_be_among(footer.offsets_of(block), footer.blocks[block].largest_timestamp))
            .collect()
    }

    fn find_in(&self, batches: &[Batch], aborted: &[AbortedTransaction]) -> Option<Stamp> {
        batches.iter().find_map(|batch| {
            let header = batch.header();
            let counts = header.has_records()
                && self.may_be_among(header.base_offset..header.next_offset(), header.max_timestamp)
                && !aborted.iter().any(|aborted| aborted.holds(header));
            if counts { self.find_in_batch(batch) } else { None }
        })
    }

    fn find_in_batch(&self, batch: &Batch) -> Option<Stamp> {
        let records = batch.records().inspect_err(|error| {
            tracing::warn!(base_offset = %batch.header().base_offset, %error, "records cannot be decompressed");
        });
        let stamps = records.ok()?.map_while(Result::ok).map(|record| (record.offset, record.timestamp));
        stamps
            .inspect(|_| cancellation_point())
            .find(|(offset, timestamp)| *timestamp >= self.time && self.within.contains(offset))
    }
}
