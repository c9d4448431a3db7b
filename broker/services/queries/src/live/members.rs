//! The run of a ticket with memberships. It computes only these inner queries. The rest of its plan has their values,
//! and is the same for all members of a team. So they share an *outer run*, whose versions each of them passes on while
//! the rows of its memberships have not changed.
//!
//! Equal values would prove nothing, because a member can leave and come back. A run whose memberships change all
//! the time stops sharing for a while: its plan [keeps their joins](levada_sql::plan::Settings::keeps_member_joins), so
//! its outer run reads them together with the other rows.

use std::sync::Arc;
use std::time::Duration;

use levada_threads::boxed;
use serde_json::value::RawValue;
use tokio::time::Instant;

use super::{Audience, LiveQuery};
use crate::error::QueryCause;
use crate::hidden_records::HiddenSearch;
use crate::key_index::KeyForm;
use crate::live_run::{LiveMember, Present, Version};
use crate::query::{Memberships, check_mirrors, membership_mirrors, outer_hash};
use crate::request_context::RequestContext;

/// The number of attempts at one version after which a run keeps the joins of its memberships for `JOINS_TIME`.
const SHARED_ATTEMPTS_MAX: usize = 3;
const JOINS_TIME: Duration = Duration::from_secs(30);

/// A member in an outer run.
pub(super) struct Outer {
    pub(super) member: LiveMember,
    /// The last version of that run that this one has passed on.
    pub(super) confirmed: Option<Arc<Version>>,
}

impl LiveQuery {
    /// The present version of the outer run, if the bearer may see it. None if there is a new plan, or if a membership
    /// has changed meanwhile. `attempt` counts from 0 for each version.
    #[boxed]
    pub(super) async fn confirm_outer_version(
        &mut self,
        has_arrival: bool,
        attempt: usize,
    ) -> Result<Option<Present>, QueryCause> {
        if attempt == SHARED_ATTEMPTS_MAX {
            self.joins_end = Instant::now() + JOINS_TIME;
        }
        let keeps_member_joins = Instant::now() < self.joins_end;
        if keeps_member_joins != self.context.keeps_member_joins {
            let context = self.context.again_for(self.context.who.clone());
            self.plan_for(RequestContext { keeps_member_joins, ..context }).await?;
        }
        // The first plan has no values yet.
        let is_stale = self.alarm.is_set()
            || self.context.members.len() < self.prepared.memberships.len()
            || (keeps_member_joins && self.have_memberships_changed().await?);
        if is_stale && !self.compute_memberships().await? {
            return Ok(None);
        }
        // An older version may be from a time when the bearer was no member.
        let present = match self.outer_version(has_arrival || is_stale).await {
            Ok(present) => present,
            Err(QueryCause::NamesChanged) => {
                self.plan_again().await?;
                return Ok(None);
            }
            Err(cause) => {
                self.leave_outer_run();
                return Err(cause);
            }
        };
        // Both come after the outer computation, so that it has read no row written after the bearer's removal.
        if membership_mirrors(&self.prepared).next().is_some() {
            let commits = self.fix_commits().await?;
            check_mirrors(&self.prepared, &commits, self.mirror_lag.as_deref(), self.service.engine.now())?;
        }
        if !keeps_member_joins && self.may_have_lost_membership().await? {
            return Ok(None);
        }
        Ok(Some(Present { version: self.pass_on(present.version).await, as_of: present.as_of }))
    }

    pub(super) fn leave_outer_run(&mut self) {
        self.outer = None;
        self.run.follow(None);
    }

    async fn outer_version(&mut self, has_arrival: bool) -> Result<Present, QueryCause> {
        match &mut self.outer {
            Some(outer) if has_arrival => outer.member.sync(),
            Some(_) => (),
            None => self.join_outer_run()?,
        }
        self.outer.as_ref().expect("it has joined").member.next_version(None).await
    }

    fn join_outer_run(&mut self) -> Result<(), QueryCause> {
        let Self { service, context, prepared, statement, .. } = &*self;
        let hash = outer_hash(service, &context.who, prepared);
        let member = service.outer_runs.join(hash, &context.who, prepared, service.engine.now());
        if member.is_first() {
            Self::spawn(service, &member.run, context.again_for(context.who.clone()), statement, Audience::Members)?;
        }
        self.run.follow(Some(member.run.clone()));
        self.outer = Some(Outer { member, confirmed: None });
        Ok(())
    }

    /// Whether a write or the clock may have changed their rows since their last computation began.
    async fn have_memberships_changed(&mut self) -> Result<bool, QueryCause> {
        self.catch_up().await?;
        self.check_clock(self.now()).await;
        Ok(self.alarm.is_set())
    }

    /// Whether the memberships may have changed, or an open transaction hides a change of one. The outer version may
    /// have later records.
    async fn may_have_lost_membership(&mut self) -> Result<bool, QueryCause> {
        // A record can appear right after the watchers have caught up, so the search begins at the ends before that.
        let mut starts = Vec::new();
        for (index, watch) in self.watches.iter().enumerate() {
            let state = watch.topic().state_full();
            starts
                .extend(state.partitions().map(|partition| (index, partition.clone(), partition.last_stable_offset())));
        }
        if self.have_memberships_changed().await? {
            return Ok(true);
        }
        for (index, partition, start) in starts {
            let offsets = start..partition.high_watermark();
            if offsets.is_empty() {
                continue;
            }
            let topic = self.watches[index].topic();
            let form = KeyForm::decoded(&self.service.engine, topic);
            let is_wanted = self.watches[index].key_test();
            let search = HiddenSearch { service: &self.service, who: &self.context.who, topic, form, is_wanted };
            if !search.find_effective(&partition, offsets).await?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Runs the inner queries, and gives the plan their values. False if a definition has changed meanwhile.
    async fn compute_memberships(&mut self) -> Result<bool, QueryCause> {
        let _permit = self.begin_computation().await?;
        let commits = self.fix_commits().await?;
        let as_of = self.now();
        let mut computations = Vec::new();
        let mut memberships = Memberships::default();
        while let Some(mut membership) = memberships.next(&self.prepared) {
            let index = computations.len();
            let computation = self.run_plan(index, as_of, &commits).await?;
            computation.rows.iter().try_for_each(|(_, row)| membership.add(&String::from_utf8_lossy(row)))?;
            if !self.set_values(index, membership.list()).await? {
                return Ok(false);
            }
            computations.push(computation);
            memberships.push(membership);
        }
        self.end_computation(&mut computations)?;
        self.warn_of_mirrors(&commits).await;
        self.check_clock(as_of).await;
        Ok(true)
    }

    /// Plans again if a membership has other values than before. The watches stay, unless a definition has changed too:
    /// then it returns false.
    async fn set_values(&mut self, index: usize, list: Box<RawValue>) -> Result<bool, QueryCause> {
        if self.context.members.get(index).is_some_and(|known| known.get() == list.get()) {
            return Ok(true);
        }
        let mut members = self.context.members.clone();
        match members.get_mut(index) {
            Some(known) => *known = list,
            None => members.push(list),
        }
        let context = RequestContext { members, ..self.context.again_for(self.context.who.clone()) };
        let prepared = self.plan(&context).await;
        if self.prepared.is_outdated(&self.service.engine.image()) {
            self.plan_again().await?;
            return Ok(false);
        }
        self.prepared = Arc::new(prepared?);
        self.context = context;
        self.compiled.truncate(index + 1);
        self.leave_outer_run();
        Ok(true)
    }

    /// The version of this run with the rows of an outer version. It is the present one if nothing has changed.
    async fn pass_on(&mut self, of_outer: Arc<Version>) -> Arc<Version> {
        let who = &self.context.who;
        let confirmed = self.outer.as_mut().expect("it has joined").confirmed.replace(of_outer.clone());
        let known = self.version.as_ref().filter(|known| known.columns == of_outer.columns);
        let changes = match confirmed {
            Some(confirmed) => of_outer.changes_from(Some(&confirmed), who).await,
            None => Arc::new(of_outer.rows.changes_from(known.map(|known| known.rows.clone()), who).await),
        };
        let warnings = self.warnings_after(&of_outer.warnings);
        match known {
            Some(known) if changes.is_empty() && known.warnings == warnings => known.clone(),
            _ => Arc::new(Version {
                number: self.counts.versions + 1,
                columns: of_outer.columns.clone(),
                rows: of_outer.rows.clone(),
                warnings,
                changes,
                share: of_outer.share.clone(),
            }),
        }
    }
}
