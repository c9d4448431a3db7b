//! The file system below the log: one suite for every implementation, and what a simulated power cut leaves.

mod conformance;
mod power_cut;
mod sim_faults;
