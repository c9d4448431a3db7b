//! What the presets allow with an exact name, and which of the fields `name` and `prefix` they accept.

use levada_access::{Preset, PresetError};
use levada_model::{GroupName, Operation, Resource, TopicName, TransactionalId};

fn allows(preset: Preset, operation: Operation, resource: Resource<'_>) -> bool {
    preset.exact_grants("orders").iter().any(|grant| grant.allows(operation, resource))
}

#[test]
fn an_exact_name_covers_no_other_topic_than_the_dead_letters_that_the_job_needs() {
    for (preset, operation, covered) in [
        (Preset::Consume, Operation::Read, &["orders"][..]),
        (Preset::Consume, Operation::Write, &[]),
        (Preset::Produce, Operation::Read, &[]),
        (Preset::Produce, Operation::Write, &["orders", "orders.dead-letter"]),
        (Preset::Develop, Operation::Delete, &["orders", "orders.dead-letter", "orders.state-dead-letter"]),
    ] {
        for suffix in ["", "2", "_payroll", "-payroll", ".eu", ".dead-letter", ".dead-letter2", ".state-dead-letter"] {
            let topic = TopicName::new(&format!("orders{suffix}")).expect("a valid name");
            let is_allowed = allows(preset, operation, Resource::Topic(&topic));
            assert_eq!(is_allowed, covered.contains(&topic.as_str()), "{preset:?} {operation:?} {topic}");
        }
    }
}

#[test]
fn an_exact_name_lets_clients_use_groups_and_transactional_ids_below_it_but_not_manage_them() {
    for (name, is_usable) in
        [("orders", true), ("orders-app", true), ("orders.app", true), ("orders_payroll", false), ("orders2", false)]
    {
        let group = GroupName::new(name).expect("a valid name");
        let id = TransactionalId::new(name).expect("a valid id");
        for preset in [Preset::Consume, Preset::Develop] {
            assert_eq!(allows(preset, Operation::Read, Resource::Group(&group)), is_usable, "{preset:?} {name}");
        }
        for preset in [Preset::Produce, Preset::Develop] {
            let is_allowed = allows(preset, Operation::Write, Resource::TransactionalId(&id));
            assert_eq!(is_allowed, is_usable, "{preset:?} {name}");
        }
        assert_eq!(allows(Preset::Develop, Operation::Delete, Resource::Group(&group)), name == "orders");
    }
}

#[test]
fn a_preset_needs_either_a_name_or_a_prefix_unless_it_is_for_the_cluster() {
    assert_eq!(Preset::Consume.grants_for(Some("a"), None), Ok(Preset::Consume.exact_grants("a")));
    assert_eq!(Preset::Consume.grants_for(None, Some("a")), Ok(Preset::Consume.grants("a")));
    assert_eq!(Preset::Consume.grants_for(None, None), Err(PresetError::NotOneSelector));
    assert_eq!(Preset::Consume.grants_for(Some("a"), Some("")), Err(PresetError::NotOneSelector));
    for prefix in [None, Some("")] {
        assert_eq!(Preset::Admin.grants_for(None, prefix), Ok(Preset::Admin.grants("")));
    }
    assert_eq!(Preset::Admin.grants_for(Some("a"), None), Err(PresetError::NamedCluster { field: "name" }));
    assert_eq!(Preset::Monitor.grants_for(None, Some("a")), Err(PresetError::NamedCluster { field: "prefix" }));
}
