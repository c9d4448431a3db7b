//! The values of the inner queries that select the customers of a ticket. Each of these runs before the query itself,
//! which is then planned again with its values. Not here: which inner queries these are (`levada_sql`), and how they
//! run (`start`, `live`).

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_model::{MirrorName, Timestamp, TopicName, Warning, json};
use levada_sql::limits::{SQL_MEMBERSHIP_BYTES_MAX, SQL_MEMBERSHIP_VALUES_MAX};
use levada_sql::{Span, SqlError};
use serde_json::value::RawValue;

use crate::error::QueryCause;
use crate::mirrors::{Commits, MirrorLag};
use crate::prepared::PreparedQuery;

/// The memberships of a query that have run, in their order.
#[derive(Default)]
pub(crate) struct Memberships(Vec<Membership>);

/// An inner query with its result.
pub(crate) struct Membership {
    pub(crate) query: Arc<PreparedQuery>,
    /// The values, each as JSON.
    values: BTreeSet<String>,
    bytes: usize,
    pub(crate) warnings: Vec<Warning>,
}

impl Memberships {
    /// The next one that a plan with the known [`lists`](Self::lists) needs, without values. None if the plan has all.
    pub(crate) fn next(&mut self, prepared: &PreparedQuery) -> Option<Membership> {
        // A view may have changed between two plans.
        let pairs = self.0.iter().zip(&prepared.memberships);
        let valid = pairs.take_while(|(known, query)| documents(&known.query) == documents(query)).count();
        self.0.truncate(valid);
        let query = prepared.memberships.get(valid)?.clone();
        Some(Membership { query, values: BTreeSet::new(), bytes: 0, warnings: Vec::new() })
    }

    pub(crate) fn push(&mut self, membership: Membership) {
        self.0.push(membership);
    }

    /// Returns the lists for [`Settings::members`](levada_sql::plan::Settings::members).
    pub(crate) fn lists(&self) -> Vec<Box<RawValue>> {
        self.0.iter().map(Membership::list).collect()
    }

    pub(crate) fn warnings(&self) -> impl Iterator<Item = &Warning> {
        self.0.iter().flat_map(|membership| &membership.warnings)
    }
}

impl Membership {
    /// `row` is a JSON object with the one column.
    pub(crate) fn add(&mut self, row: &str) -> Result<(), QueryCause> {
        for (_, value) in json::members(row) {
            if value != "null" && self.values.insert(value.to_owned()) {
                self.bytes += value.len();
            }
        }
        if self.values.len() > SQL_MEMBERSHIP_VALUES_MAX || self.bytes > SQL_MEMBERSHIP_BYTES_MAX {
            return Err(QueryCause::MembershipTooLarge);
        }
        Ok(())
    }

    /// Returns the values as a JSON array.
    pub(crate) fn list(&self) -> Box<RawValue> {
        let values: Vec<_> = self.values.iter().map(String::as_str).collect();
        RawValue::from_string(format!("[{}]", values.join(","))).expect("each value is JSON")
    }
}

/// Rejects a query whose membership rows a processor writes. A removed member would stay in those rows while the
/// processor lags, fails or is paused, and would get the rows that are written to the other sources meanwhile.
pub(super) fn check_writers(prepared: &PreparedQuery) -> Result<(), QueryCause> {
    let derived = membership_topics(prepared).find(|topic| prepared.image.writers_of(topic).next().is_some());
    match derived {
        Some(topic) if prepared.topics.len() > 1 => {
            let detail = format!(
                "the query of a ticket cannot select rows through {topic}, which a persistent query, a materialized view \
                 or a processor writes, because a removed member would keep access while that writer is behind: read the \
                 members from their own table or through CREATE VIEW, or give each source a selector of its own"
            );
            Err(SqlError::invalid(Span::default(), detail).into())
        }
        _ => Ok(()),
    }
}

/// Fails while one of the [`membership_mirrors`] is behind its database.
pub(crate) fn check_mirrors(
    prepared: &PreparedQuery,
    commits: &Commits,
    lag: Option<&MirrorLag>,
    now: Timestamp,
) -> Result<(), QueryCause> {
    for mirror in membership_mirrors(prepared) {
        if commits.is_delayed(mirror, now) || lag.is_some_and(|lag| lag.mirror == *mirror) {
            let reason =
                "the memberships of the query come from a mirror that is paused or behind its database: try again";
            return Err(QueryCause::MirrorNotReady(reason.to_owned()));
        }
    }
    Ok(())
}

/// The mirrors whose tables select the rows of a topic outside of them. Within one mirror, the memberships and the
/// selected rows are always equally old.
pub(crate) fn membership_mirrors(prepared: &PreparedQuery) -> impl Iterator<Item = &MirrorName> {
    let mirrors = membership_topics(prepared).filter_map(|topic| prepared.image.mirror_of(topic));
    let used_outside =
        mirrors.filter(|(_, mirror)| prepared.topics.iter().any(|topic| !mirror.tables.contains_key(topic)));
    used_outside.map(|(name, _)| name)
}

fn membership_topics(prepared: &PreparedQuery) -> impl Iterator<Item = &TopicName> {
    prepared.memberships.iter().flat_map(|inner| inner.topics.iter())
}

fn documents(query: &PreparedQuery) -> String {
    let documents: Vec<_> = query.plan.stages.iter().map(|stage| &stage.document).collect();
    serde_json::to_string(&documents).expect("plain data has a JSON form")
}
