//! The large rows of the batches that a mirror's task has read back. A bulk update that keeps large values needs the
//! previous record of each row, and would otherwise read a batch once for each of its rows. Not here: which record is
//! a key's last one (`open_keys`).

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use levada_engine::{EngineHandle, FetchRequest, Isolation, ReadForm, StartPosition, Topic};
use levada_model::{Offset, PartitionIndex};

use super::halt::Halt;

/// PostgreSQL moves values out of a row from about 2 kB on. So an update rarely omits a value of a smaller row.
pub(super) const LARGE_ROW_BYTES: usize = 1 << 10;
/// Most bytes of the kept rows.
const KEPT_BYTES_MAX: usize = 16 << 20;
/// One read, while the updates have the order of the topic. Otherwise a read has one batch.
const READ_AHEAD_BYTES: usize = 256 << 10;

/// A table is its index among the followed ones.
#[derive(Default)]
pub(super) struct LargeRows {
    /// The keys and values, by table and offset.
    rows: HashMap<(usize, Offset), (Bytes, Bytes)>,
    bytes: usize,
    /// The table of the last read, and the offset at which that read has ended.
    read_end: Option<(usize, Offset)>,
}

impl LargeRows {
    /// None if the record is not kept, or has another key.
    pub(super) fn value(&self, table: usize, offset: Offset, key: &[u8]) -> Option<Bytes> {
        let (kept_key, value) = self.rows.get(&(table, offset))?;
        (kept_key == key).then(|| value.clone())
    }

    /// Keeps the record at an offset, and the large rows near it.
    pub(super) async fn read(
        &mut self,
        engine: &EngineHandle,
        topic: &Topic,
        table: usize,
        offset: Offset,
    ) -> Result<(), Halt> {
        let is_in_order = self.read_end == Some((table, offset));
        let max_bytes = if is_in_order { READ_AHEAD_BYTES } else { LARGE_ROW_BYTES };
        let request = FetchRequest {
            from: StartPosition::Offset(offset),
            max_records: max_bytes / LARGE_ROW_BYTES,
            max_bytes,
            wait: Duration::from_secs(1),
            isolation: Isolation::ReadUncommitted,
            filter: None,
            form: ReadForm::Records,
        };
        let fetched = engine.fetch_from(topic, PartitionIndex(0), request).await?;
        if self.bytes > KEPT_BYTES_MAX {
            self.rows.clear();
            self.bytes = 0;
        }
        for batch in fetched.batches.iter().filter(|batch| !batch.header().is_control()) {
            for read in batch.records().map_err(Halt::wait)? {
                let read = read.map_err(Halt::wait)?;
                self.read_end = Some((table, read.offset.advance(1)));
                if let Some((key, value)) = read.record.key.zip(read.record.value)
                    && (value.len() >= LARGE_ROW_BYTES || read.offset == offset)
                {
                    self.bytes += key.len() + value.len();
                    // Copies, because a part of a batch would keep the whole read in memory.
                    let row = (Bytes::copy_from_slice(&key), Bytes::copy_from_slice(&value));
                    self.rows.insert((table, read.offset), row);
                }
            }
        }
        Ok(())
    }
}
