//! Modules, with a host that runs native ones.

mod assigning;
pub(crate) mod classic_groups;
mod cluster;
mod dry_runs;
mod filtering;
mod producing;
mod registry;
mod scripts;
mod time_slices;
mod trials;
mod uploads;
