//! Mirrors in backups and after restores.

use std::sync::Arc;

use levada_access::Secret;
use levada_metadata::{Command, MirrorChange, MirrorDoubt, MirrorPassword, MirrorSpec};
use levada_model::{MirrorName, TopicId, TopicName};
use tokio::time::Instant;

use super::secrets::find;
use super::*;

const PASSWORD: &str = "password-of-the-database";

#[test]
fn a_backup_does_not_wait_for_a_copy_and_a_restore_asks_for_the_password_and_doubts_the_tables() {
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "t", 1, &[("cleanup.policy", json!("compact"))]).await;
        write(&node, "t", 0..1).await;
        // It stands for the transaction of a copy.
        begin_with(&node, "t", "copy", vec![record("k", "open")]).await;
        let shop = MirrorName::new("shop").expect("a name");
        let password = MirrorPassword::Secret(Secret::new(PASSWORD.to_owned()));
        let spec = Arc::new(MirrorSpec { owner: me(), document: "{}".to_owned(), password });
        let changes = [MirrorChange::Put(spec), MirrorChange::PutTable { name: name("t"), declaration: None }];
        let mut commands = vec![Command::CreateTopic {
            name: TopicName::of_mirror(&shop),
            id: TopicId(levada_threads::random_id()),
            partitions: 1,
            config: set(&[("cleanup.policy", json!("compact"))]),
            follows_confluent: false,
            assignments: Vec::new(),
        }];
        commands.extend(changes.map(|change| Command::ChangeMirror { name: shop.clone(), change }));
        node.handle().propose_if(&me(), Command::All(commands), &|_| true).await.expect("it is stored");
        assert_eq!(node.image().mirror_doubt(&node.image().mirrors[&shop]), None);

        let began = Instant::now();
        assert_eq!(site.back_up().await.behind, []);
        assert!(began.elapsed() < 10 * SECOND, "{:?}", began.elapsed());
        assert_eq!(find(&site, PASSWORD.as_bytes()), [""; 0]);
        site.lose_disk(1);

        let (new, report) = site.restore().await;
        assert_eq!(report.mirrors_without_passwords, std::slice::from_ref(&shop));
        assert!(report.to_string().contains("passwords again (levada mirror set NAME URL)"), "{report}");
        let image = new.node(1).image();
        assert_eq!(image.mirrors[&shop].spec.password, MirrorPassword::Missing);
        assert_eq!(image.mirror_doubt(&image.mirrors[&shop]), Some(MirrorDoubt::Restore));
        assert_eq!(all(&new.node(1), "t", 0, 0).await, numbered(0..1));
    });
}
