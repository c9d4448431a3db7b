//! The warnings for everyone who reads a result: those of the processors that write its topic, and of the processors
//! before these.
//!
//! Each task commits its counts with its position. So one call to the coordinator of a processor's group has them all,
//! from any node, whether the tasks run or not. Not here: how they are stored (`positions`), and their causes
//! (`findings`).

mod acceptance;
mod join_rules;
pub(crate) mod rebuilds;
mod report;
mod selection;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use levada_engine::EngineHandle;
use levada_metadata::{Image, ProcessorSpec};
use levada_model::{CollectTree, GroupName, Principal, ProcessorName, Timestamp, TopicName, Warning};
use levada_sql::RoutingTerm;
use tokio::time::{Instant, timeout};

use self::acceptance::Acceptances;
use self::join_rules::join_doubt;
use self::rebuilds::{old_rows_warning, rebuild_progress};
use self::report::Report;
use self::selection::drop_unselected;
use super::double_counts::unclean_warning;
use super::writers::with_earlier;
use crate::definition::Definition;
use crate::range_reads::{first_time, fresh_topic};
use crate::registry::processors::Processors;
use crate::registry::recent_findings::Answer;
use crate::state::positions::committed_counts;
use crate::state::version_note::VersionNote;
use crate::steps::findings::Findings;

/// How long a reader waits for the coordinator of a processor's group.
const COORDINATOR_WAIT_MAX: Duration = Duration::from_secs(2);
/// The highest age of an answer for [`Freshness::Recent`].
const RECENT_AGE_MAX: Duration = Duration::from_secs(1);

/// The commits that an answer must include.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// All before the call. It costs a call to a coordinator for each processor.
    Latest,
    /// All commits of this node, and those of other nodes that are a second old. Frequent calls use this.
    Recent,
}

/// What the readers of a result are told.
#[derive(Debug, Default)]
pub struct ResultWarnings {
    /// The warnings, with only what the reader may know.
    pub warnings: Vec<Warning>,
    /// Changes when the warnings concern further keys, and so perhaps the bearers of further tickets.
    pub keys_checksum: usize,
}

/// The result that a processor or its query writes.
#[derive(Clone, Copy)]
struct WrittenResult<'a> {
    /// The result's name, which for a query is that of its stream or table.
    name: &'a TopicName,
    topic: &'a TopicName,
}

impl Processors {
    /// The warnings about the result of these processors, which all write `topic`, or else have one sink. Causes and
    /// records are only for a principal that may read the sources of the processor that has found them. Others get the
    /// numbers.
    pub(crate) async fn result_warnings(
        &self,
        who: &Principal,
        image: &Image,
        topic: Option<&TopicName>,
        term: Option<&RoutingTerm>,
        writers: Vec<&ProcessorName>,
        freshness: Freshness,
    ) -> ResultWarnings {
        let all = leading_to(image, writers.into_iter());
        let written = all.first().map(|first| WrittenResult::of(image, &first.image.spec, |sink| Some(sink) == topic));
        let Some(result) = written.or(topic.map(|topic| WrittenResult { name: topic, topic })) else {
            return ResultWarnings::default();
        };
        let accepted = Acceptances::new(image, result.topic, &all);
        let answers = join_all(all.iter().map(|definition| self.ask_coordinator(definition, freshness))).await;
        let mut findings = Vec::new();
        let mut notes = Vec::new();
        for (definition, answer) in all.iter().zip(answers) {
            let mut open = answer.findings.map(|committed| accepted.open_findings(definition, &committed));
            if let Some(open) = &mut open {
                drop_expired_windows(&self.engine, definition, &all, open).await;
            }
            findings.push(open);
            notes.push(answer.note);
        }
        if let Some(selected) = topic.zip(term) {
            drop_unselected(image, selected, &all, &mut findings, &mut notes);
        }

        let mut report = Report::new(&self.engine, who, image, result, &all, &accepted);
        report.add_flaws();
        report.extend(topic.and_then(|topic| rebuild_progress(image, topic)));
        for ((definition, findings), note) in all.iter().zip(&findings).zip(&notes) {
            let written = result.through(image, &definition.image.spec, &all);
            let no_details = report.no_details(definition);
            for warning in self.query_warnings(image, definition, written, no_details.as_deref()).await {
                if !accepted.covers_event(definition, warning.code) {
                    report.add(written, "may be wrong", warning);
                }
            }
            if let Some(note) = note {
                report.add_version(definition, written, note, no_details.as_deref());
            }
            if let Some(findings) = findings {
                report.add_findings(definition, written, findings, no_details.is_none());
            }
        }
        report.finish(findings.iter().all(Option::is_some))
    }

    /// Makes the recent answer about a processor include all its commits so far.
    pub(crate) async fn refresh_findings(&self, name: &ProcessorName) {
        if let Ok(definition) = self.definition(name) {
            self.ask_coordinator(&definition, Freshness::Latest).await;
        }
    }

    /// The committed findings of all tasks of a processor; none if its coordinator does not answer.
    pub(crate) async fn findings(&self, definition: &Definition) -> Option<Findings> {
        let committed = self.ask_coordinator(definition, Freshness::Latest).await.findings?;
        let mut sum = Findings::default();
        committed.iter().for_each(|(_, findings)| sum.add(findings));
        Some(sum)
    }

    /// The warnings that follow from the metadata of a processor, and not from its counts. `no_details` replaces each
    /// cause that quotes its query.
    async fn query_warnings(
        &self,
        image: &Image,
        definition: &Definition,
        written: WrittenResult<'_>,
        no_details: Option<&str>,
    ) -> Vec<Warning> {
        let spec = &definition.image.spec;
        let of_join = join_doubt(image, spec, written.topic);
        let of_history = old_rows_warning(image, spec, definition.first_positions());
        let of_text = self.recent_findings.earlier_faults(image, definition).await;
        let private = of_text.iter().cloned().chain(unclean_warning(image, definition));
        let private = private.map(|warning| match no_details {
            Some(reason) => warning.without_details(reason),
            None => warning,
        });
        [of_join, of_history].into_iter().flatten().chain(private).collect()
    }

    async fn ask_coordinator(&self, definition: &Definition, freshness: Freshness) -> Answer {
        let name = &definition.name;
        let recent = &self.recent_findings.0;
        if freshness == Freshness::Recent
            && let Some(answer) = recent.lock().get(name)
            && answer.at.elapsed() < RECENT_AGE_MAX
            && answer.definition.is_same(definition)
        {
            return answer.clone();
        }
        let committed = timeout(COORDINATOR_WAIT_MAX, self.engine.positions(&GroupName::of_processor(name))).await;
        let committed = committed.ok().and_then(Result::ok);
        let findings = committed.as_ref().map(|committed| {
            let findings =
                committed.keys().filter_map(|at| Some((*at, committed_counts(committed, definition, *at)?.findings)));
            findings.filter(|(_, findings)| !findings.is_empty()).collect()
        });
        let image = self.engine.image();
        let spec = &definition.image.spec;
        let view_topic = spec.view().and(image.topics.get(&spec.sink));
        let note = committed.zip(view_topic);
        let note = note.map(|(committed, topic)| Arc::new(VersionNote::find(&committed, definition, topic.id)));
        let mut recent = recent.lock();
        let answer = Answer { at: Instant::now(), definition: definition.clone(), findings, note };
        if recent.insert(name.clone(), answer.clone()).is_none() {
            recent.retain(|name, _| image.processors.contains_key(name));
        }
        answer
    }
}

impl<'a> WrittenResult<'a> {
    /// Returns a processor's result. With named outputs, that is the first wanted topic, or else the sink.
    fn of(image: &'a Image, spec: &'a ProcessorSpec, is_wanted: impl Fn(&TopicName) -> bool) -> Self {
        let Some(query) = &spec.sql.query else {
            let topic = spec.sinks().find(|sink| is_wanted(sink)).unwrap_or(&spec.sink);
            return Self { name: topic, topic };
        };
        let last_stage = image.processors.get(query.name()).map_or(spec, |last| &last.spec);
        Self { name: &query.writes, topic: &last_stage.sink }
    }

    /// The result through which one of `all`, the processors that lead to this result, has its part in it.
    fn through(self, image: &'a Image, spec: &'a ProcessorSpec, all: &[Definition]) -> Self {
        if spec.has_sink(self.topic) {
            return Self::of(image, spec, |sink| sink == self.topic);
        }
        Self::of(image, spec, |sink| all.iter().any(|reader| reader.image.spec.source(sink).is_some()))
    }
}

/// Returns these processors and all whose results reach them. Each comes before its own writers.
fn leading_to<'a>(image: &'a Image, writers: impl Iterator<Item = &'a ProcessorName>) -> Vec<Definition> {
    with_earlier(image, writers).iter().filter_map(|name| Definition::find(image, name)).collect()
}

fn sources_of(processors: &[Definition]) -> BTreeSet<&TopicName> {
    processors.iter().flat_map(|definition| &definition.image.spec.sources).map(|source| &source.topic).collect_tree()
}

/// Ends the warning about late records when retention has removed their windows from the result. `all` are the
/// processors that lead to a result, and `writer` is one of them.
async fn drop_expired_windows(engine: &EngineHandle, writer: &Definition, all: &[Definition], findings: &mut Findings) {
    let Some(closed_at) = findings.last_late_window() else { return };
    let sink = &writer.image.spec.sink;
    let mut readers = all.iter().map(|reader| &reader.image.spec).filter(|reader| reader.source(sink).is_some());
    // Any other reader keeps what it has computed from these windows.
    if readers.all(|reader| reader.view().is_some()) && has_expired(engine, writer, closed_at).await {
        findings.drop_late_windows();
    }
}

/// Whether the sink has lost all rows that it got before a stream time. No row has a later time than the stream time at
/// which it was written.
async fn has_expired(engine: &EngineHandle, writer: &Definition, stream_time: Timestamp) -> bool {
    let sink = &writer.image.spec.sink;
    let Some(state) = engine.topic(sink).map(|topic| topic.state_full()) else { return false };
    let is_due = state.config.retention_ms.is_some_and(|ms| stream_time.0.saturating_add(ms) < engine.now().0);
    if !is_due || !state.config.cleanup.delete {
        return false;
    }
    let Ok(Some(topic)) = fresh_topic(engine, sink).await else { return false };
    for partition in topic.state_full().partitions() {
        match first_time(engine, &writer.image.owner, &topic, partition).await {
            Ok(first) if first.is_none_or(|first| first > stream_time) => {}
            Ok(_) | Err(_) => return false,
        }
    }
    true
}
