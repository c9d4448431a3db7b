//! Slots, the server's position, and which sessions wait for each other.

use std::fmt;

use levada_threads::boxed;
use postgres_protocol::escape::{escape_identifier, escape_literal};

use crate::{Connection, Lsn, PostgresError};

/// The sizes of the headers of a page of the WAL, and of a segment's first page.
const PAGE_HEADER_BYTES: u64 = 24;
const SEGMENT_HEADER_BYTES: u64 = 40;

/// The server at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServerState {
    /// When the server has started, since 1970.
    pub started_us: i64,
    /// A stream reaches this position at once. It covers all commits, except recent ones with `synchronous_commit =
    /// off`.
    pub flushed: Lsn,
    /// The insert position, which covers all commits. An open transaction's WAL may be flushed only after 15 s.
    pub inserted: Lsn,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slot {
    /// The position that its client has stored. None while the slot is created.
    pub confirmed: Option<Lsn>,
    /// The WAL that the server keeps for it.
    pub held_bytes: u64,
    /// Whether it has its WAL, belongs to this database, and uses `pgoutput`.
    pub is_usable: bool,
    /// The process that uses it.
    pub process_id: Option<i32>,
}

/// A session for whose transaction another one waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocker {
    /// 0 for a prepared transaction.
    pub process_id: i32,
    user: String,
    application: String,
}

/// Each of these calls can fail as [`query`](Self::query) does.
impl Connection {
    /// The server's start and position.
    #[boxed]
    pub async fn server_state(&mut self) -> Result<ServerState, PostgresError> {
        let sql = "SELECT (extract(epoch FROM pg_postmaster_start_time()) * 1000000)::int8, \
                   pg_current_wal_flush_lsn(), pg_current_wal_insert_lsn(), current_setting('wal_block_size'), \
                   pg_size_bytes(current_setting('wal_segment_size'))";
        let row = self.query_row(sql).await?;
        // On an empty page, the server names the place after the header. No record ends there, so no stream reaches it.
        let Lsn(next) = row.parse(2)?;
        let header_bytes = match (next.checked_rem(row.parse(3)?), next.checked_rem(row.parse(4)?)) {
            (_, Some(SEGMENT_HEADER_BYTES)) => SEGMENT_HEADER_BYTES,
            (Some(PAGE_HEADER_BYTES), _) => PAGE_HEADER_BYTES,
            _ => 0,
        };
        Ok(ServerState { started_us: row.parse(0)?, flushed: row.parse(1)?, inserted: Lsn(next - header_bytes) })
    }

    /// Reads the state of a slot. Returns `None` if the server has no slot with this name.
    #[boxed]
    pub async fn slot(&mut self, name: &str) -> Result<Option<Slot>, PostgresError> {
        let sql = format!(
            "SELECT confirmed_flush_lsn, greatest(pg_current_wal_lsn() - restart_lsn, 0)::int8, \
             wal_status <> 'lost' AND database = current_database() AND plugin = 'pgoutput' \
             AND to_jsonb(s) ->> 'invalidation_reason' IS NULL, active_pid \
             FROM pg_replication_slots s WHERE slot_name = {}",
            escape_literal(name)
        );
        let Some(row) = self.query(&sql).await?.pop() else { return Ok(None) };
        Ok(Some(Slot {
            confirmed: row.parse_optional(0)?,
            held_bytes: row.parse(1)?,
            is_usable: row.is_true(2),
            process_id: row.parse_optional(3)?,
        }))
    }

    /// Creates a permanent slot, and returns its position. It waits for all open transactions that have written,
    /// without a limit.
    #[boxed]
    pub async fn create_slot(&mut self, name: &str) -> Result<Lsn, PostgresError> {
        // Only a statement of SQL starts the timer with which the server notices a closed connection during that wait.
        self.queue("SELECT")?;
        self.run_create_slot(name, "LOGICAL pgoutput (SNAPSHOT 'nothing')").await
    }

    /// Begins a transaction that sees exactly the commits before the returned position. It waits like
    /// [`create_slot`](Self::create_slot), and needs a free slot meanwhile. The session ends if it is then idle for a
    /// minute.
    #[boxed]
    pub async fn begin_snapshot(&mut self, name: &str) -> Result<Lsn, PostgresError> {
        self.queue("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ")?;
        let position = self.run_create_slot(name, "TEMPORARY LOGICAL pgoutput (SNAPSHOT 'use')").await?;
        // The snapshot belongs to the transaction. The slot would only keep WAL.
        self.query(&format!("DROP_REPLICATION_SLOT {}", escape_identifier(name))).await?;
        Ok(position)
    }

    /// Drops a slot if it exists, and first ends the process that uses it.
    #[boxed]
    pub async fn drop_slot(&mut self, name: &str) -> Result<(), PostgresError> {
        let Some(slot) = self.slot(name).await? else { return Ok(()) };
        if let Some(process_id) = slot.process_id {
            self.terminate(process_id).await?;
        }
        match self.query(&format!("DROP_REPLICATION_SLOT {} WAIT", escape_identifier(name))).await {
            // A slot that was temporary or incomplete has ended with its process.
            Err(error) if error.code() == Some("42704") => Ok(()),
            result => result.map(drop),
        }
    }

    /// Ends another session of this role.
    #[boxed]
    pub async fn terminate(&mut self, process_id: i32) -> Result<(), PostgresError> {
        self.query(&format!("SELECT pg_terminate_backend({process_id})")).await.map(drop)
    }

    /// Whether any session waits for this process: for a lock on a table, or for its snapshot as `CREATE INDEX
    /// CONCURRENTLY` does.
    #[boxed]
    pub async fn is_waited_for(&mut self, process_id: i32) -> Result<bool, PostgresError> {
        // `pg_blocking_pids` stops all locking for a moment. So it is not asked for waits for rows, which are never
        // ours.
        let sql = format!(
            "SELECT EXISTS (SELECT FROM pg_locks WHERE CASE WHEN NOT granted AND locktype NOT IN ('transactionid', \
             'tuple', 'advisory') THEN {process_id} = ANY (pg_blocking_pids(pid)) END)"
        );
        Ok(self.query_row(&sql).await?.is_true(0))
    }

    /// The sessions for which this process waits.
    #[boxed]
    pub async fn blockers(&mut self, process_id: i32) -> Result<Vec<Blocker>, PostgresError> {
        let sql = format!(
            "SELECT DISTINCT pid, usename, application_name FROM unnest(pg_blocking_pids({process_id})) pid \
             LEFT JOIN pg_stat_activity USING (pid) ORDER BY pid"
        );
        let rows = self.query(&sql).await?;
        let blockers = rows.iter().map(|row| {
            Ok(Blocker {
                process_id: row.parse(0)?,
                user: row.optional(1).unwrap_or_default().to_owned(),
                application: row.optional(2).unwrap_or_default().to_owned(),
            })
        });
        blockers.collect()
    }

    async fn run_create_slot(&mut self, name: &str, kind: &str) -> Result<Lsn, PostgresError> {
        let command = format!("CREATE_REPLICATION_SLOT {} {kind}", escape_identifier(name));
        let rows = self.query_without_limit(&command).await?;
        rows.first().ok_or_else(|| PostgresError::protocol("a new slot has no position"))?.parse(1)
    }
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.process_id, self.user.as_str(), self.application.as_str()) {
            (0, ..) => f.write_str("a prepared transaction (see pg_prepared_xacts)"),
            (id, "", _) => write!(f, "process {id}"),
            (id, user, "") => write!(f, "process {id} (user {user})"),
            (id, user, application) => write!(f, "process {id} (user {user}, application {application})"),
        }
    }
}
