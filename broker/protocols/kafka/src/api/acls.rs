//! DescribeAcls, CreateAcls and DeleteAcls. An ACL is one operation of a grant, or all of them.
//!
//! An ACL without an exact counterpart is rejected, never replaced by a grant that allows more. Kafka has no modules
//! and processors, so its tools do not see their grants.

use std::collections::BTreeMap;

use levada_access::{AccessChange, AccessImage, Grant, Pattern, Subject, SubjectKind};
use levada_model::{Operation, ResourceKind};
use tokio::task::coop::consume_budget;

use super::access::{Planned, begin_change, describe_access, store, store_changes, user};
use crate::call::Call;
use crate::failure::{Failure, code_and_message, invalid};
use crate::messages::{create_acls, delete_acls, describe_acls};

/// The value that matches anything in each numeric field of a filter.
const ANY: i8 = 1;
const ALLOW: i8 = 3;

const RESOURCES: [(i8, ResourceKind); 4] = [
    (2, ResourceKind::Topic),
    (3, ResourceKind::Group),
    (4, ResourceKind::Cluster),
    (5, ResourceKind::TransactionalId),
];
const CLUSTER_NAME: &str = "kafka-cluster";
/// The literal name that matches all names, and the host that matches all hosts.
const WILDCARD: &str = "*";

// The types of patterns. The first is for filters: all patterns that apply to a name.
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;

const ALL: i8 = 2;
const OPERATIONS: [(i8, Operation); 6] = [
    (3, Operation::Read),
    (4, Operation::Write),
    (5, Operation::Create),
    (6, Operation::Delete),
    (7, Operation::Alter),
    (8, Operation::Describe),
];
const DESCRIBE_CONFIGS: i8 = 10;
const ALTER_CONFIGS: i8 = 11;
const IDEMPOTENT_WRITE: i8 = 12;

/// The resources of a grant, as Kafka names them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Resources<'a> {
    kind: i8,
    pattern: i8,
    name: &'a str,
}

/// A part of a stored grant.
struct Acl<'a> {
    subject: &'a Subject,
    grant: &'a Grant,
    resources: Resources<'a>,
    operation: i8,
}

/// The request of DescribeAcls has the same fields.
type Filter = delete_acls::Filter;

pub(super) async fn describe_acls(call: &Call<'_>, request: describe_acls::Request) -> describe_acls::Response {
    let filter = Filter {
        resource_type_filter: request.resource_type_filter,
        resource_name_filter: request.resource_name_filter,
        pattern_type_filter: request.pattern_type_filter,
        principal_filter: request.principal_filter,
        host_filter: request.host_filter,
        operation: request.operation,
        permission_type: request.permission_type,
    };
    let image = describe_access(call).await;
    let (error_code, error_message) = code_and_message(&image);
    let image = image.unwrap_or_default();
    let mut by_resources = BTreeMap::<_, Vec<_>>::new();
    for acl in find(&image, &filter).await {
        by_resources.entry(acl.resources).or_default().push(describe_acls::AclDescription {
            principal: principal_name(acl.subject),
            host: WILDCARD.to_owned(),
            operation: acl.operation,
            permission_type: ALLOW,
        });
    }
    let resources = by_resources.into_iter().map(|(Resources { kind, pattern, name }, acls)| describe_acls::Resource {
        resource_type: kind,
        resource_name: name.to_owned(),
        pattern_type: pattern,
        acls,
    });
    describe_acls::Response { error_code, error_message, resources: resources.collect(), ..Default::default() }
}

pub(super) async fn create_acls(call: &Call<'_>, request: create_acls::Request) -> create_acls::Response {
    let allowed = begin_change(call, request.creations.len()).await;
    let planned = request.creations.iter().map(|acl| allowed.clone().and_then(|_| plan(acl))).collect();
    let results = store(call, planned).await.into_iter().map(|result| {
        let (error_code, error_message) = code_and_message(&result);
        create_acls::AclCreationResult { error_code, error_message }
    });
    create_acls::Response { results: results.collect(), ..Default::default() }
}

pub(super) async fn delete_acls(call: &Call<'_>, request: delete_acls::Request) -> delete_acls::Response {
    let allowed = begin_change(call, request.filters.len()).await;
    let mut response = delete_acls::Response::default();
    for filter in &request.filters {
        let deleted = if let Err(failure) = &allowed { Err(failure.clone()) } else { delete(call, filter).await };
        let (error_code, error_message) = code_and_message(&deleted);
        let matching_acls = deleted.unwrap_or_default();
        response.filter_results.push(delete_acls::FilterResult { error_code, error_message, matching_acls });
    }
    response
}

/// Deletes a filter's ACLs. It finds only what earlier filters left, so a small request cannot get all ACLs repeatedly.
async fn delete(call: &Call<'_>, filter: &Filter) -> Result<Vec<delete_acls::MatchingAcl>, Failure> {
    let image = call.engine.describe_access(call.who)?;
    let found = find(&image, filter).await;
    let revocations = found.iter().map(|acl| {
        let operations = operations(acl.operation).collect();
        AccessChange::Revoke(acl.subject.clone(), Grant { operations, ..acl.grant.clone() })
    });
    store_changes(call, &revocations.collect::<Vec<_>>()).await?;
    let deleted = found.into_iter().map(|acl| delete_acls::MatchingAcl {
        resource_type: acl.resources.kind,
        resource_name: acl.resources.name.to_owned(),
        pattern_type: acl.resources.pattern,
        principal: principal_name(acl.subject),
        host: WILDCARD.to_owned(),
        operation: acl.operation,
        permission_type: ALLOW,
        ..Default::default()
    });
    Ok(deleted.collect())
}

fn plan(acl: &create_acls::AclCreation) -> Planned {
    if acl.permission_type != ALLOW {
        return Err(invalid("only ALLOW is supported, not DENY; allow narrower names instead"));
    }
    if acl.host != WILDCARD {
        return Err(invalid("an ACL cannot name a host; give each host its own principal"));
    }
    let subject = subject(&acl.principal)?;
    let resource = RESOURCES.into_iter().find(|(kind, _)| *kind == acl.resource_type);
    let (_, resource) =
        resource.ok_or_else(|| invalid("expected a topic, a group, a transactional id or the cluster"))?;
    let is_cluster = resource == ResourceKind::Cluster;
    let (pattern, name) = match (acl.resource_pattern_type, acl.resource_name.as_str()) {
        (LITERAL, CLUSTER_NAME) if is_cluster => (Pattern::Prefix, ""),
        _ if is_cluster => return Err(invalid(format!("the cluster has the literal name {CLUSTER_NAME}"))),
        (LITERAL, WILDCARD) => (Pattern::Prefix, ""),
        (LITERAL, name) => (Pattern::Literal, name),
        (PREFIXED, name) if !name.is_empty() => (Pattern::Prefix, name),
        _ => return Err(invalid("expected a literal name, or a prefix that is not empty")),
    };
    let operations: Vec<_> = operations(acl.operation).collect();
    let remedy = match (acl.operation, &operations[..]) {
        // Every principal may do this.
        (IDEMPOTENT_WRITE, _) if is_cluster => return Ok(Vec::new()),
        (DESCRIBE_CONFIGS, _) => "DescribeConfigs cannot be allowed alone; it is a part of Describe",
        (ALTER_CONFIGS, _) => "AlterConfigs cannot be allowed alone; it is a part of Alter",
        (_, [Operation::Create]) if is_cluster => "Create on the cluster has no effect; allow it on the topic '*'",
        (_, []) => "expected the operation Read, Write, Create, Delete, Alter, Describe or All",
        _ => {
            let changes = vec![AccessChange::Grant(subject, Grant::new(resource, pattern, name, &operations))];
            // Otherwise an invalid name would fail the other entries too.
            return AccessImage::default().with_changes(&changes).map(|_| changes).map_err(invalid);
        }
    };
    Err(invalid(remedy))
}

async fn find<'a>(image: &'a AccessImage, filter: &Filter) -> Vec<Acl<'a>> {
    let mut found = Vec::new();
    if ![ANY, ALLOW].contains(&filter.permission_type)
        || filter.host_filter.as_ref().is_some_and(|host| host != WILDCARD)
    {
        return found;
    }
    let rows = match filter.principal_filter.as_deref().map(subject) {
        None => image.subjects.range::<Subject, _>(..),
        Some(Ok(only)) => image.subjects.range::<Subject, _>(&only..=&only),
        Some(Err(_)) => return found,
    };
    for (subject, row) in rows {
        consume_budget().await;
        for grant in &row.grants {
            if let Some(resources) = Resources::of(grant).filter(|resources| resources.match_filter(filter)) {
                let operations = selected_operations(grant, filter.operation).into_iter();
                found.extend(operations.map(|operation| Acl { subject, grant, resources, operation }));
            }
        }
    }
    found
}

/// A grant of all operations is listed as `ALL`. Unlike in Kafka, a filter for one operation finds that too: a user who
/// removes an operation must not keep it.
fn selected_operations(grant: &Grant, wanted: i8) -> Vec<i8> {
    if grant.operations.len() == OPERATIONS.len() && [ANY, ALL].contains(&wanted) {
        return vec![ALL];
    }
    let own = OPERATIONS.into_iter().filter(|(_, operation)| grant.operations.contains(operation));
    own.map(|(number, _)| number).filter(|number| [ANY, *number].contains(&wanted)).collect()
}

fn operations(number: i8) -> impl Iterator<Item = Operation> {
    OPERATIONS.into_iter().filter(move |(own, _)| [ALL, *own].contains(&number)).map(|(_, operation)| operation)
}

fn subject(principal: &str) -> Result<Subject, Failure> {
    match principal.split_once(':') {
        Some(("User", WILDCARD)) => Ok(Subject::everyone()),
        Some(("User", name)) => user(name),
        Some(("Group", name)) if name != WILDCARD => Subject::group(name).map_err(invalid),
        _ => Err(invalid("expected the principal User:NAME, User:* or Group:NAME")),
    }
}

fn principal_name(subject: &Subject) -> String {
    match subject.group_name() {
        Some(group) => format!("Group:{group}"),
        None if subject.kind() == SubjectKind::Everyone => format!("User:{WILDCARD}"),
        None => format!("User:{subject}"),
    }
}

impl<'a> Resources<'a> {
    fn of(grant: &'a Grant) -> Option<Self> {
        let (kind, _) = RESOURCES.into_iter().find(|(_, resource)| *resource == grant.resource)?;
        let (pattern, name) = match (grant.pattern, grant.name.as_str()) {
            _ if grant.resource == ResourceKind::Cluster => (LITERAL, CLUSTER_NAME),
            (Pattern::Prefix, "") => (LITERAL, WILDCARD),
            (Pattern::Prefix, name) => (PREFIXED, name),
            (Pattern::Literal, name) => (LITERAL, name),
        };
        Some(Self { kind, pattern, name })
    }

    fn match_filter(self, filter: &Filter) -> bool {
        let has_name = match (filter.resource_name_filter.as_deref(), filter.pattern_type_filter, self.pattern) {
            (None, ..) => true,
            (Some(name), MATCH, PREFIXED) => name.starts_with(self.name),
            (Some(name), MATCH, _) => [name, WILDCARD].contains(&self.name),
            (Some(name), ..) => name == self.name,
        };
        has_name
            && [ANY, self.kind].contains(&filter.resource_type_filter)
            && [ANY, MATCH, self.pattern].contains(&filter.pattern_type_filter)
    }
}
