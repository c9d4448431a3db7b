//! What the list after `RETURNING` may have. Not here: its plan, which is that of a `SELECT`.

use crate::error::SqlError;
use crate::faults::excerpt;
use crate::functions::is_aggregate;
use crate::plan::catalog::{self, Catalog};
use crate::plan::expressions::module_calls::is_explode;
use crate::syntax::{Expr, ExprKind, Statement};

/// Checks that the list gives one row for each changed row.
pub(in crate::plan) fn check_returning(statement: &Statement, catalog: &dyn Catalog) -> Result<(), SqlError> {
    let Some(query) = &statement.returning else { return Ok(()) };
    for part in query.expressions().into_iter().flat_map(Expr::parts) {
        let changes_rows = match &part.kind {
            ExprKind::Call { name, .. } => match catalog::find_function(name, catalog)? {
                Some(declared) => declared.is_aggregate,
                None => is_aggregate(name) || is_explode(part),
            },
            ExprKind::Over(_) => true,
            _ => false,
        };
        if changes_rows {
            let detail = format!(
                "RETURNING computes one row from each changed row, so it cannot have {}: return the columns that \
                 it reads",
                excerpt(part)
            );
            return Err(SqlError::invalid(part.span, detail));
        }
    }
    Ok(())
}
