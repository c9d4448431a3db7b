//! The three kinds of producer ids, which differ in their high bits: an id that the broker assigns, the id of an
//! idempotency key, and the id of a node's own producer.

use levada_model::ProducerId;

/// Set in ids that are derived from an idempotency key. Ids that the broker assigns are below 2^53.
const DERIVED_BIT: i64 = 1 << 62;
/// Set, without the bit above, in the ids with which nodes number the appends of clients that have no producer.
const NODE_BIT: i64 = 1 << 61;

/// The id of a node's own producer with this random number.
pub fn node_producer_id(number: u64) -> ProducerId {
    ProducerId(number.cast_signed() & (NODE_BIT - 1) | NODE_BIT)
}

/// Whether the id belongs to a node's own producer.
pub fn is_of_node(id: ProducerId) -> bool {
    id.0 & (DERIVED_BIT | NODE_BIT) == NODE_BIT
}

/// The producer id for an idempotency key with this hash.
pub fn derived_producer_id(hash: u64) -> ProducerId {
    let low = hash & (DERIVED_BIT.cast_unsigned() - 1);
    ProducerId(low.cast_signed() | DERIVED_BIT)
}

/// Whether the id belongs to an idempotency key.
pub fn is_derived(id: ProducerId) -> bool {
    id.0 & DERIVED_BIT != 0
}
