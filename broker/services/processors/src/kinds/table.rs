//! A table: the last row of each key. Its results are the changes of the table.

use levada_api::{ProcessorDocument, ProcessorRow, ProcessorStep, ProcessorTable, RowKindWord};
use levada_metadata::{OperatorKind, ProcessorSpec};
use levada_streams::OperatorOptions;

use super::plan::{
    Companions, CompiledOperator, FixedPart, Function, Grouping, Kind, KindField, ResultForm, fixed_inputs, fixed_time,
};
use super::properties::{
    FailingUnit, OperatorInput, OperatorProperties, ResultMeaning, Routing, StreamTime, TimeUse, Wording,
};
use crate::fields::{Errors, WrongFields, check_rules};
use crate::parts::{InvalidDocument, from_text, read_part, to_text};

pub(super) struct Table<'a> {
    pub(super) spec: &'a ProcessorSpec,
    pub(super) text: &'a str,
}

impl KindField for ProcessorTable {
    fn companions(&self) -> Companions {
        Companions { groups: false, time: false, after: true }
    }

    fn convert(&self, _: &ProcessorDocument, _: &mut Errors) -> Option<OperatorKind> {
        Some(OperatorKind::Table(to_text(self)))
    }

    fn fixed_parts(&self, document: &ProcessorDocument) -> Vec<FixedPart> {
        let mut parts: Vec<_> = fixed_inputs(document).into_iter().collect();
        parts.push(("/table", to_text(self)));
        // A stored row is subtracted later, so it must have the columns of the new rows.
        if self.old_rows {
            let row = if document.steps.is_empty() { document.row.as_ref() } else { None };
            parts.push(("/row/columns", to_text(&row)));
            parts.push(("/steps", to_text(&document.steps.iter().filter_map(selected_columns).collect::<Vec<_>>())));
        }
        parts.extend(fixed_time(document));
        parts
    }
}

impl Kind for Table<'_> {
    fn properties(&self) -> OperatorProperties {
        OperatorProperties {
            input: OperatorInput::Row,
            time_use: TimeUse::Windows,
            routing: Routing::ByGroup,
            stream_time: StreamTime::Unused,
            has_rounds: false,
            results: ResultMeaning::Changes,
            has_entries: false,
            collects_history: false,
            failing_unit: FailingUnit::Window,
            wording: Wording::WINDOWS,
        }
    }

    fn check(&self, wrong: &mut WrongFields) {
        let row = self.spec.sql.row.as_deref().and_then(from_text::<ProcessorRow>);
        let is_table = row.is_some_and(|row| row.kind == RowKindWord::Table);
        check_rules(&[(!is_table, "/table", r#"it needs "row":{"kind":"table"}"#)], wrong);
    }

    fn grouping(&self) -> Result<Grouping, InvalidDocument> {
        Ok(Grouping::Key)
    }

    fn compile(&self) -> Result<CompiledOperator<'_>, InvalidDocument> {
        Ok(CompiledOperator {
            options: OperatorOptions::Table { gives_old_rows: read_part::<ProcessorTable>(self.text)?.old_rows },
            function: Function::None,
            form: ResultForm::Table,
            columns: None,
            steps: &[],
        })
    }
}

fn selected_columns(step: &ProcessorStep) -> Option<&str> {
    if let ProcessorStep::Select(select) = step { select.columns.as_deref() } else { None }
}
