//! The aggregates of an SQL query: over a stream, with or without windows, or over the changes of a table.

use levada_api::{ProcessorRow, RowKindWord};
use levada_metadata::{OperatorSpec, ProcessorSpec, SinkKey};
use levada_sql::{AggregatePlan, Columns, counts_repeated_rows};
use levada_streams::OperatorOptions;

use super::aggregate::{aggregate_properties, check_aggregate, window_options};
use super::plan::{CompiledOperator, Function, Grouping, Kind, ResultForm};
use super::properties::{OperatorInput, OperatorProperties, Routing, TimeUse};
use crate::fields::{WrongFields, check_rules};
use crate::parts::{InvalidDocument, from_text, read_part};

pub(super) struct SqlAggregate<'a> {
    pub(super) spec: &'a ProcessorSpec,
    pub(super) operator: &'a OperatorSpec,
    pub(super) text: &'a str,
}

impl Kind for SqlAggregate<'_> {
    fn properties(&self) -> OperatorProperties {
        let has_windows = self.operator.window.is_some();
        OperatorProperties {
            time_use: if has_windows { TimeUse::Windows } else { TimeUse::None },
            routing: if self.subtracts() { Routing::Repartitioned } else { Routing::ByGroup },
            has_rounds: has_windows,
            collects_history: !has_windows,
            ..aggregate_properties(self.operator, OperatorInput::Row)
        }
    }

    fn check(&self, wrong: &mut WrongFields) {
        check_aggregate(self.operator, wrong);
        let is_broken = self.subtracts() && self.operator.window.is_some();
        check_rules(&[(is_broken, "/window", "an aggregate over a table has no windows")], wrong);
    }

    fn grouping(&self) -> Result<Grouping, InvalidDocument> {
        Ok(if self.read()?.subtract { Grouping::ChangesOfGroups } else { Grouping::Columns })
    }

    fn compile(&self) -> Result<CompiledOperator<'_>, InvalidDocument> {
        let sql = self.read()?;
        let plan = AggregatePlan::of_document(&sql, self.operator.window.is_some());
        let plan = plan.map_err(|error| InvalidDocument::from(error).at("/aggregate/sql"))?;
        let windows = window_options(self.operator);
        Ok(CompiledOperator {
            options: if sql.subtract { OperatorOptions::Subtracting } else { OperatorOptions::Query(windows) },
            form: ResultForm::Row { has_plain_key: self.operator.sink_key == SinkKey::Group },
            columns: Some(Columns::of_aggregate(plan.columns())),
            function: Function::Aggregates(plan),
            steps: &[],
        })
    }

    /// The other functions of SQL may be made for updates.
    fn adds_records(&self) -> bool {
        let row = self.spec.sql.row.as_deref().and_then(from_text::<ProcessorRow>);
        let calls = self.read().map(|sql| sql.calls).unwrap_or_default();
        row.is_none_or(|row| row.kind == RowKindWord::Stream) && counts_repeated_rows(&calls)
    }
}

impl SqlAggregate<'_> {
    fn read(&self) -> Result<levada_api::SqlAggregate, InvalidDocument> {
        read_part(self.text)
    }

    fn subtracts(&self) -> bool {
        self.read().is_ok_and(|sql| sql.subtract)
    }
}
