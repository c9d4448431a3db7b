//! `SHOW`, `DESCRIBE` and `EXPLAIN`.

use levada_api::SqlColumn;
use levada_model::{Resource, TopicName, Warning};
use levada_processors::{ProcessorInfo, ProcessorState};
use levada_sql::plan::{Column, Declaration, QueryPlan, ShowKind, Stage};
use levada_sql::{FunctionKind, functions};
use serde_json::{Value, json};

use super::persistent::name_dead_letter_topics;
use super::{Answer, Attempt, checked_name};
use crate::catalog::Catalog;
use crate::error::QueryCause;
use crate::sample::{sample, sample_if_readable};

const STRING: &str = "STRING";
const STRINGS: &str = "ARRAY<STRING>";
const DESCRIPTION: [(&str, &str); 3] = [("name", STRING), ("type", STRING), ("key", "BOOLEAN")];

/// A result while its rows are added.
pub(super) struct List {
    /// Names and types.
    columns: &'static [(&'static str, &'static str)],
    rows: Vec<String>,
}

/// What `EXPLAIN` says about a whole `SELECT`, in the row of its last stage.
pub(crate) struct QueryCosts {
    /// Whether the query is routed, indexed and shared, with a line for each.
    pub(crate) cost: String,
    /// Statements that avoid a scan for each value of a parameter.
    pub(crate) advice: Option<String>,
}

impl Attempt<'_> {
    pub(super) async fn show(&self, kind: ShowKind) -> Result<Answer, QueryCause> {
        let list: fn(&Catalog<'_>) -> List = match kind {
            ShowKind::Streams => |catalog| list_declarations(catalog, false),
            ShowKind::Tables => |catalog| list_declarations(catalog, true),
            ShowKind::Views => list_views,
            ShowKind::MaterializedViews => list_materialized_views,
            ShowKind::Topics => list_topics,
            ShowKind::Functions => list_functions,
            ShowKind::Queries => {
                let (processors, _) = self.service.processors.processors(self.who, None, usize::MAX).await?;
                return Ok(list_queries(&processors).into());
            }
        };
        Ok(self.service.read_catalog(self.who, self.image.clone(), list).await.into())
    }

    /// Lists the columns. If none are declared, shows the fields of the last records, which needs read permission.
    pub(super) async fn describe(&self, declaration: &Declaration) -> Result<Answer, QueryCause> {
        let mut list = List::new(&DESCRIPTION);
        let columns = declaration.selected_columns()?;
        if declaration.is_table() && !columns.iter().any(|column| column.is_key) {
            list.add(&[json!("ROWKEY"), json!(STRING), json!(true)]);
        }
        columns.iter().for_each(|column| list.add(&describe_column(column)));
        if declaration.row.columns.is_none() {
            let topic = checked_name(TopicName::new(&declaration.topic), self.span)?;
            let topic = self.service.engine.readable_topic(self.who, &topic).await?;
            for name in sample(&self.service.processors, self.who, &topic).await?.names {
                list.add(&[json!(name), json!("JSON"), json!(false)]);
            }
        }
        Ok(list.into())
    }

    /// Lists a view's columns. For a `*` over undeclared fields, shows those of the last records, if they may be read.
    pub(super) async fn describe_view(&self, query: &QueryPlan) -> Answer {
        let mut rows: Vec<_> = query.columns.iter().map(describe_column).collect();
        for open in query.open_fields.iter().rev() {
            let Some(source) = open.source else { continue };
            let sample = sample_if_readable(self.service, self.who, &query.sources[source].topic).await;
            let names = sample.unwrap_or_default().names.into_iter().map(|name| format!("{}{name}", open.prefix));
            let fields = names.filter(|name| query.columns.iter().all(|column| column.name != *name));
            rows.splice(open.at..open.at, fields.map(|name| [json!(name), json!("JSON"), json!(false)]));
        }
        let mut list = List::new(&DESCRIPTION);
        rows.iter().for_each(|row| list.add(row));
        list.into()
    }
}

pub(crate) fn explain(mut stages: Vec<Stage>, costs: Option<QueryCosts>) -> Answer {
    // Bounded and push queries have no sink of their own, and no dead letters.
    if stages.last().is_some_and(|last| TopicName::new(&last.document.sink.topic).is_ok_and(|sink| !sink.is_internal()))
    {
        name_dead_letter_topics(&mut stages);
    }
    let mut list = List::new(&[
        ("processor", STRING),
        ("document", "JSON"),
        ("plan", STRING),
        ("cost", STRING),
        ("advice", STRING),
    ]);
    for (index, stage) in stages.iter().enumerate() {
        // As text, so that the fields keep their order, and a config its digits.
        let document = serde_json::to_string(&stage.once.is_none().then_some(&stage.document))
            .expect("plain data has a JSON form");
        let costs = if index + 1 == stages.len() { costs.as_ref() } else { None };
        list.add_json(vec![
            json!(stage.name).to_string(),
            document,
            json!(stage.relations).to_string(),
            json!(costs.map(|costs| &costs.cost)).to_string(),
            json!(costs.and_then(|costs| costs.advice.as_ref())).to_string(),
        ]);
    }
    list.into()
}

fn describe_column(column: &Column) -> [Value; 3] {
    [json!(column.name), json!(column.sql_type.to_string()), json!(column.is_key)]
}

fn list_declarations(catalog: &Catalog<'_>, tables: bool) -> List {
    let mut list = List::new(&[("name", STRING), ("topic", STRING), ("key_format", STRING), ("value_format", STRING)]);
    for declaration in catalog.declarations().filter(|declaration| declaration.is_table() == tables) {
        let [key, value] = [json!(declaration.row.format.key), json!(declaration.row.format.value)]
            .map(|word| json!(word.as_str().map(str::to_uppercase)));
        list.add(&[json!(declaration.name), json!(declaration.topic), key, value]);
    }
    list
}

fn list_views(catalog: &Catalog<'_>) -> List {
    let mut list = List::new(&[("name", STRING), ("statement", STRING)]);
    for (name, view) in catalog.views() {
        list.add(&[json!(name), json!(view.statement)]);
    }
    list
}

/// The statement needs the permission to see the query.
fn list_materialized_views(catalog: &Catalog<'_>) -> List {
    let mut list = List::new(&[("name", STRING), ("topic", STRING), ("statement", STRING)]);
    for (name, processor) in &catalog.image.processors {
        let Some((_, query)) = processor.spec.view().zip(processor.spec.sql.query.as_ref()) else { continue };
        if catalog.is_declared(&query.writes) {
            let statement = catalog.sees(Resource::Processor(name)).then_some(&query.statement);
            list.add(&[json!(name), json!(processor.spec.sink), json!(statement)]);
        }
    }
    list
}

fn list_topics(catalog: &Catalog<'_>) -> List {
    let mut list = List::new(&[("name", STRING), ("partitions", "INT"), ("replicas", "INT")]);
    for name in catalog.topics() {
        let topic = &catalog.image.topics[name];
        let replicas = topic.partitions.first().map(|row| row.replicas.len() - row.adding.len());
        list.add(&[json!(name), json!(topic.active_count()), json!(replicas)]);
    }
    list
}

/// Lists the functions, beginning with those that call modules.
fn list_functions(catalog: &Catalog<'_>) -> List {
    let mut list = List::new(&[("name", STRING), ("kind", STRING), ("signatures", STRINGS), ("description", STRING)]);
    for function in catalog.functions() {
        let kind = if function.is_aggregate { FunctionKind::Aggregate } else { FunctionKind::Scalar };
        let signature = format!("{}({}) -> {}", function.name, function.parameters.join(", "), function.returns);
        let description = format!("Calls the module {}.", function.module);
        list.add(&[json!(function.name), json!(kind.as_str()), json!([signature]), json!(description)]);
    }
    for (name, function) in functions()
        .flat_map(|function| [function.name].into_iter().chain(function.aliases()).map(move |name| (name, function)))
    {
        list.add(&[json!(name), json!(function.kind().as_str()), json!(function.signatures), json!(function.summary)]);
    }
    list
}

/// A query has the state of its worst stage, and the lag of all.
fn list_queries(processors: &[ProcessorInfo]) -> List {
    let mut list = List::new(&[
        ("name", STRING),
        ("state", STRING),
        ("lag", "BIGINT"),
        ("writes", STRING),
        ("processors", STRINGS),
        ("message", STRING),
        ("statement", STRING),
        ("rebuild", STRING),
    ]);
    for last in processors {
        let Some(query) = last.query.as_ref().filter(|query| *query.name() == last.name) else { continue };
        let stages: Vec<_> = processors.iter().filter(|stage| query.stages.contains(&stage.name)).collect();
        let failure = stages.iter().find_map(|stage| match &stage.state {
            ProcessorState::Failed { reason, .. } => Some(reason),
            ProcessorState::Running | ProcessorState::Paused => None,
        });
        let state = match failure {
            Some(_) => "FAILED",
            None if last.state == ProcessorState::Paused => "PAUSED",
            None => "RUNNING",
        };
        // A stage has no tasks while its positions are not known.
        let is_known = query.topics.is_empty() || stages.iter().all(|stage| !stage.tasks.is_empty());
        let lag = is_known.then(|| stages.iter().flat_map(|stage| &stage.tasks).map(|task| task.lag).sum::<u64>());
        let message = query_message(failure, &stages, last);
        let [writes, names, statement] = [json!(query.writes), json!(query.stages), json!(query.statement)];
        let rebuild = json!(last.rebuild.as_ref().map(ToString::to_string));
        list.add(&[json!(last.name), json!(state), json!(lag), writes, names, json!(message), statement, rebuild]);
    }
    list
}

/// Why a query has failed, the warnings of its stages, why its tasks wait, and what else its result lacks.
fn query_message(failure: Option<&String>, stages: &[&ProcessorInfo], last: &ProcessorInfo) -> Option<String> {
    let warnings: Vec<_> = stages.iter().flat_map(|stage| stage.warnings.iter().cloned()).collect();
    let waits =
        stages.iter().flat_map(|stage| &stage.tasks).filter_map(|task| Some(task.waiting.as_ref()?.reason.clone()));
    let own = failure.cloned().into_iter().chain(warnings.iter().map(Warning::to_string)).chain(waits);
    let mut parts = Vec::new();
    for part in own.chain(last.further_warnings(&warnings).map(Warning::to_string)) {
        if !parts.contains(&part) {
            parts.push(part);
        }
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}

impl List {
    pub(super) fn new(columns: &'static [(&'static str, &'static str)]) -> Self {
        Self { columns, rows: Vec::new() }
    }

    /// Adds a row, with a value for each column.
    pub(super) fn add(&mut self, values: &[Value]) {
        self.add_json(values.iter().map(Value::to_string).collect());
    }

    fn add_json(&mut self, values: Vec<String>) {
        let members = self.columns.iter().zip(values).map(|((name, _), value)| format!("\"{name}\":{value}"));
        self.rows.push(format!("{{{}}}", members.collect::<Vec<_>>().join(",")));
    }
}

impl From<List> for Answer {
    fn from(List { columns, rows }: List) -> Self {
        let columns = columns.iter().map(|&(name, sql_type)| SqlColumn {
            name: name.to_owned(),
            sql_type: sql_type.to_owned(),
            key: false,
        });
        Self::Rows { columns: columns.collect(), rows }
    }
}
