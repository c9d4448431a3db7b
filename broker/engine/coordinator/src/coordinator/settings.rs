//! The settings of groups. As in Kafka they belong to a name: they can be set before the group exists, and outlive it.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_model::{CollectTree, GroupName};

use super::Coordinator;
use crate::records::{Key, SettingsRecord};
use crate::{CoordinatorRecord, Now, Step};

/// The maximum number of groups with settings at one coordinator. Settings never expire.
pub const CONFIGURED_GROUPS_MAX: usize = 1_000;

impl Coordinator {
    /// Sets or (none) resets the session time-out of a group's members with the protocol of KIP-848. Each member gets
    /// it with its next heartbeat. The result is false, and nothing changes, if [`CONFIGURED_GROUPS_MAX`] other groups
    /// have one.
    pub fn set_session_timeout(&mut self, group: &GroupName, timeout_ms: Option<u64>) -> Step<bool> {
        self.store_settings(group, SettingsRecord { session_timeout_ms: timeout_ms, assignor: self.assignor(group) })
    }

    /// Sets or (none) resets the assignor that replaces the votes of a group's members, and rebalances the group. The
    /// result is as for the time-out.
    pub fn set_assignor(&mut self, now: Now, group: &GroupName, assignor: Option<Arc<str>>) -> Step<bool> {
        let stored =
            self.store_settings(group, SettingsRecord { session_timeout_ms: self.session_timeout(group), assignor });
        if stored.records.is_empty() || !self.groups.contains_key(group) {
            return stored;
        }
        let mut step = self.at(now, group, |group, ctx| {
            group.request_rebalance(ctx);
            group.classic_assignor_changed(ctx);
            true
        });
        step.records.extend(stored.records);
        step
    }

    /// What [`set_assignor`](Self::set_assignor) has set.
    pub fn assignor(&self, group: &GroupName) -> Option<Arc<str>> {
        self.settings.get(group)?.assignor.clone()
    }

    fn store_settings(&mut self, group: &GroupName, settings: SettingsRecord) -> Step<bool> {
        let settings = (settings != SettingsRecord::default()).then_some(settings);
        if settings.is_some() && !self.settings.contains_key(group) && self.settings.len() >= CONFIGURED_GROUPS_MAX {
            return Step::empty(false);
        }
        self.load_settings(group.clone(), settings);
        Step { records: vec![self.settings_record(group)], ..Step::empty(true) }
    }

    /// What [`set_session_timeout`](Self::set_session_timeout) has set.
    pub fn session_timeout(&self, group: &GroupName) -> Option<u64> {
        self.settings.get(group)?.session_timeout_ms
    }

    /// The names that have settings, also those of a queue, in order.
    pub fn configured_groups(&self) -> Vec<GroupName> {
        let of_queues = self.queues.iter().filter(|(_, queue)| !queue.config().set().is_empty()).map(|(name, _)| name);
        self.settings.keys().chain(of_queues).collect_tree::<BTreeSet<_>>().into_iter().cloned().collect()
    }

    pub(super) fn load_settings(&mut self, group: GroupName, settings: Option<SettingsRecord>) {
        match settings {
            Some(settings) => self.settings.insert(group, settings),
            None => self.settings.remove(&group),
        };
    }

    pub(super) fn settings_record(&self, group: &GroupName) -> CoordinatorRecord {
        Key::Settings.record(group, self.settings.get(group).map(SettingsRecord::encode))
    }
}
