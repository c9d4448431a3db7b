//! The metadata from outside.

mod naive;
mod serialized;
mod sharing;
mod states;
