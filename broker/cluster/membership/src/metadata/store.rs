//! The file `metadata.redb`: the node's identity, the quorum's vote and log, and the image. Each write is one durable
//! commit.
//!
//! A file that cannot be read stops the start; it is never replaced by an empty one, because that would turn every
//! topic into an orphan. After a write that found no space the file is opened again, as after a restart.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use levada_log::{File, Storage, StorageError, is_out_of_space};
use levada_metadata::{Image, Topics};
use levada_model::CollectTree;
use levada_raft::{Write, WriteError};
use redb::{Builder, Database, Durability, ReadableDatabase, TableDefinition, WriteTransaction};

use super::backend::FileBackend;
use super::identity::Identity;
use super::rows;
use super::tables::{self, Table};
use crate::error::OpenError;

const FILE: &str = "metadata.redb";
/// The file while it is created.
const NEW_FILE: &str = "metadata.redb.new";
/// Metadata is small and read from the image; redb needs little memory.
const CACHE_BYTES: usize = 1 << 20;

/// The entries of the log by index (64 bits, big-endian).
const LOG: Table = TableDefinition::new("log");
/// What only this node has, under the following keys.
const NODE: Table = TableDefinition::new("node");
const IDENTITY_KEY: &[u8] = b"identity";
const HEAD_KEY: &[u8] = b"head";
const APPLIED_KEY: &[u8] = b"applied";

pub(super) struct Store {
    /// The open file, or `None` after the store is closed.
    file: Option<Arc<dyn File>>,
    /// The database, and the image whose rows need no writing. `None` after a failed write.
    database: Option<(Database, Arc<Image>)>,
    /// The identity that was stored last.
    identity: Option<Identity>,
    has_journal: bool,
}

/// What the file has. A new file, and one from before there were clusters, has only the image.
pub(super) struct Contents {
    /// The stored image. Its cluster id is nil until the node has founded a cluster or received a snapshot.
    pub(super) image: Arc<Image>,
    pub(super) identity: Option<Identity>,
    has_journal: bool,
    pub(super) head: Option<Vec<u8>>,
    pub(super) applied: Option<Vec<u8>>,
    pub(super) entries: Vec<Vec<u8>>,
    /// The image without what is stored in an earlier format.
    up_to_date: Arc<Image>,
}

impl Contents {
    /// Whether the topics have the format from before there were clusters.
    pub(super) fn predates_clusters(&self) -> bool {
        !Arc::ptr_eq(&self.image, &self.up_to_date)
    }
}

impl Store {
    /// Opens the file in `data_dir`, or creates it if there is none and `may_be_new`.
    ///
    /// # Errors
    /// When there is something that cannot be read, or nothing where there should be.
    pub(super) fn open(
        storage: &dyn Storage,
        data_dir: &Path,
        may_be_new: bool,
    ) -> Result<(Self, Contents), OpenError> {
        let names = storage.list(data_dir).map_err(StorageError::at("list", data_dir))?;
        if !names.iter().any(|name| name == FILE) {
            if !may_be_new {
                let detail = "the file is missing, and topics' logs cannot be used without it; on a single node restore it from \
                              a backup, or else start with an empty data directory";
                return Err(open_error(data_dir, detail));
            }
            create(storage, data_dir, &Image::default())?;
        }
        let path = data_dir.join(FILE);
        let file = storage.open_existing(&path).map_err(StorageError::at("open", &path))?;
        make_private(&*file, &path);
        if file.len().map_err(|error| unreadable(data_dir, &error.to_string()))? == 0 {
            return Err(unreadable(data_dir, "the file is empty"));
        }
        let database = database(FileBackend(file.clone())).map_err(|error| unreadable(data_dir, &error.to_string()))?;
        let contents = load(&database).map_err(|detail| unreadable(data_dir, &detail))?;
        let database = Some((database, contents.up_to_date.clone()));
        let identity = contents.identity.clone();
        Ok((Self { file: Some(file), database, identity, has_journal: contents.has_journal }, contents))
    }

    /// Stores a write of the quorum, whose state is `state`, and the identity.
    pub(super) fn write(
        &mut self,
        identity: &Identity,
        write: &Write,
        state: Option<(&[u8], &Arc<Image>)>,
    ) -> Result<(), WriteError> {
        let (database, stored) = self.take_database()?;
        let committed = commit(&database, |transaction| {
            let mut node = transaction.open_table(NODE)?;
            node.insert(IDENTITY_KEY, &*rows::encode_identity(identity, self.has_journal))?;
            node.insert(HEAD_KEY, &*write.head)?;
            if let Some((applied, image)) = state {
                node.insert(APPLIED_KEY, applied)?;
                tables::persist(transaction, &stored, image)?;
            }
            write_log(transaction, write)
        });
        committed.map_err(write_error)?;
        self.database = Some((database, state.map_or(stored, |(_, image)| image.clone())));
        self.identity = Some(identity.clone());
        Ok(())
    }

    /// Whether the file has the format of a directory with a journal.
    pub(super) fn has_journal(&self) -> bool {
        self.has_journal
    }

    /// Gives the file the format of a directory with a journal, or without. Returns false if it has no identity yet,
    /// whose row has that format.
    pub(super) fn set_has_journal(&mut self, has_journal: bool) -> Result<bool, WriteError> {
        if has_journal == self.has_journal {
            return Ok(true);
        }
        let Some(row) = self.identity.as_ref().map(|identity| rows::encode_identity(identity, has_journal)) else {
            return Ok(false);
        };
        let (database, stored) = self.take_database()?;
        let committed = commit(&database, |transaction| {
            transaction.open_table(NODE)?.insert(IDENTITY_KEY, &*row)?;
            Ok(())
        });
        committed.map_err(write_error)?;
        (self.database, self.has_journal) = (Some((database, stored)), has_journal);
        Ok(true)
    }

    pub(super) fn close(&mut self) {
        (self.database, self.file) = (None, None);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.file.is_none()
    }

    /// The database for one write, after whose success the caller puts it back.
    fn take_database(&mut self) -> Result<(Database, Arc<Image>), WriteError> {
        let Some(file) = &self.file else {
            return Err(WriteError { reason: "the metadata are closed".to_owned(), is_full: false });
        };
        self.database.take().map_or_else(|| reopen(file), Ok).map_err(write_error)
    }
}

fn write_log(transaction: &WriteTransaction, write: &Write) -> Result<(), redb::Error> {
    let mut log = transaction.open_table(LOG)?;
    let start = write.keep.start.to_be_bytes();
    let end = write.keep.end.to_be_bytes();
    log.retain_in(..start.as_slice(), |_, _| false)?;
    log.retain_in(end.as_slice().., |_, _| false)?;
    for (index, entry) in &write.entries {
        log.insert(index.to_be_bytes().as_slice(), entry.as_slice())?;
    }
    Ok(())
}

fn commit(
    database: &Database,
    change: impl FnOnce(&WriteTransaction) -> Result<(), redb::Error>,
) -> Result<(), redb::Error> {
    let mut transaction = database.begin_write()?;
    transaction.set_durability(Durability::Immediate)?;
    transaction.set_quick_repair(true);
    change(&transaction)?;
    Ok(transaction.commit()?)
}

fn reopen(file: &Arc<dyn File>) -> Result<(Database, Arc<Image>), redb::Error> {
    let database = database(FileBackend(file.clone()))?;
    let contents = load(&database).map_err(redb::Error::Corrupted)?;
    Ok((database, contents.up_to_date))
}

fn load(database: &Database) -> Result<Contents, String> {
    let read = database.begin_read().map_err(|error| error.to_string())?;
    let (image, is_old) = tables::load(&read)?;
    let image = Arc::new(image);
    let mut node: BTreeMap<_, _> = tables::later_rows_of(&read, NODE)?.into_iter().collect_tree();
    let (identity, has_journal) = node.get(IDENTITY_KEY).map(|row| rows::decode_identity(row)).transpose()?.unzip();
    Ok(Contents {
        identity,
        has_journal: has_journal.unwrap_or(false),
        head: node.remove(HEAD_KEY),
        applied: node.remove(APPLIED_KEY),
        entries: tables::later_rows_of(&read, LOG)?.into_iter().map(|(_, entry)| entry).collect(),
        up_to_date: if is_old {
            Arc::new(Image { topics: Topics::default(), ..Image::clone(&image) })
        } else {
            image.clone()
        },
        image,
    })
}

fn write_error(error: redb::Error) -> WriteError {
    let is_full = matches!(&error, redb::Error::Io(error) if is_out_of_space(error));
    WriteError { reason: format!("the metadata could not be written: {error}"), is_full }
}

fn unreadable(data_dir: &Path, detail: &str) -> OpenError {
    open_error(
        data_dir,
        &format!(
            "{detail}; nothing was changed; on a single node restore the file from a backup, in a cluster join with an empty directory"
        ),
    )
}

/// Lets only its owner read the file, which has keys and the secrets of webhooks. A file system without modes stays
/// usable.
fn make_private(file: &dyn File, path: &Path) {
    let Some(descriptor) = file.descriptor() else { return };
    let file = descriptor.try_clone_to_owned().map(fs::File::from);
    if let Err(error) = file.and_then(|file| file.set_permissions(Permissions::from_mode(0o600))) {
        tracing::warn!(path = %path.display(), %error, "cannot make the metadata private, so other users may read its secrets");
    }
}

/// Whether the directory has the file. If it cannot be listed, [`Store::open`] reports that later.
pub(super) fn exists(storage: &dyn Storage, data_dir: &Path) -> bool {
    storage.list(data_dir).is_ok_and(|names| names.iter().any(|name| name == FILE))
}

pub(super) fn open_error(data_dir: &Path, detail: &str) -> OpenError {
    OpenError::Metadata { path: data_dir.join(FILE).display().to_string(), detail: detail.to_owned() }
}

/// Opens the file, checking all of it: it is small, and redb panics over damage that it meets later.
fn database(backend: FileBackend) -> Result<Database, redb::DatabaseError> {
    Builder::new().set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true).create_with_backend(backend)
}

/// Creates the file under another name and renames it, so that there is none or a whole one.
pub(super) fn create(storage: &dyn Storage, data_dir: &Path, image: &Image) -> Result<(), OpenError> {
    let new = data_dir.join(NEW_FILE);
    let file = storage.open(&new).map_err(StorageError::at("create", &new))?;
    make_private(&*file, &new);
    file.set_len(0).map_err(StorageError::at("truncate", &new))?;
    let empty = Image::new(image.cluster_id);
    let written = database(FileBackend(file)).map_err(redb::Error::from);
    written
        .and_then(|database| commit(&database, |transaction| tables::persist(transaction, &empty, image)))
        .map_err(|error| open_error(data_dir, &format!("a new file could not be written: {error}")))?;
    storage.rename(&new, &data_dir.join(FILE)).map_err(StorageError::at("rename", &new))?;
    storage.sync_dir(data_dir).map_err(StorageError::at("sync the directory of", &new))?;
    Ok(())
}
