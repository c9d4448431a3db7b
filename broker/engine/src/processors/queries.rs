//! What a processor answers while it runs or is stopped: the committed values of its windows, and its log.

use std::sync::Arc;
use std::time::Duration;

use levada_extension::LogPage;
use levada_model::{Operation, Principal, ProcessorName, Resource};
use levada_streams::{Search, StateEntry, StateQuery};
use tokio::time::timeout;

use super::Processors;
use super::aggregation::Aggregation;
use super::stores::{RESTORING, Stores};
use crate::error::ProcessorError;

/// How long a query waits for a restore.
const RESTORE_WAIT_MAX: Duration = Duration::from_secs(5);

impl Processors {
    /// The windows of a processor, and the aggregate of its document.
    ///
    /// # Errors
    /// If it has none, or they are being restored.
    pub(crate) async fn stores(&self, name: &ProcessorName) -> Result<(Arc<Stores>, Aggregation), ProcessorError> {
        let definition = self.definition(name)?;
        let Some(aggregation) = &definition.image.spec.aggregation else {
            return Err(ProcessorError::Stateless(name.clone()));
        };
        let mut offered = self.control(name).ok_or_else(|| ProcessorError::busy(RESTORING))?.stores.subscribe();
        let restored =
            offered.wait_for(|stores| stores.as_ref().is_some_and(|it| it.is_of(definition.state.as_deref())));
        let stores = timeout(RESTORE_WAIT_MAX, restored).await.ok().and_then(|stores| stores.ok()?.clone());
        Ok((stores.ok_or_else(|| ProcessorError::busy(RESTORING))?, Aggregation::new(aggregation)))
    }

    /// A page of committed values, and whether more follow. It is no snapshot: the tasks take turns between its slices.
    ///
    /// # Errors
    /// See [`ProcessorError`].
    pub(crate) async fn query(
        &self,
        who: &Principal,
        name: &ProcessorName,
        query: StateQuery,
    ) -> Result<(Vec<StateEntry>, bool), ProcessorError> {
        self.context.authorize(who, Operation::Read, Resource::Topic(&self.image(name)?.spec.sink))?;
        let (stores, aggregation) = self.stores(name).await?;
        let (limit, mut entries) = (query.limit, Vec::new());
        let query = StateQuery { limit: limit.saturating_add(1), ..query };
        for store in query.key.as_ref().map_or(&stores.all[..], |key| std::slice::from_ref(stores.of_key(key))) {
            let (mut search, mut is_complete) = (Search::new(query.clone()), false);
            while !is_complete {
                let step = store.read(&self.context, &aggregation, move |state, calls| {
                    search.step(&state.operator, calls).map(|is_complete| (search, is_complete))
                });
                (search, is_complete) = step.await?.map_err(ProcessorError::busy)?;
            }
            entries.extend(search.finish());
            query.keep_first(&mut entries);
        }
        let has_more = entries.len() > limit;
        entries.truncate(limit);
        Ok((entries, has_more))
    }

    /// Lines of the log. `who` must be allowed to read the modules, whose lines are in it.
    ///
    /// # Errors
    /// See [`ProcessorError`].
    pub(crate) async fn logs(
        &self,
        who: &Principal,
        name: &ProcessorName,
        from: u64,
        lines_max: usize,
    ) -> Result<LogPage, ProcessorError> {
        let modules: Vec<_> = self.image(name)?.spec.modules().cloned().collect();
        let Some(control) = self.control(name) else { return Ok(LogPage::default()) };
        for module in modules {
            self.context.authorize(who, Operation::Read, Resource::Module(&module.name))?;
            // A module that cannot be loaded has no lines, and the tasks log the reason.
            if let Ok(version) = self.context.modules.version(&module).await {
                control.log.copy_from(&module.name, &*version);
            }
        }
        Ok(control.log.page(from, lines_max))
    }
}
