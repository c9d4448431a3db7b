//! How a processor stores its dead letters.

use levada_access::Owner;
use levada_coordinator::TransactionHandle;
use levada_model::Record;
use levada_threads::boxed;

use super::EngineHandle;
use crate::write::dead_letters::{DeadLetterError, DeadLetterTopic, RecordLocation};

/// Dead letters.
impl EngineHandle {
    /// Stores dead letters of records of one source topic, each with the location of its record. Creates their topic if
    /// it does not exist. If that topic refuses one letter, it gets none.
    #[boxed]
    pub async fn store_dead_letters(
        &self,
        owner: &Owner,
        topic: &DeadLetterTopic,
        letters: Vec<(Record, RecordLocation)>,
        transaction: Option<TransactionHandle>,
    ) -> Result<(), DeadLetterError> {
        self.dead_letters.store(owner, topic, letters, transaction).await
    }
}
