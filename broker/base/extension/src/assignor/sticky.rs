//! Even distributions that move few partitions. The one for members with different subscriptions is in `unequal`.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::board::{Board, Member, PartitionSlot};
use super::{Assignment, AssignorInput};

mod unequal;

/// Distributes partitions as evenly as the subscriptions allow, and moves few of them (Kafka's `StickyAssignor`,
/// KIP-54).
///
/// Even means: no partition, and no chain of partitions between members, can move from a member to another one that has
/// at least two less. If all members have the same subscriptions, the numbers differ by at most one.
///
/// Sticky means: if all members have the same subscriptions, as many partitions as possible stay with their owners.
/// When a member leaves, only its partitions move; when one joins, only those that it gets. With different
/// subscriptions, each step moves as few owned partitions as possible, and partitions return to their owners if no
/// other owner loses any. This is close to the minimum, but not always the minimum.
///
/// If two members claim the same partition, neither claim counts. Claims to unknown partitions, or to topics without a
/// subscription, are ignored.
pub(super) fn share(input: &AssignorInput) -> Assignment {
    let board = Board::new(input);
    let claims = claims(input, &board);
    let mut lists = (0..board.topics())
        .filter(|topic| !board.subscribers[*topic].is_empty() && !board.slots_of[*topic].is_empty())
        .map(|topic| &board.subscribers[topic]);
    let owners = match lists.next() {
        Some(first) if lists.all(|list| list == first) => share_equal(&board, first, &claims),
        _ => unequal::share(&board, &claims),
    };
    board.assignment(|slot| owners[slot])
}

/// The only valid claim to each partition, if there is one.
fn claims(input: &AssignorInput, board: &Board) -> Vec<Option<Member>> {
    let mut claims: Vec<Option<Member>> = vec![None; board.partitions()];
    let mut disputed = vec![false; board.partitions()];
    for (member, described) in input.members.iter().enumerate() {
        for slot in described.owned.iter().filter_map(|partition| board.slot_of(partition)) {
            let before = claims[slot].replace(member);
            disputed[slot] |= before.is_some_and(|other| other != member);
        }
    }
    for (slot, claim) in claims.iter_mut().enumerate() {
        if claim.is_some_and(|member| disputed[slot] || !board.subscribes(member, board.topic_of[slot])) {
            *claim = None;
        }
    }
    claims
}

/// The owner of each partition; none for topics without subscribers.
fn share_equal(board: &Board, members: &[Member], claims: &[Option<Member>]) -> Vec<Option<Member>> {
    let mut slots: Vec<PartitionSlot> = (0..board.partitions()).collect();
    slots.retain(|slot| !board.subscribers[board.topic_of[*slot]].is_empty());
    let quotas = quotas(board, members, claims, slots.len());

    let mut loads = vec![0; board.members];
    let mut owners = vec![None; board.partitions()];
    for (slot, claim) in claims.iter().enumerate() {
        owners[slot] = claim.filter(|member| loads[*member] < quotas[*member]);
        if let Some(member) = owners[slot] {
            loads[member] += 1;
        }
    }
    // The rest goes to the members with the fewest partitions, so that those of each topic spread over the members.
    let open = members.iter().copied().filter(|member| loads[*member] < quotas[*member]);
    let mut open: BinaryHeap<_> = open.map(|member| Reverse((loads[member], member))).collect();
    for slot in slots {
        if owners[slot].is_none() {
            let Reverse((load, member)) = open.pop().expect("the sum of the quotas is the number of partitions");
            owners[slot] = Some(member);
            if load + 1 < quotas[member] {
                open.push(Reverse((load + 1, member)));
            }
        }
    }
    owners
}

/// The number of partitions for each member. All numbers are equal; a remainder goes first to members that already own
/// more, then to the first members.
fn quotas(board: &Board, members: &[Member], claims: &[Option<Member>], partitions: usize) -> Vec<usize> {
    let mut owned = vec![0_usize; board.members];
    claims.iter().flatten().for_each(|member| owned[*member] += 1);
    let share = partitions / members.len();
    let mut quotas = vec![0; board.members];
    members.iter().for_each(|member| quotas[*member] = share);
    let (owners, others): (Vec<Member>, Vec<Member>) = members.iter().partition(|member| owned[**member] > share);
    owners.into_iter().chain(others).take(partitions % members.len()).for_each(|member| quotas[member] += 1);
    quotas
}
