//! What changes do to the image, and which are refused.

use std::assert_matches;
use std::num::NonZeroU64;

use levada_access::{AccessChange, AccessImage, AccessRefusal, Grant, Pattern, Quota, Subject, Verifier};
use levada_model::limits::{GRANTS_MAX, PRINCIPAL_GROUPS_MAX, STORAGE_QUOTAS_MAX, TOKENS_MAX};
use levada_model::{CredentialId, Operation, ResourceKind, Timestamp};

use crate::{image, put, put_token, subject};

fn put_session(id: u64, parent: Option<u64>, created_at: i64) -> AccessChange {
    let verifier = Verifier::Session { digest: "".into(), parent: parent.map(CredentialId), groups: Vec::new() };
    put(id, "a", created_at, Some(created_at + 1_000), verifier)
}

fn reading(name: &str) -> Grant {
    Grant::new(ResourceKind::Topic, Pattern::Literal, name, &[Operation::Read])
}

fn ids(image: &AccessImage) -> Vec<u64> {
    image.credentials.keys().map(|id| id.0).collect()
}

#[test]
fn names_are_checked_and_the_reserved_ones_are_refused() {
    for name in ["a", "a.b_c-1", "jwt:Ada Lovelace", "cert:spiffe://a/b", "group:Ops", "everyone", &"a".repeat(255)] {
        assert_eq!(subject(name).as_str(), name);
    }
    for name in
        ["", "A", "a b", "user:a", "jwt:", "group:a\n", "..", "anonymous", "broker", "operator", &"a".repeat(256)]
    {
        Subject::new(name).expect_err(name);
    }
}

#[test]
fn sessions_end_with_their_token_and_tokens_with_their_principal() {
    let all =
        image(&[put_token(1, "a", None), put_token(2, "a", None), put_token(3, "b", None), put_session(4, Some(1), 0)]);
    let revoked = all.with_changes(&[AccessChange::RevokeCredential(CredentialId(1))]).expect("it exists");
    assert_eq!(ids(&revoked), [2, 3]);
    assert_eq!(revoked.with_changes(&[put_session(5, Some(1), 0)]), Err(AccessRefusal::NoCredential(CredentialId(1))));
    assert_eq!(ids(&all.with_changes(&[AccessChange::DeleteSubject(subject("a"))]).expect("it exists")), [3]);

    let ends = [7, 9].map(|at| AccessChange::ExpireCredential(CredentialId(1), Timestamp(at)));
    let rotated = all.with_changes(&ends).expect("it exists");
    let ends: Vec<_> = rotated.credentials.values().map(|credential| credential.expires.map(|end| end.0)).collect();
    assert_eq!(ends, [Some(7), None, None, Some(7)], "an end never moves to a later time");
}

#[test]
fn a_new_session_removes_the_expired_ones_and_the_oldest_beyond_the_limit() {
    let count = TOKENS_MAX as u64;
    let full = image(&(0..=count).map(|id| put_session(id, None, id.cast_signed())).collect::<Vec<_>>());
    assert_eq!(ids(&full), (1..=count).collect::<Vec<_>>());
    assert!(!full.has_principals(), "a session does not turn the login on");
    assert_eq!(ids(&full.with_changes(&[put_session(999, None, 5_000)]).expect("there is room")), [999]);
}

#[test]
fn a_group_exists_only_while_it_has_a_grant_or_a_quota() {
    let group = subject("group:g");
    let limit = NonZeroU64::new(1);
    let both = image(&[
        AccessChange::Grant(group.clone(), reading("t")),
        AccessChange::SetQuota(group.clone(), Quota::Requests, limit),
    ]);
    let one = both.with_changes(&[AccessChange::Revoke(group.clone(), reading("t"))]).expect("possible");
    assert!(one.has_principals());
    assert!(one.with_changes(&[AccessChange::SetQuota(group, Quota::Requests, None)]).expect("possible").is_empty());
    assert!(image(&[AccessChange::Revoke(subject("a"), reading("t"))]).is_empty(), "a revocation creates no principal");
}

#[test]
fn an_invalid_change_is_refused_with_its_rule() {
    let stored = image(&[put_token(1, "a", None)]);
    let named_cluster = Grant::new(ResourceKind::Cluster, Pattern::Literal, "c", &[Operation::Alter]);
    for (change, rule) in [
        (AccessChange::Grant(subject("a"), reading("t.*")), "* is no wildcard"),
        (AccessChange::Grant(subject("a"), reading("")), "expected a name"),
        (AccessChange::Grant(subject("a"), reading("a b")), "expected up to 249 characters"),
        (AccessChange::Grant(subject("a"), named_cluster), "the cluster has no name"),
        (AccessChange::Revoke(subject("a"), Grant::on_cluster(&[])), "at least one operation"),
        (
            AccessChange::PutPrincipal { name: subject("group:g"), groups: None, disabled: None },
            "only principals are members",
        ),
        (AccessChange::SetStorageQuota("a b".to_owned(), Some(1)), "no topic can have this prefix"),
        (AccessChange::DeleteSubject(subject("b")), "there is no principal or group b"),
        (put_token(1, "b", None), "belongs to another principal"),
        (put_token(2, "operator", None), "cannot have a token"),
        (put_token(2, "jwt:a", None), "cannot have a token"),
    ] {
        let refusal = stored.with_changes(&[change]).expect_err(rule).to_string();
        assert!(refusal.contains(rule), "{refusal}");
    }
}

#[test]
fn each_limit_is_reached_and_not_exceeded() {
    type Changes = fn(usize) -> Vec<AccessChange>;
    let limits: [(usize, Changes); 4] = [
        (TOKENS_MAX, |count| (0..count).map(|id| put_token(id as u64, "a", None)).collect()),
        (GRANTS_MAX, |count| (0..count).map(|n| AccessChange::Grant(subject("a"), reading(&n.to_string()))).collect()),
        (STORAGE_QUOTAS_MAX, |count| {
            (0..count).map(|n| AccessChange::SetStorageQuota(n.to_string(), Some(1))).collect()
        }),
        (PRINCIPAL_GROUPS_MAX, |count| {
            let groups = Some((0..count).map(|n| subject(&format!("group:{n}"))).collect());
            vec![AccessChange::PutPrincipal { name: subject("a"), groups, disabled: None }]
        }),
    ];
    for (limit, changes) in limits {
        let all = changes(limit + 1);
        let refusal = image(&changes(limit)).with_changes(&all[all.len() - 1..]).expect_err("one too many");
        assert_matches!(refusal, AccessRefusal::Limit { max, .. } if max == limit, "{refusal}");
    }
}
