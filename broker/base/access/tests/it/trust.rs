//! Invitations, and the audit entries that wait in the metadata.

use std::sync::Arc;

use levada_access::{AuditEntry, AuditImage, Fingerprint, Invitation, JoinSecrets, Prover, TrustChange, TrustImage};
use levada_model::limits::AUDIT_PENDING_MAX;
use levada_model::{ClusterId, DirectoryId, Principal, Timestamp};

#[test]
fn an_invitation_adds_one_key_and_only_before_its_end() {
    let [secret, other, key] = ["secret", "other", "key"].map(|text| Fingerprint::of(text.as_bytes()));
    let mut image = TrustImage::default();
    image.apply(&TrustChange::Invite { secret: secret.clone(), now: Timestamp(0), expires: Timestamp(10) }).unwrap();
    for (secret, now, is_accepted) in
        [(&other, 5, false), (&secret, 10, false), (&secret, 9, true), (&secret, 9, false)]
    {
        let before = image.clone();
        let directory = DirectoryId(Default::default());
        let redeem = TrustChange::Redeem { secret: secret.clone(), now: Timestamp(now), directory, key: key.clone() };
        assert_eq!((image.apply(&redeem).is_ok(), image != before), (is_accepted, is_accepted), "at {now}");
    }
    assert!(image.nodes.contains(&key) && image.nodes.version == 1);
}

#[test]
fn an_invitation_survives_wrapped_lines_and_a_shared_secret_is_none() {
    let cluster = ClusterId(Default::default());
    let addresses = vec!["a.example:1".to_owned()];
    let invitation = Invitation { cluster, addresses, nodes: Arc::default(), secret: "hidden".to_owned() };
    let text = invitation.to_text();
    let (start, end) = text.expose().split_at(40);
    assert!(!format!("{invitation:?}").contains("hidden"));
    assert_eq!(Invitation::parse(&format!(" {start}\r\n{end}\r\n")), Ok(Some(invitation)));
    for damaged in [start, end, &text.expose()[1..], &format!("Here it is: \"{start}{end}\"")] {
        assert!(Invitation::parse(damaged).is_err(), "{damaged}");
    }
    assert_eq!(Invitation::parse("0123456789abcdef"), Ok(None));
}

#[test]
fn beyond_their_limit_the_oldest_waiting_entries_are_lost_and_the_numbers_show_it() {
    let entry = Arc::new(AuditEntry::new(&Principal::operator(), "grant", String::new(), Timestamp(0)));
    let mut image = AuditImage::default();
    image.push(&vec![entry; AUDIT_PENDING_MAX + 3]);
    assert_eq!((image.first, image.entries.len()), (3, AUDIT_PENDING_MAX));
    image.forget(u64::MAX);
    assert_eq!((image.first, image.entries.len()), (AUDIT_PENDING_MAX as u64 + 3, 0));
}

#[test]
fn a_join_proof_needs_a_common_secret_and_counts_only_for_its_role_and_keys() {
    let [old, new] = ["a", "b"].map(|letter| letter.repeat(32));
    let [both, old, new] =
        [format!("\u{feff}{old}\r\n\r\n {new}\r\n"), old, new].map(|text| JoinSecrets::parse(&text).unwrap());
    let [caller, receiver, other] = ["caller", "receiver", "other"].map(|text| Fingerprint::of(text.as_bytes()));
    let none = JoinSecrets::default();
    for (sender, checker, is_accepted) in
        [(&old, &both, true), (&both, &new, true), (&old, &new, false), (&none, &old, false), (&none, &none, false)]
    {
        let proof = sender.prove(Prover::Caller, &caller, &receiver);
        assert_eq!(checker.accepts(&proof, Prover::Caller, &caller, &receiver), is_accepted);
        assert!(!checker.accepts(&proof, Prover::Receiver, &caller, &receiver));
        assert!(!checker.accepts(&proof, Prover::Caller, &other, &receiver));
        assert!(!checker.accepts(&proof, Prover::Caller, &caller, &other));
    }
}

#[test]
fn a_file_of_join_secrets_has_only_a_few_long_secrets() {
    let line = "a".repeat(32) + "\n";
    for text in [
        "\n",
        &line[1..],
        &line.repeat(5),
        &format!("#{line}"),
        &format!("the secret of our cluster, since May\n{line}"),
    ] {
        assert!(JoinSecrets::parse(text).is_err(), "{text}");
    }
}
