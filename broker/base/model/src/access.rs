//! Who a client is, what its calls need, and its share of a limit. Not here: credentials and grants (`levada_access`).

pub(crate) mod budget;
pub(crate) mod memory;
pub(crate) mod permission;
pub(crate) mod principal;
pub(crate) mod reserve;
pub(crate) mod ticket;
