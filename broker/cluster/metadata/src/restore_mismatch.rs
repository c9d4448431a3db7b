//! What is wrong with the result of a processor after a restore, and the words for that. The report of the restore and
//! the warning of the processor have the same text. Not here: how a restore finds it (`levada_backup`).

use std::collections::BTreeSet;
use std::fmt::{self, Display, Formatter};
use std::sync::Arc;

use levada_model::{CollectTree, ProcessorName, TopicName, WarningCode};
use serde::{Deserialize, Serialize};

use crate::{Image, OperatorSpec, ProcessorSpec, Restored};

/// One way in which a processor does not fit the restored topics. It stays until the processor is reset or deleted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestoreMismatch {
    /// The processor's state is lost, and so are the first records of its sources.
    ForgetsRecords,
    /// The processor's state is lost, and it adds all its rows to this sink again.
    RepeatsAllRows(TopicName),
    /// This topic may have rows that it wrote after its position.
    RepeatsRows(TopicName),
    /// This topic ends before rows that it wrote before its position.
    LacksRows(TopicName),
    /// This sink had no tier.
    EmptySink(TopicName),
    /// This rules topic had no tier. Unlike the others, this mismatch ends when the processor is resumed.
    EmptyRules(TopicName),
    /// This source begins after its position.
    MissesRecords(TopicName),
    /// This source ends before its position.
    AheadOfSource(TopicName),
    /// A processor that writes this source does not fit.
    WrongSource(TopicName),
    /// This sink was restored alone, and it had continued after that backup.
    RestoredSink(TopicName),
    /// This source was restored alone, and it had read the earlier topic.
    RestoredSource(TopicName),
    /// The backup was made while a rebuild was publishing its rows.
    HalfRebuilt,
}

impl Display for RestoreMismatch {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::ForgetsRecords => {
                f.write_str("its sources had lost their first records, so its new results may lack these")
            }
            Self::RepeatsAllRows(sink) => {
                write!(f, "it writes all its rows to {sink} a second time, and later aggregates count them twice")
            }
            Self::RepeatsRows(topic) => write!(f, "it may write its last rows to {topic} a second time"),
            Self::LacksRows(topic) => {
                write!(f, "{topic} was behind in the backup, and may lack rows that are not written again")
            }
            Self::EmptySink(sink) => write!(f, "{sink} had no tier, and lacks all rows from before the restore"),
            Self::EmptyRules(topic) => {
                write!(
                    f,
                    "{topic} had no tier, and has lost its rules: write them again before you resume the processor"
                )
            }
            Self::MissesRecords(source) => {
                write!(f, "it had not read {source} to the end, and the backup lacks any records that were there")
            }
            Self::AheadOfSource(source) => {
                write!(
                    f,
                    "it had read records of {source} that the backup lacks, which count twice if they are sent again"
                )
            }
            Self::HalfRebuilt => f.write_str("a rebuild was being published, so it may have both old and new rows"),
            Self::WrongSource(source) => write!(f, "its source {source} may lack rows or have them twice"),
            Self::RestoredSink(sink) => write!(f, "{sink} lacks the rows that were written after its backup"),
            Self::RestoredSource(source) => write!(
                f,
                "it reads {source} from the start again, so rows come twice, totals count twice, and records that {source} \
                 has lost stay in the result"
            ),
        }
    }
}

impl Image {
    /// Notes a mismatch of a processor. Returns whether it is new. A materialized view that runs follows any change of
    /// its sources.
    pub fn add_mismatch(&mut self, name: &ProcessorName, mismatch: RestoreMismatch) -> bool {
        if self.is_view(name) && !self.processors[name].paused && !matches!(mismatch, RestoreMismatch::RestoredSink(_))
        {
            return false;
        }
        let mut all = self.mismatches.get(name).cloned().unwrap_or_default();
        let is_new = Arc::make_mut(&mut all).insert(mismatch);
        self.mismatches.insert(name.clone(), all);
        self.note_restore(name);
        is_new
    }

    /// Lets the results of a processor warn of a restore, although a user has accepted an earlier one.
    pub(crate) fn note_restore(&mut self, name: &ProcessorName) {
        let Some(last) = self.stages(name).last().and_then(|last| self.processors.get(last)).cloned() else { return };
        last.spec.sinks().for_each(|sink| self.warn_again(sink, WarningCode::Restored));
    }

    /// Forgets that a processor has lost its rules. The operator who resumes it has written them again, or wants none.
    /// A materialized view forgets all mismatches, because it computes its rows again.
    pub(crate) fn forget_empty_rules(&mut self, name: &ProcessorName) {
        if self.is_view(name) {
            self.mismatches.remove(name);
        } else if let Some(mismatches) = self.mismatches.get_mut(name) {
            Arc::make_mut(mismatches).retain(|mismatch| !matches!(mismatch, RestoreMismatch::EmptyRules(_)));
        }
    }

    /// Notes a mismatch of all processors that the wrong results of these ones reach.
    pub fn spread_mismatches<'a>(&mut self, names: impl Iterator<Item = &'a ProcessorName>) {
        let processors = self.processors.clone();
        // A reader that has the rows of an empty sink in its state is right.
        let is_wrong = |name: &&ProcessorName| {
            !self.is_view(name)
                && self
                    .mismatches_of(name)
                    .iter()
                    .any(|mismatch| !matches!(mismatch, RestoreMismatch::EmptySink(_) | RestoreMismatch::EmptyRules(_)))
        };
        let mut wrong: Vec<_> = names.filter(is_wrong).flat_map(|name| processors[name].spec.sinks()).collect();
        while let Some(sink) = wrong.pop() {
            for (name, reader) in
                processors.iter().filter(|(_, reader)| reader.spec.sources.iter().any(|source| source.topic == *sink))
            {
                if sink.is_internal() || self.add_mismatch(name, RestoreMismatch::WrongSource(sink.clone())) {
                    wrong.extend(reader.spec.sinks());
                }
            }
        }
    }

    /// What is wrong with the result of a processor, or of its whole query.
    pub fn mismatches_of(&self, name: &ProcessorName) -> BTreeSet<RestoreMismatch> {
        let stages = self.stages(name);
        let noted = stages.iter().filter_map(|stage| self.mismatches.get(stage));
        let mut mismatches: BTreeSet<_> = noted.flat_map(|noted| noted.iter().cloned()).collect_tree();
        let states: Vec<_> = stages.iter().filter_map(|stage| self.states.get(stage)).collect();
        if states.iter().any(|state| state.restored == Some(Restored::WithoutFirstRecords)) {
            mismatches.insert(RestoreMismatch::ForgetsRecords);
        }
        if let Some(state) = states.last().filter(|state| state.restored.is_some())
            && state.spec.operator.as_ref().is_some_and(|operator| appends_rows(&state.spec, operator))
            && let Some(last) = stages.last().and_then(|last| self.processors.get(last))
        {
            let kept =
                last.spec.sinks().filter(|sink| self.topics.get(sink).is_some_and(|topic| self.has_tier(topic.id)));
            mismatches.extend(kept.cloned().map(RestoreMismatch::RepeatsAllRows));
        }
        mismatches
    }

    /// What a restore means for the result of a processor, with the remedy; none if it fits.
    pub fn restore_warning(&self, name: &ProcessorName) -> Option<String> {
        let mismatches = self.mismatches_of(name);
        let stages = self.stages(name);
        let discarded = stages.iter().filter_map(|stage| self.states.get(stage)).find(|state| state.restored.is_some());
        let cause = match discarded {
            Some(_) => "a restore has discarded its state",
            None if mismatches.iter().any(|mismatch| {
                matches!(mismatch, RestoreMismatch::RestoredSink(_) | RestoreMismatch::RestoredSource(_))
            }) =>
            {
                "a restore has replaced one of its topics"
            }
            None => "a restore has not brought back all that it needs",
        };
        if mismatches.is_empty() {
            let effect = "when it is resumed, it computes its rows again, and these replace the earlier ones";
            return discarded?.is_empty.then(|| format!("{cause}: {effect}"));
        }
        if self.is_view(name) {
            return Some(format!("{cause}: its rows may differ from those of its query, until you RESUME {name}"));
        }
        let effects = mismatches.iter().map(RestoreMismatch::to_string).collect::<Vec<_>>().join("; also, ");
        if mismatches.iter().all(|mismatch| matches!(mismatch, RestoreMismatch::EmptyRules(_))) {
            return Some(format!("{cause}: {effects}"));
        }
        Some(format!("{cause}: {effects}. {}", self.remedy(stages.last()?, &mismatches)?))
    }

    fn remedy(&self, name: &ProcessorName, mismatches: &BTreeSet<RestoreMismatch>) -> Option<String> {
        let spec = &self.processors.get(name)?.spec;
        let sinks: Vec<_> = spec.sinks().map(TopicName::as_str).collect();
        let truncate =
            sinks.iter().map(|sink| format!("`levada topic truncate {sink}`")).collect::<Vec<_>>().join(" and ");
        let (emptied, has, pronoun) =
            if sinks.len() == 1 { ("the sink", "has", "it") } else { ("the sink and the outputs", "have", "them") };
        let sink = sinks.join(" and ");
        let recompute = match spec.sql.query {
            Some(_) => format!("run REBUILD {name}"),
            None => format!(
                "empty {emptied} with {truncate}, and run `levada processor reset {name} --to earliest` while \
                 it is paused; then do the same with the processors that read {sink}"
            ),
        };
        let keep = match mismatches.contains(&RestoreMismatch::ForgetsRecords) {
            true => format!("Only {sink} {has} the complete results: copy {pronoun} before you resume. "),
            false => String::new(),
        };
        Some(format!("{keep}To compute the result again from the records that its sources have, {recompute}"))
    }
}

/// Whether readers take each of its rows as a new one.
fn appends_rows(spec: &ProcessorSpec, operator: &OperatorSpec) -> bool {
    spec.sql.after.as_ref().is_some_and(|after| !after.is_table) || operator.appends_rows()
}
