//! Notes the [values](FlawedValues) of the records for which the steps of a materialized view's run warn.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_api::ProcessorDocument;
use levada_extension::CallBatch;
use levada_model::{Offset, Warning};
use levada_sql::plan::{Column, QueryPlan};
use levada_sql::{Route, RoutingColumn};

use super::MemoryRun;
use crate::steps::routes::RouteReader;
use crate::views::FlawedValues;

/// The only stage of a view, and the columns of its result.
pub(super) struct TracedResult {
    stage: Arc<ProcessorDocument>,
    columns: Vec<Column>,
}

impl MemoryRun {
    /// Call it before the first record, if the run is the only stage of the plan.
    pub fn trace_flaws(&mut self, plan: &QueryPlan) {
        let stage = plan.stages[0].document.clone();
        self.traced = Some(Box::new(TracedResult { stage, columns: plan.columns.clone() }));
    }

    /// Returns the flawed values. They have no column if a warning has another cause than the traced records.
    pub fn flawed_values(&self, warnings: &[Warning]) -> FlawedValues {
        let own = self.record_warnings();
        let are_own = warnings.iter().all(|warning| own.contains(warning) || !warning.code.affects_rows());
        let counts = &self.tally.lock().counts;
        match counts.flawed_values.as_deref() {
            Some((values, total)) if are_own && *total == counts.findings.total() => values.clone(),
            Some(_) | None => FlawedValues::default(),
        }
    }

    /// The records of a batch at these offsets have raised the total of the findings by `counted`.
    pub(super) async fn note_flaws(&mut self, batch: &CallBatch, offsets: BTreeSet<Offset>, counted: u64) {
        let TracedResult { stage, columns } = self.traced.as_deref().expect("the caller has checked it");
        let earlier = self.tally.lock().counts.flawed_values.take();
        let (mut values, total) = match earlier {
            Some(earlier) => *earlier,
            None => (FlawedValues::new(columns.iter().map(|column| column.name.clone())), 0),
        };
        let mut flawed = batch.clone();
        flawed.retain(&mut |offset| offsets.contains(&offset));
        for Column { name, sql_type, .. } in columns {
            let mut routes = Vec::new();
            if values.knows(name)
                && let Some(column) = RoutingColumn::passed_by(stage, name, sql_type)
            {
                let reader = RouteReader::new(&self.engine, &batch.sections[0].topic, &column);
                routes = reader.read(self.user.who(), &flawed).await.unwrap_or_default();
            }
            if routes.len() < offsets.len() {
                values.add(name, Route::All);
            }
            routes.iter().for_each(|record| values.add(name, record.sure_route()));
        }
        self.tally.lock().counts.flawed_values = Some(Box::new((values, total + counted)));
    }
}
