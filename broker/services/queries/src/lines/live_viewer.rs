//! One client of a live query: it gets the differences between the version that it has and the present one.

use std::sync::Arc;

use levada_api::{SqlChunk, SqlColumn, SqlColumns, SqlKind, SqlLine};
use levada_engine::Permit;
use tokio::time::{Instant, timeout_at};

use super::Permissions;
use super::sender::{SILENCE_MAX, start_of_step};
use crate::error::QueryCause;
use crate::live_run::{Arrival, Change, Changes, LiveMember, Present, Version};

/// A client in a live run.
pub(crate) struct LiveViewer {
    pub(super) permissions: Arc<Permissions>,
    pub(super) member: LiveMember,
    /// The columns of the viewer's last `columns` line.
    columns: Vec<SqlColumn>,
    /// The last version that it has completely. None while it gets the next one.
    known: Option<Arc<Version>>,
    /// The last arrival whose version it has completely.
    served: Option<Arrival>,
    delivery: Option<Delivery>,
    progress_at: Instant,
    _permit: Permit,
}

/// A version on its way to the client.
struct Delivery {
    present: Present,
    changes: Arc<Changes>,
    /// The version has all writes before it.
    arrival: Arrival,
    /// The number of changes that the client has.
    sent: usize,
}

impl LiveViewer {
    pub(crate) fn new(
        permissions: Arc<Permissions>,
        member: LiveMember,
        columns: Vec<SqlColumn>,
        permit: Permit,
    ) -> Self {
        let progress_at = start_of_step(&permissions) + SILENCE_MAX;
        Self { permissions, member, columns, known: None, served: None, delivery: None, progress_at, _permit: permit }
    }

    pub(super) fn columns_line(&self) -> SqlLine {
        let columns = self.columns.clone();
        SqlLine::Columns(SqlColumns { kind: SqlKind::Table, columns, push: true, resumed: false, live: true })
    }

    pub(super) fn is_synced(&self) -> bool {
        self.served == Some(self.member.arrival())
    }

    /// The next lines, at least one. If the future is dropped, no line is lost.
    pub(super) async fn next(&mut self) -> Result<SqlChunk, QueryCause> {
        let mut chunk = SqlChunk::default();
        // A sync gets its version even if the viewer has the same one.
        let unwanted = if self.is_synced() { self.known.as_deref() } else { None };
        if let Some(delivery) = self.delivery.take() {
            self.write(delivery, &mut chunk);
        } else if let Ok(present) = timeout_at(self.progress_at, self.member.next_version(unwanted)).await {
            let present = present?;
            // Most viewers wait most of the time, and need no room for this future.
            let changes = Box::pin(present.version.changes_from(self.known.as_deref(), &self.permissions.who)).await;
            self.follow_plan();
            self.write(Delivery { present, changes, arrival: self.member.arrival(), sent: 0 }, &mut chunk);
        } else {
            self.follow_plan();
            // Milliseconds would show the bearer of a ticket when the run works.
            chunk.push(&SqlLine::Age { age_ms: self.member.run.age().as_secs() * 1_000 });
        }
        self.progress_at = start_of_step(&self.permissions) + SILENCE_MAX;
        Ok(chunk)
    }

    /// A replaced view can read other topics and modules.
    fn follow_plan(&mut self) {
        let prepared = self.member.run.prepared();
        let Permissions { engine, who, topics, modules, is_partial } = &*self.permissions;
        if *topics != prepared.topics || *modules != prepared.modules {
            self.permissions = Arc::new(Permissions {
                engine: engine.clone(),
                who: who.clone(),
                topics: prepared.topics.clone(),
                modules: prepared.modules.clone(),
                is_partial: *is_partial,
            });
        }
    }

    /// Fills the chunk, and keeps the delivery unless it is complete.
    fn write(&mut self, mut delivery: Delivery, chunk: &mut SqlChunk) {
        let Present { version, as_of } = &delivery.present;
        if self.columns != version.columns {
            self.columns.clone_from(&version.columns);
            chunk.push(&self.columns_line());
        }
        let size = self.permissions.chunk_size();
        while let Some(change) = delivery.changes.list.get(delivery.sent).copied() {
            if !chunk.is_empty() && size.is_reached(chunk) {
                self.known = None;
                self.delivery = Some(delivery);
                return;
            }
            match change {
                Change::Delete(key) => chunk.push_delete(&key.to_string()),
                Change::Row(index) => {
                    let (key, row) = version.rows.get(index);
                    chunk.push_row(Some(&key.to_string()), row);
                }
            }
            delivery.sent += 1;
        }
        version.write_end(&delivery.changes, *as_of, chunk);
        self.served = Some(delivery.arrival);
        self.known = Some(delivery.present.version);
    }
}
