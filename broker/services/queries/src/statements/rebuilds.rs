//! `REBUILD` and `CANCEL REBUILD`. Not here: the steps of a rebuild (`levada_processors`).

use std::collections::BTreeSet;
use std::iter;
use std::time::Duration;

use levada_api::{RebuildPhase, SqlDone};
use levada_metadata::Flaw;
use levada_model::{Operation, ProcessorName, Resource, TopicName, Warning, WarningCode};
use levada_processors::{Confirmations, ProcessorError};
use levada_sql::syntax::{Name, RebuildStatement};
use levada_threads::boxed;
use tokio::time::timeout;

use super::{Answer, Attempt, Attempted, done};
use crate::error::QueryCause;

/// How long the statement waits for the end of its rebuild.
const END_WAIT_MAX: Duration = Duration::from_secs(5);

impl Attempt<'_> {
    /// Warns if the rebuild continues after the answer.
    #[boxed]
    pub(super) async fn rebuild(&self, statement: &RebuildStatement) -> Attempted {
        let name = self.find_writer(&statement.name)?;
        if let Some(query) = self.image.query_of(name).filter(|query| self.is_materialized(query)) {
            let warnings =
                self.replace_with_itself(query, statement.accepts_repeats).await.map_err(|cause| match cause {
                    QueryCause::Sql(error) => error.at(self.span).into(),
                    cause => cause,
                })?;
            let done = SqlDone { processors: vec![name.to_string()], ..done("REBUILD", name.as_str()) };
            return Ok(Some(Answer::Warned(done, warnings)));
        }
        let changes = self.replan(name).await?;
        let stages: Vec<_> = changes.iter().flat_map(|change| &change.stages).collect();
        let processors: Vec<_> = stages.iter().map(|(name, _)| name.clone()).collect();
        let mut results = BTreeSet::new();
        for (_, spec) in stages {
            match &spec.sql.query {
                Some(query) => results.extend([query.writes.as_str()]),
                None => results.extend(spec.sinks().map(TopicName::as_str)),
            }
        }
        let results: Vec<_> = results.into_iter().collect();
        let confirmed = Confirmations {
            repeats: statement.accepts_repeats,
            losses: find_results(&statement.accepted_losses, &results)?,
            errors: find_results(&statement.accepted_errors, &results)?,
        };
        let started = self.service.processors.start_rebuild(self.who, self.image.clone(), changes, &confirmed);
        let Some(effects) = started.await? else { return Ok(None) };
        // After the wait, the status says how far it is.
        let _ =
            timeout(END_WAIT_MAX, self.service.engine.wait_for_image(|image| image.rebuild_of(name).is_none())).await;
        let now = self.service.engine.image();
        // A table whose rows have not changed leaves its dependents alone.
        let outdated = effects.iter().flat_map(|effect| &effect.outdated).filter(|dependent| {
            let sink = now.processors.get(*dependent).map(|last| &last.spec.sink);
            now.rebuild_of(name).is_some()
                || sink.is_some_and(|sink| now.flaws_of(sink).any(|flaw| *flaw == Flaw::ReplacedSource))
        });
        let mut warnings: Vec<_> = outdated.map(|name| self.dependent_warning(name, &Flaw::ReplacedSource)).collect();
        let mut rebuilt_tables = Vec::new();
        if let Some(status) = self.service.processors.rebuild_status(self.who, name) {
            if status.phase == RebuildPhase::Failed {
                return Err(ProcessorError::Rebuild(format!("the rebuild of {name} has {status}")).into());
            }
            let cause = format!("the rebuild of {name} continues, and SHOW QUERIES has its progress: {status}");
            warnings.push(Warning::new(WarningCode::Rebuilding, cause));
        } else {
            rebuilt_tables
                .extend(processors.iter().filter_map(|name| self.service.processors.rebuilt_table(self.who, name)));
        }
        let processors = processors.iter().map(ToString::to_string).collect();
        Ok(Some(Answer::Warned(SqlDone { processors, rebuilt_tables, ..done("REBUILD", name.as_str()) }, warnings)))
    }

    pub(super) async fn cancel_rebuild(&self, name: &Name) -> Attempted {
        // A query that the rebuild creates does not exist yet.
        let exact = ProcessorName::new(&name.text).ok().filter(|name| self.image.last_rebuild_of(name).is_some());
        let query = match &exact {
            Some(query) => query,
            None => self.find_writer(name)?,
        };
        self.service.processors.cancel_rebuild(self.who, query).await?;
        Ok(Some(Answer::Done(done("CANCEL REBUILD", query.as_str()))))
    }

    /// The query of this name, or else one that writes the stream of this name, or else such a processor without a
    /// query.
    fn find_writer(&self, name: &Name) -> Result<&ProcessorName, QueryCause> {
        if let Ok(query) = self.find_query(name, None) {
            return Ok(query.name());
        }
        let catalog = self.catalog();
        let queries = self.image.queries().map(|query| (query.name(), query.writes.as_str()));
        let others = self
            .image
            .processors
            .iter()
            .filter(|(own, processor)| processor.spec.sql.query.is_none() && !self.image.is_shadow(own));
        let others = others.flat_map(|(own, processor)| {
            let names = iter::once(own.as_str()).chain(processor.spec.sinks().map(TopicName::as_str));
            names.map(move |name| (own, name))
        });
        let found = queries
            .chain(others)
            .find(|(writer, written)| name.means(written) && catalog.sees(Resource::Processor(writer)));
        match found {
            Some((writer, _)) => Ok(writer),
            None => Ok(self.find_query(name, Some(Operation::Alter))?.name()),
        }
    }
}

/// The results that the names of a clause mean.
fn find_results(names: &[Name], results: &[&str]) -> Result<BTreeSet<String>, QueryCause> {
    let mut found = BTreeSet::new();
    for name in names {
        let index = name.find(results.iter().copied())?;
        let index = index.ok_or_else(|| name.unknown("rebuilt result", results.iter().copied()))?;
        found.insert(results[index].to_owned());
    }
    Ok(found)
}
