//! The memory of all queries and key indexes of a node. Not here: which index is dropped when it is full (`key_index`).

use levada_model::{ByteBudget, HeldBytes, Principal};
use levada_sql::limits::SQL_QUERY_MEMORY_PART;
use parking_lot::Mutex;

use crate::error::QueryCause;

/// The memory that a query may always have, so that large queries do not end the small ones.
const FREE_BYTES: usize = 64 << 10;
/// The memory that a run without a permit may always have. A node has many more of these runs.
const FREE_BYTES_WITHOUT_PERMIT: usize = 4 << 10;

/// The limit that they share.
pub(crate) struct Memory {
    budget: ByteBudget,
    /// The copies of rows. They give way to all else.
    copies: Mutex<HeldBytes>,
}

/// The memory of one query or index, until this is dropped.
pub(crate) struct Share {
    held: HeldBytes,
    bytes_max: usize,
    free_bytes: usize,
}

impl Memory {
    pub(crate) fn new(bytes: u64) -> Self {
        let budget = ByteBudget::new(usize::try_from(bytes).unwrap_or(usize::MAX), FREE_BYTES);
        Self { copies: Mutex::new(budget.join()), budget }
    }

    pub(crate) fn for_query(&self, who: &Principal) -> Share {
        Share { held: self.budget.of(who).join(), bytes_max: self.query_bytes_max(), free_bytes: FREE_BYTES }
    }

    /// An index leaves the memory of one query.
    pub(crate) fn for_index(&self) -> Share {
        Share {
            held: self.budget.join(),
            bytes_max: self.budget.bytes_max() - self.query_bytes_max(),
            free_bytes: FREE_BYTES,
        }
    }

    /// Creates a share for the few bytes that an index has from its start. They count even if the memory is full.
    pub(crate) fn for_columns(&self, bytes: usize) -> Share {
        let mut share = self.for_index();
        let _ = share.held.set(bytes);
        share
    }

    pub(crate) fn is_exceeded(&self) -> bool {
        self.budget.is_exceeded()
    }

    pub(crate) fn query_bytes_max(&self) -> usize {
        self.budget.bytes_max() / SQL_QUERY_MEMORY_PART
    }

    /// Whether there is room for what only saves work.
    pub(crate) fn is_half_free(&self) -> bool {
        let copies = self.copies.lock().bytes();
        self.budget.used_bytes().saturating_sub(copies) <= self.budget.bytes_max() / 2
    }

    /// Whether at most half of the budget is used, including the copies of rows.
    pub(crate) fn is_half_unused(&self) -> bool {
        self.budget.used_bytes() <= self.budget.bytes_max() / 2
    }

    /// Copies leave the memory of one query.
    pub(crate) fn has_room_for_copies(&self) -> bool {
        self.budget.used_bytes() < self.budget.bytes_max() - self.query_bytes_max()
    }

    pub(crate) fn set_copies(&self, bytes: usize) {
        // The caller has asked for room.
        let _ = self.copies.lock().set(bytes);
    }

    /// The bytes in use, and the limit.
    pub(crate) fn usage(&self) -> (u64, u64) {
        (self.budget.used_bytes() as u64, self.budget.bytes_max() as u64)
    }
}

impl Share {
    pub(crate) fn bytes(&self) -> usize {
        self.held.bytes()
    }

    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Whether the queries and indexes of the node, or those of its principal, have more than they may.
    pub(crate) fn is_exceeded(&self) -> bool {
        self.held.budget().is_exceeded()
    }

    /// Notes that the limit of queries does not count the owner.
    pub(crate) fn give_up_free_bytes(&mut self) {
        self.free_bytes = FREE_BYTES_WITHOUT_PERMIT;
    }

    /// Notes that the limit of queries counts the owner again. Returns whether the owner has no more than it may always
    /// have.
    pub(crate) fn regain_free_bytes(&mut self) -> bool {
        self.free_bytes = FREE_BYTES;
        self.bytes() <= FREE_BYTES
    }

    /// Counts the memory only for the owner's principal from now on, and not for a subject of its tickets.
    pub(crate) fn leave_subject(&mut self) {
        let budget = self.held.budget();
        if budget.owner().subject().is_some() {
            let mut held = budget.of(&budget.owner().without_login()).join();
            // The node has these bytes already.
            let _ = held.set(self.held.bytes());
            self.held = held;
        }
    }

    /// Sets the size. While the memory of the node is full, it calls `free`, which returns whether it has freed some.
    ///
    /// # Errors
    /// If it does not fit; the caller must then give up its memory. `owner` and `remedy` are for the message.
    pub(crate) fn set(
        &mut self,
        bytes: usize,
        (owner, remedy): (&str, &str),
        free: &dyn Fn() -> bool,
    ) -> Result<(), QueryCause> {
        if bytes > self.bytes_max {
            let detail = format!("{owner} needs more than {} bytes of memory: {remedy}", self.bytes_max);
            return Err(QueryCause::too_large(format!("{detail}, or raise --sql-memory-bytes")));
        }
        let may_stay = bytes <= self.held.bytes().max(self.free_bytes);
        // The budget lets one user exceed the limit, which no index may.
        let _ = self.held.set(bytes);
        while self.held.budget().is_exceeded() && free() {}
        if may_stay || !self.held.budget().is_exceeded() {
            return Ok(());
        }
        Err(QueryCause::Busy(format!("other queries use the memory that {owner} needs; try again")))
    }
}
