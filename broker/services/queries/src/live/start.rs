//! How the viewer of a live query gets its run: it joins that of an equal request, or it begins one.

use std::sync::Arc;

use levada_sql::syntax::Statement;
use levada_threads::boxed;

use super::{Audience, LiveQuery};
use crate::error::QueryCause;
use crate::lines::{LiveViewer, SqlLines};
use crate::query::{common_principal, describe, permissions, prepare_once, request_hash};
use crate::request_context::RequestContext;
use crate::service::QueryService;

/// Plans a `LIVE SELECT`, checks the permissions, and finds its run.
#[boxed]
pub(crate) async fn start(
    service: &Arc<QueryService>,
    context: &mut RequestContext,
    statement: &Arc<Statement>,
) -> Result<SqlLines, QueryCause> {
    if context.request.cursor.is_some() {
        let reason = "a LIVE query always begins with its present rows: leave it out".to_owned();
        return Err(QueryCause::Field { field: "cursor", reason });
    }
    let permit = service.take_viewer_permit(&context.who)?;
    service.engine.catch_up().await?;
    let hash = request_hash(service, context);
    let prepared = prepare_once(service, context, statement, &service.runs.plans.get(hash)).await?;
    let permissions = permissions(service, &context.who, &prepared, context.is_partial);
    permissions.check().map_err(|denied| service.engine.access().reject(denied))?;
    service
        .mirrors
        .check(&context.who, &prepared.topics, prepared.wait)
        .await
        .map_err(QueryCause::for_lasting_query)?;
    let (columns, _) = prepared.description.get_or_try_init(|| describe(service, &context.who, &prepared.plan)).await?;
    let member = service.live_runs.join(hash, &context.who, &prepared, service.engine.now());
    if member.is_first() {
        let context = context.again_for(common_principal(&context.who));
        // The text of a ticket has a parser of its own.
        let text = format!("{} {}", context.page_params.is_some(), context.request.sql);
        let text_hash = service.indexes.hasher.hash(text.as_bytes());
        let statement = service.live_statements.get_or_insert_with(text_hash, || Statement::clone(statement));
        LiveQuery::spawn(service, &member.run, context, &statement, Audience::Viewers)?;
    }
    let viewer = LiveViewer::new(permissions, member, columns.clone(), permit);
    Ok(SqlLines::of_live_query(std::mem::take(&mut context.lines), viewer))
}
