//! Which versions of a table's rows its topic has lost. Not here: what a join does about them (`levada_streams`).

use levada_engine::PartitionHandle;
use levada_model::{Offset, Timestamp};
use levada_streams::LostVersions;

/// What a reader misses that begins at the start of a partition. Retention keeps no account of what it has removed, so
/// each remaining record may then have replaced a lost one.
pub(crate) fn lost_versions(partition: &PartitionHandle, now: Timestamp) -> Option<LostVersions> {
    let removal = partition.removal();
    if partition.log_start() > removal.end {
        return Some(LostVersions { replaced_until: now, lacks_keys: false });
    }
    let lacks_keys = removal.tombstones_end > Offset(0);
    (removal.end > Offset(0)).then_some(LostVersions { replaced_until: removal.replaced_until, lacks_keys })
}
