//! Plans one statement of a request, in a slice. Not here: what the planner sees (`catalog`).

use std::sync::Arc;

use levada_api::SqlRequest;
use levada_engine::EngineHandle;
use levada_model::{Feature, Principal, Warning};
use levada_sql::SqlError;
use levada_sql::plan::{Settings, topics_to_sample};
use levada_sql::syntax::Statement;
use levada_threads::boxed;
use serde_json::value::RawValue;

use crate::catalog::{self, Catalog, Planned};
use crate::error::QueryCause;
use crate::request_context::RequestContext;
use crate::sample::sample_if_readable;
use crate::service::QueryService;
use crate::statements::mirrored_join_warnings;

/// The plan of so short a query, with its parameters, usually costs less than the switch to another thread.
const SHORT_TEXT_BYTES_MAX: usize = 1 << 10;

/// All that the planner needs for one statement.
#[derive(Clone)]
struct PlanJob {
    engine: EngineHandle,
    who: Principal,
    request: Arc<SqlRequest>,
    statement: Arc<Statement>,
    /// The value of the last `SET`.
    set: Option<String>,
    page_params: Option<Vec<usize>>,
    members: Vec<Box<RawValue>>,
    keeps_member_joins: bool,
    fields: Vec<(String, Vec<String>)>,
}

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

    /// The same with the metadata that this node has.
    pub(crate) async fn plan_with_own_image(
        &self,
        context: &RequestContext,
        statement: &Arc<Statement>,
    ) -> Result<(Planned, Vec<Warning>), QueryCause> {
        let fields = self.sampled_fields(&context.who, statement).await;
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
        let engine = self.engine.clone();
        let who = context.who.clone();
        let request = context.request.clone();
        let set = context.start.clone();
        let page_params = context.page_params.clone();
        let job = PlanJob {
            engine,
            who,
            request,
            statement: statement.clone(),
            set,
            page_params,
            members: context.members.clone(),
            keeps_member_joins: context.keeps_member_joins || !statement.is_live,
            fields,
        };
        let slices = self.processors.slices(&context.who);
        if is_short { slices.run_brief(move || job.run()).await } else { slices.run(move || job.run()).await }
    }

    /// See [`Settings::sampled_fields`]. A topic that cannot be read has none.
    #[boxed]
    async fn sampled_fields(&self, who: &Principal, statement: &Arc<Statement>) -> Vec<(String, Vec<String>)> {
        let engine = self.engine.clone();
        let principal = who.clone();
        let statement = statement.clone();
        let find = move || topics_to_sample(&statement, &Catalog::new(&engine, &principal, &engine.image()));
        // That may have to compile a schema, or to parse views.
        let image = self.engine.image();
        let is_slow = !image.registry.schemas.is_empty() || levada_processors::may_have_views(&image);
        let topics = if is_slow { self.processors.slices(who).run(find).await } else { find() };
        let mut fields = Vec::new();
        for topic in topics {
            let names = sample_if_readable(self, who, &topic).await.unwrap_or_default().names;
            fields.push((topic, names));
        }
        fields
    }
}

impl PlanJob {
    fn run(self) -> Result<(Planned, Vec<Warning>), QueryCause> {
        let Self { engine, who, request, statement, set, page_params, members, keeps_member_joins, fields } = self;
        let settings = Settings {
            params: &request.params,
            page_params: page_params.as_deref(),
            member_types: &[],
            lacks_page_values: page_params.is_some() && !who.acts_for_ticket(),
            members: &members,
            keeps_member_joins,
            start: start_of(&statement, set, request.from.clone()),
            idle_ms: request.idle_ms,
            now_ms: engine.now().0,
            is_live: statement.is_live,
            sampled_fields: &fields,
            has_older_node: !engine.image().nodes.has(Feature::RowOptions),
        };
        let planned = catalog::plan(&engine, &who, &statement, &settings)?;
        // The holder of a ticket would take a warning about the text for missing records. Its maker has got these
        // warnings.
        if who.acts_for_ticket() {
            return Ok((planned, Vec::new()));
        }
        let Planned { plan, image, .. } = &planned;
        let of_mirrors = mirrored_join_warnings(plan, image, &|table| image.mirror_of(table).is_some());
        let warnings = [&statement.warnings, &statement.slips(), plan.warnings(), &of_mirrors].concat();
        Ok((planned, warnings.into_iter().map(Warning::advice).collect()))
    }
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
