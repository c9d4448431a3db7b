//! Why writes were rejected, or stored only in part. Many senders read only the status, so an operator must find the
//! cause elsewhere: in the log, and in the description of the topic. Not here: the metric (`metrics`).

use std::cmp::Reverse;
use std::collections::BTreeMap;

use levada_api::{ErrorCode, Problem, RejectedWrites};
use levada_model::{Timestamp, TopicId, TopicName, ordered};
use parking_lot::Mutex;

/// The maximum number of pairs of a topic and a cause that a node remembers.
const ENTRIES_MAX: usize = 1_024;
const DETAIL_CHARS_MAX: usize = 1_000;
/// A cause is forgotten so long after its last write.
const KEPT_MS: u64 = 24 * 60 * 60 * 1_000;
/// The shortest time between two lines of the log about one topic and cause.
const LOG_PERIOD_MS: u64 = 10_000;

/// The codes of the problems of one write, each with its first detail. It is also an extension of responses.
#[derive(Clone, Debug, Default)]
pub(crate) struct Causes(BTreeMap<ErrorCode, String>);

/// The recent causes on this node. All topics that do not exist share their entries.
#[derive(Default)]
pub(crate) struct Rejections(Mutex<BTreeMap<(Option<TopicId>, ErrorCode), Entry>>);

#[derive(Default)]
struct Entry {
    count: u64,
    last_at: i64,
    logged_at: Option<i64>,
    detail: String,
}

impl Causes {
    pub(crate) fn of(problem: &Problem) -> Self {
        let mut causes = Self::default();
        causes.add(problem);
        causes
    }

    pub(crate) fn add(&mut self, problem: &Problem) {
        self.0.entry(problem.code).or_insert_with(|| problem.detail.chars().take(DETAIL_CHARS_MAX).collect());
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn codes(&self) -> impl Iterator<Item = ErrorCode> {
        self.0.keys().copied()
    }
}

impl<'a> FromIterator<&'a Problem> for Causes {
    fn from_iter<I: IntoIterator<Item = &'a Problem>>(problems: I) -> Self {
        let mut causes = Self::default();
        problems.into_iter().for_each(|problem| causes.add(problem));
        causes
    }
}

impl Rejections {
    /// Remembers and logs the causes of one write.
    pub(crate) fn note(&self, topic: &TopicName, id: Option<TopicId>, causes: Causes, Timestamp(now): Timestamp) {
        let mut entries = self.0.lock();
        for (code, detail) in causes.0 {
            let entry = entries.entry((id, code)).or_default();
            let count = if now.abs_diff(entry.last_at) < KEPT_MS { entry.count + 1 } else { 1 };
            if entry.logged_at.is_none_or(|logged_at| now.abs_diff(logged_at) >= LOG_PERIOD_MS) {
                entry.logged_at = Some(now);
                tracing::warn!(%topic, code = code.as_str(), count, ?detail, "records of a write were rejected");
            }
            *entry = Entry { count, last_at: now, logged_at: entry.logged_at, detail };
            if entries.len() > ENTRIES_MAX
                && let Some((&oldest, _)) = entries.iter().min_by_key(|(_, entry)| entry.last_at)
            {
                entries.remove(&oldest);
            }
        }
    }

    pub(crate) fn of_topic(&self, topic: TopicId, Timestamp(now): Timestamp) -> Vec<RejectedWrites> {
        let entries = self.0.lock();
        let recent =
            entries.iter().filter(|((id, _), entry)| *id == Some(topic) && now.abs_diff(entry.last_at) < KEPT_MS);
        let described = recent.map(|((_, code), entry)| RejectedWrites {
            code: code.as_str().to_owned(),
            count: entry.count,
            last_at: entry.last_at,
            detail: Some(entry.detail.clone()),
        });
        described.collect()
    }
}

/// The causes of several nodes, with one entry for each code, newest first.
pub(crate) fn merge(mut all: Vec<RejectedWrites>) -> Vec<RejectedWrites> {
    ordered::sort_by_key(&mut all, |cause| Reverse(cause.last_at));
    let mut merged: Vec<RejectedWrites> = Vec::new();
    for cause in all {
        match merged.iter_mut().find(|newer| newer.code == cause.code) {
            Some(newer) => newer.count += cause.count,
            None => merged.push(cause),
        }
    }
    merged
}
