//! A client without permissions gets Kafka's codes for that, and sees no topic.

use std::sync::Arc;

use levada_kafka::ErrorCode;
use levada_kafka::messages::{delete_topics, describe_log_dirs, init_producer_id, metadata};
use levada_model::{Authorizer, Denied, Operation, Principal, Resource};

use crate::harness::Broker;
use crate::records::{batch, fetch, fetch_request, produce, produce_request};
use crate::{classic, offsets};

struct OnlyCreate;

impl Authorizer for OnlyCreate {
    fn authorize(&self, who: &Principal, operation: Operation, resource: Resource<'_>) -> Result<(), Denied> {
        match operation {
            Operation::Create => Ok(()),
            _ => Err(Denied::new(who, operation, resource, levada_model::DenialCause::NoGrant)),
        }
    }
}

#[tokio::test]
async fn topics_groups_transactions_and_the_cluster_need_a_permission() {
    let broker = Broker::start_with(|options| options.authorizer = Arc::new(OnlyCreate)).await;
    broker.create_topic("t", 1).await;
    let mut client = broker.client().await;
    assert_eq!(client.call(&metadata::Request { topics: None, ..Default::default() }).await.topics, []);
    let deletion = delete_topics::Request { topic_names: vec!["t".into()], ..Default::default() };
    let of_topic = [
        produce(&mut client, &produce_request(0, batch(&["a"]))).await.error_code,
        fetch(&mut client, &fetch_request(&[0])).await[0].error_code,
        client.call_in(5, &deletion).await.responses[0].error_code,
    ];
    assert_eq!(of_topic, [ErrorCode::TOPIC_AUTHORIZATION_FAILED; 3]);
    let of_group = [
        client.call_in(3, &classic::join("")).await.error_code,
        client.call(&classic::leave("m", None)).await.error_code,
        classic::describe(&mut client, 6).await.error_code,
        offsets::fetch(&mut client, false).await.0,
    ];
    assert_eq!(of_group, [ErrorCode::GROUP_AUTHORIZATION_FAILED; 4]);
    let init = init_producer_id::Request { transactional_id: Some("x".into()), ..Default::default() };
    assert_eq!(client.call(&init).await.error_code, ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    let directories = client.call(&describe_log_dirs::Request::default()).await;
    assert_eq!(directories.error_code, ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
}
