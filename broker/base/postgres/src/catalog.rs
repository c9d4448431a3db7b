//! Reads a publication from the catalog, without a lock on any of its tables. The queries are in the folder `catalog`.

use levada_model::ordered;
use levada_threads::boxed;
use postgres_protocol::escape::{escape_identifier, escape_literal};

use crate::tables::CatalogTable;
use crate::{Connection, Description, Finding, PostgresError};

const MEMBERS: &str = include_str!("catalog/members.sql");
const SUM: &str = include_str!("catalog/sum.sql");
const TABLES: &str = include_str!("catalog/tables.sql");

/// A publication at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publication {
    /// The publication's `oid`. A publication that was created again has a new one.
    pub id: u32,
    /// Why none of its tables can be mirrored.
    pub refusal: Option<Finding>,
    /// The tables, ordered by schema and name.
    pub tables: Vec<Description>,
}

/// A cheap summary of the catalog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CatalogState {
    /// A checksum. While it stays the same, so does the [`Publication`].
    pub sum: String,
    /// The first transaction that had not ended, and the earlier ones that were running.
    next_xid: u32,
    running: Vec<u32>,
}

/// Each of these calls can fail as [`query`](Self::query) does.
impl Connection {
    /// Reads the catalog's state. Call it before [`describe`](Self::describe), so that no change is missed.
    #[boxed]
    pub async fn catalog_state(&mut self, publication: &str) -> Result<CatalogState, PostgresError> {
        // To plan the query takes longer than to run it.
        if self.prepared_for.as_deref() != Some(publication) {
            self.prepared_for = None;
            self.query(&format!("DEALLOCATE ALL; PREPARE catalog_sum AS {}", query_of(SUM, publication))).await?;
            self.prepared_for = Some(publication.to_owned());
        }
        let row = self.query_row("EXECUTE catalog_sum").await?;
        // A snapshot is `xmin:xmax:xid,xid`, with ids of 64 bits. The stream has their lower halves.
        let ids = row.text(1)?.split([':', ',']).skip(1).filter(|id| !id.is_empty());
        let ids: Result<Vec<_>, _> = ids.map(|id| id.parse::<u64>().map(|id| id as u32)).collect();
        let Ok([next_xid, running @ ..]) = ids.as_deref() else {
            return Err(PostgresError::protocol("a snapshot is damaged"));
        };
        Ok(CatalogState { sum: row.text(0)?.to_owned(), next_xid: *next_xid, running: running.to_vec() })
    }

    /// Reads a publication with its tables. Returns `None` if it does not exist.
    #[boxed]
    pub async fn describe(&mut self, publication: &str) -> Result<Option<Publication>, PostgresError> {
        let rows = self.query(&query_of(TABLES, publication)).await?;
        let Some(first) = rows.first() else { return Ok(None) };
        let mut tables = Vec::new();
        for json in rows.iter().filter_map(|row| row.optional(2)) {
            let table: CatalogTable = serde_json::from_str(json).map_err(PostgresError::protocol)?;
            tables.push(table.describe(publication, self.version)?);
        }
        ordered::sort_by(&mut tables, |left, right| (&left.schema, &left.name).cmp(&(&right.schema, &right.name)));
        let refusal = (!first.is_true(1)).then(|| {
            let name = escape_identifier(publication);
            Finding::refusal(format!("the publication {name} has only some operations, so a mirror would miss changes"))
                .mended_by(format!("ALTER PUBLICATION {name} SET (publish = 'insert, update, delete, truncate');"))
        });
        Ok(Some(Publication { id: first.parse(0)?, refusal, tables }))
    }
}

impl CatalogState {
    /// Whether the sum includes what a recent transaction has changed. The stream can send a commit before other
    /// sessions see it: for a moment, or as long as the commit waits for a synchronous standby.
    pub fn sees(&self, xid: u32) -> bool {
        xid.wrapping_sub(self.next_xid).cast_signed() < 0 && !self.running.contains(&xid)
    }
}

/// The finding for a publication that does not exist.
pub fn missing_publication(name: &str) -> Finding {
    Finding::refusal(format!(
        "the database has no publication {}; create it with CREATE PUBLICATION and the tables to mirror",
        escape_identifier(name)
    ))
}

/// The text of a file with SQL, without its comments.
pub(crate) fn one_line(sql: &str) -> String {
    sql.lines().map(str::trim).filter(|line| !line.starts_with("--")).collect::<Vec<_>>().join(" ")
}

/// A replication connection has only simple queries, and so no parameters.
fn query_of(select: &str, publication: &str) -> String {
    format!("{} {}", one_line(MEMBERS), one_line(select)).replace("$1", &escape_literal(publication))
}
