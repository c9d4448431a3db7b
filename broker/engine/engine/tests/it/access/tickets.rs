//! Tickets with a subject in a cluster: their feature level, their writes at any node, and the audit topic.

use levada_engine::TicketScope;
use levada_harness::{Cluster, simulate, to};
use levada_model::TicketWrite;

use super::*;

fn scope_of(subject: &str) -> TicketScope {
    let mut scope = TicketScope { subject: Some(subject.to_owned()), ..TicketScope::default() };
    scope
        .rights
        .writes
        .insert(name("t"), Arc::new(TicketWrite { key: Some(subject.to_owned()), ..TicketWrite::default() }));
    scope
}

#[test]
fn a_holder_writes_at_every_node_and_the_audit_topic_names_its_subject() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        create(&cluster.node(1), "t", &[]).await;
        grant(&cluster.node(1), "shop", "write topic t").await;
        let maker = log_in(&cluster.node(1), &token(&cluster.node(1), "shop", None).await.1).expect("a login");
        for (node, subject) in [(1, "ana"), (2, "ben"), (3, "cy"), (1, "dan")] {
            let ticket =
                cluster.node(1).create_ticket(&maker, scope_of(subject), 60_000).await.expect("a ticket").secret;
            let node = cluster.node(node);
            let who = log_in(&node, &ticket).expect("a login");
            let produced =
                node.produce(&who, &name("t"), request(vec![record("", "v")])).await.expect("it is accepted");
            assert_eq!(produced.records[0].as_ref().expect("it is stored").offset, None);
            assert_denied(
                node.produce(&who, &name("t"), request(vec![to(0, "v")])).await,
                "a ticket writes only values",
            );
        }
        let entries = audit(&cluster.node(1)).await;
        for subject in ["ana", "dan"] {
            let mut actions: Vec<_> = entries
                .iter()
                .filter(|entry| entry.subject.as_deref() == Some(subject))
                .map(|entry| &entry.action)
                .collect();
            actions.sort();
            assert_eq!(actions, ["log in", "write"], "{entries:?}");
        }
    });
}
