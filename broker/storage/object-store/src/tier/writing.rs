//! New objects and manifests. None of them counts until a command in the metadata names the manifest.

use levada_log::ReadChunk;
use levada_model::Offset;
use levada_threads::{boxed, run_blocking};

use super::Tier;
use crate::error::StoreError;
use crate::manifest::{Entry, Manifest, PAGE_ENTRIES, ending_above};
use crate::names::{self, BATCHES, MANIFEST};
use crate::object::{ObjectBuilder, ObjectFacts};

impl Tier {
    /// Writes an object with one PUT. `version` is that of the row when the upload began.
    ///
    /// # Panics
    /// If the object is empty.
    #[boxed]
    pub async fn put_object(
        &self,
        version: u64,
        object: ObjectBuilder,
        facts: ObjectFacts,
    ) -> Result<Entry, StoreError> {
        let (entry, pieces) = object.finish(self.owner, names::file(version, BATCHES), facts);
        self.store.put_pieces(&self.key_of(&entry.name), pieces).await?;
        Ok(entry)
    }

    /// Writes batches of the object `old` as a new object, with the same times of appends.
    ///
    /// # Panics
    /// If the chunk has no batch.
    #[boxed]
    pub async fn put_copy(&self, version: u64, old: &Entry, chunk: ReadChunk) -> Result<Entry, StoreError> {
        let ReadChunk { batches, aborted, .. } = chunk;
        let built = run_blocking(move || {
            let mut object = ObjectBuilder::default();
            batches.iter().for_each(|batch| object.push(batch));
            object
        });
        let facts = ObjectFacts { aborted, first_append: old.first_append, last_append: old.last_append };
        self.put_object(version, built.await, facts).await
    }

    /// Writes a manifest with the objects of `previous` and `added`, except those that end at or below `start`. Returns
    /// the entry that describes it. If no object is left, it writes nothing and returns none.
    ///
    /// `added` replaces the objects from its first offset on. If that is at or below `start`, `previous` is not read.
    ///
    /// # Errors
    /// Also [`StoreError::Damaged`] if the objects would have a gap or an overlap.
    #[boxed]
    pub async fn put_manifest(
        &self,
        version: u64,
        previous: Option<&str>,
        start: Offset,
        added: Vec<Entry>,
    ) -> Result<Option<Entry>, StoreError> {
        let base = added.first().map(|first| first.base);
        let previous = if base.is_none_or(|base| base > start) { previous } else { None };
        let mut manifest = match previous {
            Some(name) => self.load_to_change(name, base).await?,
            None => Manifest::new(self.owner, Vec::new()),
        };
        manifest.objects.extend(added);
        if manifest.objects.last().is_none_or(|last| last.end <= start) {
            return Ok(None);
        }
        let refused = previous.unwrap_or_default();
        manifest
            .check()
            .map_err(|cause| self.damaged(refused, &format!("the upload does not continue it: {cause}")))?;
        self.drop_below(version, &mut manifest, start).await?;
        while manifest.objects.len() >= 2 * PAGE_ENTRIES {
            let page = Manifest::new(self.owner, manifest.objects.drain(..PAGE_ENTRIES).collect());
            manifest.pages.push(self.put_file(version, &page).await?);
        }
        let entry = self.put_file(version, &manifest).await?;
        if let Some(name) = previous {
            // Otherwise uploads alone would fill the cache.
            self.store.cache().forget(self.manifest_key(name)?);
        }
        Ok(Some(entry))
    }

    /// A copy of a manifest, without the objects that begin at or above `replaced_from`.
    async fn load_to_change(&self, name: &str, replaced_from: Option<Offset>) -> Result<Manifest, StoreError> {
        let mut manifest = Manifest::clone(&*self.load_manifest(name).await?);
        if let Some(from) = replaced_from {
            while let Some(page) = manifest.pages.pop_if(|page| page.end > from) {
                let page = self.load_page(&page).await?;
                manifest.objects.splice(..0, page.objects.iter().cloned());
            }
            manifest.objects.retain(|object| object.base < from);
        }
        Ok(manifest)
    }

    /// Drops the objects that end at or below `start`. A page that has some of them is written again, so that they can
    /// be swept.
    async fn drop_below(&self, version: u64, manifest: &mut Manifest, start: Offset) -> Result<(), StoreError> {
        manifest.objects.retain(|object| object.end > start);
        manifest.pages.retain(|page| page.end > start);
        if let Some(first) = manifest.pages.first_mut().filter(|first| first.base < start) {
            let page = self.load_page(first).await?;
            let kept = ending_above(&page.objects, start);
            if kept.len() < page.objects.len() {
                *first = self.put_file(version, &Manifest::new(self.owner, kept.to_vec())).await?;
            }
        }
        Ok(())
    }

    /// Writes a manifest or page, and returns the entry that describes it.
    async fn put_file(&self, version: u64, manifest: &Manifest) -> Result<Entry, StoreError> {
        let bytes = manifest.encode();
        let entry = manifest.summary(names::file(version, MANIFEST), bytes.len() as u64);
        self.store.put(&self.key_of(&entry.name), bytes).await?;
        Ok(entry)
    }
}
