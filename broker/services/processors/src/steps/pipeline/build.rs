//! Makes the stages of a document. Consecutive built-in steps share one pass over the records, and so do consecutive
//! SQL steps. The file is long because one builder makes the stages for all kinds of documents.

use std::collections::BTreeMap;
use std::mem;

use levada_api::{CallStep, ProcessorJoin, ProcessorRow, RowKindWord, SelectStep, SinkRow};
use levada_engine::{Emits, Extension};
use levada_extension::{JsonMap, JsonPointer, JsonPointerError, MappedValue};
use levada_metadata::{
    FieldSource, KeyPointers, OperatorKind, OperatorSpec, ProcessorSpec, ProcessorStep, StateLayout,
};
use levada_model::{CollectTree, TopicName};
use levada_sql::{Columns, RowCall, RowChain, RowJoin, RowProgram};

use super::{Branch, ModuleStep, Pipeline, Stage};
use crate::kinds::plan::{CompiledOperator, Grouping};
use crate::kinds::properties::{OperatorProperties, ResultMeaning, TimeUse};
use crate::kinds::{kind_of, properties_of};
use crate::parts::{InvalidDocument, read_part};
use crate::steps::decoding::Decoding;
use crate::steps::inputs::{Handover, Keys};
use crate::steps::keys::{Changes, Keying};
use crate::steps::rules::ModuleRules;
use crate::steps::scan::Scan;

/// The steps so far. Either `scan` or `chain` takes the next ones.
struct Builder {
    stages: Vec<Stage>,
    step_count: usize,
    scan: Scan,
    chain: Option<RowChain>,
    /// The columns of the rows that the stages give.
    columns: Columns,
    keeps_null_keys: bool,
}

impl Pipeline {
    /// Compiles all parts of a document.
    ///
    /// # Errors
    /// A JSON pointer to the first part that is invalid, and why it is.
    pub(crate) fn check(document: &ProcessorSpec) -> Result<(), (String, String)> {
        Self::compile_all(document).map_err(|error| (error.pointer, error.detail))
    }

    /// The steps for the results of a document's operator.
    pub(crate) fn after_operator(
        document: &ProcessorSpec,
        operator: &CompiledOperator<'_>,
    ) -> Result<Self, InvalidDocument> {
        let columns = match &operator.columns {
            Some(columns) => columns.clone(),
            None => Self::columns_after_steps(document)?,
        };
        Self::of_results(document, columns, operator.steps)
    }

    /// Builds the pipeline for a source. Without state, the outputs are the records for the sink. Otherwise they have a
    /// group and a role.
    ///
    /// # Errors
    /// When a pointer or an expression is invalid.
    pub(crate) fn new(spec: &ProcessorSpec, topic: &TopicName) -> Result<Self, InvalidDocument> {
        let branches = branches(spec, topic)?;
        match branches.is_empty() {
            true => Err(InvalidDocument::new(format!("no input and no side of a join reads {topic}")).at("/sources")),
            false => Ok(Self { decoding: Decoding::new(spec, topic), ..Self::of_branches(branches) }),
        }
    }

    /// Builds the pipeline for a task or its dry run. Its outputs keep the [stored
    /// bytes](crate::steps::outcome::Output::stored) that the task may write.
    pub(crate) fn for_task(spec: &ProcessorSpec, topic: &TopicName) -> Result<Self, InvalidDocument> {
        let mut pipeline = Self::new(spec, topic)?;
        if let Some(decoding) = &mut pipeline.decoding {
            decoding.keep_for_task(spec);
        }
        Ok(pipeline)
    }

    /// Builds the pipeline for repartitioned records, which have already passed the steps.
    ///
    /// # Errors
    /// When a pointer is invalid.
    pub(crate) fn repartitioned(spec: &OperatorSpec, properties: &OperatorProperties) -> Result<Self, InvalidDocument> {
        let stages = vec![Stage::Scan(Scan::of_repartitioned(spec, properties)?)];
        Ok(Self::of_branches(vec![Branch { stages, step_count: 0 }]))
    }

    fn compile_all(document: &ProcessorSpec) -> Result<(), InvalidDocument> {
        for source in &document.sources {
            Self::new(document, &source.topic)?;
        }
        if let Some(kind) = kind_of(document) {
            Self::after_operator(document, &kind.compile()?)?;
        }
        Ok(())
    }

    /// Builds the pipeline for an operator's results, which have these columns: the later steps and the sink's row.
    fn of_results(spec: &ProcessorSpec, columns: Columns, steps: &[ProcessorStep]) -> Result<Self, InvalidDocument> {
        let builder = Builder { columns, ..Builder::new(spec, Scan::default()) };
        let mut builder = builder.add_steps(steps)?;
        if let Some(after) = &spec.sql.after {
            builder.end_pass();
            if !after.is_table {
                builder.stages.push(Stage::Handover(Handover { keys: Keys::Kept, has_own_time: false }));
            }
            builder.columns = builder.columns.of_kind(after.is_table);
            builder = builder.add_steps(&after.steps).map_err(|error| error.at("/after"))?;
        }
        Ok(Self::of_branches(vec![builder.end_with_sink(spec)?]))
    }

    /// The columns of the rows after the steps of a document without a join.
    fn columns_after_steps(spec: &ProcessorSpec) -> Result<Columns, InvalidDocument> {
        let first = Builder::of_document(spec, &spec.sources[0].topic)?.pop();
        Ok(first.map_or_else(Columns::open, |mut builder| builder.take_chain().columns()))
    }
}

impl Builder {
    fn new(spec: &ProcessorSpec, scan: Scan) -> Self {
        let keeps_null_keys = spec.keeps_null_keys;
        Self { stages: Vec::new(), step_count: 0, scan, chain: None, columns: Columns::open(), keeps_null_keys }
    }

    /// Returns a builder, with all its steps, for each way in which a definition without a join reads a source.
    fn of_document(spec: &ProcessorSpec, topic: &TopicName) -> Result<Vec<Self>, InvalidDocument> {
        if spec.sql.inputs.is_empty() {
            return Ok(vec![Self::of_source(spec, topic)?]);
        }
        let row = spec.sql.row.as_deref().map(read_part).transpose()?.unwrap_or_default();
        Self::of_inputs(spec, "", topic, &row)?.into_iter().map(|builder| builder.add_steps(&spec.steps)).collect()
    }

    /// Returns a builder for each input of the part `reader` that reads a topic, up to the `row` of that part.
    fn of_inputs(
        spec: &ProcessorSpec,
        reader: &str,
        topic: &TopicName,
        row: &ProcessorRow,
    ) -> Result<Vec<Self>, InvalidDocument> {
        let mut builders = Vec::new();
        for input in spec.sql.inputs.iter().filter(|input| input.reader == reader && input.topic == *topic) {
            let own: ProcessorRow = read_part(&input.row)?;
            let builder = Self::of_row(spec, Scan::first(), &own).and_then(|builder| builder.add_steps(&input.steps));
            let mut builder = builder.map_err(|error| error.at(&input.pointer()))?;
            let is_whole = encodes_rows(spec)?;
            match builder.chain.take_if(|_| is_whole) {
                Some(chain) => builder.stages.push(Stage::Rows(Box::new(chain.writing_whole_rows().into_rows()))),
                None => builder.end_pass(),
            }
            let keys = match (own.kind, row.kind) {
                (_, RowKindWord::Stream) => Keys::Kept,
                (RowKindWord::Table, RowKindWord::Table) => Keys::Prefixed(input.index),
                (RowKindWord::Stream, RowKindWord::Table) => Keys::Numbered(input.index),
            };
            builder.stages.push(Stage::Handover(Handover { keys, has_own_time: row.timestamp.is_some() }));
            let chain = RowChain::of_source(row).map_err(|error| InvalidDocument::from(error).at("/row").at(reader))?;
            let chain = if is_whole { chain.reading_whole_rows() } else { chain };
            builders.push(Self { chain: Some(chain), ..builder });
        }
        Ok(builders)
    }

    /// Returns the builder for a source topic of a definition without inputs.
    fn of_source(spec: &ProcessorSpec, topic: &TopicName) -> Result<Self, InvalidDocument> {
        let scan = Scan::of_source(spec, topic)?;
        let is_table = properties_of(spec).is_some_and(|properties| properties.results == ResultMeaning::Changes);
        let begins_with_sql = matches!(spec.steps.first(), Some(ProcessorStep::Select(_) | ProcessorStep::Call { .. }));
        let kind = if is_table { RowKindWord::Table } else { RowKindWord::Stream };
        let builder = match &spec.sql.row {
            Some(row) => Self::of_row(spec, scan, &read_part(row)?)?,
            None if is_table || begins_with_sql => {
                Self::of_row(spec, scan, &ProcessorRow { kind, ..Default::default() })?
            }
            None => Self::new(spec, scan),
        };
        builder.add_steps(&spec.steps)
    }

    /// `scan` only finds the time of a record, if a pointer names it.
    fn of_row(spec: &ProcessorSpec, scan: Scan, row: &ProcessorRow) -> Result<Self, InvalidDocument> {
        let stages = if scan.is_empty() { Vec::new() } else { vec![Stage::Scan(scan)] };
        let chain = Some(RowChain::of_source(row).map_err(|error| InvalidDocument::from(error).at("/row"))?);
        Ok(Self { stages, chain, ..Self::new(spec, Scan::default()) })
    }

    fn add_steps(mut self, steps: &[ProcessorStep]) -> Result<Self, InvalidDocument> {
        for (index, step) in steps.iter().enumerate() {
            self.add_step(self.step_count, step).map_err(|error| error.at(&format!("/steps/{index}")))?;
            self.step_count += 1;
        }
        Ok(self)
    }

    fn add_step(&mut self, index: usize, step: &ProcessorStep) -> Result<(), InvalidDocument> {
        match step {
            ProcessorStep::Filter { pointer, tests } => self.scan().add_filter(index, pointer, tests)?,
            ProcessorStep::Rekey(key) => self.scan().add_rekey(index, key)?,
            ProcessorStep::Map { pick, set } => {
                let scan = mem::take(self.scan()).end_with_map(index, json_map(pick.as_deref(), set)?);
                self.stages.push(Stage::Scan(scan));
                self.columns = self.columns.opened();
            }
            ProcessorStep::Transform { module, config }
            | ProcessorStep::TransformWithRules { module, config, .. }
            | ProcessorStep::TransformWithOutputs { module, config, .. } => {
                self.end_pass();
                let extension = Extension::new(module.clone(), config).emitting(emits_of(step));
                let rules = step.rules_topic().map(|topic| ModuleRules::new(module, config, topic));
                let rules = rules.map(|rules| Box::new(rules.emitting(emits_of(step))));
                let stages = self.stages.iter();
                let earlier = stages.map(|stage| if let Stage::Module(step) = stage { step.outputs.len() } else { 0 });
                let indexes = (0..=u8::MAX).skip(earlier.sum());
                let outputs = step.outputs().iter().map(|(name, _)| name.clone()).zip(indexes).collect_tree();
                self.stages.push(Stage::Module(ModuleStep { index, extension, rules, outputs }));
                self.columns = self.columns.opened();
            }
            ProcessorStep::Select(text) => {
                let mut chain = self.take_chain();
                chain.select(index, &read_part::<SelectStep>(text)?)?;
                self.chain = Some(chain);
            }
            ProcessorStep::Call { module, config, text } => {
                self.end_pass();
                let call = RowCall::new(index, &read_part::<CallStep>(text)?, &self.columns)?;
                self.columns = call.columns();
                let extension = Extension::new(module.clone(), config).emitting(Emits::One);
                let step = ModuleStep { index, extension, rules: None, outputs: BTreeMap::new() };
                self.stages.push(Stage::Call(step, Box::new(call)));
            }
        }
        Ok(())
    }

    fn end_with_changes(self, changes: Changes) -> Result<Branch, InvalidDocument> {
        if self.chain.is_some() || self.step_count > 0 || !self.scan.is_empty() {
            return Err(InvalidDocument::new("it reads the changes of a table: remove the row and the steps"));
        }
        Ok(Branch { stages: vec![Stage::Changes(changes)], step_count: 0 })
    }

    fn end_with_sink(mut self, spec: &ProcessorSpec) -> Result<Branch, InvalidDocument> {
        if let Some(row) = &spec.sql.sink_row {
            let row: SinkRow = read_part(row)?;
            let program =
                self.take_chain().into_sink(&row).map_err(|error| InvalidDocument::from(error).at("/sink/row"))?;
            self.stages.extend((!program.is_identity()).then(|| Stage::Rows(Box::new(program))));
        }
        Ok(self.end())
    }

    fn end_with_key(mut self, spec: &ProcessorSpec) -> Result<Branch, InvalidDocument> {
        let chain = self.take_chain();
        let chain = if encodes_rows(spec)? { chain.writing_whole_rows() } else { chain };
        Ok(self.end_keyed(chain.into_rows(), Keying::Table))
    }

    fn end_with_columns(
        mut self,
        operator: &OperatorSpec,
        properties: &OperatorProperties,
        group_by: Option<&KeyPointers>,
    ) -> Result<Branch, InvalidDocument> {
        let Some(columns) = self.chain.as_ref().and_then(|chain| group_columns(group_by?, &chain.columns())) else {
            return self.end_with_pointers(operator, properties, group_by);
        };
        let program = self.take_chain().into_groups(&columns, self.keeps_null_keys);
        let program = program.map_err(|error| InvalidDocument::from(error).at("/group_by"))?;
        Ok(self.end_keyed(program, Keying::Group(properties.time_use)))
    }

    fn end_with_pointers(
        mut self,
        operator: &OperatorSpec,
        properties: &OperatorProperties,
        group_by: Option<&KeyPointers>,
    ) -> Result<Branch, InvalidDocument> {
        self.scan = mem::take(self.scan()).end_with_group(operator, properties, group_by)?;
        Ok(self.end())
    }

    fn end_keyed(mut self, program: RowProgram, keying: Keying) -> Branch {
        self.stages.push(Stage::Keyed(Box::new(program), keying));
        self.end()
    }

    fn end(mut self) -> Branch {
        self.end_pass();
        Branch { stages: self.stages, step_count: self.step_count }
    }

    /// The scan for the next built-in step.
    fn scan(&mut self) -> &mut Scan {
        if self.chain.is_some() {
            self.end_pass();
        }
        self.scan.keeps_null_keys = self.keeps_null_keys;
        &mut self.scan
    }

    /// The chain for the next SQL step.
    fn take_chain(&mut self) -> RowChain {
        self.chain.take().unwrap_or_else(|| {
            self.end_pass();
            RowChain::of_rows(&self.columns)
        })
    }

    /// Adds the chain or the scan, unless it has nothing to do. The first scan always lists the inputs.
    fn end_pass(&mut self) {
        if let Some(chain) = self.chain.take() {
            self.columns = chain.columns();
            self.stages.push(Stage::Rows(Box::new(chain.into_rows())));
        } else if self.scan.is_first() || !self.scan.is_empty() {
            self.stages.push(Stage::Scan(mem::take(&mut self.scan)));
        }
    }
}

/// One branch for each way in which a document reads a source.
fn branches(spec: &ProcessorSpec, topic: &TopicName) -> Result<Vec<Branch>, InvalidDocument> {
    let Some((operator, kind)) = spec.operator.as_ref().zip(kind_of(spec)) else {
        return end_each(spec, topic, |builder| builder.end_with_sink(spec));
    };
    let properties = &kind.properties();
    let group_by = spec.group_by_of(topic);
    // An error in the steps is the earlier one.
    match kind.grouping().map_err(|error| Builder::of_document(spec, topic).err().unwrap_or(error))? {
        Grouping::Pointers => {
            end_each(spec, topic, |builder| builder.end_with_pointers(operator, properties, group_by))
        }
        Grouping::Columns => end_each(spec, topic, |builder| builder.end_with_columns(operator, properties, group_by)),
        Grouping::ChangesOfGroups => end_each(spec, topic, |builder| {
            let changes = Changes::new(group_by.map_or(&[], KeyPointers::as_slice), spec.keeps_null_keys)?;
            builder.end_with_changes(changes).map_err(|error| error.at("/aggregate/sql/subtract"))
        }),
        Grouping::Partitions(plan) => end_each(spec, topic, |mut builder| {
            let program = builder.take_chain().into_groups(plan.partition_names(), true);
            let program = program.map_err(|error| InvalidDocument::from(error).at(operator.kind.field()))?;
            Ok(builder.end_keyed(program, Keying::Group(properties.time_use)))
        }),
        Grouping::ChangesOfPartitions(plan) => end_each(spec, topic, |builder| {
            builder.end_with_changes(Changes::OfPartitions(plan.clone())).map_err(|error| error.at("/rank/subtract"))
        }),
        Grouping::Key => end_each(spec, topic, |builder| builder.end_with_key(spec)),
        Grouping::Sides(join) => side_branches(spec, topic, &join),
    }
}

/// The branches of a document without a join, which all end in the same way.
fn end_each(
    spec: &ProcessorSpec,
    topic: &TopicName,
    end: impl Fn(Builder) -> Result<Branch, InvalidDocument>,
) -> Result<Vec<Branch>, InvalidDocument> {
    Builder::of_document(spec, topic)?.into_iter().map(end).collect()
}

/// Whether the rows of the steps go only to a sink with a schema, at most through the state of a table.
fn encodes_rows(spec: &ProcessorSpec) -> Result<bool, InvalidDocument> {
    let passes_rows = properties_of(spec).is_none_or(|properties| properties.results == ResultMeaning::Changes);
    Ok(passes_rows && spec.sql.after.is_none() && has_value_schema(spec)?)
}

fn has_value_schema(spec: &ProcessorSpec) -> Result<bool, InvalidDocument> {
    let sink: Option<SinkRow> = spec.sql.sink_row.as_deref().map(read_part).transpose()?;
    Ok(sink.is_some_and(|sink| sink.value_schema.is_some()))
}

fn side_branches(
    spec: &ProcessorSpec,
    topic: &TopicName,
    join: &ProcessorJoin,
) -> Result<Vec<Branch>, InvalidDocument> {
    let mut branches = Vec::new();
    for (side, is_right, at) in [(&join.right, true, "/join/right"), (&join.left, false, "/join/left")] {
        let mut builders = Builder::of_inputs(spec, at, topic, &side.row)?;
        if side.inputs.is_empty() && side.topic == topic.as_str() {
            builders.push(Builder::of_row(spec, Scan::first(), &side.row).map_err(|error| error.at(at))?);
        }
        for builder in builders {
            let branch = side_branch(builder, spec, join, is_right);
            branches.push(branch.map_err(|error| error.at(at))?);
        }
    }
    Ok(branches)
}

fn side_branch(
    builder: Builder,
    spec: &ProcessorSpec,
    join: &ProcessorJoin,
    is_right: bool,
) -> Result<Branch, InvalidDocument> {
    let side = if is_right { &join.right } else { &join.left };
    let mut builder = builder.add_steps(spec.join_steps()[usize::from(is_right)])?;
    let chain = builder.take_chain();
    let chain = if has_value_schema(spec)? { chain.writing_whole_rows() } else { chain };
    let program = RowJoin::new(join)?.end_side(is_right, chain)?;
    let time = match (side.row.kind, join.right.row.kind) {
        (RowKindWord::Table, _) => TimeUse::None,
        (RowKindWord::Stream, RowKindWord::Table) => TimeUse::LookUp,
        (RowKindWord::Stream, RowKindWord::Stream) => TimeUse::Windows,
    };
    let keying = if join.is_foreign_key() && !is_right { Keying::Referrer } else { Keying::Side { is_right, time } };
    Ok(builder.end_keyed(program, keying))
}

/// The steps whose counts the status shows at a topic that the processor reads.
pub(crate) fn steps_at<'a>(spec: &'a ProcessorSpec, topic: &TopicName) -> &'a [ProcessorStep] {
    let is_source = !topic.is_internal() || StateLayout::is_rows(topic);
    match spec.operator.as_ref().map(|operator| &operator.kind) {
        _ if let Some(input) = spec.sql.inputs.iter().rfind(|input| input.topic == *topic) => &input.steps,
        Some(OperatorKind::Join { text, steps }) if is_source => {
            let is_left = read_part::<ProcessorJoin>(text).is_ok_and(|join| join.left.topic == topic.as_str());
            &steps[usize::from(!is_left)]
        }
        Some(OperatorKind::Join { .. }) => &spec.steps,
        _ if is_source => &spec.steps,
        _ => &[],
    }
}

/// The columns that the pointers name; none if one of them points to anything else.
fn group_columns(group_by: &KeyPointers, columns: &Columns) -> Option<Vec<String>> {
    let names = group_by.as_slice().iter().map(|pointer| {
        let pointer: JsonPointer = pointer.parse().ok()?;
        let [name] = pointer.names().collect::<Vec<_>>()[..] else { return None };
        columns.named.iter().any(|(column, _)| column == name).then(|| name.to_owned())
    });
    if group_by.is_of_key() { None } else { names.collect() }
}

fn emits_of(step: &ProcessorStep) -> Emits {
    let ProcessorStep::TransformWithOutputs { outputs, records_max, .. } = step else { return Emits::default() };
    let records_max = usize::try_from(*records_max).unwrap_or(usize::MAX);
    Emits::Records { records_max, outputs: outputs.iter().map(|(name, _)| name.clone()).collect() }
}

fn json_map(pick: Option<&[String]>, set: &[(String, FieldSource)]) -> Result<JsonMap, JsonPointerError> {
    let pick = pick.map(|pick| pick.iter().map(|pointer| pointer.parse()).collect()).transpose()?;
    let set = set.iter().map(|(target, source)| {
        let value = match source {
            FieldSource::Constant(text) => MappedValue::Constant(text.clone()),
            FieldSource::Pointer(pointer) => MappedValue::Input(pointer.parse()?),
        };
        Ok((target.parse()?, value))
    });
    Ok(JsonMap::new(pick, set.collect::<Result<_, _>>()?))
}
