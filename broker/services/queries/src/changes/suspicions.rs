//! A warning that does not fail an `UPDATE` or a `DELETE` is a suspicion. With `strict_changes`, a suspicion stops the
//! statement before its first write, so that the client can ask its user. Not here: the warnings that always fail it
//! (`selection`).

use levada_model::Warning;
use levada_sql::plan::Plan;
use levada_sql::syntax::Statement;

use crate::catalog::Planned;
use crate::error::QueryCause;
use crate::request_context::RequestContext;
use crate::service::QueryService;

/// The check for a `DELETE` that names its keys, which selects no rows. Any other plan passes.
pub(crate) async fn check_named_keys(
    service: &QueryService,
    context: &RequestContext,
    statement: &Statement,
    planned: &Planned,
    slips: &[Warning],
) -> Result<(), QueryCause> {
    let Plan::Write { is_delete: true, records, .. } = &planned.plan else { return Ok(()) };
    if !context.request.strict_changes {
        return Ok(());
    }
    let of_target = service.target_warnings(&context.who, planned, context.text_of(statement), statement.span).await;
    let warnings: Vec<_> = slips.iter().cloned().chain(of_target.into_iter().map(Warning::advice)).collect();
    check(context, statement, records.len(), &warnings)
}

/// A statement without rows can do no harm, so it passes.
pub(super) fn check(
    context: &RequestContext,
    statement: &Statement,
    rows: usize,
    warnings: &[Warning],
) -> Result<(), QueryCause> {
    if !context.request.strict_changes || rows == 0 || warnings.is_empty() {
        return Ok(());
    }
    Err(QueryCause::Suspicious { span: statement.span, rows: rows as u64, warnings: warnings.to_vec() })
}
