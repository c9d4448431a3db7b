//! Whether a server can have a mirror without harm. Not here: the findings of the login (`login`) and of tables
//! (`tables`).

use levada_model::ordered;
use levada_threads::boxed;
use postgres_protocol::escape::{escape_identifier, escape_literal};

use crate::connection::Protection;
use crate::{Connection, Description, Finding, PostgresError, missing_publication};

/// The slots that a mirror needs: its own, and a temporary one for a copy.
const SLOTS: i64 = 2;
/// The WAL senders that a mirror needs: for the stream, the catalog, and a copy.
const SENDERS: i64 = 3;
const RELOAD: &str = "SELECT pg_reload_conf();";

/// All that a check has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The findings about the server, the publication and its tables. The refusals come first.
    pub findings: Vec<Finding>,
    /// The published tables, also those with a fault.
    pub tables: Vec<Description>,
}

/// Each of these calls can fail as [`query`](Self::query) does.
impl Connection {
    /// Checks all that a mirror needs. `slot` is the name of the mirror's slot, which may exist.
    #[boxed]
    pub async fn check(&mut self, publication: &str, slot: &str) -> Result<Report, PostgresError> {
        let mut findings = self.check_server().await?;
        findings.extend(self.check_capacity(slot).await?);
        let mut tables = Vec::new();
        match self.describe(publication).await? {
            Some(found) => {
                findings.extend(found.refusal);
                tables = found.tables;
                if tables.is_empty() {
                    let name = escape_identifier(publication);
                    let statement = self
                        .tables_with_keys()
                        .await?
                        .map(|list| format!("ALTER PUBLICATION {name} ADD TABLE {list};"));
                    findings
                        .push(Finding::warning(format!("the publication {name} has no table")).mended_by(statement));
                }
            }
            None => {
                let statement = self.tables_with_keys().await?.map(|list| {
                    let name = escape_identifier(publication);
                    format!("CREATE PUBLICATION {name} FOR TABLE {list} WITH (publish_via_partition_root = true);")
                });
                findings.push(missing_publication(publication).mended_by(statement));
            }
        }
        findings.extend(tables.iter().flat_map(|table| table.fault.iter().chain(&table.warnings)).cloned());
        ordered::sort_by_key(&mut findings, |finding| finding.severity);
        Ok(Report { findings, tables })
    }

    /// Checks the server's settings and this connection. Some of them can change while a mirror runs.
    #[boxed]
    pub async fn check_server(&mut self) -> Result<Vec<Finding>, PostgresError> {
        let sql = "SELECT current_setting('wal_level'), pg_is_in_recovery(), \
                   current_setting('synchronous_standby_names'), current_setting('application_name'), \
                   current_setting('max_slot_wal_keep_size')";
        let row = self.query_row(sql).await?;
        let mut findings = Vec::new();
        let level = row.text(0)?;
        if level != "logical" {
            let message = format!(
                "wal_level is {level}, and a mirror needs logical; a change needs a restart of PostgreSQL (at a \
                 provider, turn on its setting for logical replication)"
            );
            findings.push(Finding::refusal(message).mended_by("ALTER SYSTEM SET wal_level = logical;".to_owned()));
        }
        if row.is_true(1) {
            findings
                .push(Finding::refusal("the server is a standby; use the host of the primary, or promote this one"));
        }
        findings.extend(self.check_standby_names(row.text(2)?, row.text(3)?).await?);
        if row.text(4)? == "-1" {
            let message =
                "max_slot_wal_keep_size has no limit, so the WAL can fill the database's disk while the broker is down";
            let statement = format!("ALTER SYSTEM SET max_slot_wal_keep_size = '10GB';\n{RELOAD}");
            findings.push(Finding::warning(message).mended_by(statement));
        }
        let state = match self.protection {
            Protection::Plain => "the connection is not encrypted, and the server is not verified",
            Protection::Encrypted => "the connection is encrypted, but the server is not verified",
            Protection::Verified => return Ok(findings),
        };
        findings.push(Finding::warning(format!(
            "{state}; put sslmode=verify-full into the URL, and give a private authority as the mirror's ca"
        )));
        Ok(findings)
    }

    async fn check_standby_names(&mut self, setting: &str, own_name: &str) -> Result<Option<Finding>, PostgresError> {
        let Some(entry) = entry_for(setting, own_name) else { return Ok(None) };
        let sql = "SELECT string_agg(DISTINCT quote_ident(application_name), ', ') FROM pg_stat_activity \
                   WHERE pid IN (SELECT pid FROM pg_stat_replication) AND datid IS NULL";
        let row = self.query_row(sql).await?;
        let standbys = row.optional(0).unwrap_or_default();
        // `ANY 2 (*)` keeps its rule. Without a standby, only an empty setting lets commits end.
        let names = match setting.split_once('(') {
            Some((rule, _)) if !standbys.is_empty() && !rule.contains('"') => format!("{rule}({standbys})"),
            _ => standbys.to_owned(),
        };
        let message = format!(
            "synchronous_standby_names has {entry}, so the application's commits would wait for the mirror; name only \
             the standbys there"
        );
        let statement = format!("ALTER SYSTEM SET synchronous_standby_names = {};\n{RELOAD}", escape_literal(&names));
        Ok(Some(Finding::refusal(message).mended_by(statement)))
    }

    async fn check_capacity(&mut self, slot: &str) -> Result<Vec<Finding>, PostgresError> {
        let sql = format!(
            "SELECT current_setting('max_replication_slots'), current_setting('max_wal_senders'), \
             (SELECT count(*) FROM pg_replication_slots WHERE NOT temporary), \
             (SELECT count(*) FROM pg_stat_replication WHERE pid <> pg_backend_pid()), \
             EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = {})",
            escape_literal(slot)
        );
        let row = self.query_row(&sql).await?;
        let mut findings = Vec::new();
        // A mirror that runs has its share already.
        if row.is_true(4) {
            return Ok(findings);
        }
        for (column, setting, needed) in [(0, "max_replication_slots", SLOTS), (1, "max_wal_senders", SENDERS)] {
            let limit = i64::from(row.parse::<i32>(column)?);
            let used = i64::from(row.parse::<i32>(column + 2)?);
            if limit - used < needed {
                let message = format!(
                    "{setting} is {limit} with {used} in use, and a mirror needs {needed}; a change needs a restart of \
                     PostgreSQL"
                );
                findings
                    .push(Finding::refusal(message).mended_by(format!("ALTER SYSTEM SET {setting} = {};", limit + 10)));
            }
        }
        Ok(findings)
    }

    /// Some tables that can be published without harm, as a list for a statement.
    async fn tables_with_keys(&mut self) -> Result<Option<String>, PostgresError> {
        let sql = "SELECT string_agg(name, ', ') FROM (SELECT c.oid::regclass::text FROM pg_class c JOIN pg_index \
                   ON indrelid = c.oid AND indisprimary AND indimmediate WHERE c.oid >= 16384 AND relkind IN ('r', \
                   'p') AND relpersistence = 'p' AND relreplident = 'd' AND NOT relispartition AND (relkind = 'p' OR \
                   NOT relhassubclass) ORDER BY 1 LIMIT 20) tables (name)";
        Ok(self.query_row(sql).await?.optional(0).map(str::to_owned))
    }
}

/// The entry of `synchronous_standby_names` that makes a session with this name a synchronous standby.
fn entry_for<'a>(setting: &'a str, own_name: &str) -> Option<&'a str> {
    // Every second part is within quotes.
    let parts = setting.split('"').enumerate();
    let mut names = parts.flat_map(|(index, part)| {
        part.split(move |char: char| index % 2 == 0 && (char.is_whitespace() || ",()".contains(char)))
    });
    names.find(|name| *name == "*" || (!name.is_empty() && name.eq_ignore_ascii_case(own_name)))
}
