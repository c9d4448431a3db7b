//! Cuts a tree of relations into stages. Each stage costs a topic and a commit, so a stage ends only where a second
//! state begins. The relations without state become steps of their neighbours.

use levada_api::{
    AfterSteps, JoinSide, ProcessorAggregate, ProcessorDocument, ProcessorInput, ProcessorJoin, ProcessorOver,
    ProcessorRank, ProcessorRow, ProcessorSource, ProcessorStep, ProcessorTable, RowKindWord, SelectStep, SqlAggregate,
};

use super::explain;
use super::relation::{Aggregate, Join, Operation, Relation, Scan, too_many_stages};
use super::shape::Kind;
use crate::error::{Span, SqlError};
use crate::limits::{SQL_STAGES_MAX, SQL_TOP_ROWS_MAX};
use crate::once::{self, OnceOperation};
use crate::plan::catalog::{Column, columns_text, in_key_order, row_kind};
use crate::plan::expressions::trees::{condition_text, rewrite};
use crate::plan::planner::Mode;
use crate::plan::types::{Stage, TopicRead};
use crate::syntax::{Expr, List, Name, SelectItem, parse_expression, parse_select_list};

/// Longest `HAVING` that gets the conditions of an outer query. These repeat the expressions of the columns that they
/// use.
const MERGED_HAVING_BYTES_MAX: usize = 8 << 10;

/// The stages of one query, while they are made.
pub(in crate::plan) struct Stages<'a> {
    name: &'a str,
    mode: Mode,
    /// Where the users' streams begin, and where those begin that need their history.
    starts: [&'a str; 2],
    span: Span,
    done: Vec<Stage>,
}

/// A stage that can still take steps. Before it has a state, a later relation may take it over as its input.
#[derive(Default)]
struct Draft {
    document: ProcessorDocument,
    once: Option<OnceOperation>,
    reads: Vec<TopicRead>,
    has_one_row: bool,
    /// Whether its last steps can give a tombstone for a row that never was in its sink.
    filters_table: bool,
    lines: Vec<String>,
}

impl<'a> Stages<'a> {
    pub(in crate::plan) fn new(name: &'a str, mode: Mode, starts: [&'a str; 2], span: Span) -> Self {
        Self { name, mode, starts, span, done: Vec::new() }
    }

    /// The stages for the result of a query. Each writes its own internal topic, until the caller gives the last one
    /// another sink. `key` is none if the result is a stream.
    pub(in crate::plan) fn cut(
        mut self,
        result: &Relation,
        key: Option<&[String]>,
        is_open: bool,
    ) -> Result<Vec<Stage>, SqlError> {
        let mut drafts = Vec::new();
        for relation in result.inputs_first() {
            let inputs = drafts.split_off(drafts.len() - relation.inputs.len());
            drafts.push(self.draft(relation, inputs)?);
        }
        let mut draft = drafts.pop().expect("the result is the last relation");
        match key {
            Some(key) if self.mode != Mode::Bounded => draft = self.end_table(draft, result, key, is_open)?,
            None if result.shape.kind == Kind::Growing && self.mode != Mode::Bounded => {
                _ = draft.steps_after(Kind::Rows)
            }
            _ => (),
        }
        self.add(draft, self.name.to_owned()).and(Ok(self.done))
    }

    /// Ends a stage whose result is a table. Only state knows whether a row that fails a condition has passed it
    /// before. A persistent query on stored tables always has that state, so that it can get a condition later.
    fn end_table(
        &mut self,
        mut draft: Draft,
        result: &Relation,
        key: &[String],
        is_open: bool,
    ) -> Result<Draft, SqlError> {
        if let Some(after) = &mut draft.document.after {
            after.kind = RowKindWord::Table;
        }
        if !draft.filters_table && (self.mode != Mode::Persistent || draft.has_state()) {
            return Ok(draft);
        }
        let mut row = open_table();
        if self.mode == Mode::Persistent && !is_open {
            row = stage_row(&in_key_order(&result.columns, key), true);
            row.format.key = result.shape.key_format;
            row.windowed = result.shape.window.is_some() && key.len() == result.shape.key.len();
        }
        let mut draft = self.without_state(draft, Some(row))?;
        draft.document.table = Some(ProcessorTable { old_rows: false });
        Ok(draft)
    }

    /// `drafts` has those of its inputs.
    fn draft(&mut self, relation: &Relation, mut drafts: Vec<Draft>) -> Result<Draft, SqlError> {
        let inputs = &relation.inputs[..];
        let is_bounded = self.mode == Mode::Bounded;
        let mut draft = match &relation.operation {
            Operation::Scan(scan) => self.scan(scan),
            Operation::Filter(conditions) => self.filter(drafts.remove(0), &inputs[0], conditions)?,
            Operation::Project(items) => self.project(drafts.remove(0), &inputs[0], items)?,
            Operation::Call(call) => {
                let mut draft = self.for_steps(drafts.remove(0), &inputs[0])?;
                draft.steps(self.kind_of(&inputs[0])).push(ProcessorStep::Call(call.clone()));
                draft
            }
            Operation::Aggregate(aggregate) => self.aggregate(drafts.remove(0), aggregate)?,
            Operation::Join(join) => self.join(drafts, relation, join)?,
            Operation::Union { time } => self.union(drafts, relation, time.as_ref())?,
            Operation::OneRow => self.once(drafts, once::Operation::OneRow)?,
            Operation::Sort(sort) => self.once(drafts, once::Operation::Sort(sort.clone()))?,
            Operation::OnceJoin(join) => self.once(drafts, once::Operation::Join(join.clone()))?,
            Operation::Rank(call, top) if is_bounded => self.once(
                drafts,
                once::Operation::Over { input: inputs[0].types(), calls: vec![call.clone()], top: Some(*top) },
            )?,
            Operation::Over { calls, .. } if is_bounded => {
                self.once(drafts, once::Operation::Over { input: inputs[0].types(), calls: calls.clone(), top: None })?
            }
            Operation::Rank(call, top) => {
                let mut draft =
                    self.for_groups(drafts.remove(0), top.subtracts, Some(stage_row(&inputs[0].columns, false)))?;
                let input = columns_text(&inputs[0].columns, false);
                let limit = top.limit.min(SQL_TOP_ROWS_MAX) as u32;
                draft.document.rank =
                    Some(ProcessorRank { input, call: calls_text([call]), limit, subtract: top.subtracts });
                draft
            }
            Operation::Over { calls, grace_ms } => {
                let mut draft = self.for_groups(drafts.remove(0), false, Some(stage_row(&inputs[0].columns, false)))?;
                let input = columns_text(&inputs[0].columns, false);
                draft.document.over = Some(ProcessorOver { input, calls: calls_text(calls), grace_ms: *grace_ms });
                draft
            }
        };
        draft.lines = explain::lines(relation, draft.lines);
        Ok(draft)
    }

    /// A table is always read from its start.
    fn scan(&self, scan: &Scan) -> Draft {
        let start = if scan.read.is_table { "earliest" } else { self.starts[usize::from(scan.needs_history)] };
        let row = Some(scan.row.clone()).filter(|row| *row != ProcessorRow::default());
        let document =
            ProcessorDocument { sources: vec![source(&scan.read.topic, start)], row, ..ProcessorDocument::default() };
        Draft { document, reads: vec![scan.read.clone()], ..Draft::default() }
    }

    fn filter(&mut self, draft: Draft, input: &Relation, conditions: &[Expr]) -> Result<Draft, SqlError> {
        let mut draft = self.for_steps(draft, input)?;
        let ProcessorDocument { aggregate, after, .. } = &mut draft.document;
        if let (Some(ProcessorAggregate { sql: Some(calls), .. }), None) = (aggregate, after)
            && let Some(having) = merged_having(calls, conditions)
        {
            calls.having = Some(having);
            return Ok(draft);
        }
        draft.filters_table |= input.shape.is_table();
        let step = SelectStep { condition: condition_text(conditions.to_vec()), columns: None };
        draft.steps(self.kind_of(input)).push(ProcessorStep::Select(step));
        Ok(draft)
    }

    fn project(&mut self, draft: Draft, input: &Relation, items: &[SelectItem]) -> Result<Draft, SqlError> {
        let mut draft = self.for_steps(draft, input)?;
        let columns = Some(List(items).to_string());
        let steps = draft.steps(self.kind_of(input));
        match steps.last_mut() {
            Some(ProcessorStep::Select(filter)) if filter.columns.is_none() => filter.columns = columns,
            _ => steps.push(ProcessorStep::Select(SelectStep { condition: None, columns })),
        }
        Ok(draft)
    }

    fn aggregate(&mut self, draft: Draft, aggregate: &Aggregate) -> Result<Draft, SqlError> {
        let Aggregate { group_by, calls, window, emit, has_one_row, .. } = aggregate.clone();
        let mut draft = self.for_groups(draft, calls.subtract, None)?;
        let aggregate = Some(ProcessorAggregate { sql: Some(calls), ..ProcessorAggregate::default() });
        draft.document = ProcessorDocument { group_by: Some(group_by), aggregate, window, emit, ..draft.document };
        Ok(Draft { has_one_row, filters_table: false, ..draft })
    }

    fn join(&mut self, drafts: Vec<Draft>, relation: &Relation, join: &Join) -> Result<Draft, SqlError> {
        let mut joined = Draft::default();
        let mut sides = Vec::new();
        let mut key_suffix = "";
        for (index, (draft, input)) in drafts.into_iter().zip(&relation.inputs).enumerate() {
            let row =
                if join.reads_table[index] { keyed_row(input, key_suffix) } else { stage_row(&input.columns, false) };
            if draft.has_state() {
                key_suffix = "b";
            }
            let mut draft = self.without_state(draft, Some(row))?;
            let ProcessorDocument { sources, inputs, row, steps, .. } = &mut draft.document;
            sides.push(JoinSide {
                topic: sources[0].topic.clone(),
                inputs: std::mem::take(inputs),
                row: row.take().unwrap_or_default(),
                steps: std::mem::take(steps),
                on: join.on[index].as_deref().map(|on| List(on).to_string()),
                window_key: join.window_keys[index].clone(),
            });
            joined.take_sources(draft, join.reads_table == [false, true], join.span)?;
        }
        let [left, right] = sides.try_into().expect("a join has two inputs");
        let &Join { kind, grace_ms, keeps_left_time, within_ms, .. } = join;
        let (before_ms, after_ms) = within_ms.unzip();
        let part =
            ProcessorJoin { kind, left, right, before_ms, after_ms, grace_ms, history_ms: None, keeps_left_time };
        joined.document.join = Some(Box::new(part));
        if join.reads_table == [true, true] && relation.shape.kind != Kind::Table {
            joined.steps_after(Kind::Rows);
        }
        Ok(joined)
    }

    fn union(&mut self, drafts: Vec<Draft>, relation: &Relation, time: Option<&String>) -> Result<Draft, SqlError> {
        let mut union = Draft::default();
        for (draft, input) in drafts.into_iter().zip(&relation.inputs) {
            let is_table = input.shape.kind == Kind::Table && self.mode != Mode::Bounded;
            let mut draft = self.without_state(draft, Some(stage_row(&input.columns, is_table)))?;
            union.filters_table |= draft.filters_table;
            let ProcessorDocument { sources, inputs, row, steps, .. } = &mut draft.document;
            let row = row.take().unwrap_or_default();
            let steps = std::mem::take(steps);
            if inputs.is_empty() {
                union.document.inputs.push(ProcessorInput { topic: sources[0].topic.clone(), row, steps });
            } else {
                // A union in a union. The inputs of the inner one have its types already.
                for mut inner in inputs.drain(..) {
                    inner.steps.extend_from_slice(&steps);
                    union.document.inputs.push(inner);
                }
            }
            union.take_sources(draft, false, self.span)?;
        }
        if union.document.inputs.len() > SQL_STAGES_MAX {
            return Err(too_many_stages(self.span));
        }
        let row = stage_row(&relation.columns, relation.shape.is_table());
        union.document.row = Some(ProcessorRow { timestamp: time.cloned(), ..row });
        Ok(union)
    }

    /// A stage that only a bounded query has. It gets the results of whole stages.
    fn once(&mut self, inputs: Vec<Draft>, operation: once::Operation) -> Result<Draft, SqlError> {
        let mut draft = Draft { once: Some(OnceOperation(operation)), ..Draft::default() };
        for earlier in inputs {
            let reader = self.end(earlier, None)?;
            draft.document.sources.extend(reader.document.sources);
            draft.lines.extend(reader.lines);
        }
        Ok(draft)
    }

    /// A draft of these rows that has steps.
    fn for_steps(&mut self, draft: Draft, input: &Relation) -> Result<Draft, SqlError> {
        if draft.once.is_some() { self.end(draft, Some(stage_row(&input.columns, false))) } else { Ok(draft) }
    }

    /// A draft of these rows that can take an aggregate, a rank or `OVER`. To subtract, these need the old row of each
    /// change.
    fn for_groups(&mut self, draft: Draft, subtracts: bool, row: Option<ProcessorRow>) -> Result<Draft, SqlError> {
        if !subtracts {
            return Ok(Draft { filters_table: false, ..self.without_state(draft, row)? });
        }
        let mut draft = self.without_state(draft, Some(open_table()))?;
        draft.document.table = Some(ProcessorTable { old_rows: true });
        draft.lines = explain::above("Changes, each with its old row".to_owned(), draft.lines);
        self.end(draft, None)
    }

    /// Returns a stateless draft as it is. Otherwise ends it, and begins a new one that reads its rows as `row` says.
    fn without_state(&mut self, draft: Draft, row: Option<ProcessorRow>) -> Result<Draft, SqlError> {
        if draft.has_state() { self.end(draft, row) } else { Ok(draft) }
    }

    fn end(&mut self, draft: Draft, row: Option<ProcessorRow>) -> Result<Draft, SqlError> {
        let name = format!("{}.{}", self.name, self.done.len() + 1);
        let document = ProcessorDocument {
            sources: vec![source(&rows_topic(&name), "earliest")],
            row,
            ..ProcessorDocument::default()
        };
        let lines = vec![format!("Rows of {name}")];
        self.add(draft, name).and(Ok(Draft { document, lines, ..Draft::default() }))
    }

    fn add(&mut self, draft: Draft, name: String) -> Result<(), SqlError> {
        if self.done.len() == SQL_STAGES_MAX {
            return Err(too_many_stages(self.span));
        }
        let Draft { mut document, once, reads, has_one_row, lines, .. } = draft;
        document.sink.topic = rows_topic(&name);
        self.done.push(Stage {
            name,
            document: document.into(),
            once,
            reads,
            has_one_row,
            relations: lines.join("\n"),
        });
        Ok(())
    }

    /// What the results of a state are for the steps after it. A bounded query gets each row of a table once.
    fn kind_of(&self, relation: &Relation) -> Kind {
        if self.mode == Mode::Bounded { Kind::Rows } else { relation.shape.kind }
    }
}

impl Draft {
    fn has_state(&self) -> bool {
        let ProcessorDocument { join, table, aggregate, rank, over, .. } = &self.document;
        self.once.is_some()
            || join.is_some()
            || table.is_some()
            || aggregate.is_some()
            || rank.is_some()
            || over.is_some()
    }

    /// The list for its next step, whose rows are of this kind.
    fn steps(&mut self, kind: Kind) -> &mut Vec<ProcessorStep> {
        let has_own_steps = self.document.join.is_some() && self.document.after.is_none();
        if self.has_state() && !has_own_steps { self.steps_after(kind) } else { &mut self.document.steps }
    }

    fn steps_after(&mut self, kind: Kind) -> &mut Vec<ProcessorStep> {
        &mut self
            .document
            .after
            .get_or_insert(AfterSteps { kind: row_kind(kind == Kind::Table), steps: Vec::new() })
            .steps
    }

    /// Reads the topics of another draft too. Only a join of a stream and a table can read one topic as both.
    fn take_sources(&mut self, other: Self, allows_both_kinds: bool, span: Span) -> Result<(), SqlError> {
        for read in other.reads {
            match self.reads.iter_mut().find(|known| known.topic == read.topic) {
                Some(known) if known.is_table != read.is_table && !allows_both_kinds => {
                    let detail = format!(
                        "one stage would read {} as a stream and as a table: store one of them first",
                        read.topic
                    );
                    return Err(SqlError::invalid(span, detail));
                }
                Some(known) => known.source = None,
                None => self.reads.push(read),
            }
        }
        for source in other.document.sources {
            match self.document.sources.iter().find(|known| known.topic == source.topic) {
                Some(known) if *known != source => {
                    let detail =
                        "the stream and the table have one topic, so both begin at its start: begin at earliest";
                    return Err(SqlError::invalid(span, detail));
                }
                Some(_) => (),
                None => self.document.sources.push(source),
            }
        }
        self.lines.extend(other.lines);
        Ok(())
    }
}

/// How a stage reads the JSON rows of an earlier one.
pub(in crate::plan) fn stage_row(columns: &[Column], is_table: bool) -> ProcessorRow {
    ProcessorRow { kind: row_kind(is_table), columns: Some(columns_text(columns, is_table)), ..ProcessorRow::default() }
}

/// How a stage reads an earlier table whose key is needed. A tombstone has only its key, so the key has columns of its
/// own. `suffix` tells those of two sides apart. The other columns of a join have `_` in their names.
fn keyed_row(Relation { columns, shape, .. }: &Relation, suffix: &str) -> ProcessorRow {
    let mut all = columns.clone();
    for (index, part) in shape.key.iter().enumerate() {
        let mut name = format!("key{index}{suffix}");
        while columns.iter().any(|column| column.name == name) {
            name.push('_');
        }
        all.push(Column { is_key: true, ..Column::new(&name, part.sql_type.clone()) });
    }
    let mut row = stage_row(&all, true);
    (row.format.key, row.windowed) = (shape.key_format, shape.window.is_some());
    row
}

fn open_table() -> ProcessorRow {
    ProcessorRow { kind: row_kind(true), ..ProcessorRow::default() }
}

/// The `HAVING` of an aggregate with some conditions on its results. None if they need more than its columns.
fn merged_having(calls: &SqlAggregate, conditions: &[Expr]) -> Option<String> {
    let items = parse_select_list(calls.columns.as_ref()?).ok()?;
    let having = calls.having.as_deref().map(parse_expression).transpose().ok()?;
    let mut merged: Vec<_> = having.into_iter().collect();
    let mut bytes = 0;
    for mut condition in conditions.iter().cloned() {
        let replaced = rewrite(&mut condition, &mut |expr, _| {
            let Some(name) = expr.as_column() else { return Ok(false) };
            let mut named = items.iter().filter_map(SelectItem::named);
            let found = named.find(|(own, _)| own.text == name.text).map(|(_, value)| value);
            bytes += found.map_or(0, |value| value.to_string().len());
            *expr = match found {
                Some(value) if bytes <= MERGED_HAVING_BYTES_MAX => value.clone(),
                _ => return Err(name.unknown("column", [])),
            };
            Ok(true)
        });
        merged.push(replaced.ok().map(|()| condition)?);
    }
    condition_text(merged).filter(|text| parse_expression(text).is_ok())
}

fn calls_text<'a>(calls: impl IntoIterator<Item = &'a (String, Expr)>) -> String {
    let items =
        calls.into_iter().map(|(name, call)| SelectItem::Value { value: call.clone(), alias: Some(Name::exact(name)) });
    List(&items.collect::<Vec<_>>()).to_string()
}

pub(in crate::plan) fn source(topic: &str, start: &str) -> ProcessorSource {
    ProcessorSource { topic: topic.to_owned(), start: start.to_owned(), ..ProcessorSource::default() }
}

fn rows_topic(stage: &str) -> String {
    format!("__processor.{stage}.rows")
}
