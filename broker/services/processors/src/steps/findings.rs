//! The counts behind a task's warnings: for each cause its code, its number of records, the first record and the last
//! occurrence. Tasks commit them with their positions. Not here: which causes there are (`scan/flaws`, `operator`), and
//! how the readers of a result learn of them (`status::result_warnings`).

pub(crate) mod stored_text;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use levada_engine::RecordLocation;
use levada_metadata::Occurrence;
use levada_model::{CollectTree, Consequence, CountUnit, Offset, Timestamp, Warning, WarningCode, WarningKind, limits};
use serde::{Deserialize, Serialize};

/// One of this many records is a large share.
const LARGE_SHARE: u64 = 100;
/// The number of records that always counts as many, however many came before them.
const MANY_RECORDS: u64 = 1_000;
/// How long a small share is in the warning after its last record.
const RECENT_MS: i64 = 24 * 60 * 60 * 1_000;
/// The maximum number of characters that a finding quotes from a record.
const QUOTED_CHARS_MAX: usize = 80;
/// The maximum number of characters quoted from the reason of a failure, which often ends with its remedy.
const REASON_CHARS_MAX: usize = 300;

/// The cause of rows that have no group. This text and the next one are keys of a stored format, and never change.
pub(super) const NULL_GROUP: &str = "skipped, because a column of GROUP BY is NULL";
/// Counts those of these rows that their table has replaced or deleted since. No result lacks them.
pub(super) const LEFT_NULL_GROUP: &str = "replaced while a column of GROUP BY was NULL";

/// The findings for one version of a document. The names are part of the change log's format.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Findings {
    version: u64,
    /// The findings, by the words that follow "3 records" in a warning. The definition limits their number.
    causes: BTreeMap<String, Finding>,
    /// The records that the result lacks from earlier versions, by their [summary code](summary_code).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    earlier: BTreeMap<WarningCode, u64>,
    /// The last occurrence among those records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    last_earlier: Option<Occurrence>,
    #[serde(default, skip_serializing_if = "OmittedKeys::is_empty")]
    omitted_keys: OmittedKeys,
    /// The errors whose warning a user has accepted, by their summary code. A rebuild meets these errors again.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    accepted_errors: BTreeMap<WarningCode, u64>,
    /// What a user has accepted, if these findings are new. [`add`](Self::add) then drops it from the totals, so that
    /// the next warning has a new count and a new example.
    #[serde(skip)]
    accepted: Option<Occurrence>,
}

/// The keys that omitted records have in their source.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct OmittedKeys {
    keys: BTreeSet<String>,
    /// The number of these records. If the findings have more, a key is unknown. So a cause that notes no keys warns
    /// all readers.
    count: u64,
}

/// The records with one cause.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Finding {
    count: u64,
    rule: WarningRule,
    /// The place of the first record, and what is wrong with it.
    example: String,
    last_at: Timestamp,
    /// Stored from feature level 18 on. Use [`code`](Self::code).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    code: Option<WarningCode>,
    /// The position of the task after the last record. Stored from feature level 18 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    position: Option<Offset>,
    /// The stream time at which the last window of these late records closed. Stored from feature level 18 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    closed_at: Option<Timestamp>,
    /// Whether a user has accepted it, although its count must stay.
    #[serde(skip)]
    is_accepted: bool,
}

/// When a finding is a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum WarningRule {
    /// The finding warns while it is recent, or concerns a large share of the records.
    Recent,
    /// Like `Recent`, but a few affected records are normal.
    Many,
    /// The finding warns until a record passes the step with this index. Then the field is optional, not mistyped.
    NonePassed(usize),
    /// The finding warns while it is true of all records that the step with this index has passed.
    AllPassed(usize),
    /// The finding warns while it is true of all records that the step with this index has read.
    AllRead(usize),
}

/// What the rules compare a finding with.
#[derive(Clone, Copy)]
pub(super) struct Totals<'a> {
    pub(crate) records_in: u64,
    pub(crate) steps_out: &'a [u64],
    pub(crate) now: Timestamp,
}

impl Findings {
    pub(crate) fn is_empty(&self) -> bool {
        self.causes.is_empty() && self.earlier.is_empty() && self.accepted_errors.is_empty()
    }

    pub(crate) fn processor_version(&self) -> u64 {
        self.version
    }

    /// The number of records, each once for each of its causes.
    pub(crate) fn total(&self) -> u64 {
        self.causes.values().map(|finding| finding.count).sum()
    }

    /// The first cause with a code.
    pub(crate) fn cause_with(&self, code: WarningCode) -> Option<&str> {
        self.causes.iter().find(|(_, finding)| finding.code == Some(code)).map(|(cause, _)| cause.as_str())
    }

    /// Counts records. `first` returns the place of the first one, and what is wrong with it.
    pub(crate) fn count(
        &mut self,
        code: WarningCode,
        cause: &str,
        rule: WarningRule,
        count: u64,
        first: impl FnOnce() -> (RecordLocation, String),
    ) {
        if let Some(finding) = self.causes.get_mut(cause) {
            finding.count += count;
        } else if count > 0 {
            let ((topic, partition, offset), detail) = first();
            // A user can neither read an internal topic nor find a record by its offset there.
            let example = match topic.is_internal() {
                true => detail,
                false => format!("offset {offset} of {topic} partition {partition}: {detail}"),
            };
            let last_at = Timestamp(0);
            let new = Finding {
                count,
                rule,
                example,
                last_at,
                code: Some(code),
                position: None,
                closed_at: None,
                is_accepted: false,
            };
            self.causes.insert(cause.to_owned(), new);
        }
    }

    /// Notes when a window has closed that lacks a record with this cause.
    pub(crate) fn note_window(&mut self, cause: &str, closed_at: Timestamp) {
        if let Some(finding) = self.causes.get_mut(cause) {
            finding.closed_at = finding.closed_at.max(Some(closed_at));
        }
    }

    /// The stream time at which the last window has closed that lacks late records.
    pub(crate) fn last_late_window(&self) -> Option<Timestamp> {
        self.causes.values().filter_map(|finding| finding.closed_at).max()
    }

    /// Removes the late records of these windows.
    pub(crate) fn drop_late_windows(&mut self) {
        self.causes.retain(|_, finding| finding.closed_at.is_none());
        self.forget_keys();
    }

    /// Notes the key of one record that is counted with this code. Only keys of text are kept.
    pub(crate) fn note_key(&mut self, code: WarningCode, key: Option<&[u8]>) {
        if code.affects_rows()
            && let Some(Ok(key)) = key.map(str::from_utf8)
            && !key.contains(char::is_control)
        {
            self.omitted_keys.keys.insert(key.to_owned());
            self.omitted_keys.count += 1;
        }
    }

    /// The keys of the records that the result lacks. None if it lacks no record, or if a key is unknown.
    pub(crate) fn omitted_keys(&self) -> Option<&BTreeSet<String>> {
        if self.omitted_keys.is_empty() {
            return None;
        }
        let present = self.causes.iter().filter(|(cause, finding)| finding.code(cause).affects_rows());
        let count: u64 = present.map(|(_, finding)| &finding.count).chain(self.earlier.values()).sum();
        (count == self.omitted_keys.count).then_some(&self.omitted_keys.keys)
    }

    /// Forgets the keys if they are incomplete, or too large for each commit to have them.
    pub(crate) fn limit_keys(&mut self) {
        // As JSON, each also has two quotes and a comma.
        let bytes = self.omitted_keys().map(|keys| keys.iter().map(|key| key.len() + 3).sum::<usize>());
        if bytes.is_none_or(|bytes| bytes > limits::OMITTED_KEYS_BYTES_MAX) {
            self.forget_keys();
        }
    }

    pub(crate) fn forget_keys(&mut self) {
        self.omitted_keys = OmittedKeys::default();
    }

    /// Notes for new findings the version of their document, when they have occurred, and what a user has accepted.
    pub(crate) fn stamp(&mut self, version: u64, occurrence: Occurrence, accepted: Option<Occurrence>) {
        self.version = version;
        self.accepted = accepted;
        for finding in self.causes.values_mut() {
            finding.last_at = occurrence.time;
            finding.position = Some(occurrence.position);
        }
    }

    /// The last occurrence of any cause; none without findings.
    pub(crate) fn last_occurrence(&self) -> Option<Occurrence> {
        let earlier = (!self.earlier.is_empty()).then(|| self.last_earlier.unwrap_or_default());
        self.causes.values().map(Finding::occurrence).chain(earlier).reduce(Occurrence::latest)
    }

    /// Removes the findings of one partition that have not occurred again since a user accepted them.
    pub(crate) fn drop_accepted(&mut self, accepted: Occurrence) {
        let records_before = self.of_result().map(|warning| warning.number()).sum::<u64>();
        if accepted.covers(self.last_earlier.unwrap_or_default()) {
            for (code, count) in std::mem::take(&mut self.earlier) {
                self.count_accepted(code, count);
            }
            self.last_earlier = None;
        }
        for (cause, mut finding) in std::mem::take(&mut self.causes) {
            finding.is_accepted = accepted.covers(finding.occurrence());
            // Later records subtract from these counts. Without the accepted rows, they would cancel new rows.
            if !finding.is_accepted || [NULL_GROUP, LEFT_NULL_GROUP].contains(&cause.as_str()) {
                self.causes.insert(cause, finding);
            } else {
                self.count_accepted(finding.code(&cause), finding.count);
            }
        }
        // The keys do not say to which cause they belong.
        if self.of_result().map(|warning| warning.number()).sum::<u64>() != records_before {
            self.forget_keys();
        }
    }

    /// The errors that are no warnings any more, by their summary code.
    pub(crate) fn accepted_errors(&self) -> &BTreeMap<WarningCode, u64> {
        &self.accepted_errors
    }

    /// The number of dead letters that have or had a finding. Earlier and accepted errors also count skipped
    /// failures.
    pub(crate) fn known_dead_letters(&self) -> u64 {
        let present = self.causes.iter().filter(|(cause, finding)| finding.code(cause) == WarningCode::DeadLettered);
        let earlier =
            [&self.earlier, &self.accepted_errors].into_iter().filter_map(|counts| counts.get(&WarningCode::Failed));
        present.map(|(_, finding)| &finding.count).chain(earlier).sum()
    }

    /// Makes them the findings for this version. The causes of another version end, and only the numbers of its omitted
    /// records stay.
    pub(crate) fn move_to(&mut self, version: u64) {
        if std::mem::replace(&mut self.version, version) == version {
            return;
        }
        let mut earlier: BTreeMap<_, _> = self.earlier_counts().collect_tree();
        let mut last = self.last_earlier;
        for (cause, finding, count) in self.present() {
            if let Some(code) = summary_code(finding.code(cause)) {
                *earlier.entry(code).or_default() += count;
                if finding.position.is_some() {
                    last = Some(finding.occurrence().latest(last.unwrap_or_default()));
                }
            }
        }
        self.earlier = earlier;
        self.last_earlier = last;
        self.causes.clear();
    }

    /// Adds later findings, and takes their version.
    pub(crate) fn add(&mut self, new: &Self) {
        if new.is_empty() {
            return;
        }
        if let Some(accepted) = new.accepted {
            self.drop_accepted(accepted);
        }
        self.move_to(new.version);
        for (code, count) in &new.accepted_errors {
            *self.accepted_errors.entry(*code).or_default() += count;
        }
        self.last_earlier = self.last_earlier.into_iter().chain(new.last_earlier).reduce(Occurrence::latest);
        self.omitted_keys.keys.extend(new.omitted_keys.keys.iter().cloned());
        self.omitted_keys.count += new.omitted_keys.count;
        for (code, count) in &new.earlier {
            *self.earlier.entry(*code).or_default() += count;
        }
        for (cause, new) in &new.causes {
            match self.causes.entry(cause.clone()) {
                Entry::Vacant(entry) => drop(entry.insert(new.clone())),
                Entry::Occupied(entry) => {
                    let known = entry.into_mut();
                    known.count += new.count;
                    known.last_at = known.last_at.max(new.last_at);
                    known.position = known.position.max(new.position);
                    // An unknown time can be the later one.
                    known.closed_at = known.closed_at.zip(new.closed_at).map(|(one, other)| one.max(other));
                    known.code = new.code.or(known.code);
                    known.is_accepted &= new.is_accepted;
                }
            }
        }
    }

    /// The findings that need the attention of the processor's author, each with the rule that says so.
    pub(super) fn warnings<'a>(&'a self, totals: Totals<'a>) -> impl Iterator<Item = (Warning, WarningRule)> {
        let warnings = self.present().filter(move |(_, finding, _)| finding.is_warning(totals));
        warnings.map(|(cause, finding, count)| (finding.to_warning(cause, count), finding.rule))
    }

    /// The warnings for the readers of the result: all that affect its rows, however few and old the records are.
    pub(crate) fn of_result(&self) -> impl Iterator<Item = Warning> {
        let present = self.present().map(|(cause, finding, count)| finding.to_warning(cause, count));
        let earlier = self.earlier_counts().map(|(code, count)| {
            let warning = Warning::new(code, format!("{} before the last change of the document", code.as_str()));
            Warning { last_at: self.last_earlier.map(|last| last.time), ..warning.counting(count, CountUnit::Record) }
        });
        present.filter(|warning| warning.code.affects_rows()).chain(earlier)
    }

    /// The causes of this version that still have records, with their numbers.
    fn present(&self) -> impl Iterator<Item = (&str, &Finding, u64)> {
        let counted = self.causes.iter().map(|(cause, finding)| {
            let count = match cause.as_str() {
                _ if finding.is_accepted => 0,
                NULL_GROUP => finding.count.saturating_sub(self.count_of(LEFT_NULL_GROUP)),
                LEFT_NULL_GROUP => 0,
                _ => finding.count,
            };
            (cause.as_str(), finding, count)
        });
        counted.filter(|(.., count)| *count > 0)
    }

    /// The warning counts of earlier versions. These have skipped the other rows that have left the group NULL.
    fn earlier_counts(&self) -> impl Iterator<Item = (WarningCode, u64)> {
        let left = self.count_of(LEFT_NULL_GROUP).saturating_sub(self.count_of(NULL_GROUP));
        let counted = self.earlier.iter().map(move |(&code, &count)| {
            (code, if code == WarningCode::Skipped { count.saturating_sub(left) } else { count })
        });
        counted.filter(|(_, count)| *count > 0)
    }

    fn count_accepted(&mut self, code: WarningCode, count: u64) {
        if let Some(summary) = summary_code(code)
            && code.kind() == WarningKind::RecordError
        {
            *self.accepted_errors.entry(summary).or_default() += count;
        }
    }

    fn count_of(&self, cause: &str) -> u64 {
        self.causes.get(cause).map_or(0, |finding| finding.count)
    }
}

impl OmittedKeys {
    fn is_empty(&self) -> bool {
        self.count == 0
    }
}

impl Finding {
    fn code(&self, cause: &str) -> WarningCode {
        self.code.unwrap_or_else(|| stored_text::code_of(cause))
    }

    fn occurrence(&self) -> Occurrence {
        Occurrence { position: self.position.unwrap_or_default(), time: self.last_at }
    }

    fn to_warning(&self, cause: &str, count: u64) -> Warning {
        Warning {
            example: Some(self.example.clone()),
            // Only a commit gives it a time.
            last_at: (self.last_at != Timestamp(0)).then_some(self.last_at),
            ..Warning::new(self.code(cause), cause).counting(count, CountUnit::Record)
        }
    }

    fn is_warning(&self, Totals { records_in, steps_out, now }: Totals<'_>) -> bool {
        let is_large_share = self.count.saturating_mul(LARGE_SHARE) >= records_in;
        let is_recent = now.0.saturating_sub(self.last_at.0) < RECENT_MS;
        match self.rule {
            WarningRule::Recent => is_large_share || is_recent,
            WarningRule::Many => is_large_share || (is_recent && self.count >= MANY_RECORDS),
            WarningRule::NonePassed(step) => steps_out.get(step).is_none_or(|passed| *passed == 0),
            WarningRule::AllPassed(step) => steps_out.get(step).is_none_or(|passed| self.count >= *passed),
            WarningRule::AllRead(0) => self.count >= records_in,
            WarningRule::AllRead(step) => steps_out.get(step - 1).is_none_or(|read| self.count >= *read),
        }
    }
}

/// The one of five general codes that stands for `code` where the cause is not shown; none for advice.
pub(crate) fn summary_code(code: WarningCode) -> Option<WarningCode> {
    match (code, code.consequence()) {
        (_, Consequence::Advice) => None,
        (_, Consequence::Wrong | Consequence::Repeated) => Some(WarningCode::Misread),
        (WarningCode::Late | WarningCode::Lost | WarningCode::Failed, _) => Some(code),
        (WarningCode::DeadLettered, _) => Some(WarningCode::Failed),
        (_, Consequence::Missing) => Some(WarningCode::Skipped),
    }
}

/// Returns the start of a string from a record, on one line.
pub(crate) fn excerpt(text: &str) -> String {
    start_of(text, QUOTED_CHARS_MAX)
}

/// Returns the start of a failure's reason, on one line.
pub(crate) fn short_reason(reason: &str) -> String {
    start_of(reason, REASON_CHARS_MAX)
}

fn start_of(text: &str, chars_max: usize) -> String {
    let mut chars = text.chars().map(|char| if char.is_control() { ' ' } else { char });
    let start: String = chars.by_ref().take(chars_max).collect();
    if chars.next().is_some() { start + "…" } else { start }
}

#[cfg(test)]
mod tests;
