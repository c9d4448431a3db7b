//! Which statements honour the write options of a request. Not here: how they do that (`writes`, `changes`).

use levada_engine::Idempotence;
use levada_model::Offset;
use levada_sql::SqlError;
use levada_sql::syntax::Statement;

/// The options of a request that apply to the records which its statements write.
#[derive(Clone, Debug, Default)]
pub struct SqlWriteOptions {
    /// An idempotency key, or a transaction for which the caller has authorized the client.
    pub once: Idempotence,
    /// The next offset of the topic's only partition.
    pub expected_offset: Option<Offset>,
}

impl SqlWriteOptions {
    /// Rejects the statements that cannot honour an option, before any of them runs.
    pub(crate) fn check(&self, statements: &[Statement]) -> Result<(), SqlError> {
        let changes: Vec<_> = statements.iter().filter(|statement| is_change(statement)).collect();
        if let Some(other) = changes.iter().find(|change| !change.is_insert_values() && !change.is_delete()) {
            self.reject_append_options(other)?;
        }
        if self.once.is_key()
            && let Some(delete) = changes.iter().find(|change| change.is_delete() && change.has_returning())
        {
            let detail = "a retry could not return the deleted rows again: send DELETE … RETURNING without an \
                          Idempotency-Key";
            return Err(SqlError::invalid(delete.span, detail));
        }
        let Some(second) = changes.get(1) else { return Ok(()) };
        if self.expected_offset.is_some() {
            let detail = "a statement with Expected-Offset must be the only change of its request";
            return Err(SqlError::invalid(second.span, detail));
        }
        // An `UPDATE` that selects no row leaves no key. In a retry, it could select a row of the other changes.
        if self.once.is_key() && changes.iter().any(|change| change.is_update()) {
            let detail = "an UPDATE with an Idempotency-Key must be the only change of its request: send each with a key \
                          of its own";
            return Err(SqlError::invalid(second.span, detail));
        }
        Ok(())
    }

    /// Checks the options for a statement that selects its rows. For a `DELETE`, only the plan shows whether it does.
    pub(crate) fn check_selecting(&self, statement: &Statement, has_later_change: bool) -> Result<(), SqlError> {
        // If it selects no row, it leaves no key. Its retry would then delete the rows of a later `INSERT`.
        if self.once.is_key() && has_later_change {
            let detail = "with an Idempotency-Key, an INSERT with ON CONFLICT or a DELETE that does not name its keys \
                          must be the last change of its request: send each change with a key of its own";
            return Err(SqlError::invalid(statement.span, detail));
        }
        self.reject_append_options(statement)
    }

    /// Returns the options of the change that follows `earlier_changes` others. An idempotency key covers one append to
    /// a partition, so each change has its own.
    pub(crate) fn for_change(&self, earlier_changes: usize) -> Self {
        let mut options = self.clone();
        if let Idempotence::Key { key, .. } = &mut options.once
            && earlier_changes > 0
        {
            *key = format!("{key} change {earlier_changes}");
        }
        options
    }

    /// Rejects the options that only `INSERT … VALUES` and `DELETE` by key honour.
    fn reject_append_options(&self, statement: &Statement) -> Result<(), SqlError> {
        let header = match self.once {
            Idempotence::Transaction { .. } => "Transaction",
            _ if self.expected_offset.is_some() => "Expected-Offset",
            _ => return Ok(()),
        };
        let detail = format!(
            "the header {header} works only with INSERT … VALUES without ON CONFLICT, and with a DELETE that names its \
             keys and has no RETURNING: send this statement without it"
        );
        Err(SqlError::invalid(statement.span, detail))
    }
}

/// Whether a statement changes rows or definitions.
pub(crate) fn is_change(statement: &Statement) -> bool {
    statement.has_returning() || !(statement.is_set() || statement.returns_rows())
}
