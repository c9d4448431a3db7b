//! The state file on the simulated disk, against a map.

mod damage;
mod model;
mod power_cuts;
mod space;
mod support;
