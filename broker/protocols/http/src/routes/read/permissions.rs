//! What a stream of records needs as long as it is open.
//!
//! The engine checks the same with each read. A stream also checks it while it does not read: while it has no credit,
//! is paused by a quota, or still has records of its last read.

use levada_engine::Engine;
use levada_model::{Denied, ModuleRef, Operation, Principal, Resource, TopicName};

/// The client of a stream, and what it reads.
#[derive(Clone)]
pub(crate) struct ReadPermissions {
    pub(crate) engine: Engine,
    pub(crate) who: Principal,
    pub(crate) topics: Vec<TopicName>,
    pub(crate) filter: Option<ModuleRef>,
}

impl ReadPermissions {
    /// Checks that the client may still read.
    ///
    /// # Errors
    /// When it has lost a permission, or its credential is no longer valid.
    pub(crate) fn check(&self) -> Result<(), Denied> {
        let filter = self.filter.iter().map(|filter| Resource::Module(&filter.name));
        let mut resources = self.topics.iter().map(Resource::Topic).chain(filter);
        resources.try_for_each(|resource| self.engine.authorize(&self.who, Operation::Read, resource))
    }

    /// Returns when the client may not read any more.
    pub(crate) async fn lost(self) -> Denied {
        self.engine.until_denied(&self.who, &|| self.check()).await
    }
}
