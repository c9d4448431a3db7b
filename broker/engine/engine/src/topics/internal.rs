//! The creation of the topics in which coordinators keep their state.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use levada_engine_errors::TopicError;
use levada_model::{Principal, TopicName};
use levada_running_coordinators::TopicCreator;
use levada_topic_catalog::Topic;
use serde_json::Value;

use super::{CreateTopic, TopicChanges};

impl TopicCreator for TopicChanges {
    fn create_internal(
        self: Arc<Self>,
        name: TopicName,
        partitions: u32,
        config: BTreeMap<String, Value>,
    ) -> BoxFuture<'static, Result<Arc<Topic>, TopicError>> {
        Box::pin(async move { self.ensure_topic(&Principal::broker(), CreateTopic { name, partitions, config }).await })
    }
}
