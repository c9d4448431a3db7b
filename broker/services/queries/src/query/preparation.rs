//! Plans a `SELECT`, and computes the hashes by which equal requests and equal plans find each other. Not here: its run
//! (`start`).

use std::collections::BTreeSet;
use std::mem::take;
use std::sync::{Arc, LazyLock, OnceLock};

use levada_api::ProcessorDocument;
use levada_metadata::Image;
use levada_model::{Principal, TopicName, Warning};
use levada_processors::{ProcessorSpec, migrated_rows_warning, old_rows_warning};
use levada_sql::limits::SQL_LISTED_TEXT_CHARS_MAX;
use levada_sql::plan::{Plan, QueryPlan};
use levada_sql::syntax::Statement;
use levada_threads::WeakMap;
use serde_json::json;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::costs::{Costs, specs_of};
use super::members;
use crate::error::QueryCause;
use crate::key_index::KeyHash;
use crate::prepared::PreparedQuery;
use crate::request_context::RequestContext;
use crate::run::Sharing;
use crate::runs::Slot;
use crate::service::QueryService;

/// Equal requests that come together wait for one plan.
pub(crate) async fn prepare_once(
    service: &QueryService,
    context: &RequestContext,
    statement: &Arc<Statement>,
    slot: &Slot<Option<Arc<PreparedQuery>>>,
) -> Result<Arc<PreparedQuery>, QueryCause> {
    let mut known = slot.lock().await;
    if let Some(prepared) = known.as_ref().filter(|prepared| prepared.is_current(&service.engine.image())) {
        return Ok(prepared.clone());
    }
    Ok(known.insert(Arc::new(prepare(service, context, statement).await?)).clone())
}

/// A rebuild can change the columns, so a query that has waited for one is planned again. A live query waits in its
/// run.
pub(crate) async fn prepare(
    service: &QueryService,
    context: &RequestContext,
    statement: &Arc<Statement>,
) -> Result<PreparedQuery, QueryCause> {
    let mut wait = context.wait();
    loop {
        let image = service.engine.image();
        let prepared = match prepare_now(service, context, statement).await {
            Err(QueryCause::Sql(_)) if service.mirrors.wait_for_declarations(&image, take(&mut wait)).await => continue,
            prepared => prepared?,
        };
        if statement.is_live || !prepared.is_rebuilt(&service.engine.image()) {
            return Ok(prepared);
        }
        service.wait_for_publishing(&prepared.topics).await?;
    }
}

async fn prepare_now(
    service: &QueryService,
    context: &RequestContext,
    statement: &Arc<Statement>,
) -> Result<PreparedQuery, QueryCause> {
    let (planned, mut slips) = service.plan_with_own_image(context, statement).await?;
    let Plan::Query(mut plan) = planned.plan else { unreachable!("the statement is a SELECT") };
    let memberships = take(&mut plan.memberships);
    let mut prepared = prepare_plan(service, context, statement, *plan, &planned.image, &planned.used_names).await?;
    for plan in memberships {
        let inner = prepare_plan(service, context, statement, plan, &planned.image, &planned.used_names).await?;
        let further = inner.topics.iter().filter(|topic| !prepared.topics.contains(topic));
        prepared.topics = prepared.topics.iter().chain(further).cloned().collect();
        prepared.modules.extend_from_slice(&inner.modules);
        prepared.memberships.push(Arc::new(inner));
    }
    members::check_writers(&prepared)?;
    if !context.who.acts_for_ticket() {
        let image = &planned.image;
        let mut specs = prepared.specs.iter();
        slips.extend(
            specs.find_map(|spec| old_rows_warning(image, spec, &[]).or_else(|| migrated_rows_warning(image, spec))),
        );
        let is_throttled = statement.is_live || (prepared.plan.is_push && prepared.plan.is_table);
        if !is_throttled && prepared.interval_ms.is_some_and(|interval_ms| interval_ms > 0) {
            slips.push(Warning::advice(
                "interval_ms has no effect on this query, which sends every row: it throttles only live queries, and \
                 push queries whose result is a table, such as one with GROUP BY",
            ));
        }
    }
    Ok(PreparedQuery { slips, is_sampled: planned.is_sampled, ..prepared })
}

pub(crate) async fn prepare_plan(
    service: &QueryService,
    context: &RequestContext,
    statement: &Statement,
    plan: QueryPlan,
    image: &Arc<Image>,
    used_names: &BTreeSet<String>,
) -> Result<PreparedQuery, QueryCause> {
    let specs = specs_of(&plan)?;
    let request = &context.request;
    let costs = Costs::new(&plan, &specs, image, &service.feeds, &context.who);
    let mut properties = costs.properties(request.interval_ms);
    properties.is_routed |= statement.is_live && costs.wakes_only_for_own_rows();
    let keeps_groups = costs.keeps_groups();
    let Costs { documents, terms, .. } = costs;
    let mut prepared = PreparedQuery {
        sql: context.text_of(statement).chars().take(SQL_LISTED_TEXT_CHARS_MAX).collect::<String>().into(),
        topics: stored_topics(&plan, &specs).into(),
        modules: specs.iter().flat_map(|spec| spec.modules()).map(|module| module.name.clone()).collect(),
        properties,
        wait: context.wait(),
        interval_ms: request.interval_ms,
        run_hash: None,
        slips: Vec::new(),
        memberships: Vec::new(),
        description: OnceCell::new(),
        image: image.clone(),
        used_names: used_names.iter().cloned().collect(),
        is_sampled: false,
        is_live: statement.is_live,
        is_materialized: false,
        added_streams: OnceLock::new(),
        whole_topics: OnceLock::new(),
        keeps_groups,
        planned_at: Instant::now(),
        plan,
        specs,
        terms,
    };
    if properties.sharing != Sharing::None && request.cursor.is_none() {
        prepared.run_hash = Some(run_hash(service, &context.who, &prepared, &documents).await);
    }
    Ok(if statement.is_live { compact_copy(service, &prepared) } else { prepared })
}

/// A node keeps the plans of very many live queries. A clone has no spare capacity, and a stage without a parameter is
/// the same for all customers.
fn compact_copy(service: &QueryService, prepared: &PreparedQuery) -> PreparedQuery {
    static DOCUMENTS: LazyLock<WeakMap<KeyHash, ProcessorDocument>> = LazyLock::new(WeakMap::default);
    static SPECS: LazyLock<WeakMap<KeyHash, ProcessorSpec>> = LazyLock::new(WeakMap::default);
    let mut copy = prepared.clone();
    for (stage, spec) in copy.plan.stages.iter_mut().zip(&mut copy.specs) {
        let text = serde_json::to_vec(&stage.document).expect("plain data has a JSON form");
        let hash = service.indexes.hasher.hash(&text);
        stage.document = DOCUMENTS.get_or_insert_with(hash, || ProcessorDocument::clone(&stage.document));
        *spec = SPECS.get_or_insert_with(hash, || ProcessorSpec::clone(spec));
        // Only `EXPLAIN` shows them, and it plans for itself.
        stage.relations = String::new();
    }
    copy
}

fn stored_topics(plan: &QueryPlan, specs: &[Arc<ProcessorSpec>]) -> Vec<TopicName> {
    let mut topics: Vec<TopicName> = Vec::new();
    for source in specs.iter().flat_map(|spec| &spec.sources) {
        if plan.sources.iter().any(|named| named.topic == source.topic.as_str()) && !topics.contains(&source.topic) {
            topics.push(source.topic.clone());
        }
    }
    topics
}

pub(crate) fn request_hash(service: &QueryService, context: &RequestContext) -> KeyHash {
    let request = serde_json::to_string(&*context.request).expect("plain data has a JSON form");
    service.indexes.hasher.hash(format!("{}{request}{:?}", scope(&context.who), context.page_params).as_bytes())
}

/// Equal for the bearers of tickets whose plans differ only in their memberships, and not in the values that these have
/// given.
pub(crate) fn outer_hash(service: &QueryService, who: &Principal, prepared: &PreparedQuery) -> KeyHash {
    let rest = json!([scope(who), &*prepared.sql, prepared.used_names, prepared.wait, prepared.interval_ms]);
    service.indexes.hasher.hash(format!("{rest}{}", prepared.plan_text()).as_bytes())
}

/// The documents have the parameters, and all that the query uses of declarations. So a replaced declaration gives
/// another hash, as a new version of a module or a changed topic does.
async fn run_hash(service: &QueryService, who: &Principal, prepared: &PreparedQuery, documents: &str) -> KeyHash {
    let mut digests = Vec::new();
    for module in prepared.specs.iter().flat_map(|spec| spec.modules()) {
        // The start of the run reports a missing module.
        digests.push(service.engine.find_module(module).await.ok().map(|(_, version)| version.digest));
    }
    let topics = prepared.topics.iter().filter_map(|name| prepared.image.topics.get(name));
    let topics: Vec<_> = topics.map(|topic| (topic.id, &topic.config)).collect();
    // A run ends when one of its names changes, so all its viewers must use the same ones.
    let rest = json!([scope(who), prepared.used_names, digests, topics, prepared.wait, prepared.interval_ms]);
    service.indexes.hasher.hash(format!("{rest}{documents}").as_bytes())
}

/// All that decides what a principal may see, apart from the end of its login. Only viewers with equal ones share a
/// run. So each viewer gets the warnings that its own permissions allow.
fn scope(who: &Principal) -> serde_json::Value {
    who.read_login(|login| json!([who.as_str(), login.groups, login.ticket_topics, who.acts_for_ticket()]))
}
