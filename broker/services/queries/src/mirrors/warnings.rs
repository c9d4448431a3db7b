//! What the readers of a mirror's tables, and of the results that are made from them, must know about their commit.

use std::collections::BTreeSet;

use levada_model::{MirrorName, Operation, Principal, Resource, Timestamp, TopicName, Warning, WarningCode, span_text};
use levada_threads::boxed;
use tokio::time::{Instant, timeout};

use super::Mirrors;
use super::commits::{Commits, MirrorCommit, UsedTable};
use super::log::{ANSWER_WAIT, RECENT};
use super::waits::{MirrorLag, NO_ANSWER};

/// A mirror of a quiet database commits each 5 s. So this is the age of a commit after two missing ones.
const OLD_AGE_MS: u64 = 15_000;

impl Mirrors {
    pub(crate) async fn warnings(&self, who: &Principal, commits: &Commits) -> Vec<Warning> {
        let mut warnings = Vec::new();
        for commit in &commits.0 {
            if commit.is_delayed(self.engine().now()) {
                warnings.extend(self.delay_warning(who, commit).await);
            }
            for table in &commit.tables {
                self.add_table_warnings(who, commit, table, &mut warnings);
            }
        }
        warnings
    }

    /// Returns the warnings for the recent commits.
    pub(crate) async fn recent_warnings(&self, who: &Principal, topics: &[TopicName]) -> Vec<Warning> {
        self.warnings(who, &self.recent(topics).await).await
    }

    pub(crate) fn lag_warning(&self, who: &Principal, lag: &MirrorLag) -> Warning {
        let delay = self.describe_cause(who, &lag.mirror, &lag.cause);
        Warning::new(
            WarningCode::MirrorBehind,
            format!("the result may lack the latest commits of the database: {delay}"),
        )
    }

    pub(crate) fn is_read_at_old_commit(&self, lag: &MirrorLag, commits: &Commits) -> bool {
        commits.0.iter().any(|commit| commit.name == lag.mirror && commit.is_delayed(self.engine().now()))
    }

    /// Why a mirror has no newer commit.
    #[boxed]
    pub(super) async fn describe_delay(&self, who: &Principal, commit: &MirrorCommit) -> String {
        if commit.mirror.paused {
            return format!("{} is paused", self.name_for(who, &commit.name));
        }
        let is_visible = self.may(who, Operation::Describe, &commit.name.as_topic());
        let cause = if is_visible { self.cause_of_delay(commit).await } else { String::new() };
        self.describe_cause(who, &commit.name, &cause)
    }

    #[boxed]
    async fn delay_warning(&self, who: &Principal, commit: &MirrorCommit) -> Option<Warning> {
        let topics: BTreeSet<_> = commit.tables.iter().map(|table| table.read_as.as_str()).collect();
        let topics = topics.into_iter().collect::<Vec<_>>().join(", ");
        let age_ms = commit.age_ms(self.engine().now()).unwrap_or(0);
        let age =
            commit.record.as_ref().map(|record| format!("as of {}, {} ago", record.as_of.to_iso(), span_text(age_ms)));
        let (code, state) = match (commit.doubt, age) {
            (Some(doubt), age) => {
                let age = age.map_or_else(|| "old".to_owned(), |age| format!("{age},"));
                (
                    WarningCode::MirrorIncomplete,
                    format!("may be {age} and have half a transaction until the next copy, because {doubt}"),
                )
            }
            (None, Some(age)) => (WarningCode::MirrorBehind, format!("are {age}")),
            (None, None) => (WarningCode::MirrorIncomplete, "may lack the first copy".to_owned()),
        };
        let effect = format!("the rows of {topics} {state}");
        let delay = self.describe_delay(who, commit).await;
        // The reason why a running mirror is behind can change at any time, and is no new warning.
        let (effect, cause) =
            if commit.mirror.paused { (effect, delay) } else { (format!("{effect}: {delay}"), String::new()) };
        Some(Warning::new(code, cause).about(&commit.tables.first()?.read_as, effect))
    }

    fn add_table_warnings(
        &self,
        who: &Principal,
        commit: &MirrorCommit,
        table: &UsedTable,
        warnings: &mut Vec<Warning>,
    ) {
        let UsedTable { name, read_as, .. } = table;
        let mut faults = Vec::new();
        if let Some(failure) = commit.failure(name) {
            faults.push(("gets no changes from its database", failure.to_owned()));
        } else if let Some(stored) = commit.table(name) {
            faults.extend(stored.warnings.iter().map(|warning| ("lacks values", warning.clone())));
        } else if commit.lacks(name) && !commit.is_delayed(self.engine().now()) {
            faults.push(("has no rows yet", "it waits for its first copy".to_owned()));
        }
        for (effect, cause) in faults {
            let (effect, cause) = match self.may(who, Operation::Read, name) {
                true if table.is_read() => (format!("{name} {effect}"), cause),
                false if table.is_read() => (format!("{name} {effect}"), String::new()),
                true => (format!("{read_as} is made from {name}, which {effect}"), cause),
                false => (format!("{read_as} is made from a table that {effect}"), String::new()),
            };
            let origin = (!table.is_read()).then_some(name);
            warnings.push(Warning::new(WarningCode::MirrorIncomplete, cause).inherited_by(read_as, origin, effect));
        }
    }

    /// All readers of a node share one question a second.
    async fn cause_of_delay(&self, commit: &MirrorCommit) -> String {
        let Some((log, progress)) = self.log_of(&commit.mirror).await.ok().zip(self.progress()) else {
            return NO_ANSWER.to_owned();
        };
        let mut delay = log.delay.lock().await;
        if let Some((at, cause)) = &*delay
            && at.elapsed() < RECENT
        {
            return cause.clone();
        }
        let cause = timeout(ANSWER_WAIT, progress.cause_of_delay(&commit.name)).await;
        delay.insert((Instant::now(), cause.unwrap_or_else(|_| NO_ANSWER.to_owned()))).1.clone()
    }

    fn describe_cause(&self, who: &Principal, mirror: &MirrorName, cause: &str) -> String {
        let name = self.name_for(who, mirror);
        if self.may(who, Operation::Describe, &mirror.as_topic()) {
            format!("{name} is behind: {cause}")
        } else {
            format!("{name} is behind")
        }
    }

    fn name_for(&self, who: &Principal, mirror: &MirrorName) -> String {
        let is_visible = self.may(who, Operation::Describe, &mirror.as_topic());
        if is_visible { format!("the mirror {mirror}") } else { "the mirror".to_owned() }
    }

    /// The bearer of a ticket gets no details, whatever its maker may do.
    fn may(&self, who: &Principal, operation: Operation, topic: &TopicName) -> bool {
        !who.acts_for_ticket() && self.engine().check_access(who, operation, Resource::Topic(topic)).is_ok()
    }
}

impl Commits {
    /// Returns the warnings for a reader that wants all columns of some tables. Naming a missing column fails instead.
    pub(crate) fn column_warnings(&self, wants_all: &dyn Fn(&TopicName) -> bool) -> Vec<Warning> {
        let mut warnings = Vec::new();
        for commit in &self.0 {
            for UsedTable { name, .. } in commit.tables.iter().filter(|table| table.is_read()) {
                let Some(stored) = commit.table(name) else { continue };
                if !stored.left_out_columns.is_empty() && wants_all(name) {
                    let columns = stored.left_out_columns.join(", ");
                    warnings.push(Warning::advice(format!(
                        "{name} lacks columns: the database does not publish {columns}"
                    )));
                }
            }
        }
        warnings
    }
}

impl MirrorCommit {
    /// Whether its readers get a warning that the tables may differ from the present ones of the database.
    pub(super) fn is_delayed(&self, now: Timestamp) -> bool {
        self.mirror.paused || self.doubt.is_some() || self.age_ms(now).is_none_or(|age_ms| age_ms >= OLD_AGE_MS)
    }

    fn age_ms(&self, now: Timestamp) -> Option<u64> {
        Some(u64::try_from(now.0.saturating_sub(self.record.as_ref()?.as_of.0)).unwrap_or(0))
    }
}
