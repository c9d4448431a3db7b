//! The settings of groups, which their coordinators store: the session time-out of KIP-848, and the assignor.

use std::ops::RangeInclusive;
use std::sync::Arc;

use levada_coordinator::CONFIGURED_GROUPS_MAX;
use levada_engine_errors::GroupError;
use levada_model::{GroupName, Principal, limits};
use levada_threads::boxed;
use thiserror::Error;

use super::Groups;
use super::assignors::{self, UnknownAssignor};

/// A session lasts at least two heartbeats.
const CONSUMER_SESSION_TIMEOUTS_MS: RangeInclusive<u64> =
    2 * limits::CONSUMER_HEARTBEAT_INTERVAL_MS..=*limits::SESSION_TIMEOUT_MS.end();

/// Why the setting of a group was not changed.
#[derive(Debug, Error)]
pub enum GroupSettingError {
    /// An error that other calls to a group can return too.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// The time-out is out of bounds.
    #[error(
        "invalid value {0} for consumer.session.timeout.ms: expected {min} to {max}",
        min = CONSUMER_SESSION_TIMEOUTS_MS.start(),
        max = CONSUMER_SESSION_TIMEOUTS_MS.end()
    )]
    SessionTimeout(u64),
    /// The broker has no assignor of this name.
    #[error("invalid value for consumer.assignor: {0}")]
    Assignor(#[from] UnknownAssignor),
    /// Too many groups have settings.
    #[error("{CONFIGURED_GROUPS_MAX} groups of this coordinator have settings; delete those that are not needed")]
    TooManyGroups,
}

impl Groups {
    /// Sets or (none) resets the session time-out, durably. With `dry_run`, only checks it.
    #[boxed]
    pub async fn set_session_timeout(
        &self,
        group: &GroupName,
        timeout_ms: Option<u64>,
        dry_run: bool,
    ) -> Result<(), GroupSettingError> {
        if let Some(timeout_ms) = timeout_ms.filter(|timeout_ms| !CONSUMER_SESSION_TIMEOUTS_MS.contains(timeout_ms)) {
            return Err(GroupSettingError::SessionTimeout(timeout_ms));
        }
        if dry_run {
            return Ok(());
        }
        let coordinator = self.shards.ensure_route(group.as_str()).await.map_err(GroupError::from)?;
        let is_set = coordinator.set_session_timeout(group.clone(), timeout_ms).await?;
        if is_set { Ok(()) } else { Err(GroupSettingError::TooManyGroups) }
    }

    /// The session time-out that was set for a group, in milliseconds.
    #[boxed]
    pub async fn session_timeout(&self, group: &GroupName) -> Result<Option<u64>, GroupError> {
        match self.coordinator(group).await? {
            Some(coordinator) => coordinator.session_timeout(group.clone()).await,
            None => Ok(None),
        }
    }

    /// Sets or (none) resets the assignor, durably. With `dry_run`, only checks it.
    #[boxed]
    pub async fn set_assignor(
        &self,
        who: &Principal,
        group: &GroupName,
        assignor: Option<&str>,
        dry_run: bool,
    ) -> Result<(), GroupSettingError> {
        let assignor = assignor.map(assignors::parse).transpose()?;
        let vote = assignor.as_ref().map(|assignor| assignor.vote().into());
        let _unchanged = assignors::hold(&self.context.modules, who, &assignor.unwrap_or_default()).await?;
        if dry_run {
            return Ok(());
        }
        let coordinator = self.shards.ensure_route(group.as_str()).await.map_err(GroupError::from)?;
        let is_set = coordinator.set_assignor(group.clone(), vote).await?;
        if is_set { Ok(()) } else { Err(GroupSettingError::TooManyGroups) }
    }

    /// The assignor that was set for a group, with its config.
    #[boxed]
    pub async fn assignor(&self, group: &GroupName) -> Result<Option<Arc<str>>, GroupError> {
        match self.coordinator(group).await? {
            Some(coordinator) => coordinator.assignor(group.clone()).await,
            None => Ok(None),
        }
    }

    /// The groups that have a setting.
    #[boxed]
    pub async fn configured_groups(&self) -> Result<Vec<GroupName>, GroupError> {
        self.shards.configured_groups().await?.concat().await
    }
}
