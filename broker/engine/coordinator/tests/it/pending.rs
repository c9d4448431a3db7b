//! Offsets in transactions.

mod explore;
mod rules;
