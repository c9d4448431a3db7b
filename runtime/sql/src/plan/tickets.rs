//! The rules for the query of a ticket, whose bearer must learn nothing of the rows that the ticket excludes.

pub(super) mod memberships;
pub(super) mod selectors;
