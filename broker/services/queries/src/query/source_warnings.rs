//! The warnings of a query about records that its sources lack, because of their writers or of retention. A late record
//! changes no row, so no round finds it: a push query asks again when [the causes](crate::warning_watches) have
//! changed.

use std::future::pending;
use std::sync::Arc;

use levada_metadata::{ProcessorSpec, StartPosition};
use levada_model::{TopicName, Warning, WarningCode, WarningKey};
use levada_processors::{Freshness, ProcessorService, adds_records, repeat_warning};
use levada_sql::RoutingTerm;
use levada_sql::plan::QueryPlan;
use tokio::sync::watch;

use crate::lines::Permissions;
use crate::mirrors::Mirrors;
use crate::prepared::PreparedQuery;
use crate::service::QueryService;
use crate::warning_watches::WarningWatches;

/// The term that selects the rows of a ticket's bearer, for each of a query's topics.
type Selectors = Box<[Option<RoutingTerm>]>;

/// What a query has learned so far.
pub(super) struct SourceWarnings {
    processors: Arc<ProcessorService>,
    mirrors: Arc<Mirrors>,
    permissions: Arc<Permissions>,
    /// The selectors, which are empty if the query does not report the warnings of writers.
    selectors: Selectors,
    /// The topics whose stored records it adds up.
    added_streams: Arc<[TopicName]>,
    /// The first warning about each cause.
    pub(super) found: Vec<Warning>,
    /// Changes when there may be a new cause. None for a bounded query.
    causes: Option<watch::Receiver<()>>,
    watches: Arc<WarningWatches>,
    /// The last warning about a writer, until that writer continues.
    writer_warning: Option<Warning>,
    is_writer_warning_new: bool,
    /// The keys of a push query's warnings about mirrors that still apply.
    mirror_keys: Vec<WarningKey>,
    /// The warnings among these that the viewers do not have yet.
    new_mirror_warnings: Vec<Warning>,
    has_checked: bool,
    /// Whether the causes have changed since the last check that was completed.
    is_outdated: bool,
}

impl SourceWarnings {
    pub(super) fn new(service: &QueryService, permissions: Arc<Permissions>, prepared: &PreparedQuery) -> Self {
        let PreparedQuery { plan, specs, terms, .. } = prepared;
        let processors = service.processors.clone();
        let causes = plan.is_push.then(|| service.warning_watches.watch(&permissions.topics));
        Self {
            added_streams: prepared.added_streams.get_or_init(|| added_streams(plan, specs)).clone(),
            selectors: if prepared.is_materialized { Box::default() } else { selectors(&permissions, specs, terms) },
            processors,
            mirrors: service.mirrors.clone(),
            permissions,
            found: Vec::new(),
            causes,
            watches: service.warning_watches.clone(),
            writer_warning: None,
            is_writer_warning_new: false,
            mirror_keys: Vec::new(),
            new_mirror_warnings: Vec::new(),
            has_checked: false,
            is_outdated: true,
        }
    }

    /// Asks for the warnings, unless no cause is new. The future may be dropped.
    pub(super) async fn check(&mut self) {
        if self.causes.as_mut().is_some_and(|causes| causes.borrow_and_update().has_changed()) {
            self.note_change();
        }
        if !self.is_outdated {
            return;
        }
        let freshness = if self.has_checked { Freshness::Recent } else { Freshness::Latest };
        // A check that is dropped must add nothing, or the next wait would not take its causes for new ones.
        let mut found = Vec::new();
        for (topic, selector) in self.permissions.topics.iter().zip(&self.selectors) {
            let who = &self.permissions.who;
            found.extend(self.processors.selected_warnings(who, topic, selector.as_ref(), freshness).await.warnings);
        }
        if self.causes.is_some() {
            let warnings = self.mirrors.recent_warnings(&self.permissions.who, &self.permissions.topics).await;
            let new = warnings.iter().filter(|warning| !self.mirror_keys.contains(&warning.key()));
            self.new_mirror_warnings.extend(new.cloned());
            self.note_mirror_warnings(&warnings);
        }
        let engine = self.processors.engine();
        found.extend(self.added_streams.iter().filter_map(|stream| repeat_warning(engine, stream)));
        for warning in found {
            // A later check is repeated soon, so a failover needs no warning.
            let is_wanted = warning.code != WarningCode::CountsUnavailable || !self.has_checked;
            if is_wanted && self.found.iter().all(|known| known.key() != warning.key()) {
                self.found.push(warning);
            }
        }
        self.has_checked = true;
        self.is_outdated = false;
    }

    /// Returns when it has found a new cause. The future may be dropped.
    pub(super) async fn wait_for_more(&mut self) {
        let known = self.found.len();
        while self.found.len() == known && !self.is_writer_warning_new && self.new_mirror_warnings.is_empty() {
            let Some(causes) = self.causes.as_mut() else { return pending().await };
            if !self.is_outdated {
                let Ok(()) = causes.changed().await else { return pending().await };
                self.note_change();
            }
            // The future of a check is large, and a query keeps this one while it waits.
            Box::pin(self.check()).await;
        }
    }

    /// Notes which writer is behind, if any. The watch and a round's own wait can both find the same one.
    pub(super) fn note_writer_warning(&mut self, warning: Option<Warning>) {
        if warning != self.writer_warning {
            self.is_writer_warning_new = warning.is_some();
            self.writer_warning = warning;
        }
    }

    /// Notes the warnings about mirrors that the viewers have. One that ends is new when it comes again.
    pub(super) fn note_mirror_warnings(&mut self, warnings: &[Warning]) {
        self.mirror_keys = warnings.iter().map(Warning::key).collect();
    }

    /// The warnings about a writer and about mirrors that the viewers do not have yet.
    pub(super) fn take_writer_warnings(&mut self) -> Vec<Warning> {
        let mut warnings = std::mem::take(&mut self.new_mirror_warnings);
        if std::mem::take(&mut self.is_writer_warning_new) {
            warnings.extend(self.writer_warning.clone());
        }
        warnings
    }

    fn note_change(&mut self) {
        self.is_outdated = true;
        let stalled = self.watches.stalled_writer(&self.permissions.topics);
        self.note_writer_warning(stalled.map(|lag| self.permissions.writer_warning(&lag)));
    }
}

/// The streams of which an aggregate reads records that are stored already.
fn added_streams(plan: &QueryPlan, specs: &[Arc<ProcessorSpec>]) -> Arc<[TopicName]> {
    if !specs.iter().any(|spec| adds_records(spec)) {
        return Arc::default();
    }
    let sources = specs.iter().flat_map(|spec| &spec.sources).filter(|source| source.start != StartPosition::Latest);
    let topics = sources.map(|source| &source.topic);
    topics
        .filter(|topic| plan.sources.iter().any(|read| read.topic == topic.as_str() && !read.is_table))
        .cloned()
        .collect()
}

/// `terms` has the routing term for each source of each stage. A topic has a selector only if all its reads have the
/// same term. A query with a token has none, because its user wants to know of each omitted record.
fn selectors(permissions: &Permissions, specs: &[Arc<ProcessorSpec>], terms: &[Vec<Option<RoutingTerm>>]) -> Selectors {
    let of_topics = permissions.topics.iter().map(|topic| {
        let reads = specs.iter().zip(terms).flat_map(|(spec, terms)| spec.sources.iter().zip(terms));
        let mut terms = reads.filter(|(source, _)| source.topic == *topic).map(|(_, term)| term);
        let first = terms.next()?;
        if permissions.who.acts_for_ticket() && terms.all(|term| term == first) { first.clone() } else { None }
    });
    of_topics.collect()
}
