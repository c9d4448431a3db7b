//! No credential and no key goes into the bucket, and what a restored cluster has instead.

use std::assert_matches;
use std::collections::BTreeMap;

use levada_access::{AccessChange, Fingerprint, Grant, SecretKind, Subject, Token, TrustChange};
use levada_engine::{CreateTopic, NewToken, NodeFailure, Presented};
use levada_metadata::Command;
use levada_model::base64_bytes::Base64Bytes;
use levada_model::{DirectoryId, Operation, RequestSource, Resource, Timestamp};

use super::*;

/// Adds the texts in a value, also the names of its fields, that are long enough to be a hash, a salt or a key.
fn collect_secrets(value: &Value, secrets: &mut Vec<Vec<u8>>) {
    match value {
        Value::String(text) if text.len() >= 16 => {
            secrets.push(text.clone().into_bytes());
            secrets.extend(serde_json::from_value::<Base64Bytes>(value.clone()).map(|bytes| bytes.0.to_vec()));
        }
        Value::Array(items) => items.iter().for_each(|item| collect_secrets(item, secrets)),
        Value::Object(fields) => {
            for (name, field) in fields {
                collect_secrets(&json!([name, field]), secrets);
            }
        }
        _ => {}
    }
}

/// The paths of the objects that have these bytes, as stored or decompressed.
pub(super) fn find(site: &Site, wanted: &[u8]) -> Vec<String> {
    let mut paths = site.bucket.paths();
    paths.retain(|path| {
        let stored = site.bucket.object(path).expect("it is listed");
        let text = if path.ends_with(".zst") { zstd::decode_all(&stored[..]).expect("frames") } else { Vec::new() };
        [&stored[..], &text, path.as_bytes()]
            .iter()
            .any(|bytes| bytes.windows(wanted.len()).any(|window| window == wanted))
    });
    paths
}

#[test]
fn no_object_has_a_secret_and_a_restore_keeps_principals_and_grants_but_no_token() {
    on_site(1, async |site| {
        let node = site.node(1);
        let alice = Subject::new("alice").expect("a name");
        let new = CreateTopic { name: name("t"), partitions: 1, config: set(&[("iceberg.enable", json!(true))]) };
        node.create_topic(&me(), new).await.expect("it is created");
        write(&node, "t", 0..3).await;
        let grant = AccessChange::Grant(alice.clone(), Grant::on_cluster(&[Operation::Alter]));
        node.change_access(&operator(), vec![grant]).await.expect("granted");
        let new = NewToken { principal: alice, lifetime_ms: None, description: String::new(), groups: None };
        let (_, token) = node.create_token(&operator(), new).await.expect("a token");
        let who = node.authenticate(Presented::Bearer(token.expose()), RequestSource::default()).expect("it logs in");
        let session = node.create_session(&who).await.expect("a session").secret;
        let ticket = node
            .create_ticket(&operator(), levada_harness::ticket_scope(&["t"]), 60_000)
            .await
            .expect("a ticket")
            .secret;
        let keys = BTreeMap::from([(DirectoryId(levada_threads::random_id()), Fingerprint::of(b"a node's key"))]);
        let invite =
            TrustChange::Invite { secret: Fingerprint::of(b"an invitation"), now: START, expires: Timestamp(i64::MAX) };
        for change in [TrustChange::AddKeys(keys), invite] {
            node.handle().propose(&operator(), Command::ChangeTrust(change)).await.expect("it is stored");
        }
        // With the credential of its principal, whose audit entry is still in the backup's image.
        node.backup_service.back_up(&who, None).await.expect("a backup");

        let image = node.image();
        let stored = json!([image.access.credentials, image.access.settings.ticket_key, image.trust]);
        for field in ["digest", "stored_key", "server_key", "salt", "invitations"] {
            assert!(stored.to_string().contains(field), "{field}");
        }
        assert!(image.access.settings.ticket_key.is_some() && !image.trust.nodes.keys.is_empty());
        let mut secrets = Vec::new();
        collect_secrets(&json!([stored, token.expose(), session.expose(), ticket.expose()]), &mut secrets);
        for secret in &secrets {
            assert_eq!(find(&site, secret), [""; 0], "{}", String::from_utf8_lossy(secret));
        }
        assert_eq!(find(&site, b"alice"), paths(&site, ".json.zst"), "the search sees the text of a backup");

        let (new, report) = site.restore().await;
        let node = new.node(1);
        assert!(report.principals == 1 && report.to_string().contains("Make all tokens and passwords again"));
        assert!(node.needs_login() && node.allows(&Principal::named("alice"), Operation::Alter, Resource::Cluster));
        for old in [&token, &ticket] {
            assert!(node.authenticate(Presented::Bearer(old.expose()), RequestSource::default()).is_err());
        }
    });
}

#[test]
fn a_restored_cluster_takes_the_token_of_the_administrator_and_stops_an_old_node() {
    levada_harness::simulate(1, async {
        let token = Token::new(SecretKind::Token, [7; 40]);
        let bearer = token.secret.clone();
        let site = Site::start_with(3, move |_, options| {
            options.cluster.has_join_secret = true;
            options.cluster.first_admins.add_token(&token, START);
            if !options.cluster.join.is_empty() {
                options.cluster.join = (1..=3).map(levada_harness::address).collect();
            }
        });
        let site = site.await;
        let log_in = || site.node(1).authenticate(Presented::Bearer(bearer.expose()), RequestSource::default());
        let admin = log_in().expect("it logs in");
        site.node(1).backup_service.back_up(&admin, None).await.expect("a backup");
        (2..=3).for_each(|node| site.kill(node));
        site.lose_disk(1);
        levada_backup::restore(site.restore_options(), &|_| ()).await.expect("it is restored");

        drop(site.launch(2));
        site.restart(1).await;
        assert!(site.node(1).allows(&log_in().expect("it logs in again"), Operation::Alter, Resource::Cluster));
        assert_matches!(site.node(2).failed().await, NodeFailure::OtherCluster { .. });
        site.lose_disk(2);
        site.restart(2).await;
        assert!(site.node(2).is_cluster_secured());
    });
}
