//! The reset epoch of a processor's positions, which is the end of their metadata. With it, the coordinator ignores a
//! commit or a deletion that arrives after a reset.

use levada_coordinator::{Committed, Coordinator};
use levada_extension::TopicPartition;
use levada_model::GroupName;

/// Adds a reset epoch to the metadata of a position.
pub fn with_reset_epoch(metadata: String, epoch: u64) -> String {
    if epoch == 0 { metadata } else { format!("{metadata}#{epoch}") }
}

/// The metadata of a position without its reset epoch, and that epoch.
pub fn split_reset_epoch(Committed { metadata, .. }: &Committed) -> (&str, u64) {
    metadata.split_once('#').and_then(|(rest, epoch)| Some((rest, epoch.parse().ok()?))).unwrap_or((metadata, 0))
}

/// The highest reset epoch of these positions.
pub fn highest_reset_epoch<'a>(positions: impl Iterator<Item = &'a Committed>) -> u64 {
    positions.map(|position| split_reset_epoch(position).1).max().unwrap_or(0)
}

/// Removes the commits of a processor that would replace a position of a later epoch; with `only_first`, also of the
/// same one.
pub(super) fn remove_outdated(
    machine: &Coordinator,
    group: &GroupName,
    commits: &mut Vec<(TopicPartition, Committed)>,
    only_first: bool,
) {
    if group.is_internal() {
        commits.retain(|(at, new)| {
            let stored = machine.last_commit(group, *at).map(|stored| split_reset_epoch(stored).1);
            let new = Some(split_reset_epoch(new).1);
            if only_first { stored < new } else { stored <= new }
        });
    }
}
