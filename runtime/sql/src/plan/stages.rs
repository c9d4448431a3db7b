//! The chain of a query's documents, and the topics between them.

use levada_api::{ProcessorDocument, ProcessorRow, ProcessorSource, ProcessorStep};

use super::catalog::{Column, columns_text, row_kind};
use super::types::Stage;

pub(super) struct Stages {
    name: String,
    /// Where the users' streams begin.
    start: String,
    documents: Vec<ProcessorDocument>,
}

impl Stages {
    pub(super) fn new(name: &str, start: &str) -> Self {
        Self { name: name.to_owned(), start: start.to_owned(), documents: Vec::new() }
    }

    /// A user's topic. A table is always read from its start.
    pub(super) fn source(&self, topic: &str, is_table: bool) -> ProcessorSource {
        let start = if is_table { "earliest" } else { &self.start };
        ProcessorSource { topic: topic.to_owned(), start: start.to_owned(), ..ProcessorSource::default() }
    }

    /// The rows of the latest stage.
    pub(super) fn previous(&self) -> ProcessorSource {
        self.source(&rows_topic(&format!("{}.{}", self.name, self.documents.len())), true)
    }

    pub(super) fn push(&mut self, document: ProcessorDocument) {
        self.documents.push(document);
    }

    /// Ends the latest stage with these steps.
    pub(super) fn set_steps(&mut self, steps: Vec<ProcessorStep>) {
        self.last().steps = steps;
    }

    /// The document for more state. That is the latest one unless it has some; a new one reads its rows as `row` says.
    pub(super) fn for_state(&mut self, row: Option<ProcessorRow>) -> &mut ProcessorDocument {
        if self.last().join.is_some() || self.last().table.is_some() {
            self.push(ProcessorDocument { sources: vec![self.previous()], row, ..ProcessorDocument::default() });
        }
        self.last()
    }

    /// Names the stages. Each writes its own internal topic, until the caller gives the last one another sink.
    pub(super) fn finish(self) -> Vec<Stage> {
        let count = self.documents.len();
        let stages = self.documents.into_iter().zip(1..).map(|(mut document, number)| {
            let name = if number == count { self.name.clone() } else { format!("{}.{number}", self.name) };
            document.sink.topic = rows_topic(&name);
            Stage { name, document }
        });
        stages.collect()
    }

    fn last(&mut self) -> &mut ProcessorDocument {
        self.documents.last_mut().expect("the sources have added a stage")
    }
}

/// How a stage reads the JSON rows of the one before it.
pub(super) fn stage_row(columns: &[Column], is_table: bool) -> ProcessorRow {
    ProcessorRow { kind: row_kind(is_table), columns: Some(columns_text(columns, is_table)), ..ProcessorRow::default() }
}

fn rows_topic(stage: &str) -> String {
    format!("__processor.{stage}.rows")
}
