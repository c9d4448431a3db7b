//! `authorize` against a naive model: a flat set of allowed operations.

use std::collections::BTreeSet;

use levada_access::{AccessChange, AccessImage, Grant, Pattern};
use levada_model::{
    CredentialId, DenialCause, GroupName, Login, Operation, Principal, RequestSource, Resource, ResourceKind,
    Timestamp, TopicName,
};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::{Strategy, any, prop_assert_eq, prop_oneof, proptest};
use proptest::sample::{select, subsequence};

use crate::{image, put_token, seeded, subject};

const PRINCIPALS: &[&str] = &["a", "b"];
const GROUPS: &[&str] = &["group:x", "group:y"];
const SUBJECTS: &[&str] = &["a", "b", "group:x", "group:y", "everyone"];
const RESERVED: &str = "__consumer_offsets";
const NAMES: &[&str] = &["o", "or", "p", "__", RESERVED];
const NOW: i64 = 10;

#[derive(Default)]
struct Model {
    allowed: BTreeSet<(String, ResourceKind, Pattern, String, Operation)>,
    memberships: BTreeSet<(String, String)>,
    disabled: BTreeSet<String>,
}

impl Model {
    fn apply(&mut self, change: &AccessChange) {
        match change {
            AccessChange::Grant(to, grant) | AccessChange::Revoke(to, grant) => {
                for operation in &grant.operations {
                    let row = (to.to_string(), grant.resource, grant.pattern, grant.name.clone(), *operation);
                    self.allowed.remove(&row);
                    if matches!(change, AccessChange::Grant(..)) {
                        self.allowed.insert(row);
                    }
                }
            }
            AccessChange::PutPrincipal { name, groups: Some(groups), disabled: Some(disabled) } => {
                self.forget_principal(name.as_str());
                self.memberships.extend(groups.iter().map(|group| (name.to_string(), group.to_string())));
                if *disabled {
                    self.disabled.insert(name.to_string());
                }
            }
            AccessChange::DeleteSubject(name) => {
                self.forget_principal(name.as_str());
                self.allowed.retain(|row| row.0 != name.as_str());
            }
            other => panic!("{other:?} is not generated"),
        }
    }

    fn forget_principal(&mut self, name: &str) {
        self.memberships.retain(|(member, _)| member != name);
        self.disabled.remove(name);
    }

    fn allows(&self, who: &str, login: &Login, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        let is_in_ticket = login.ticket_topics.as_ref().is_none_or(|topics| {
            kind == ResourceKind::Topic
                && matches!(operation, Operation::Read | Operation::Describe)
                && topics.iter().any(|topic| topic.as_str() == name)
        });
        let is_reserved = (kind, name) == (ResourceKind::Topic, RESERVED);
        let (operation, kind, name) =
            if is_reserved { (Operation::Alter, ResourceKind::Cluster, "") } else { (operation, kind, name) };
        let is_granted = self.allowed.iter().any(|(to, own_kind, pattern, own_name, own_operation)| {
            (to == who
                || to == "everyone"
                || login.groups.contains(to)
                || self.memberships.contains(&(who.to_owned(), to.clone())))
                && *own_kind == kind
                && (own_name == name || (*pattern == Pattern::Prefix && name.starts_with(own_name)))
                && (*own_operation == operation
                    || (operation == Operation::Describe && *own_operation != Operation::Create))
        });
        is_granted && is_in_ticket && !self.disabled.contains(who) && login.expires.is_none_or(|end| end.0 > NOW)
    }
}

fn grants() -> impl Strategy<Value = Grant> {
    let kinds = select(&[ResourceKind::Topic, ResourceKind::Group, ResourceKind::Cluster][..]);
    let parts = (kinds, any::<bool>(), option::weighted(0.8, select(NAMES)), subsequence(&Operation::ALL[..], 1..4));
    parts.prop_map(|(kind, is_literal, name, operations)| match name {
        Some(name) if kind != ResourceKind::Cluster => {
            Grant::new(kind, if is_literal { Pattern::Literal } else { Pattern::Prefix }, name, &operations)
        }
        _ => Grant::new(kind, Pattern::Prefix, "", &operations),
    })
}

fn changes() -> impl Strategy<Value = AccessChange> {
    prop_oneof![
        5 => (select(SUBJECTS), grants()).prop_map(|(to, grant)| AccessChange::Grant(subject(to), grant)),
        4 => (select(SUBJECTS), grants()).prop_map(|(to, grant)| AccessChange::Revoke(subject(to), grant)),
        2 => (select(PRINCIPALS), subsequence(GROUPS, 0..=2), 0..5).prop_map(|(name, groups, die)| AccessChange::PutPrincipal {
            name: subject(name),
            groups: Some(groups.into_iter().map(subject).collect()),
            disabled: Some(die == 0),
        }),
        1 => select(SUBJECTS).prop_map(|name| AccessChange::DeleteSubject(subject(name))),
    ]
}

fn logins() -> impl Strategy<Value = Login> {
    let parts = (
        option::weighted(0.2, NOW - 1..NOW + 2),
        subsequence(GROUPS, 0..=1),
        option::weighted(0.2, subsequence(NAMES, 1..4)),
    );
    parts.prop_map(|(expires, groups, topics)| Login {
        credential: None,
        expires: expires.map(Timestamp),
        groups: groups.into_iter().map(str::to_owned).collect(),
        ticket_topics: topics.map(|names| names.into_iter().map(topic).collect()),
        ..Login::default()
    })
}

fn topic(name: &str) -> TopicName {
    TopicName::new(name).expect("a name")
}

proptest! {
    #![proptest_config(seeded(300))]

    #[test]
    fn the_image_allows_what_the_model_allows(changes in vec(changes(), 0..60), name in select(PRINCIPALS), login in logins()) {
        let mut image = AccessImage::default();
        let mut model = Model::default();
        for change in changes {
            if let Ok(changed) = image.with_changes(std::slice::from_ref(&change)) {
                image = changed;
                model.apply(&change);
            }
        }
        let who = Principal::new(name, login.clone(), RequestSource::default());
        for (topic, group) in NAMES.iter().map(|name| (topic(name), GroupName::new(name).expect("a name"))) {
            for resource in [Resource::Topic(&topic), Resource::Group(&group), Resource::Cluster] {
                for operation in Operation::ALL {
                    let expected = model.allows(name, &login, operation, resource.kind(), resource.name());
                    let found = image.authorize(&who, operation, resource, Timestamp(NOW));
                    prop_assert_eq!(found.is_ok(), expected, "{:?} {:?}", operation, resource);
                }
            }
        }
    }
}

fn with_credential(name: &str, credential: u64) -> Principal {
    Principal::new(
        name,
        Login { credential: Some(CredentialId(credential)), ..Login::default() },
        RequestSource::default(),
    )
}

#[test]
fn a_grant_to_everyone_needs_a_valid_login() {
    let image = image(&[
        AccessChange::Grant(subject("everyone"), Grant::on_cluster(&Operation::ALL)),
        put_token(1, "a", Some(NOW)),
    ]);
    for (who, now, cause) in [
        (with_credential("a", 1), NOW - 1, None),
        (with_credential("a", 1), NOW, Some(DenialCause::Expired)),
        (with_credential("a", 2), 0, Some(DenialCause::Revoked)),
        (with_credential("operator", 2), 0, Some(DenialCause::Revoked)),
        (Principal::anonymous(), 0, Some(DenialCause::NoLogin)),
    ] {
        let denied = image.authorize(&who, Operation::Alter, Resource::Cluster, Timestamp(now)).err();
        assert_eq!(denied.map(|denied| denied.cause), cause, "{who} at {now}");
    }
}

#[test]
fn a_ticket_reads_only_its_topics_also_without_a_login() {
    let image = AccessImage::default();
    let own = topic("own");
    let other = topic("other");
    let login = Login { expires: Some(Timestamp(NOW)), ticket_topics: Some(vec![own.clone()]), ..Login::default() };
    let ticket = Principal::new("anonymous", login, RequestSource::default());
    for (who, operation, topic, now, cause) in [
        (&Principal::anonymous(), Operation::Delete, &other, 0, None),
        (&ticket, Operation::Read, &own, 0, None),
        (&ticket, Operation::Write, &own, 0, Some(DenialCause::Ticket)),
        (&ticket, Operation::Read, &other, 0, Some(DenialCause::Ticket)),
        (&ticket, Operation::Read, &own, NOW, Some(DenialCause::Expired)),
    ] {
        let denied = image.authorize_without_login(who, operation, Resource::Topic(topic), Timestamp(now)).err();
        assert_eq!(denied.map(|denied| denied.cause), cause, "{operation:?} {topic}");
    }
}
