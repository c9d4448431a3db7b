//! Ends the objects of a partition at the cut of a backup, where an upload has gone beyond it.
//!
//! It writes at most one object and a manifest, and deletes nothing. Their names have the version of the backup's row,
//! so the old cluster sweeps them only after a floor that also stops the restore.

use std::ops::Range;

use levada_metadata::TierRow;
use levada_model::{Offset, PartitionIndex, TopicId};
use levada_object_store::{Entry, Store, StoreError, Tier};

use crate::fit::Fit;

/// A partition whose row has more than the restored offsets.
pub(super) struct Trim {
    pub(super) topic: TopicId,
    pub(super) partition: PartitionIndex,
    row: TierRow,
    offsets: Range<Offset>,
}

impl Trim {
    pub(super) fn list(fit: Fit<'_>) -> Vec<Self> {
        let image = &fit.backup.image;
        let mut all = Vec::new();
        for topic in image.topics.values() {
            all.extend(topic.rows().filter_map(|(partition, _)| {
                let row = image.tier(topic.id, partition)?;
                let offsets = fit.stored(topic, partition)?;
                (offsets.end < row.end).then(|| Self { topic: topic.id, partition, row: TierRow::clone(row), offsets })
            }));
        }
        all
    }

    /// The key of the object that [`write`](Self::write) reads. None also if the manifest is bad, which the check
    /// reports.
    pub(super) async fn last_key(&self, store: &Store) -> Result<Option<String>, StoreError> {
        let tier = store.tier(self.topic, self.partition);
        match self.last_object(&tier).await {
            Err(error) if error.is_damage() => Ok(None),
            last => Ok(last?.map(|last| tier.key_of(&last.name))),
        }
    }

    /// Returns the row that ends with the restored offsets.
    pub(super) async fn write(&self, store: &Store) -> Result<TierRow, StoreError> {
        let tier = store.tier(self.topic, self.partition);
        let Range { start, end } = self.offsets.clone();
        let version = self.row.version;
        let empty = TierRow { version: version + 1, start: Some(start), end, ..TierRow::default() };
        let Some(mut last) = self.last_object(&tier).await? else { return Ok(empty) };
        if last.end > end {
            let mut chunk = tier.download(&last).await?;
            chunk.aborted.retain(|aborted| aborted.first_offset < end);
            chunk.batches.retain(|batch| batch.header().base_offset < end);
            last = tier.put_copy(version, &last, chunk).await?;
        }
        let Some(all) = tier.put_manifest(version, self.row.manifest.as_deref(), start, vec![last]).await? else {
            return Ok(empty);
        };
        let manifest = Some(all.name.into());
        Ok(TierRow { end: all.end, last_epoch: Some(all.last_epoch), bytes: all.bytes, manifest, ..empty })
    }

    /// The object with the last restored offset; none if no offset is restored.
    async fn last_object(&self, tier: &Tier) -> Result<Option<Entry>, StoreError> {
        let Some(manifest) = &self.row.manifest else { return Ok(None) };
        if self.offsets.is_empty() {
            return Ok(None);
        }
        tier.find_object(manifest, Offset(self.offsets.end.0 - 1), &mut |_| true).await
    }
}
