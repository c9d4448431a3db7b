//! Brings the version of a live run up to date. Not here: when the task does that (`live`).

use std::sync::Arc;
use std::time::Duration;

use levada_api::BearerLine;
use levada_engine::Permit;
use levada_model::{Timestamp, Warning, WarningCode};
use levada_processors::FlawedValues;
use levada_threads::boxed;
use tokio::time::Instant;

use super::clock::{now_of, valid_until};
use super::{Audience, LiveQuery, computed_queries, computed_topics};
use crate::error::QueryCause;
use crate::live_run::{Present, Rows, RowsWriter, Version};
use crate::mirrors::Commits;
use crate::prepared::PreparedQuery;
use crate::query::{Computation, Earlier, compute, describe, distinct_warnings, permissions, prepare};
use crate::request_context::RequestContext;
use crate::watcher::Watch;

/// The number of attempts at a version after which a run rests. Each has ended with a new plan or a lost commit.
const ATTEMPTS_MAX: usize = 8;

impl LiveQuery {
    /// Computes the query if its result may have changed, and publishes the present version. After an error it may be
    /// called again.
    pub(super) async fn update(&mut self) -> Result<(), QueryCause> {
        let arrived = self.run.arrived();
        if arrived.is_some() && self.version.is_some() {
            // Another node may know of a new partition or view.
            self.service.engine.catch_up().await?;
        }
        // The mirrors come first, because they may declare new columns, and a processor may read their tables.
        if arrived.is_some() || self.mirror_lag.is_some() {
            self.check_mirrors().await;
        }
        if self.prepared.is_outdated(&self.service.engine.image()) {
            self.plan_again().await?;
        } else if self.prepared.is_sampled && self.version.is_some() {
            self.follow_sample().await?;
        }
        if arrived.is_some() || self.must_check_writers || self.writer_lag.is_some() {
            self.check_writers(arrived.is_some()).await;
        }
        // The text of a warning depends on permissions, which may have changed.
        if arrived.is_some() && self.version.as_ref().is_some_and(|version| !version.warnings.is_empty()) {
            self.alarm.set();
        }
        let present = self.present_version(arrived.is_some()).await?;
        self.counts.versions = present.version.number;
        self.counts.memory_bytes = self.share.bytes();
        self.counts.has_groups = self.kept.is_some();
        match &self.outer {
            Some(outer) => outer.member.charge(&mut self.counts),
            None => self.counts.memory_bytes += present.version.share.bytes(),
        }
        self.version = Some(present.version.clone());
        self.run.publish(present, &self.prepared, arrived, self.counts);
        Ok(())
    }

    /// Plans the query again without the values of its memberships. The new plan may read other topics and columns.
    #[boxed]
    pub(super) async fn plan_again(&mut self) -> Result<(), QueryCause> {
        self.plan_for(self.context.again_for(self.context.who.clone())).await
    }

    pub(super) async fn plan_for(&mut self, context: RequestContext) -> Result<(), QueryCause> {
        let prepared = self.plan(&context).await?;
        self.context = context;
        self.replace_plan(prepared);
        Ok(())
    }

    /// The last records of a topic can give a name another meaning. Mostly they do not, and the run keeps all that it
    /// has.
    #[boxed]
    async fn follow_sample(&mut self) -> Result<(), QueryCause> {
        let prepared = self.plan(&self.context).await?;
        if prepared.plan_text() != self.prepared.plan_text() || prepared.slips != self.prepared.slips {
            self.replace_plan(prepared);
        }
        Ok(())
    }

    /// Plans the query. It waits while a rebuild publishes, so the viewers keep their version.
    pub(super) async fn plan(&self, context: &RequestContext) -> Result<PreparedQuery, QueryCause> {
        // The context has the values of its first member, which a new plan could use. So each member plans for itself.
        if self.audience == Audience::Members {
            return Err(QueryCause::NamesChanged);
        }
        let topics = &self.prepared.topics;
        self.service.engine.wait_for_image(|image| !topics.iter().any(|topic| image.is_publishing(topic))).await;
        let prepared = prepare(&self.service, context, &self.statement).await?;
        Ok(PreparedQuery { is_materialized: self.audience == Audience::Topic, ..prepared })
    }

    fn replace_plan(&mut self, prepared: PreparedQuery) {
        self.prepared = Arc::new(prepared);
        self.topics = computed_topics(&self.prepared, self.audience);
        self.writers = self.service.warning_watches.watch(&self.topics);
        self.must_check_writers = true;
        self.watches.clear();
        self.kept = None;
        self.compiled.clear();
        self.leave_outer_run();
        self.alarm.set();
    }

    /// Returns the present version. After an arrival, that version has all earlier writes.
    async fn present_version(&mut self, has_arrival: bool) -> Result<Present, QueryCause> {
        let mut gone = None;
        for attempt in 0..ATTEMPTS_MAX {
            let present = if self.audience.confirms(&self.prepared) {
                self.confirm_outer_version(has_arrival, attempt).await
            } else {
                self.own_version(has_arrival).await
            };
            match present {
                Ok(Some(present)) => return Ok(present),
                Ok(None) => (),
                Err(cause @ QueryCause::CommitGone(_)) => {
                    gone = Some(cause);
                    self.alarm.set();
                    if self.prepared.is_outdated(&self.service.engine.image()) {
                        self.plan_again().await?;
                    }
                }
                Err(cause) => return Err(cause),
            }
        }
        Err(gone
            .unwrap_or_else(|| QueryCause::Busy("the definitions of the query keep changing; try again".to_owned())))
    }

    /// The watch of the topics would notice a new warning only a second later.
    async fn check_mirrors(&mut self) {
        let mirrors = &self.service.mirrors;
        let lag = mirrors.wait(&self.topics, self.prepared.wait).await.filter(|lag| !lag.is_delayed).map(Box::new);
        let is_warned = self.audience != Audience::Topic
            && !mirrors.recent_warnings(&self.context.who, &self.topics).await.is_empty();
        if lag != self.mirror_lag || is_warned {
            self.mirror_lag = lag;
            self.alarm.set();
        }
    }

    /// Waits as a bounded query does. Most updates need not, because what a writer commits sets the alarm.
    async fn check_writers(&mut self, has_arrival: bool) {
        self.must_check_writers = false;
        if self.prepared.wait.is_zero() {
            return;
        }
        let lag = match self.service.warning_watches.stalled_writer(&self.topics) {
            // A wait for it would delay each version.
            Some(lag) if !lag.is_stopped && !has_arrival => Some(lag),
            _ => self.service.processors.wait_for_writers(&self.topics, self.prepared.wait).await.err(),
        };
        self.service.warning_watches.note_writers(&self.topics, lag.is_some());
        if lag != self.writer_lag {
            self.writer_lag = lag;
            self.alarm.set();
        }
    }

    /// Waits for the watchers. The alarm is then set if an earlier write concerns the last computation.
    pub(super) async fn catch_up(&self) -> Result<(), QueryCause> {
        for watch in &self.watches {
            watch.catch_up(&self.context.who).await?;
        }
        Ok(())
    }

    /// The value of `NOW()` for a computation that begins now.
    pub(super) fn now(&self) -> Timestamp {
        now_of(computed_queries(&self.prepared, self.audience), self.service.engine.now())
    }

    /// Sets the alarm if the last computation is wrong with this value of `NOW()`, and notes when to check again.
    pub(super) async fn check_clock(&mut self, now: Timestamp) {
        self.clock_at = None;
        if self.clock.is_empty() || self.alarm.is_set() {
            return;
        }
        let readings = self.clock.clone();
        let end =
            self.service.processors.slices(&self.context.who).run_brief(move || valid_until(&readings, now)).await;
        if end == now {
            self.alarm.set();
        }
        let wait_ms = u64::try_from(end.0 - self.service.engine.now().0).unwrap_or(0);
        self.clock_at = Some(Instant::now() + Duration::from_millis(wait_ms));
    }

    /// The version of a run that computes its whole result. None if there is a new plan.
    async fn own_version(&mut self, has_arrival: bool) -> Result<Option<Present>, QueryCause> {
        if has_arrival {
            self.catch_up().await?;
        }
        let as_of = self.now();
        self.check_clock(as_of).await;
        if let Some(version) = &self.version
            && !self.alarm.is_set()
        {
            return Ok(Some(Present { version: version.clone(), as_of }));
        }
        let Some(present) = self.compute_version().await? else { return Ok(None) };
        self.check_clock(present.as_of).await;
        self.interval_end = Instant::now() + Duration::from_millis(self.prepared.interval_ms.unwrap_or(0));
        Ok(Some(present))
    }

    async fn compute_version(&mut self) -> Result<Option<Present>, QueryCause> {
        let permit = self.begin_computation().await?;
        let commits = self.fix_commits().await?;
        let as_of = self.now();
        let mut computation = self.run_plan(0, as_of, &commits).await?;
        if self.prepared.is_rebuilt(&self.service.engine.image()) {
            drop(permit);
            self.plan_again().await?;
            return Ok(None);
        }
        self.kept = computation.kept.take();
        self.extent = Some(std::mem::take(&mut computation.extent));
        self.flawed_values = std::mem::take(&mut computation.flawed_values);
        self.counts.computations += 1;
        self.end_computation(std::slice::from_mut(&mut computation))?;
        self.warn_of_mirrors(&commits).await;
        self.warn_of_old_rows();
        Ok(Some(Present { version: self.version_of(computation.rows).await?, as_of }))
    }

    /// Returns when the run may compute. Each change from then on can set the alarm again.
    pub(super) async fn begin_computation(&mut self) -> Result<Permit, QueryCause> {
        permissions(&self.service, &self.context.who, &self.prepared, false).check()?;
        self.watch_topics().await?;
        let permit = self.service.live_permits.take(&self.context.who).await;
        self.alarm.clear();
        self.watches.iter_mut().for_each(Watch::begin_computation);
        Ok(permit)
    }

    /// Call it after [`begin_computation`](Self::begin_computation). Then each later commit can set the alarm.
    pub(super) async fn fix_commits(&self) -> Result<Commits, QueryCause> {
        self.service.mirrors.fix(&self.context.who, Some(&self.prepared.image), &self.topics, &Commits::default()).await
    }

    /// Adds to the warnings of the last computation. The readers of a materialized view ask the mirrors by themselves.
    pub(super) async fn warn_of_mirrors(&mut self, commits: &Commits) {
        if self.audience != Audience::Topic {
            let warnings = self.service.mirrors.warnings(&self.context.who, commits).await;
            self.service.warning_watches.note_warned(&self.topics, &warnings);
            self.warnings.extend(warnings);
            self.warnings.extend(self.prepared.column_warnings(&self.context.who, commits));
        }
    }

    /// The readers of a materialized view do not plan its query, so its versions carry this warning of the plan.
    fn warn_of_old_rows(&mut self) {
        if self.audience == Audience::Topic
            && let Some(warning) = self.prepared.slips.iter().find(|slip| slip.code == WarningCode::RebuiltLookup)
        {
            self.warnings.push(warning.clone());
            // Any row may be affected, so no reader is spared the warning.
            self.flawed_values = FlawedValues::default();
        }
    }

    /// Waits for the changes of what these computations have read.
    pub(super) fn end_computation(&mut self, computations: &mut [Computation]) -> Result<(), QueryCause> {
        let sources: Vec<_> = computations.iter_mut().flat_map(|computation| computation.sources.drain(..)).collect();
        self.watches.iter_mut().for_each(|watch| watch.end_computation(&sources, &self.context.who));
        self.clock = computations.iter_mut().flat_map(|computation| computation.clock.drain(..)).collect();
        self.warnings = computations.iter_mut().flat_map(|computation| computation.warnings.drain(..)).collect();
        self.counts.read += computations.iter().map(|computation| computation.read).sum::<u64>();
        self.count_memory()
    }

    /// Returns when each topic has a watch and its leaders. So the runs of a topic without a leader do not take all
    /// permits.
    async fn watch_topics(&mut self) -> Result<(), QueryCause> {
        let Self { service, prepared, audience, topics, context, alarm, watches, .. } = self;
        watches.reserve_exact(topics.len() - watches.len());
        for name in &topics[watches.len()..] {
            let topic = service.engine.readable_topic(&context.who, name).await?;
            let mut watch = service.watchers.watch(topic, &context.who, alarm).await?;
            for query in computed_queries(prepared, *audience) {
                let sources = query.specs.iter().flat_map(|spec| &spec.sources);
                for (source, term) in sources.zip(query.terms.iter().flatten()) {
                    if let Some(term) = term
                        && source.topic == *name
                    {
                        watch.add_column(&term.column, &context.who);
                    }
                }
                let reads = query.plan.stages.iter().flat_map(|stage| &stage.reads);
                for read in reads.filter(|read| read.topic == name.as_str()) {
                    for term in &read.union {
                        watch.add_column(&term.column, &context.who);
                    }
                    if let Some(columns) = &read.key_columns {
                        watch.add_key_columns(columns);
                    }
                }
                for look_up in query.plan.look_ups.iter().filter(|look_up| look_up.topic == name.as_str()) {
                    watch.add_column(&look_up.table_key, &context.who);
                }
            }
            watches.push(watch);
        }
        for watch in watches {
            watch.until_readable().await;
        }
        Ok(())
    }

    /// Runs one of the [`computed_queries`].
    #[boxed]
    pub(super) async fn run_plan(
        &mut self,
        index: usize,
        as_of: Timestamp,
        commits: &Commits,
    ) -> Result<Computation, QueryCause> {
        let prepared = computed_queries(&self.prepared, self.audience)[index].clone();
        let earlier = Earlier { compiled: self.compiled_stages(index), groups: self.kept.take() };
        let has_viewers = !prepared.is_materialized && !self.audience.confirms(&self.prepared);
        let rows = RowsWriter::new(&prepared.plan, &self.service.row_secret, has_viewers);
        let permissions = permissions(&self.service, &self.context.who, &prepared, false);
        let service = self.service.clone();
        let share = self.new_share();
        let moment = (as_of, commits.clone());
        let work = async move { compute(&service, &permissions, &prepared, moment, earlier, rows, share).await };
        self.service.processors.slices(&self.context.who).drive(work).await
    }

    /// The present version if the computation has given the same, and otherwise the next one.
    async fn version_of(&self, rows: Arc<Rows>) -> Result<Arc<Version>, QueryCause> {
        let who = &self.context.who;
        let (columns, warnings) = if self.audience == Audience::Topic {
            (Vec::new(), self.warnings.clone())
        } else {
            let (columns, of_topics) = describe(&self.service, who, &self.prepared.plan).await?;
            (columns, self.warnings_after(&of_topics))
        };
        let known = self.version.as_ref().filter(|known| known.columns == columns);
        let changes = rows.changes_from(known.map(|known| known.rows.clone()), who).await;
        if let Some(known) = known
            && changes.is_empty()
            && known.warnings == warnings
        {
            return Ok(known.clone());
        }
        let mut share = self.new_share();
        share.give_up_free_bytes();
        let bytes = rows.memory_bytes() + changes.memory_bytes(&rows);
        share.set(bytes, ("the query", "add LIMIT"), &|| self.service.indexes.drop_oldest())?;
        let number = self.counts.versions + 1;
        Ok(Arc::new(Version { number, columns, rows, warnings, changes: Arc::new(changes), share: Arc::new(share) }))
    }

    /// All warnings of a version: about the text, these, about the writers, and those of the last computation.
    pub(super) fn warnings_after(&self, earlier: &[Warning]) -> Vec<Warning> {
        let who = &self.context.who;
        let writer_lag = self.writer_lag.as_ref();
        let of_writer =
            writer_lag.map(|lag| permissions(&self.service, who, &self.prepared, false).writer_warning(lag));
        let of_mirror = self.mirror_lag.as_ref().map(|lag| self.service.mirrors.lag_warning(who, lag));
        let of_waits = of_mirror.iter().chain(&of_writer);
        let warnings =
            distinct_warnings(self.prepared.slips.iter().chain(earlier).chain(of_waits).chain(&self.warnings));
        if !who.acts_for_ticket() {
            return warnings;
        }
        // Otherwise a bearer would get a version whenever a count in a warning changes.
        if warnings.iter().any(|warning| warning.code.affects_rows()) {
            vec![BearerLine::warning()]
        } else {
            Vec::new()
        }
    }
}
