//! Checks the bounds of the sources that a sort with a limit needs only the first rows of. Such a sort runs before the
//! query gives a row. If a row beyond the bound could be in its result, the whole query begins again with a wider
//! bound. At last there is no bound. A query whose commit is gone begins again in the same way, and so does the
//! query of a ticket whose rows have changed while it opened its sources.
//!
//! Not here: which sorts these are (`levada_sql`), and how an index finds a bound (`key_index`).

use levada_sql::Rank;
use levada_threads::{CpuWork, boxed, run_for};

use super::{Inputs, Run, Stages};
use crate::error::QueryCause;
use crate::mirrors::Commits;

impl Stages {
    /// A stage that has sorted, and whose result may lack rows.
    pub(super) fn short_sort(&self) -> Option<usize> {
        let mut bounds = self.sources.bounds();
        bounds.find(|(sort, bound)| self.last_rank(*sort).is_some_and(|last| last > *bound)).map(|(sort, _)| sort)
    }

    /// A stage whose source has a bound, and that has not sorted yet.
    pub(super) fn unchecked_sort(&self) -> Option<usize> {
        self.sources.bounds().map(|(sort, _)| sort).filter(|sort| self.last_rank(*sort).is_none()).min()
    }

    /// Begins again with a wider bound for a short sort, or else with rows that have existed together. After an error
    /// it may be called again.
    #[boxed]
    pub(super) async fn begin_again(&mut self, short_sort: Option<usize>) -> Result<(), QueryCause> {
        let inputs = self.inputs.as_deref().expect("a source has an order, or the query has several sources");
        let mut next = Self::new(&self.service, inputs.clone()).await?;
        next.sources.replace(&self.sources, short_sort);
        if short_sort.is_none() {
            next.sources.follow_attempt(&self.sources).await?;
        }
        next.sources.open(None).await?;
        next.begin_round().await?;
        self.replace_with(next).await;
        Ok(())
    }

    /// Begins again at the newest commits of its mirrors. The round has not begun afterwards.
    #[boxed]
    pub(in crate::query) async fn take_newest_commits(&mut self) -> Result<(), QueryCause> {
        let inputs = self.inputs.as_deref().expect("a source is read at a commit");
        let Inputs { permissions, prepared, .. } = inputs;
        let mirrors = &self.service.mirrors;
        let commits =
            mirrors.fix(&permissions.who, Some(&prepared.image), &prepared.topics, &Commits::default()).await?;
        let mut newer = Self::new(&self.service, Inputs { commits, ..inputs.clone() }).await?;
        newer.sources.open(None).await?;
        self.replace_with(newer).await;
        Ok(())
    }

    async fn replace_with(&mut self, new: Self) {
        let old = std::mem::replace(self, new);
        run_for(self.sources.principal(), CpuWork::Parse, old.memory_bytes(), move || drop(old)).await;
    }

    fn last_rank(&self, sort: usize) -> Option<Rank> {
        match &self.stages[sort].run {
            Run::Once(stage) => stage.run()?.last_rank(),
            Run::Document(_) => unreachable!("no document sorts"),
        }
    }
}
