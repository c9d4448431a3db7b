//! Why a processor does not use records, for its warning and its log: each cause with a count and one record. Not here:
//! which causes there are (`scan/flaws`, `operator`), and how the readers of its result learn of them (`omissions`).

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use levada_engine::RecordLocation;
use levada_model::{Timestamp, limits};
use serde::{Deserialize, Serialize};

/// One of this many records is a large share.
const LARGE_SHARE: u64 = 100;
/// So many records are never a few, however many came before them.
const MANY_RECORDS: u64 = 1_000;
/// How long a small share is in the warning after its last record.
const RECENT_MS: i64 = 24 * 60 * 60 * 1_000;
/// Most characters that a finding quotes of a record.
const QUOTED_CHARS_MAX: usize = 80;
/// The same for the reason of a failure, which often ends with its remedy.
const REASON_CHARS_MAX: usize = 300;

/// The only cause of failed records that have no dead letter.
pub(crate) const SKIPPED_BY_RULE: &str = "failed, and skipped by on_error";
/// The start of the causes of values that an error has made NULL.
pub(crate) const GAVE_NULL: &str = "gave NULL";
/// The cause of records that a result has, although their source does not.
pub(crate) const TAKEN_BACK: &str = "processed, and then lost in an unclean election";

/// The cause of rows that have no group.
pub(super) const NULL_GROUP: &str = "skipped, because a column of GROUP BY is NULL";
/// Counts those of these rows that their table has replaced or deleted since. No result lacks them.
pub(super) const LEFT_NULL_GROUP: &str = "replaced while a column of GROUP BY was NULL";

/// The findings for one version of a document. The names are part of the change log's format.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Findings {
    version: u64,
    /// By the words that follow "3 records". The document limits their number.
    causes: BTreeMap<String, Finding>,
    /// The records that the result lacks from earlier versions.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    earlier: BTreeMap<Fate, u64>,
    #[serde(default, skip_serializing_if = "OmittedKeys::is_empty")]
    omitted_keys: OmittedKeys,
}

/// The keys that omitted records have in their source.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct OmittedKeys {
    keys: BTreeSet<String>,
    /// The number of these records. If the findings have more, a key is unknown. So a cause that notes no keys warns
    /// all readers.
    count: u64,
}

/// The first words of the causes that the readers of a result must know. A new cause that begins with one of them is
/// shown wherever the result is read.
const FATES: [(&str, Fate); 7] = [
    ("late", Fate::Late),
    ("skipped", Fate::Skipped),
    ("failed", Fate::Failed),
    ("lost", Fate::Lost),
    (GAVE_NULL, Fate::Misread),
    // Each doubt about a value.
    ("with ", Fate::Misread),
    (TAKEN_BACK, Fate::Misread),
];

/// What became of records that a result lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Fate {
    Late,
    Skipped,
    Failed,
    Lost,
    /// A value was NULL or doubtful, so a condition may have dropped the record, or an aggregate may lack its value.
    /// Or the source has lost the record since.
    Misread,
}

/// Records with one cause that a result lacks.
pub(crate) struct Omitted {
    pub(crate) fate: Fate,
    pub(crate) count: u64,
    pub(crate) cause: String,
    /// With the count and the example.
    pub(crate) text: String,
}

/// The records with one cause.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Finding {
    count: u64,
    rule: WarningRule,
    /// The place of the first record, and what is wrong with it.
    example: String,
    last_at: Timestamp,
}

/// When a finding is a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum WarningRule {
    /// While it is recent, or a large share of the records.
    Recent,
    /// The same, but a few records are usual.
    Many,
    /// Until a record passes the step with this index. Then the field is optional, and not mistyped.
    NonePassed(usize),
    /// While it is true of all records that the step with this index has passed.
    AllPassed(usize),
    /// While it is true of all records that the step with this index has read.
    AllRead(usize),
}

/// A finding that needs attention.
pub(crate) struct Warning<'a> {
    pub(crate) cause: &'a str,
    pub(crate) rule: WarningRule,
    /// With the count and the example.
    pub(crate) text: String,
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
        self.causes.is_empty() && self.earlier.is_empty()
    }

    pub(crate) fn processor_version(&self) -> u64 {
        self.version
    }

    /// The number of records, each once for each of its causes.
    pub(crate) fn total(&self) -> u64 {
        self.causes.values().map(|finding| finding.count).sum()
    }

    /// Counts records. `first` returns the place of the first one, and what is wrong with it.
    pub(crate) fn count(
        &mut self,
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
            self.causes.insert(cause.to_owned(), Finding { count, rule, example, last_at: Timestamp(0) });
        }
    }

    /// Notes the key of one record that is counted with this cause. Only keys of text are kept.
    pub(crate) fn note_key(&mut self, cause: &str, key: Option<&[u8]>) {
        if Fate::of(cause).is_some()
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
        let present = self.causes.iter().filter(|(cause, _)| Fate::of(cause).is_some());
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

    /// Notes for new findings the version of their document, and the time.
    pub(crate) fn stamp(&mut self, version: u64, now: Timestamp) {
        self.version = version;
        self.causes.values_mut().for_each(|finding| finding.last_at = now);
    }

    /// Makes them the findings for this version. The causes of another version end, and only the numbers of its omitted
    /// records stay.
    pub(crate) fn move_to(&mut self, version: u64) {
        if std::mem::replace(&mut self.version, version) == version {
            return;
        }
        let mut earlier: BTreeMap<_, _> = self.earlier_counts().collect();
        for (cause, _, count) in self.present() {
            if let Some(fate) = Fate::of(cause) {
                *earlier.entry(fate).or_default() += count;
            }
        }
        self.earlier = earlier;
        self.causes.clear();
    }

    /// Adds later findings, and takes their version.
    pub(crate) fn add(&mut self, new: &Self) {
        if new.is_empty() {
            return;
        }
        self.move_to(new.version);
        self.omitted_keys.keys.extend(new.omitted_keys.keys.iter().cloned());
        self.omitted_keys.count += new.omitted_keys.count;
        for (fate, count) in &new.earlier {
            *self.earlier.entry(*fate).or_default() += count;
        }
        for (cause, new) in &new.causes {
            match self.causes.entry(cause.clone()) {
                Entry::Vacant(entry) => drop(entry.insert(new.clone())),
                Entry::Occupied(entry) => {
                    let known = entry.into_mut();
                    (known.count, known.last_at) = (known.count + new.count, known.last_at.max(new.last_at));
                }
            }
        }
    }

    pub(super) fn warnings<'a>(&'a self, totals: Totals<'a>) -> impl Iterator<Item = Warning<'a>> {
        let warnings = self.present().filter(move |(_, finding, _)| finding.is_warning(totals));
        warnings.map(|(cause, finding, count)| Warning {
            cause,
            rule: finding.rule,
            text: finding.describe(cause, count),
        })
    }

    /// All records that the result lacks, however few and old they are.
    pub(crate) fn omitted(&self) -> impl Iterator<Item = Omitted> {
        let present = self.present().filter_map(|(cause, finding, count)| {
            let text = finding.describe(cause, count);
            Some(Omitted { fate: Fate::of(cause)?, count, cause: cause.to_owned(), text })
        });
        let earlier = self.earlier_counts().map(|(fate, count)| {
            let cause = format!("{} before the last change of the document", fate.word());
            Omitted { fate, count, text: count_records(count, &cause), cause }
        });
        present.chain(earlier)
    }

    /// The causes of this version that still have records, with their numbers.
    fn present(&self) -> impl Iterator<Item = (&str, &Finding, u64)> {
        let counted = self.causes.iter().map(|(cause, finding)| {
            let count = match cause.as_str() {
                NULL_GROUP => finding.count.saturating_sub(self.count_of(LEFT_NULL_GROUP)),
                LEFT_NULL_GROUP => 0,
                _ => finding.count,
            };
            (cause.as_str(), finding, count)
        });
        counted.filter(|(.., count)| *count > 0)
    }

    /// The same for the earlier versions, which have skipped the other rows that have left the group NULL.
    fn earlier_counts(&self) -> impl Iterator<Item = (Fate, u64)> {
        let left = self.count_of(LEFT_NULL_GROUP).saturating_sub(self.count_of(NULL_GROUP));
        let counted = self
            .earlier
            .iter()
            .map(move |(&fate, &count)| (fate, if fate == Fate::Skipped { count.saturating_sub(left) } else { count }));
        counted.filter(|(_, count)| *count > 0)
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

impl Fate {
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Late => "late",
            Self::Skipped => "skipped",
            Self::Failed => "failed",
            Self::Lost => "lost",
            Self::Misread => "misread",
        }
    }

    /// The words that follow the name of a result.
    pub(crate) fn effect(self) -> &'static str {
        if self == Self::Misread { "may be wrong" } else { "lacks records" }
    }

    fn of(cause: &str) -> Option<Self> {
        // A tombstone has no row that a stream or an aggregate could lack, and Debezium writes one after each delete.
        if cause.ends_with(" tombstones") {
            return None;
        }
        FATES.into_iter().find(|(start, _)| cause.starts_with(start)).map(|(_, fate)| fate)
    }
}

impl Finding {
    fn describe(&self, cause: &str, count: u64) -> String {
        format!("{} ({})", count_records(count, cause), self.example)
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

/// The start of a text of a record, on one line.
pub(crate) fn excerpt(text: &str) -> String {
    start_of(text, QUOTED_CHARS_MAX)
}

/// The same for the reason of a failure.
pub(crate) fn short_reason(reason: &str) -> String {
    start_of(reason, REASON_CHARS_MAX)
}

/// Several warnings as one; none without any.
pub(crate) fn join_warnings(warnings: impl Iterator<Item = String>) -> Option<String> {
    warnings.reduce(|all, next| format!("{all}; {next}"))
}

fn start_of(text: &str, chars_max: usize) -> String {
    let mut chars = text.chars().map(|char| if char.is_control() { ' ' } else { char });
    let start: String = chars.by_ref().take(chars_max).collect();
    if chars.next().is_some() { start + "…" } else { start }
}

fn count_records(count: u64, cause: &str) -> String {
    format!("{count} {} {cause}", if count == 1 { "record" } else { "records" })
}
