//! The warnings about results: the calls that read and accept them. Not here: how they are found (`status`).

use levada_metadata::ResultUpdate;
use levada_model::{Operation, Principal, ProcessorName, Resource, TopicName, Warning};
use levada_sql::RoutingTerm;
use levada_threads::boxed;

use crate::changes::statements::StatementChange;
use crate::error::ProcessorError;
use crate::service::ProcessorService;
use crate::status::result_warnings::{Freshness, ResultWarnings};

impl ProcessorService {
    /// Why the rows of the result in a topic may be missing, wrong or repeated, also because of its sources. The caller
    /// has checked that `who` may see the topic. The details of a cause need the permission to read the sources of its
    /// processor.
    #[boxed]
    pub async fn topic_warnings(&self, who: &Principal, topic: &TopicName, freshness: Freshness) -> Vec<Warning> {
        self.selected_warnings(who, topic, None, freshness).await.warnings
    }

    /// Returns the warnings for the rows that a term selects, without the records whose keys show that they belong to
    /// other rows.
    #[boxed]
    pub async fn selected_warnings(
        &self,
        who: &Principal,
        topic: &TopicName,
        term: Option<&RoutingTerm>,
        freshness: Freshness,
    ) -> ResultWarnings {
        let image = self.engine.image();
        let writers = image.writers_of(topic).collect();
        self.processors.result_warnings(who, &image, Some(topic), term, writers, freshness).await
    }

    /// Returns the warnings for the result of one processor. The caller has checked that `who` may see the processor.
    #[boxed]
    pub async fn processor_warnings(
        &self,
        who: &Principal,
        name: &ProcessorName,
        freshness: Freshness,
    ) -> Vec<Warning> {
        self.processors.result_warnings(who, &self.engine.image(), None, None, vec![name], freshness).await.warnings
    }

    /// Ends the warnings about past records for the readers of a topic, and of the results that are computed from it.
    /// The rows stay, and the next occurrence warns again. Returns false, and changes nothing, if the call must be
    /// repeated because the metadata have changed.
    #[boxed]
    pub async fn accept_warnings(&self, who: &Principal, topic: &TopicName) -> Result<bool, ProcessorError> {
        self.engine.access().authorize(who, Operation::Alter, Resource::Topic(topic))?;
        let image = self.engine.image();
        let accepted = self.processors.occurrences_so_far(&image, topic).await?;
        let result_updates = vec![(topic.clone(), ResultUpdate::Accept(Box::new(accepted)))];
        self.apply_statement(who, image, StatementChange { result_updates, ..StatementChange::default() }).await
    }
}
