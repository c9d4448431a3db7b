//! Words the warnings about a result for one reader, who learns only what their permissions allow.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;

use levada_engine::EngineHandle;
use levada_metadata::{Flaw, Image, RestoreMismatch};
use levada_model::{Consequence, Operation, Principal, Resource, TopicName, Warning, WarningCode, span_text};

use super::acceptance::Acceptances;
use super::{ResultWarnings, WrittenResult, sources_of};
use crate::definition::Definition;
use crate::document::permissions::{check_sources, describe_read_topics, why_denied};
use crate::document::wording::warning_in_words_of;
use crate::state::version_note::VersionNote;
use crate::steps::findings::{Findings, summary_code};

/// The warnings about one result, while they are collected.
pub(super) struct Report<'a> {
    engine: &'a EngineHandle,
    who: &'a Principal,
    image: &'a Image,
    result: WrittenResult<'a>,
    /// The processors that lead to the result.
    all: &'a [Definition],
    accepted: &'a Acceptances<'a>,
    found: ResultWarnings,
    /// The records of which the reader may know only the number, by their summary code.
    hidden: BTreeMap<WarningCode, u64>,
    /// Whether the details of these records also need a rules topic.
    needs_rules: bool,
}

impl<'a> Report<'a> {
    pub(super) fn new(
        engine: &'a EngineHandle,
        who: &'a Principal,
        image: &'a Image,
        result: WrittenResult<'a>,
        all: &'a [Definition],
        accepted: &'a Acceptances<'a>,
    ) -> Self {
        let found = ResultWarnings::default();
        Self { engine, who, image, result, all, accepted, found, hidden: BTreeMap::new(), needs_rules: false }
    }

    /// What replaces the details of a processor's warnings; none if the reader may know them.
    pub(super) fn no_details(&self, writer: &Definition) -> Option<String> {
        let spec = &writer.image.spec;
        check_sources(spec, &|how, resource| self.engine.check_access(self.who, how, resource)).err()?;
        Some(format!("the details need the permission to read its {}", describe_read_topics(spec)))
    }

    /// Adds a warning that is already about the result.
    pub(super) fn extend(&mut self, warning: Option<Warning>) {
        self.found.warnings.extend(warning);
    }

    /// Adds a warning that has arisen in `written`. `effect` has the words after that name. The stages of one query
    /// can have the same cause, and then share one warning.
    pub(super) fn add(&mut self, written: WrittenResult<'_>, effect: &str, warning: Warning) {
        let name = self.result.name;
        let warning = if written.topic == self.result.topic {
            warning.about(name, format!("{name} {effect}"))
        } else if self.may_see(written.topic) {
            let effect = format!("{name} is made from {}, which {effect}", written.name);
            warning.inherited_by(name, Some(written.topic), effect)
        } else {
            warning.inherited_by(name, Some(written.topic), format!("{name} is made from a result that {effect}"))
        };
        let key = warning.key();
        match self.found.warnings.iter_mut().find(|known| known.key() == key) {
            Some(known) => {
                known.count = known.count.map(|(count, unit)| (count + warning.number(), unit));
                known.last_at = known.last_at.max(warning.last_at);
            }
            None => self.found.warnings.push(warning),
        }
    }

    /// Adds what changes of queries have left wrong in the result and in its sources.
    pub(super) fn add_flaws(&mut self) {
        let Self { image, all, .. } = *self;
        for topic in iter::once(self.result.topic).chain(sources_of(all)) {
            for flaw in image.flaws_of(topic) {
                let readers: Vec<_> = all.iter().filter(|reader| reader.image.spec.source(topic).is_some()).collect();
                if self.accepted.covers_topic(topic, flaw.code(), &readers) {
                    continue;
                }
                let query = image.writers_of(topic).find_map(|writer| image.query_of(writer));
                let written = WrittenResult { name: query.map_or(topic, |query| &query.writes), topic };
                let advice = match self.may_see(topic) {
                    _ if *flaw == Flaw::MirrorLookUps => flaw.to_string(),
                    true if *flaw == Flaw::CountedTwice => flaw.advice(topic),
                    false if *flaw == Flaw::CountedTwice => flaw.to_string(),
                    true if image.writers_of(topic).next().is_some() => flaw.advice(written.name),
                    true => format!("create the query of {topic} again, and REBUILD it"),
                    false => "ask its owner to REBUILD it".to_owned(),
                };
                self.add(written, flaw.effect(), Warning::new(flaw.code(), advice));
            }
        }
    }

    /// Adds the age and the warnings of a materialized view's version.
    pub(super) fn add_version(
        &mut self,
        view: &Definition,
        written: WrittenResult<'_>,
        note: &VersionNote,
        no_details: Option<&str>,
    ) {
        if let Some(effect) = describe_staleness(self.engine, view, note, no_details) {
            self.add(written, &effect, Warning::new(WarningCode::StaleView, ""));
        }
        let accepted = self.accepted;
        let open = note.warnings.iter().filter(|warning| !accepted.covers_version(view, warning));
        for warning in open.cloned() {
            self.note_keys(note.flawed_values.checksum());
            match no_details {
                Some(reason) => {
                    let code = summary_code(warning.code).unwrap_or(warning.code);
                    self.add(written, "may be wrong", Warning { code, ..warning.without_details(reason) });
                }
                None => self.add(written, "may be wrong", warning),
            }
        }
    }

    /// Adds the records that a processor has not used. Without `shows_details`, the reader gets only their numbers.
    pub(super) fn add_findings(
        &mut self,
        writer: &Definition,
        written: WrittenResult<'_>,
        findings: &Findings,
        shows_details: bool,
    ) {
        let spec = &writer.image.spec;
        self.note_keys(findings.omitted_keys().map_or(0, BTreeSet::len));
        for warning in findings.of_result() {
            if shows_details {
                self.add(written, effect_of(warning.code), warning_in_words_of(spec, warning));
            } else if let Some(code) = summary_code(warning.code) {
                *self.hidden.entry(code).or_default() += warning.number();
                self.needs_rules |= !spec.rules_topics().is_empty();
            }
        }
    }

    /// `is_complete` says whether the coordinators of all processors have answered.
    pub(super) fn finish(mut self, is_complete: bool) -> ResultWarnings {
        let name = self.result.name;
        let needed = if self.needs_rules { "their source and the rules topics" } else { "their source" };
        for (code, count) in &self.hidden {
            let details = format!("the details need the permission to read {needed}");
            let effect = format!("{name} {}: {count} {}; {details}", effect_of(*code), code.as_str());
            self.found.warnings.push(Warning::new(*code, "").about(name, effect));
        }
        self.add_restore();
        if !is_complete {
            let cause = "the node that has its counts does not answer; try again";
            let warning = Warning::new(WarningCode::CountsUnavailable, cause);
            self.found.warnings.push(warning.about(name, format!("{name} may lack records")));
        }
        self.found
    }

    /// Adds one warning for all processors that do not fit since a restore.
    fn add_restore(&mut self) {
        let Self { image, all, result, .. } = *self;
        let unfit: Vec<_> = all.iter().filter(|writer| !image.mismatches_of(&writer.name).is_empty()).collect();
        let is_accepted = |writer: &&Definition| {
            let written = result.through(image, &writer.image.spec, all);
            self.accepted.covers_topic(written.topic, WarningCode::Restored, &[writer])
        };
        // The others have only inherited their mismatches, so an acceptance of the causes covers them too.
        let causes: Vec<_> = unfit.iter().copied().filter(|writer| has_own_mismatch(image, writer)).collect();
        if !causes.is_empty() && causes.iter().all(is_accepted) {
            return;
        }
        let Some(first) = unfit.into_iter().find(|writer| !is_accepted(writer)) else { return };
        let origin = result.through(image, &first.image.spec, all).topic;
        let is_own = origin == result.topic;
        let writer = if is_own { "that writes it" } else { "of a result from which it is made" };
        let warning =
            Warning::new(WarningCode::Restored, format!("see the warning of the processor or query {writer}"));
        let effect = format!("{} may lack rows or have them twice since a restore", result.name);
        self.found.warnings.push(warning.inherited_by(result.name, (!is_own).then_some(origin), effect));
    }

    fn note_keys(&mut self, checksum: usize) {
        self.found.keys_checksum = self.found.keys_checksum.wrapping_add(checksum);
    }

    fn may_see(&self, topic: &TopicName) -> bool {
        self.engine.check_access(self.who, Operation::Describe, Resource::Topic(topic)).is_ok()
    }
}

/// The words that follow the name of a result whose writer has not used some records.
fn effect_of(code: WarningCode) -> &'static str {
    if code.consequence() == Consequence::Missing { "lacks records" } else { "may be wrong" }
}

fn has_own_mismatch(image: &Image, writer: &Definition) -> bool {
    image.mismatches_of(&writer.name).iter().any(|mismatch| !matches!(mismatch, RestoreMismatch::WrongSource(_)))
}

/// The age of a stale version and the reason, as the words after the name of the materialized view. `no_details`
/// replaces each text that may quote records, for a reader who may not read the sources.
fn describe_staleness(
    engine: &EngineHandle,
    view: &Definition,
    note: &VersionNote,
    no_details: Option<&str>,
) -> Option<String> {
    let reason = why_stale(engine, view, note, no_details)?;
    let Some(as_of) = note.as_of else { return Some(format!("has no version yet: {reason}")) };
    let age_ms = u64::try_from(engine.now().0 - as_of.0).unwrap_or(0);
    Some(format!("is as of {}, {} ago: {reason}", as_of.to_iso(), span_text(age_ms)))
}

/// The wait for writers reports a paused view that has records to process.
fn why_stale(engine: &EngineHandle, view: &Definition, note: &VersionNote, no_details: Option<&str>) -> Option<String> {
    if let Some(failure) = &note.failure {
        let which = if note.as_of.is_some() { "next" } else { "first" };
        return Some(format!("its {which} version has failed: {}", no_details.unwrap_or(failure)));
    }
    if let Some(denial) = why_denied(engine, &view.image) {
        return Some(format!("it has stopped: {}", no_details.unwrap_or(&denial)));
    }
    let may_differ = note.reads_clock || note.document != view.image.version;
    (view.image.paused && may_differ).then(|| "it is paused".to_owned())
}
