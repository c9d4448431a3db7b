//! How ACLs, passwords and quotas of Kafka's tools become grants, credentials and quotas.

use levada_access::{AccessChange, Preset, Quota, ScramMechanism};
use levada_kafka::codec::Float;
use levada_kafka::messages::{
    alter_client_quotas, alter_user_scram_credentials as alter_passwords, create_acls, delete_acls, describe_acls,
    describe_client_quotas, describe_user_scram_credentials as describe_passwords,
};
use levada_kafka::{ErrorCode, TestClient};
use levada_model::{Operation, Principal, ResourceKind};

use crate::harness::Broker;
use crate::principals::{scram, subject};

pub(crate) const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const CLUSTER: i8 = 4;
const ANY: i8 = 1;
const ALL: i8 = 2;
pub(crate) const READ: i8 = 3;
const WRITE: i8 = 4;
const MATCH: i8 = 2;
const PREFIXED: i8 = 4;
const NONE: ErrorCode = ErrorCode::NONE;

pub(crate) fn acl(principal: &str, resource_type: i8, name: &str, operation: i8) -> create_acls::AclCreation {
    let principal = principal.into();
    let resource_name = name.into();
    let host = "*".into();
    create_acls::AclCreation {
        resource_type,
        resource_name,
        principal,
        host,
        operation,
        permission_type: 3,
        resource_pattern_type: 3,
    }
}

pub(crate) fn all_acls() -> describe_acls::Request {
    describe_acls::Request {
        resource_type_filter: ANY,
        pattern_type_filter: ANY,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    }
}

pub(crate) fn of_principal(principal: &str) -> delete_acls::Filter {
    let principal_filter = Some(principal.into());
    delete_acls::Filter {
        resource_type_filter: ANY,
        pattern_type_filter: ANY,
        operation: ANY,
        permission_type: ANY,
        principal_filter,
        ..Default::default()
    }
}

/// A request that sets a user's password for SCRAM-SHA-256.
pub(crate) fn set_password(user: &str, password: &str, iterations: i32) -> alter_passwords::Request {
    let count = iterations.cast_unsigned().try_into().expect("not zero");
    let salted_password = ScramMechanism::Sha256.salt_password(password.as_bytes(), b"salt", count).into();
    let new = alter_passwords::ScramCredentialUpsertion {
        name: user.into(),
        mechanism: 1,
        iterations,
        salt: "salt".into(),
        salted_password,
    };
    alter_passwords::Request { upsertions: vec![new], deletions: Vec::new() }
}

pub(crate) fn quota(entity_type: &str, name: Option<&str>, key: &str, value: f64) -> alter_client_quotas::EntryData {
    alter_client_quotas::EntryData {
        entity: vec![alter_client_quotas::EntityData {
            entity_type: entity_type.into(),
            entity_name: name.map(Into::into),
        }],
        ops: vec![alter_client_quotas::OpData { key: key.into(), value: Float(value), remove: false }],
    }
}

async fn start() -> (Broker, TestClient) {
    let broker = Broker::start().await;
    let (client, _) = broker.user("admin", &[(ResourceKind::Cluster, Operation::Alter)]).await;
    (broker, client)
}

/// The stored grants, except that of `admin`.
fn grants(broker: &Broker) -> Vec<String> {
    let image = broker.engine.describe_access(&Principal::operator()).expect("the operator may");
    let rows = image.subjects.iter().filter(|(subject, _)| subject.as_str() != "admin");
    rows.flat_map(|(subject, row)| row.grants.iter().map(move |grant| format!("{subject}: {grant}"))).collect()
}

async fn create(client: &mut TestClient, creations: Vec<create_acls::AclCreation>) -> Vec<i16> {
    client.call(&create_acls::Request { creations }).await.results.iter().map(|result| result.error_code.0).collect()
}

/// Each ACL as its principal, the type, pattern and name of its resources, and its operation.
async fn list(client: &mut TestClient, filter: describe_acls::Request) -> Vec<String> {
    let resources = client.call(&filter).await.resources;
    let acls = resources.iter().flat_map(|resource| resource.acls.iter().map(move |acl| (resource, acl)));
    acls.map(|(resource, acl)| {
        format!(
            "{} {} {} {} {}",
            acl.principal, resource.resource_type, resource.pattern_type, resource.resource_name, acl.operation
        )
    })
    .collect()
}

#[tokio::test]
async fn acls_become_grants_and_filters_find_them_as_in_kafka() {
    let (broker, mut client) = start().await;
    let creations = vec![
        acl("User:a", TOPIC, "orders", READ),
        create_acls::AclCreation { resource_pattern_type: PREFIXED, ..acl("Group:shop", TOPIC, "ord", WRITE) },
        acl("User:*", TOPIC, "*", 8),
        acl("User:jwt:Ada", GROUP, "billing", ALL),
        // IdempotentWrite.
        acl("User:a", CLUSTER, "kafka-cluster", 12),
    ];
    assert_eq!(create(&mut client, creations).await, [0; 5]);
    let all = "describe, read, write, create, alter, delete";
    let stored = [
        "a: read on topic orders",
        "everyone: describe on topic *",
        "group:shop: write on topic ord*",
        &format!("jwt:Ada: {all} on group billing"),
    ];
    assert_eq!(grants(&broker), stored);
    let listed = [
        "User:* 2 3 * 8",
        "User:a 2 3 orders 3",
        "Group:shop 2 4 ord 4",
        "User:jwt:Ada 3 3 billing 2",
        "User:admin 4 3 kafka-cluster 7",
    ];
    let orders = describe_acls::Request {
        resource_type_filter: TOPIC,
        resource_name_filter: Some("orders".into()),
        ..all_acls()
    };
    for (filter, expected) in [
        (all_acls(), &listed[..]),
        (orders.clone(), &listed[1..2]),
        (describe_acls::Request { pattern_type_filter: MATCH, ..orders }, &listed[..3]),
        (describe_acls::Request { pattern_type_filter: PREFIXED, ..all_acls() }, &listed[2..3]),
        (describe_acls::Request { principal_filter: Some("User:*".into()), ..all_acls() }, &listed[..1]),
        (describe_acls::Request { operation: ALL, ..all_acls() }, &listed[3..4]),
        (describe_acls::Request { principal_filter: Some("User:everyone".into()), ..all_acls() }, &[]),
        (describe_acls::Request { host_filter: Some("10.0.0.1".into()), ..all_acls() }, &[]),
        (describe_acls::Request { permission_type: 2, ..all_acls() }, &[]),
    ] {
        assert_eq!(list(&mut client, filter.clone()).await, expected, "{filter:?}");
    }
}

#[tokio::test]
async fn an_acl_without_an_exact_counterpart_is_rejected_alone() {
    let (broker, mut client) = start().await;
    let valid = acl("User:a", TOPIC, "t", READ);
    let mut creations = vec![
        create_acls::AclCreation { permission_type: 2, ..acl("User:a", TOPIC, "denied", READ) },
        create_acls::AclCreation { host: "10.0.0.1".into(), ..acl("User:a", TOPIC, "host", READ) },
        create_acls::AclCreation { resource_pattern_type: PREFIXED, ..acl("User:a", TOPIC, "", READ) },
        create_acls::AclCreation { resource_pattern_type: MATCH, ..valid.clone() },
        acl("User:a", TOPIC, "orders*", READ),
        acl("User:a", TOPIC, "", READ),
        acl("User:a", CLUSTER, "other", 8),
        acl("User:a", 6, "delegation-token", 8),
    ];
    // Any, Create, ClusterAction, DescribeConfigs and AlterConfigs.
    creations.extend([1, 5, 9, 10, 11].map(|operation| acl("User:a", CLUSTER, "kafka-cluster", operation)));
    creations.extend([10, 11, 12].map(|operation| acl("User:a", TOPIC, "t", operation)));
    creations.extend(
        ["a", "User:everyone", "User:group:shop", "User:operator", "User:CN=a", "Group:*"]
            .map(|principal| acl(principal, TOPIC, "t", READ)),
    );
    let expected = [vec![42; creations.len()], vec![0]].concat();
    assert_eq!(create(&mut client, [creations, vec![valid]].concat()).await, expected);
    assert_eq!(grants(&broker), ["a: read on topic t"]);
}

#[tokio::test]
async fn a_filter_removes_its_operations_also_from_all_and_leaves_the_grants_of_modules() {
    let (broker, mut client) = start().await;
    broker
        .change_access(
            Preset::Consume.grants("x").into_iter().map(|grant| AccessChange::Grant(subject("a"), grant)).collect(),
        )
        .await;
    create(&mut client, vec![acl("User:b", TOPIC, "*", ALL)]).await;
    let filters = vec![
        of_principal("User:a"),
        of_principal("User:a"),
        delete_acls::Filter { operation: WRITE, ..of_principal("User:b") },
    ];
    let results = client.call(&delete_acls::Request { filters }).await.filter_results;
    assert_eq!(
        results.iter().map(|result| (result.error_code, result.matching_acls.len())).collect::<Vec<_>>(),
        [(NONE, 2), (NONE, 0), (NONE, 1)]
    );
    assert_eq!(grants(&broker), ["a: read on module x*", "b: describe, read, create, alter, delete on topic *"]);
}

#[tokio::test]
async fn without_a_login_no_client_stores_the_first_principal() {
    let broker = Broker::start().await;
    let mut client = broker.client().await;
    assert_eq!(create(&mut client, vec![acl("User:a", TOPIC, "t", READ)]).await, [31]);
    assert_eq!(client.call(&set_password("a", "secret", 4_096)).await.results[0].error_code.0, 31);
    assert_eq!(client.call(&all_acls()).await, Default::default());
    assert!(!broker.engine.needs_login());
}

#[tokio::test]
async fn a_password_logs_in_with_its_mechanism_until_it_is_replaced_or_deleted() {
    let (broker, mut admin) = start().await;
    for password in ["old", "new"] {
        assert_eq!(admin.call(&set_password("ada", password, 4_097)).await.results[0].error_code, NONE);
    }
    for (mechanism, password) in [(ScramMechanism::Sha256, "old"), (ScramMechanism::Sha512, "new")] {
        assert_eq!(scram(&mut broker.client().await, mechanism, "ada", password).await.error_code.0, 58);
    }
    let mut ada = broker.client().await;
    assert_eq!(scram(&mut ada, ScramMechanism::Sha256, "ada", "new").await.error_code, NONE);
    let credential_infos = vec![describe_passwords::CredentialInfo { mechanism: 1, iterations: 4_097 }];
    let expected = describe_passwords::ResponseEntry { user: "ada".into(), credential_infos, ..Default::default() };
    assert_eq!(admin.call(&describe_passwords::Request::default()).await.results, [expected]);

    let deletions = vec![alter_passwords::ScramCredentialDeletion { name: "ada".into(), mechanism: 1 }];
    let deletion = alter_passwords::Request { deletions, upsertions: Vec::new() };
    let mut short = set_password("b", "x", 4_096);
    short.upsertions[0].salted_password.truncate(5);
    for (request, code) in [
        (set_password("b", "x", 1), 93),
        (set_password("jwt:b", "x", 4_096), 93),
        (set_password("operator", "x", 4_096), 93),
        (short, 93),
        (alter_passwords::Request { deletions: deletion.deletions.clone(), ..set_password("ada", "x", 4_096) }, 92),
        (deletion.clone(), 0),
        (deletion, 91),
    ] {
        assert_eq!(admin.call(&request).await.results[0].error_code.0, code, "{request:?}");
    }
    assert_eq!(ada.receive_frame().await, None);
    let users = Some(vec![describe_passwords::UserName { name: "ada".into() }]);
    assert_eq!(admin.call(&describe_passwords::Request { users }).await.results[0].error_code.0, 91);
}

#[tokio::test]
async fn a_denial_of_passwords_or_elections_is_at_the_top_and_in_each_entry() {
    use levada_kafka::messages::elect_leaders as elect;
    let denied = levada_kafka::ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
    let (broker, _admin) = start().await;
    let (mut client, _) = broker.user("ada", &[]).await;
    let users = Some(vec![describe_passwords::UserName { name: "bob".into() }]);
    let described = client.call(&describe_passwords::Request { users }).await;
    assert_eq!([described.error_code, described.results[0].error_code], [denied; 2]);
    assert_eq!(described.error_message, None);
    let topic_partitions = Some(vec![elect::TopicPartitions { topic: "t".into(), partitions: vec![0] }]);
    let elected = client.call(&elect::Request { topic_partitions, ..Default::default() }).await;
    assert_eq!([elected.error_code, elected.replica_election_results[0].partition_result[0].error_code], [denied; 2]);
}

#[tokio::test]
async fn a_new_password_closes_the_connections_of_the_old_one_except_that_which_sets_it() {
    let (broker, mut admin) = start().await;
    assert_eq!(admin.call(&set_password("ada", "old", 4_096)).await.results[0].error_code, NONE);
    broker.allow_only("ada", &[(ResourceKind::Cluster, Operation::Alter)]).await;
    let [mut setting, mut idle] = [broker.client().await, broker.client().await];
    for client in [&mut setting, &mut idle] {
        assert_eq!(scram(client, ScramMechanism::Sha256, "ada", "old").await.error_code, NONE);
    }
    for password in ["new", "newer"] {
        assert_eq!(setting.call(&set_password("ada", password, 4_096)).await.results[0].error_code, NONE);
    }
    assert_eq!(idle.receive_frame().await, None);
    assert_eq!(admin.call(&set_password("ada", "other", 4_096)).await.results[0].error_code, NONE);
    assert_eq!(setting.receive_frame().await, None);
}

#[tokio::test]
async fn users_and_the_default_user_have_byte_rates_and_nothing_else_has_a_quota() {
    let (broker, mut client) = start().await;
    let mut removal = quota("user", Some("b"), "producer_byte_rate", 0.0);
    removal.ops[0].remove = true;
    let mut entries = vec![
        quota("user", Some("a"), "producer_byte_rate", 1_000.0),
        quota("user", None, "consumer_byte_rate", 1e9),
        quota("user", Some("b"), "producer_byte_rate", 1.0),
        removal,
        quota("client-id", Some("a"), "producer_byte_rate", 1.0),
        quota("user", Some("a"), "request_percentage", 1.0),
        quota("user", Some("everyone"), "producer_byte_rate", 1.0),
    ];
    entries.extend(
        [0.0, -1.0, 1.5, f64::NAN, f64::INFINITY].map(|rate| quota("user", Some("a"), "consumer_byte_rate", rate)),
    );
    let results = client.call(&alter_client_quotas::Request { entries, validate_only: false }).await.entries;
    assert_eq!(results.iter().map(|result| result.error_code.0).collect::<Vec<_>>(), [&[0; 4][..], &[42; 8]].concat());
    let quotas = broker.engine.describe_own_access(&Principal::named("a")).expect("its own").quotas;
    assert_eq!(
        [Quota::BytesIn, Quota::BytesOut].map(|quota| quotas.get(quota).map(u64::from)),
        [Some(1_000), Some(1_000_000_000)]
    );

    let listed = ["Some(\"a\") producer_byte_rate 1000", "None consumer_byte_rate 1000000000"];
    for (entity_type, match_type, name, expected) in [
        ("user", 0, Some("a"), &listed[..1]),
        ("user", 1, None, &listed[1..]),
        ("user", 2, None, &listed),
        ("ip", 2, None, &[]),
    ] {
        let components = vec![describe_client_quotas::ComponentData {
            entity_type: entity_type.into(),
            match_type,
            r#match: name.map(Into::into),
        }];
        let entries = client.call(&describe_client_quotas::Request { components, strict: true }).await.entries;
        let found = entries.into_iter().flatten().map(|entry| {
            format!("{:?} {} {}", entry.entity[0].entity_name, entry.values[0].key, entry.values[0].value.0)
        });
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }
}
