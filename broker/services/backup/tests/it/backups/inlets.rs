//! Inlets in backups and after restores.

use std::sync::Arc;

use levada_access::Secret;
use levada_metadata::{Command, InletImage, InletLogin};
use levada_model::InletName;

use super::secrets::find;
use super::*;

const SECRETS: [&str; 2] = ["new-secret", "old-secret"];

#[test]
fn a_backup_has_inlets_without_their_secrets_and_a_restore_names_them() {
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "t", 1, &[]).await;
        let [current, old] = SECRETS.map(|text| Secret::new(text.to_owned()));
        for (inlet_name, login) in
            [("logs", InletLogin::Token), ("shop", InletLogin::Secret { current, old: Some((old, START)) })]
        {
            let document = r#"{"topic":"t"}"#.to_owned();
            let inlet = InletImage { owner: me(), created_at: START, topic: name("t"), document, decoder: None, login };
            let put = Command::PutInlet { name: InletName::new(inlet_name).expect("a name"), inlet: Arc::new(inlet) };
            node.handle().propose_if(&me(), put, &|_| true).await.expect("it is stored");
        }
        site.back_up().await;
        for secret in SECRETS {
            assert_eq!(find(&site, secret.as_bytes()), [""; 0], "{secret}");
        }
        site.lose_disk(1);

        let (new, report) = site.restore().await;
        assert!(report.to_string().contains("secrets again (levada inlet set NAME --secret): shop."), "{report}");
        let image = new.node(1).handle().image();
        let logins: Vec<_> = image.inlets.values().map(|inlet| inlet.login.clone()).collect();
        assert_eq!(logins, [InletLogin::Token, InletLogin::MissingSecret]);
    });
}
