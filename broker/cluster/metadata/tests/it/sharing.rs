//! A change copies only what it changes: stores compare two images by what they share.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_metadata::Command;
use levada_model::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName};
use uuid::Uuid;

use crate::naive::nothing;

#[test]
fn a_change_of_one_partition_shares_all_others() {
    let name = TopicName::new("a").expect("a name");
    let id = TopicId(Uuid::from_u128(1));
    let mut image = nothing();
    let create = Command::CreateTopic {
        name: name.clone(),
        id,
        partitions: 10,
        config: BTreeMap::new(),
        follows_confluent: false,
        assignments: Vec::new(),
    };
    image.apply(&create).expect("created");
    let retire = Command::AlterTopic {
        name: name.clone(),
        if_version: None,
        partitions: Some(9),
        config: BTreeMap::new(),
        assignments: Vec::new(),
    };
    image.apply(&retire).expect("changed");
    let before = image.clone();
    let ends = vec![(PartitionIndex(9), LeaderEpoch(0), Offset(5))];
    image.apply(&Command::DropPartitions { name: name.clone(), id, ends }).expect("dropped");
    let before = &before.topics[&name].partitions;
    let after = &image.topics[&name].partitions;
    let shared: Vec<_> = before.iter().zip(after).map(|(before, after)| Arc::ptr_eq(before, after)).collect();
    assert_eq!(shared, [true, true, true, true, true, true, true, true, true, false]);
}
