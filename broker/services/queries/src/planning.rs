//! Plans one statement of a request, in a slice. Not here: what the planner sees (`catalog`).

use std::sync::Arc;

use levada_engine::EngineHandle;
use levada_model::Warning;
use levada_sql::SqlError;
use levada_sql::plan::Settings;
use levada_sql::syntax::Statement;

use crate::catalog::{self, Planned};
use crate::error::QueryCause;
use crate::request_context::RequestContext;
use crate::service::QueryService;
use crate::statements::mirrored_join_warnings;

/// The plan of so short a query, with its parameters, usually costs less than the switch to another thread.
const SHORT_TEXT_BYTES_MAX: usize = 1 << 10;

impl QueryService {
    /// Plans with all that any node has declared before the call. The plan comes with the warnings about the
    /// statement's text.
    pub(crate) async fn plan(
        &self,
        context: &RequestContext,
        statement: &Arc<Statement>,
    ) -> Result<(Planned, Vec<Warning>), QueryCause> {
        self.engine.catch_up().await?;
        self.plan_with_own_image(context, statement).await
    }

    /// Plans a statement with the metadata that this node has.
    pub(crate) async fn plan_with_own_image(
        &self,
        context: &RequestContext,
        statement: &Arc<Statement>,
    ) -> Result<(Planned, Vec<Warning>), QueryCause> {
        let fields = self.sampled_fields(&context.who, self.engine.image(), statement.clone()).await;
        // Otherwise the record of one customer would decide what a name means in the queries of all others.
        if context.page_params.is_some()
            && let Some((topic, _)) = fields.first()
        {
            let detail = format!(
                "the last records of {topic} would decide what the names in this query of a ticket mean: declare the columns of \
                 {topic} with CREATE STREAM or CREATE TABLE"
            );
            return Err(SqlError::invalid(statement.span, detail).into());
        }
        let params_bytes: usize =
            context.request.params.iter().chain(&context.members).map(|value| value.get().len()).sum();
        let is_short = statement.is_query() && context.text_of(statement).len() + params_bytes <= SHORT_TEXT_BYTES_MAX;
        let slices = self.processors.slices(&context.who);
        let engine = self.engine.clone();
        let statement = statement.clone();
        let members = context.members.clone();
        let context = Arc::new(RequestContext { members, ..context.again_for(context.who.clone()) });
        let job = move || plan_statement(&engine, &context, &statement, &fields);
        if is_short { slices.run_brief(job).await } else { slices.run(job).await }
    }
}

fn plan_statement(
    engine: &EngineHandle,
    context: &RequestContext,
    statement: &Statement,
    sampled_fields: &[(String, Vec<String>)],
) -> Result<(Planned, Vec<Warning>), QueryCause> {
    let RequestContext { who, request, page_params, .. } = context;
    let image = engine.image();
    let settings = Settings {
        params: &request.params,
        page_params: page_params.as_deref(),
        member_types: &[],
        lacks_page_values: page_params.is_some() && !who.acts_for_ticket(),
        members: &context.members,
        keeps_member_joins: context.keeps_member_joins || !statement.is_live,
        start: start_of(statement, context.start.clone(), request.from.clone()),
        idle_ms: request.idle_ms,
        now_ms: engine.now().0,
        is_live: statement.is_live,
        is_stored: false,
        sampled_fields,
    };
    let planned = catalog::plan(engine, who, &image, statement, &settings)?;
    // The bearer of a ticket would take a warning about the text for missing records. Its maker has got these warnings.
    if who.acts_for_ticket() {
        return Ok((planned, Vec::new()));
    }
    let of_mirrors = mirrored_join_warnings(&planned.plan, &image);
    let warnings = [&statement.warnings, &statement.slips(), planned.plan.warnings(), &of_mirrors].concat();
    Ok((planned, warnings.into_iter().map(Warning::advice).collect()))
}

/// Where a statement starts reading streams, after `SET 'auto.offset.reset'` and with the request field `from`.
fn start_of(statement: &Statement, set: Option<String>, from: Option<String>) -> Option<String> {
    let statement = statement.explained().unwrap_or(statement);
    if statement.is_update() || statement.is_delete() || statement.is_upsert() {
        // It would take the earlier records for missing ones, and change the wrong rows.
        None
    } else if set.is_some() && (statement.is_push_query() || statement.outline().is_ok()) {
        set
    } else {
        // `SET` is for push queries and definitions. Any other statement would see no record after `latest`.
        from
    }
}
