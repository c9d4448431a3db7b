//! Reads all published rows of a table, in the transaction of a snapshot. Not here: the text of the rows (`converter`).

use bytes::Bytes;
use levada_threads::boxed;
use postgres_protocol::escape::escape_identifier;

use crate::connection::failure;
use crate::{Connection, Description, PostgresError};

/// Each of these calls can fail as [`query`](Self::query) does.
impl Connection {
    /// Locks a table and its partitions as a query does, until [`unlock_table`](Self::unlock_table). Returns false, and
    /// holds no lock, if another session has an exclusive one.
    ///
    /// While the lock is held, the server ends the session after 10 s in which this client neither asks nor reads.
    #[boxed]
    pub async fn lock_table(&mut self, table: &Description) -> Result<bool, PostgresError> {
        // `LOCK TABLE` would need a grant for all columns. The wait is shorter than `deadlock_timeout`, so that no
        // statement of the application becomes the victim of a deadlock with us.
        let sql = format!(
            "SAVEPOINT copy; SET LOCAL idle_in_transaction_session_timeout = '10s'; SET LOCAL tcp_user_timeout = \
             '10s'; SET LOCAL lock_timeout = '200ms'; SELECT FROM {} LIMIT 0",
            source_of(table)
        );
        match self.query(&sql).await {
            Err(error) if error.code() == Some("55P03") => self.unlock_table().await.map(|()| false),
            result => result.map(|_| true),
        }
    }

    /// Releases the lock. The snapshot stays.
    #[boxed]
    pub async fn unlock_table(&mut self) -> Result<(), PostgresError> {
        self.query("ROLLBACK TO copy; RELEASE copy").await.map(drop)
    }

    /// Starts to read a locked table, with the publication's columns and row filter.
    #[boxed]
    pub async fn start_copy(&mut self, table: &Description) -> Result<(), PostgresError> {
        let names: Vec<_> = table.columns.iter().map(|column| escape_identifier(&column.name)).collect();
        let mut select = format!("SELECT {} FROM {}", names.join(", "), source_of(table));
        if let Some(id) = table.filter_id {
            // The text of a filter needs a lock on its table, so a description does not have it.
            let sql = format!("SELECT pg_get_expr(prqual, prrelid) FROM pg_publication_rel WHERE oid = {id}");
            select = format!("{select} WHERE {}", self.query_row(&sql).await?.text(0)?);
        }
        self.start_copying(&format!("COPY ({select}) TO STDOUT"), b'H').await
    }

    /// The next line for [`Converter::copied`](crate::Converter::copied), or none after the last one. It has no time
    /// limit.
    pub async fn next_row(&mut self) -> Result<Option<Bytes>, PostgresError> {
        loop {
            match self.receive().await? {
                (b'd', line) => return Ok(Some(line)),
                (b'c', _) => (),
                (b'C', _) => return Ok(None),
                (tag, body) => return Err(failure(tag, &body)),
            }
        }
    }

    /// The rows of a table by the server's statistics. None before its first `ANALYZE`, and with a row filter.
    #[boxed]
    pub async fn estimate_rows(&mut self, table: &Description) -> Result<Option<u64>, PostgresError> {
        if table.filter_id.is_some() {
            return Ok(None);
        }
        let ids: Vec<_> = table.partitions.iter().chain([&table.id]).map(u32::to_string).collect();
        let sql = format!(
            "SELECT sum(reltuples::int8) FROM pg_class WHERE oid IN ({}) AND relkind = 'r' AND reltuples >= 0",
            ids.join(", ")
        );
        self.query_row(&sql).await?.parse_optional(0)
    }
}

/// A table that inherits from another one is published under its own name.
fn source_of(table: &Description) -> String {
    if table.is_partitioned { table.quoted_name() } else { format!("ONLY {}", table.quoted_name()) }
}
