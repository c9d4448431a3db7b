//! The records that a result lacks, for everyone who reads it: those that were late, skipped, failed or lost in the
//! processors that write its topic, and in the processors before these.
//!
//! Each task commits its counts with its position. So one call to the coordinator of a processor's group has them all,
//! from any node, whether the tasks run or not. Not here: how they are stored (`positions`), and their causes
//! (`findings`).

mod join_rules;
pub(crate) mod rebuilds;
mod selection;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use levada_metadata::{Flaw, Image, ProcessorSpec};
use levada_model::{GroupName, Operation, Principal, ProcessorName, Resource, TopicName};
use levada_sql::RoutingTerm;
use tokio::time::{Instant, timeout};

use self::join_rules::join_doubt;
use self::rebuilds::{old_rows_warning, rebuild_progress};
use self::selection::drop_unselected;
use self::views::{VersionDoubt, version_doubts};
use super::double_counts::unclean_warning;
use super::lost_rows::missed_rows;
use super::writers::with_earlier;
use crate::definition::Definition;
use crate::document::permissions::{check_sources, describe_read_topics};
use crate::document::wording::in_words_of;
use crate::registry::processors::Processors;
use crate::registry::recent_findings::Answer;
use crate::state::positions::committed_counts;
use crate::state::version_note::VersionNote;
use crate::steps::findings::{Fate, Findings, Omitted};
use crate::types::Omission;

/// How long a reader waits for the coordinator of a processor's group.
const COORDINATOR_WAIT_MAX: Duration = Duration::from_secs(2);
/// The highest age of an answer for [`Freshness::Recent`].
const RECENT_AGE_MAX: Duration = Duration::from_secs(1);

/// Which commits an answer must include.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// All before the call. It costs a call to a coordinator for each processor.
    Latest,
    /// All of this node, and those of other nodes that are a second old. It is for frequent calls.
    Recent,
}

/// The result that a processor or its query writes.
#[derive(Clone, Copy)]
struct WrittenResult<'a> {
    /// For a query, that of its stream or table.
    name: &'a TopicName,
    topic: &'a TopicName,
}

impl Processors {
    /// What the result of these processors lacks, which all write `topic`, or else have one sink. Causes and records
    /// are only for a principal that may read the sources of the processor that has omitted them. Others get the
    /// numbers.
    pub(crate) async fn omissions(
        &self,
        who: &Principal,
        image: &Image,
        topic: Option<&TopicName>,
        term: Option<&RoutingTerm>,
        writers: Vec<&ProcessorName>,
        freshness: Freshness,
    ) -> Vec<Omission> {
        let all: Vec<_> =
            with_earlier(image, writers.into_iter()).iter().filter_map(|name| Definition::find(image, name)).collect();
        let written = all.first().map(|first| WrittenResult::of(image, &first.image.spec, |sink| Some(sink) == topic));
        let Some(result) = written.or(topic.map(|topic| WrittenResult { name: topic, topic })) else {
            return Vec::new();
        };
        let committed = join_all(all.iter().map(|definition| self.ask_coordinator(definition, freshness))).await;
        let (mut answers, mut notes): (Vec<_>, Vec<_>) =
            committed.into_iter().map(|answer| (answer.findings, answer.note)).unzip();
        if let Some(selected) = topic.zip(term) {
            drop_unselected(image, selected, &all, &mut answers, &mut notes);
        }
        let mut omissions = self.describe_flaws(who, image, result, &all);
        omissions.extend(topic.and_then(|topic| rebuild_progress(image, topic)));
        let mut hidden = BTreeMap::<Fate, u64>::new();
        let mut needs_rules = false;
        for ((definition, findings), note) in all.iter().zip(&answers).zip(&notes) {
            let written = result.through(image, &definition.image.spec, &all);
            let of_history = old_rows_warning(image, &definition.image.spec, definition.first_positions());
            let of_retention = missed_rows(&self.engine, definition, image.results.get(written.topic).map(Arc::as_ref));
            let of_join = join_doubt(image, &definition.image.spec, written.topic);
            for doubt in of_join.into_iter().chain(of_history).chain(of_retention.as_deref()) {
                omissions.push(self.describe_doubt(who, result, written, definition, doubt));
            }
            let may_read =
                check_sources(&definition.image.spec, &|how, resource| self.engine.check_access(who, how, resource))
                    .is_ok();
            let topics = describe_read_topics(&definition.image.spec);
            let no_details = format!("the details need the permission to read its {topics}");
            let of_election = unclean_warning(image, definition);
            for fault in self.recent_findings.earlier_faults(image, definition).await.iter().chain(&of_election) {
                let doubt = if may_read { fault.as_str() } else { no_details.as_str() };
                omissions.push(self.describe_doubt(who, result, written, definition, doubt));
            }
            if let Some(note) = note {
                let no_details = (!may_read).then_some(no_details.as_str());
                let record_keys = note.flawed_values.checksum();
                for VersionDoubt { effect, cause, key } in version_doubts(&self.engine, definition, note, no_details) {
                    let text = format!("{}: {cause}", self.describe_effect(who, result, written, &effect));
                    let key = format!("{} {} {key}", result.name, definition.name);
                    omissions.push(Omission { text, key, is_known: true, record_keys, own_cause: None });
                }
            }
            let record_keys = findings.as_ref().and_then(|findings| findings.omitted_keys()).map_or(0, BTreeSet::len);
            for omitted in findings.iter().flat_map(|findings| findings.omitted()) {
                if may_read {
                    omissions.push(Omission {
                        record_keys,
                        ..self.describe_omitted(who, result, written, definition, &omitted)
                    });
                } else {
                    *hidden.entry(omitted.fate).or_default() += omitted.count;
                    needs_rules |= !definition.image.spec.rules_topics().is_empty();
                }
            }
        }
        let needed = if needs_rules { "their source and the rules topics" } else { "their source" };
        omissions.extend(hidden.into_iter().map(|(fate, count)| result.without_details(fate, count, needed)));
        if let Some(unfit) = all.iter().find(|definition| !image.misfits_of(&definition.name).is_empty()) {
            omissions.push(result.after_restore(result.through(image, &unfit.image.spec, &all).topic == result.topic));
        }
        if answers.iter().any(Option::is_none) {
            omissions.push(result.unknown());
        }
        omissions
    }

    /// Makes the recent answer about a processor include all its commits so far.
    pub(crate) async fn refresh_findings(&self, name: &ProcessorName) {
        if let Ok(definition) = self.definition(name) {
            self.findings(&definition, Freshness::Latest).await;
        }
    }

    /// What changes of queries have left wrong in a result, and in the sources of `all`, the processors that lead to
    /// it.
    fn describe_flaws(
        &self,
        who: &Principal,
        image: &Image,
        result: WrittenResult<'_>,
        all: &[Definition],
    ) -> Vec<Omission> {
        let sources: BTreeSet<_> =
            all.iter().flat_map(|definition| &definition.image.spec.sources).map(|source| &source.topic).collect();
        let mut omissions = Vec::new();
        for topic in iter::once(result.topic).chain(sources) {
            for flaw in image.flaws_of(topic) {
                let query = image.writers_of(topic).find_map(|writer| image.query_of(writer));
                let written = WrittenResult { name: query.map_or(topic, |query| &query.writes), topic };
                let advice = match self.engine.check_access(who, Operation::Describe, Resource::Topic(topic)) {
                    _ if *flaw == Flaw::MirrorLookUps => flaw.to_string(),
                    Ok(()) if *flaw == Flaw::CountedTwice => flaw.advice(topic),
                    Err(_) if *flaw == Flaw::CountedTwice => flaw.to_string(),
                    Ok(()) if image.writers_of(topic).next().is_some() => flaw.advice(written.name),
                    Ok(()) => format!("create the query of {topic} again, and REBUILD it"),
                    Err(_) => "ask its owner to REBUILD it".to_owned(),
                };
                let text = format!("{}: {advice}", self.describe_effect(who, result, written, flaw.effect()));
                omissions.push(Omission { key: text.clone(), text, is_known: true, record_keys: 0, own_cause: None });
            }
        }
        omissions
    }

    fn describe_omitted(
        &self,
        who: &Principal,
        result: WrittenResult<'_>,
        written: WrittenResult<'_>,
        definition: &Definition,
        Omitted { fate, cause, text, .. }: &Omitted,
    ) -> Omission {
        let spec = &definition.image.spec;
        Omission {
            text: format!("{}: {}", self.describe_effect(who, result, written, fate.effect()), in_words_of(spec, text)),
            key: format!("{} {} {cause}", result.name, definition.name),
            is_known: true,
            record_keys: 0,
            own_cause: (written.topic == result.topic).then(|| in_words_of(spec, cause)),
        }
    }

    /// For a cause that is in the query, and not in its records.
    fn describe_doubt(
        &self,
        who: &Principal,
        result: WrittenResult<'_>,
        written: WrittenResult<'_>,
        definition: &Definition,
        doubt: &str,
    ) -> Omission {
        let text = format!("{}: {doubt}", self.describe_effect(who, result, written, "may be wrong"));
        Omission {
            text,
            key: format!("{} {} {doubt}", result.name, definition.name),
            is_known: true,
            record_keys: 0,
            own_cause: None,
        }
    }

    fn describe_effect(
        &self,
        who: &Principal,
        result: WrittenResult<'_>,
        written: WrittenResult<'_>,
        effect: &str,
    ) -> String {
        let name = result.name;
        if written.topic == result.topic {
            format!("{name} {effect}")
        } else if self.engine.check_access(who, Operation::Describe, Resource::Topic(written.topic)).is_ok() {
            format!("{name} is made from {}, which {effect}", written.name)
        } else {
            format!("{name} is made from a result that {effect}")
        }
    }

    /// The committed findings of all tasks of a processor; none if its coordinator does not answer.
    pub(crate) async fn findings(&self, definition: &Definition, freshness: Freshness) -> Option<Arc<Findings>> {
        self.ask_coordinator(definition, freshness).await.findings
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
            let mut all = Findings::default();
            let counts = committed.keys().filter_map(|at| committed_counts(committed, definition, *at));
            counts.for_each(|counts| all.add(&counts.findings));
            Arc::new(all)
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
    /// Of a processor with outputs, it is the first topic that is wanted, or else the sink.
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

    /// `needed` is what a principal must be allowed to read for the details.
    fn without_details(self, fate: Fate, count: u64, needed: &str) -> Omission {
        let name = self.name;
        let effect = fate.effect();
        let fate = fate.word();
        let text = format!("{name} {effect}: {count} {fate}; the details need the permission to read {needed}");
        Omission { text, key: format!("{name} {fate}"), is_known: true, record_keys: 0, own_cause: None }
    }

    fn after_restore(self, is_own: bool) -> Omission {
        let writer = if is_own { "that writes it" } else { "of a result from which it is made" };
        let text = format!(
            "{} may lack rows or have them twice since a restore: see the warning of the processor or query {writer}",
            self.name
        );
        Omission {
            key: text.clone(),
            text,
            is_known: true,
            record_keys: 0,
            own_cause: is_own.then(|| "a restore has".to_owned()),
        }
    }

    fn unknown(self) -> Omission {
        let text = format!("{} may lack records: the node that has its counts does not answer; try again", self.name);
        Omission { key: text.clone(), text, is_known: false, record_keys: 0, own_cause: None }
    }
}
