//! Makes the stages of a plan and their sources. Not here: their work (`stages`).

use std::sync::Arc;
use std::time::Duration;

use levada_api::RowKindWord;
use levada_engine::StartPosition;
use levada_model::Timestamp;
use levada_processors::{
    CompiledDocument, InputRole, MemoryRun, ProcessorError, ProcessorSpec, RunMode, SourceSpec, reads_stored,
};
use levada_sql::RoutingTerm;
use levada_sql::plan::{self, QueryPlan};
use tokio::sync::{Notify, OnceCell};

use super::look_ups::LookUps;
use super::{Inputs, Origin, Run, Stage, Stages};
use crate::error::QueryCause;
use crate::key_index::TimeSelection;
use crate::prepared::PreparedQuery;
use crate::query::once::OnceStage;
use crate::query::source_warnings::SourceWarnings;
use crate::query::sources::{
    Begin, KeyFilter, QueryKind, Source, SourceNotes, SourceOptions, SourceOrder, Sources, can_route,
};
use crate::query::table_scan::RowSelection;
use crate::service::QueryService;

/// The records that are read and not merged yet take at most about this part (1/N) of a query's memory.
const READ_PART: usize = 8;
/// The state of a stage that holds stream time back during its history takes at most about 1/N of a query's memory.
const HELD_PART: usize = 3;

impl Stages {
    pub(in crate::query) async fn new(service: &Arc<QueryService>, inputs: Inputs) -> Result<Self, QueryCause> {
        let Inputs { ref permissions, ref prepared, ref compiled, ref commits, now, wait, memory_bytes } = inputs;
        let PreparedQuery { plan, specs, terms, is_live, .. } = &**prepared;
        let engine = &service.engine;
        let mut stages = Vec::<Stage>::with_capacity(plan.stages.len());
        let mut sources = Vec::with_capacity(plan.sources.len());
        let woken = Arc::new(Notify::new());
        let user = engine.module_user(&permissions.who, permissions.topics.clone());
        if !permissions.modules.is_empty() {
            user.check_quota().map_err(ProcessorError::from)?;
        }
        let updates_warning = specs.iter().find_map(|spec| service.processors.updates_warning(spec));
        let slices = service.processors.slices(&permissions.who);
        let operators = &service.processors.operators;
        let histories = plan::Stage::history_topics(&plan.stages);
        for (stage, (planned, spec)) in plan.stages.iter().zip(specs).enumerate() {
            let gives_history = histories.contains(&&planned.document.sink.topic);
            if let Some(operation) = &planned.once {
                let earlier =
                    spec.sources.iter().filter_map(|source| stages.iter().position(|stage| stage.sink == source.topic));
                let origins = earlier.map(Origin::Stage).collect();
                let run = OnceStage::new(operation, now, &slices).await?;
                stages.push(Stage::new(Run::Once(Box::new(run)), spec, origins, gives_history));
                continue;
            }
            let mode = if plan.is_push || gives_history {
                RunMode::Push
            } else {
                RunMode::Bounded { now, has_one_row: planned.has_one_row }
            };
            for module in spec.modules() {
                engine.find_module(module).await?;
            }
            let for_this_run = OnceCell::new();
            let cell = compiled.get(stage).map_or(&for_this_run, Arc::as_ref);
            let document =
                cell.get_or_try_init(|| CompiledDocument::new(&slices, &user, spec, mode, operators)).await?;
            let mut run = MemoryRun::new(engine, &slices, &user, spec, document, mode).await?;
            let mut origins = Vec::new();
            if gives_history {
                run.give_history();
                if !plan.is_push {
                    run.stop_clock(now);
                }
            }
            for (source, term) in spec.sources.iter().zip(&terms[stage]) {
                if let Some(earlier) = stages.iter().position(|earlier| earlier.sink == source.topic) {
                    for role in run.roles(&source.topic) {
                        run.add_input(&source.topic, role);
                        origins.push(match role {
                            InputRole::All | InputRole::Left => Origin::Stage(earlier),
                            InputRole::Right => Origin::TableOfStage(earlier),
                        });
                    }
                    stages[earlier].run.document().iter().for_each(|earlier| run.follow_stage(earlier));
                    continue;
                }
                let topic = engine.readable_topic(&permissions.who, &source.topic).await?;
                let [reads_stored_keys, _] = reads_stored(spec, &source.topic);
                let has_own_tail = permissions.who.acts_for_ticket() && matches!(source.start, StartPosition::Tail(_));
                let route = term.as_ref().filter(|term| can_route(&planned.document, term));
                let read = planned.reads.iter().find(|read| read.topic == source.topic.as_str());
                for role in run.roles(&source.topic) {
                    let (begin, selection, times) = match gives_history {
                        true => (Begin::History, RowSelection::All, None),
                        false => begin(plan, stage, source, role, term.as_ref(), now),
                    };
                    let order = match begin {
                        Begin::Stream(..) | Begin::CurrentRows | Begin::LookedUpRows => {
                            read.and_then(|read| read.order.as_ref())
                        }
                        Begin::History | Begin::Given(_) => None,
                    };
                    let awaits_keys = matches!((role, &begin), (InputRole::All, Begin::Stream(..)))
                        && plan.look_ups.iter().any(|look_up| look_up.stage == stage);
                    sources.push(Source {
                        stage,
                        role,
                        topic: topic.clone(),
                        notes: is_live.then(|| SourceNotes::new(engine, &topic, term.as_ref(), &plan.live, now)),
                        begin,
                        cut: commits.cut(&source.topic),
                        selection,
                        times,
                        order: order.map(|order| SourceOrder::new(order, now)),
                        indexed: Vec::new(),
                        awaits_keys,
                        reads_stored_keys,
                        key_columns: read.and_then(|read| read.key_columns.clone()).map(Box::new),
                        subscription: plan
                            .is_push
                            .then(|| service.feeds.subscribe_routed(&topic, route, &permissions.who, &woken)),
                        key_filter: route.and_then(|term| KeyFilter::new(engine, &source.topic, term)),
                        tail_term: if has_own_tail { term.clone().map(Box::new) } else { None },
                        is_open: false,
                    });
                }
            }
            stages.push(Stage::new(Run::Document(Box::new(run)), spec, origins, gives_history));
        }
        let joins = plan.stages.iter().filter_map(|stage| stage.document.join.as_ref());
        let delays =
            joins.clone().filter(|join| join.right.row.kind == RowKindWord::Table).filter_map(|join| join.grace_ms);
        let options = SourceOptions {
            kind: kind_of(plan),
            has_join: joins.count() > 0,
            wait,
            delay: Duration::from_millis(delays.max().unwrap_or(0)),
        };
        let look_ups = plan.look_ups.iter().filter(|look_up| !stages[look_up.stage].gives_history);
        let may_begin_again = sources.iter().any(|source| source.order.is_some() || source.cut.is_some())
            || (permissions.who.acts_for_ticket() && !plan.is_push && sources.len() > 1);
        Ok(Self {
            service: service.clone(),
            look_ups: LookUps::new(look_ups.cloned().collect()),
            stages,
            sources: Sources::new(service, permissions, options, sources, woken),
            source_warnings: SourceWarnings::new(service, permissions.clone(), prepared),
            updates_warning,
            connected: 0,
            is_push: plan.is_push,
            read_bytes: memory_bytes / READ_PART,
            held_bytes: memory_bytes / HELD_PART,
            inputs: may_begin_again.then(|| Box::new(inputs)),
        })
    }
}

impl Stage {
    fn new(run: Run, spec: &ProcessorSpec, origins: Vec<Origin>, gives_history: bool) -> Self {
        let merges = spec.operator.is_some();
        Self { run, sink: spec.sink.clone(), merges, origins, gives_history }
    }
}

fn kind_of(plan: &QueryPlan) -> QueryKind {
    if plan.allows_cursor {
        QueryKind::PushWithCursor
    } else if plan.is_push {
        QueryKind::Push
    } else {
        QueryKind::Bounded
    }
}

/// What an input of a stage gives first, and the rows and times that an index selects there.
fn begin(
    plan: &QueryPlan,
    stage: usize,
    source: &SourceSpec,
    role: InputRole,
    term: Option<&RoutingTerm>,
    now: Timestamp,
) -> (Begin, RowSelection, Option<TimeSelection>) {
    let read = plan.stages[stage].reads.iter().find(|read| read.topic == source.topic.as_str());
    let bounds = read.and_then(|read| plan.sources.get(read.source?));
    if let Some(records) = bounds.and_then(|bounds| bounds.records.clone()) {
        return (Begin::Given(records), RowSelection::All, None);
    }
    let begin = match role {
        InputRole::Right => return (Begin::History, RowSelection::All, None),
        InputRole::All if read.is_some_and(|read| read.is_table) => {
            let is_looked_up = plan.look_ups.iter().any(|look_up| look_up.stage == stage);
            if is_looked_up { Begin::LookedUpRows } else { Begin::CurrentRows }
        }
        InputRole::All | InputRole::Left => {
            Begin::Stream(source.start, bounds.and_then(|bounds| bounds.time_from.as_ref()?.at(now)))
        }
    };
    let term = read.and_then(|read| read.term.as_ref()).or(term);
    let selection = match (bounds.and_then(|bounds| bounds.keys.clone()), term) {
        _ if plan.is_push && matches!(begin, Begin::Stream(..)) => RowSelection::All,
        (Some(keys), _) => RowSelection::Keys(keys),
        (None, Some(term)) => RowSelection::Term(term.clone()),
        (None, None) if let Some(read) = read.filter(|read| !read.union.is_empty()) => {
            RowSelection::Union(read.union.clone())
        }
        (None, None) => RowSelection::All,
    };
    let range = read.and_then(|read| read.range.as_ref());
    (begin, selection, range.map(|range| TimeSelection { column: range.column.clone(), range: range.at(now) }))
}
