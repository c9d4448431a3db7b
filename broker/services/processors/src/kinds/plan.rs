//! What the file of a kind implements, the plans that it returns, and the fixed parts that several kinds have.

use std::sync::Arc;

use levada_api::{ProcessorDocument, ProcessorInput, ProcessorJoin};
use levada_extension::{Aggregator, NativeAggregator, Stateful, StatefulAggregator, TopicAliases};
use levada_metadata::{OperatorKind, ProcessorStep};
use levada_sql::{AggregatePlan, Columns, OverPlan};
use levada_streams::{OperatorOptions, TIME_MS_MAX};

use super::properties::OperatorProperties;
use crate::fields::{Errors, WrongFields};
use crate::parts::{InvalidDocument, to_text};

/// The field of a public document that names an operator.
pub(crate) trait KindField {
    fn companions(&self) -> Companions;

    /// The form that the metadata store; none if an error was added.
    fn convert(&self, document: &ProcessorDocument, errors: &mut Errors) -> Option<OperatorKind>;

    /// What the state depends on, besides the fields that the metadata compare themselves. The list is stored, so its
    /// order must stay.
    fn fixed_parts(&self, document: &ProcessorDocument) -> Vec<FixedPart>;
}

/// The operator of a stored document.
pub(crate) trait Kind {
    /// Compiles nothing, so it is quick.
    fn properties(&self) -> OperatorProperties;

    /// Checks the values of its fields, and that they fit together. Its expressions are checked by compiling them.
    fn check(&self, wrong: &mut WrongFields);

    /// How the steps before the operator end.
    fn grouping(&self) -> Result<Grouping, InvalidDocument>;

    fn compile(&self) -> Result<CompiledOperator<'_>, InvalidDocument>;

    /// Whether its results are wrong for an input that has several updates of one value.
    fn adds_records(&self) -> bool {
        false
    }
}

/// The other fields that a document may have beside the field of its operator.
#[derive(Clone, Copy)]
pub(crate) struct Companions {
    /// `group_by`, `window`, `emit`, the sink's `key`, and the names and groups of the sources.
    pub(crate) groups: bool,
    /// `idle_ms`, `shared_time` and `late`.
    pub(crate) time: bool,
    pub(crate) after: bool,
}

/// How the outputs of the steps get their group.
pub(crate) enum Grouping {
    /// The pointers of `group_by` give the group, or else the record's key does.
    Pointers,
    /// The columns that these pointers name give the group. If one names no column, [`Pointers`](Self::Pointers)
    /// applies.
    Columns,
    /// The records are the changes of a table. The old and the new row each get their group by these pointers.
    ChangesOfGroups,
    /// The columns of `PARTITION BY` give the group.
    Partitions(Arc<OverPlan>),
    /// The records are the changes of a table. The old and the new row each get their partition.
    ChangesOfPartitions(Arc<OverPlan>),
    /// The key of a table's row is the group.
    Key,
    /// Each side of the join has its own steps and its own key.
    Sides(Box<ProcessorJoin>),
}

/// An operator whose expressions are compiled.
pub(crate) struct CompiledOperator<'a> {
    pub(crate) options: OperatorOptions,
    pub(crate) function: Function,
    pub(crate) form: ResultForm,
    /// The columns of its results; none: those that the steps before it give.
    pub(crate) columns: Option<Columns>,
    /// The steps that its results pass before those of `after`.
    pub(crate) steps: &'a [ProcessorStep],
}

/// What an operator calls for its records.
pub(crate) enum Function {
    None,
    BuiltIn(NativeAggregator),
    /// The document's module of the world `aggregator`.
    Module,
    /// The document's module of the world `stateful`.
    Stateful(StatefulPlan),
    /// The aggregates of SQL, which may call the document's module.
    Aggregates(AggregatePlan),
    /// A rank or `OVER`.
    Over(Arc<OverPlan>),
}

/// What a document says about the calls of its stateful module.
pub(crate) struct StatefulPlan {
    pub(super) names: TopicAliases,
    pub(super) state_bytes_max: usize,
}

impl StatefulPlan {
    pub(crate) fn aggregator(&self, module: Arc<dyn Stateful>) -> Arc<dyn Aggregator> {
        Arc::new(StatefulAggregator { module, names: self.names.clone(), state_bytes_max: self.state_bytes_max })
    }
}

#[derive(Clone, Copy)]
pub(crate) enum ResultForm {
    /// A window's key and bounds, with its value. With `has_plain_key`, the key is that of the group.
    Window {
        has_plain_key: bool,
    },
    /// The same key as in `Window`, with only the value and no bounds.
    Row {
        has_plain_key: bool,
    },
    Join,
    Table,
}

/// A length of time for the options of an operator.
pub(super) fn length_ms(ms: u64) -> i64 {
    ms.min(TIME_MS_MAX.cast_unsigned()).cast_signed()
}

/// The error for a result that waits, and has no grace period. No default would suit all streams.
pub(super) fn needs_grace(row: &str) -> String {
    format!(r#"{row} waits for late records, so state how long: add "grace_ms":60000 for one minute"#)
}

/// A JSON pointer to a part of the definition on which a state depends, and a string that changes with that part. A new
/// document that changes one needs a reset.
pub(crate) type FixedPart = (&'static str, String);

/// Returns each list of inputs, after the pointer to the part that has it.
pub(crate) fn input_lists(document: &ProcessorDocument) -> Vec<(&'static str, &[ProcessorInput])> {
    match &document.join {
        Some(join) => vec![("/join/left", &join.left.inputs), ("/join/right", &join.right.inputs)],
        None => vec![("", &document.inputs)],
    }
}

/// The index of an input is in the keys of a table, and a side of a join stores the rows as they come.
pub(crate) fn fixed_inputs(document: &ProcessorDocument) -> Option<FixedPart> {
    let inputs = input_lists(document).into_iter().flat_map(|(_, inputs)| inputs);
    let inputs: Vec<_> = inputs.map(|input| (&input.topic, input.row.kind)).collect();
    (!inputs.is_empty()).then(|| ("/inputs", to_text(&inputs)))
}

/// The column that has the time of a row.
pub(super) fn fixed_time(document: &ProcessorDocument) -> Option<FixedPart> {
    let row = document.row.as_ref().filter(|row| row.timestamp.is_some())?;
    Some(("/row/timestamp", to_text(&[&row.timestamp, &row.timestamp_format])))
}
