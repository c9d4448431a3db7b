//! Checks the bounds of the sources that a sort with a limit needs only the first rows of. Such a sort runs before the
//! query gives a row. If a row beyond the bound could be in its result, the whole query begins again with a wider
//! bound. At last there is no bound.
//!
//! Not here: which sorts these are (`levada_sql`), and how an index finds a bound (`key_index`).

use std::sync::Arc;

use levada_model::Timestamp;
use levada_sql::Rank;
use levada_threads::{CpuWork, boxed, run_for};

use super::{CompiledStages, Run, Stages};
use crate::error::QueryCause;
use crate::lines::Permissions;
use crate::prepared::PreparedQuery;

/// What the stages of a query were made of.
pub(super) struct Inputs {
    pub(super) permissions: Arc<Permissions>,
    pub(super) prepared: Arc<PreparedQuery>,
    pub(super) compiled: Arc<CompiledStages>,
    pub(super) now: Timestamp,
    pub(super) memory_bytes: usize,
}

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

    /// Begins again with a wider bound for a sort. After an error it may be called again.
    #[boxed]
    pub(super) async fn widen(&mut self, sort: usize) -> Result<(), QueryCause> {
        let Inputs { permissions, prepared, compiled, now, memory_bytes } =
            self.inputs.as_deref().expect("a source has an order");
        let mut wider = Self::new(&self.service, permissions, prepared, compiled, *now, *memory_bytes).await?;
        wider.sources.widen(&self.sources, sort);
        wider.sources.open(None).await?;
        wider.begin_round().await?;
        let narrow = std::mem::replace(self, wider);
        run_for(self.sources.principal(), CpuWork::Parse, narrow.memory_bytes(), move || drop(narrow)).await;
        Ok(())
    }

    fn last_rank(&self, sort: usize) -> Option<Rank> {
        match &self.stages[sort].run {
            Run::Once(stage) => stage.run()?.last_rank(),
            Run::Document(_) => unreachable!("no document sorts"),
        }
    }
}
