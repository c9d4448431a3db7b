//! The last rebalance as a table of redb. Only a directory that has had one has the table.

use std::sync::Arc;

use levada_metadata::{Image, Rebalance};
use redb::{ReadTransaction, TableDefinition, WriteTransaction};

use super::rows::{decode_plain, encode_plain};
use super::tables::{Table, later_rows_of};

const REBALANCE: Table = TableDefinition::new("rebalance");
/// The moves have their own row, which is written once: the other one changes whenever moves begin.
const MOVES_KEY: &[u8] = b"moves";
const STATE_KEY: &[u8] = b"state";

pub(super) fn load(read: &ReadTransaction) -> Result<Option<Arc<Rebalance>>, String> {
    let rebalance = match &later_rows_of(read, REBALANCE)?[..] {
        [] => return Ok(None),
        [(_, moves), (_, state)] => {
            decode_plain(moves).and_then(|moves| Ok(Rebalance { moves, ..decode_plain(state)? }))
        }
        _ => Err("expected two".to_owned()),
    };
    Ok(Some(Arc::new(rebalance.map_err(|error| format!("the rows of the rebalance: {error}"))?)))
}

/// Writes what differs between two images.
pub(super) fn persist(write: &WriteTransaction, old: &Image, new: &Image) -> Result<(), redb::Error> {
    match &new.rebalance {
        _ if old.rebalance == new.rebalance => {}
        None => drop(write.delete_table(REBALANCE)?),
        Some(rebalance) => {
            let mut table = write.open_table(REBALANCE)?;
            if old.rebalance.as_ref().is_none_or(|was| was.moves != rebalance.moves) {
                table.insert(MOVES_KEY, &*encode_plain(&rebalance.moves))?;
            }
            table.insert(
                STATE_KEY,
                &*encode_plain(&Rebalance { moves: Arc::default(), ..Rebalance::clone(rebalance) }),
            )?;
        }
    }
    Ok(())
}
