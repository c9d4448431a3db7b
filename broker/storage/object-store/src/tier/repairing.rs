//! Writes a bad file again under its own name. So no metadata change, and all backups that need the file are whole
//! again.
//!
//! The new file has the same records as the old one, so a cache may keep either. Not here: where the batches come from
//! (the engine).

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::join_all;
use levada_model::{LeaderEpoch, Offset, Timestamp};
use levada_threads::boxed;

use super::Tier;
use crate::backend::Listed;
use crate::error::StoreError;
use crate::manifest::{Entry, Manifest};
use crate::names::{self, BATCHES, FileName};
use crate::object::{Footer, ObjectBuilder, ObjectFacts};
use crate::trailer;

/// The maximum number of footers that are read concurrently.
const GETS_MAX: usize = 16;

/// What a row knows of its manifest, or a manifest of its page.
#[derive(Clone, Debug)]
pub struct ManifestFacts {
    /// The name of the file.
    pub name: String,
    /// The offset after its last object.
    pub end: Offset,
    /// The bytes of the batches in all its objects.
    pub bytes: u64,
    /// The leader epoch of the batch before `end`, if it is known.
    pub last_epoch: Option<LeaderEpoch>,
    /// The times of the first and the last append. No footer has them, so each object gets these.
    pub appends: [Timestamp; 2],
}

impl From<&Entry> for ManifestFacts {
    fn from(page: &Entry) -> Self {
        Self {
            name: page.name.clone(),
            end: page.end,
            bytes: page.bytes,
            last_epoch: Some(page.last_epoch),
            appends: [page.first_append, page.last_append],
        }
    }
}

impl Tier {
    /// Writes an object again. Returns false, and writes nothing, if the batches do not make the object that the entry
    /// describes.
    ///
    /// # Panics
    /// If there is no batch.
    #[boxed]
    pub async fn put_object_again(
        &self,
        entry: &Entry,
        batches: ObjectBuilder,
        facts: ObjectFacts,
    ) -> Result<bool, StoreError> {
        let facts = ObjectFacts { first_append: entry.first_append, last_append: entry.last_append, ..facts };
        let (built, pieces) = batches.finish(self.owner, entry.name.clone(), facts);
        if built != *entry {
            return Ok(false);
        }
        self.store.put_again(&self.key_of(&entry.name), pieces).await.map(|()| true)
    }

    /// Writes a manifest or page again. Returns false, and writes nothing, if its objects are not
    /// [found](Self::find_listed).
    #[boxed]
    pub async fn put_manifest_again(&self, facts: &ManifestFacts) -> Result<bool, StoreError> {
        let Some(objects) = self.find_listed(facts).await? else { return Ok(false) };
        let bytes = Manifest::new(self.owner, objects).encode();
        self.store.put_again(&self.key_of(&facts.name), vec![bytes]).await?;
        // The cache keeps a failure for a moment.
        self.store.cache().forget(self.manifest_key(&facts.name)?);
        Ok(true)
    }

    /// Finds the objects of a bad manifest or page by their footers, oldest first.
    ///
    /// The directory also has objects that were replaced or never published. So it follows the offsets back from the
    /// end until it has exactly the known bytes. It returns none if an object is absent, or if it cannot decide between
    /// two.
    #[boxed]
    pub async fn find_listed(&self, facts: &ManifestFacts) -> Result<Option<Vec<Entry>>, StoreError> {
        let mut by_end = self.read_footers(facts).await?;
        let mut objects = Vec::new();
        let mut end = facts.end;
        let mut bytes = 0;
        while bytes < facts.bytes {
            let Some(mut found) = by_end.remove(&end) else { return Ok(None) };
            // An upload that was not published is repeated with a later version. Of two copies with one version, either
            // may be swept.
            let (object, footer) = found.pop().expect("an end has an object");
            if found
                .iter()
                .any(|(other, its_footer)| *its_footer != footer || version(&other.name) == version(&object.name))
            {
                return Ok(None);
            }
            (end, bytes) = (object.base, bytes + object.bytes);
            objects.push(object);
        }
        let fits = bytes == facts.bytes
            && objects.first().is_some_and(|last| facts.last_epoch.is_none_or(|epoch| epoch == last.last_epoch));
        objects.reverse();
        Ok(fits.then_some(objects))
    }

    /// The readable objects that are not newer than the manifest, with their footers, by their ends.
    async fn read_footers(&self, facts: &ManifestFacts) -> Result<BTreeMap<Offset, Vec<(Entry, Bytes)>>, StoreError> {
        let mut files = self.store.list(&names::tier_directory(self.owner.0, self.owner.1)).await?;
        files.retain(|file| FileName::parse(name_of(file)).is_some_and(|name| name.extension == BATCHES));
        files.retain(|file| version(name_of(file)) <= version(&facts.name));
        let mut by_end = BTreeMap::<_, Vec<_>>::new();
        for files in files.chunks(GETS_MAX) {
            for read in join_all(files.iter().map(|file| self.read_footer(file, facts.appends))).await {
                match read {
                    Ok(Some((object, footer))) => by_end.entry(object.end).or_default().push((object, footer)),
                    Err(error) if !error.is_damage() => return Err(error),
                    Ok(None) | Err(_) => {}
                }
            }
        }
        Ok(by_end)
    }

    /// Reads a file's footer. Returns `None` if the file is damaged.
    async fn read_footer(&self, file: &Listed, appends: [Timestamp; 2]) -> Result<Option<(Entry, Bytes)>, StoreError> {
        let Some(trailer_start) = file.bytes.checked_sub(trailer::BYTES as u64) else { return Ok(None) };
        let trailer = self.get_exactly(name_of(file), trailer_start..file.bytes).await?;
        let start = trailer::sealed_bytes(&trailer).and_then(|bytes| file.bytes.checked_sub(bytes));
        let Some(start) = start else { return Ok(None) };
        let sealed = self.get_exactly(name_of(file), start..file.bytes).await?;
        let Ok(footer) = Footer::parse(&sealed, self.owner) else { return Ok(None) };
        let object = footer.entry(name_of(file).to_owned(), sealed.len() as u64, appends);
        Ok(object.filter(|object| object.bytes == start).map(|object| (object, sealed)))
    }
}

fn version(name: &str) -> Option<u64> {
    FileName::parse(name).map(|name| name.version)
}

fn name_of(file: &Listed) -> &str {
    file.key.rsplit('/').next().unwrap_or_default()
}
