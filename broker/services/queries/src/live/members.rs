//! The run of a ticket with memberships. It computes only these inner queries. The rest of its plan has their values,
//! and is the same for all members of a team. So they share an *outer run*, whose versions each of them passes on while
//! its own values hold.

use std::sync::Arc;

use levada_model::Timestamp;
use levada_threads::boxed;
use serde_json::value::RawValue;

use super::{Audience, LiveQuery};
use crate::error::QueryCause;
use crate::live_run::{LiveMember, Present, Version};
use crate::mirrors::Commits;
use crate::query::{Computation, Memberships, outer_hash};

/// A member in an outer run.
pub(super) struct Outer {
    pub(super) member: LiveMember,
    /// The last version of that run that this one has passed on.
    pub(super) confirmed: Option<Arc<Version>>,
}

impl LiveQuery {
    /// The present version of the outer run, if the memberships still have their values after it. None if there is a
    /// new plan, or if the outer run must compute again.
    #[boxed]
    pub(super) async fn confirm_outer_version(&mut self, has_arrival: bool) -> Result<Option<Present>, QueryCause> {
        // The first plan has no values yet.
        if self.context.members.len() < self.prepared.memberships.len() {
            self.compute_memberships().await?;
            return Ok(None);
        }
        let present = match self.outer_version(has_arrival).await {
            Ok(present) => present,
            Err(QueryCause::NamesChanged) => {
                self.plan_again(Vec::new()).await?;
                return Ok(None);
            }
            Err(cause) => {
                self.leave_outer_run();
                return Err(cause);
            }
        };
        // After the outer computation, so that it has read no row that was written after the holder's removal.
        self.catch_up().await?;
        self.check_clock(self.now()).await;
        if self.alarm.is_set() {
            let Some(commits) = self.compute_memberships().await? else { return Ok(None) };
            if !commits.is_empty() && !self.confirm_commits(&commits, &present.version).await? {
                return Ok(None);
            }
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

    /// Runs the inner queries, and returns their commits if the plan has their values. If not, it plans again.
    async fn compute_memberships(&mut self) -> Result<Option<Commits>, QueryCause> {
        let permit = self.begin_computation().await?;
        let commits = self.fix_commits(&Commits::default()).await?;
        let as_of = self.now();
        let (lists, mut computations) = self.run_memberships(as_of, &commits).await?;
        drop(permit);
        if !self.has_values(&lists) {
            self.plan_again(lists).await?;
            return Ok(None);
        }
        self.end_computation(&mut computations)?;
        self.warn_of_mirrors(&commits).await;
        self.check_clock(as_of).await;
        Ok(Some(commits))
    }

    /// Whether the memberships, which have their values at these commits, also had them at those of an outer version.
    /// A member may have left and come back in between.
    async fn confirm_commits(&mut self, commits: &Commits, of_outer: &Arc<Version>) -> Result<bool, QueryCause> {
        let outer = self.outer.as_mut().expect("it has joined");
        // So no later version is from before these commits.
        outer.member.sync();
        let is_known = outer.confirmed.as_ref().is_some_and(|confirmed| Arc::ptr_eq(confirmed, of_outer));
        if is_known || !commits.differ(&of_outer.commits) {
            return Ok(true);
        }
        let _permit = self.service.live_permits.take(&self.context.who).await;
        let found = match self.fix_commits(&of_outer.commits).await {
            Ok(earlier) => self.run_memberships(self.now(), &earlier).await,
            Err(cause) => Err(cause),
        };
        match found {
            Ok((lists, _)) => Ok(self.has_values(&lists)),
            Err(cause) if cause.awaits_commit() => Ok(false),
            Err(cause) => Err(cause),
        }
    }

    async fn run_memberships(
        &mut self,
        as_of: Timestamp,
        commits: &Commits,
    ) -> Result<(Vec<Box<RawValue>>, Vec<Computation>), QueryCause> {
        let mut computations = Vec::new();
        let mut memberships = Memberships::default();
        while let Some(mut membership) = memberships.next(&self.prepared) {
            let computation = self.run_plan(computations.len(), as_of, commits).await?;
            computation.rows.iter().try_for_each(|(_, row)| membership.add(&String::from_utf8_lossy(row)))?;
            computations.push(computation);
            memberships.push(membership);
        }
        Ok((memberships.lists(), computations))
    }

    fn has_values(&self, lists: &[Box<RawValue>]) -> bool {
        lists.iter().map(|list| list.get()).eq(self.context.members.iter().map(|list| list.get()))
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
                commits: Commits::default(),
                changes,
                share: of_outer.share.clone(),
            }),
        }
    }
}
