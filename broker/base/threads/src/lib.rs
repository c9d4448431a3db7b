//! Where work runs: blocking work, heavy computing, and work that must not be dropped half-way.
//!
//! This is the one seam to threads and random numbers, so that a test can repeat a run: see [`Simulation`].
//!
//! Not here: the log threads (`levada_partition`), and the threads of modules (the host).

mod bill;
mod blocking;
mod cpu_work;
mod own_place;
mod own_wakes;
mod simulation;
mod turns;
mod watched;
mod work_time;

pub use bill::WorkBill;
pub use blocking::{run_blocking, run_in_parallel, run_to_completion, spawn_task};
pub use cpu_work::{CpuWork, run_for, run_schema_work};
pub use levada_boxed::boxed;
pub use own_place::{OwnPlace, TakenPlace};
pub use own_wakes::absorb_own_wakes;
pub use simulation::{Simulation, is_simulated, random_id};
pub use turns::{TURN_TIME, Turns, core_count, work_clock};
pub use watched::WatchedValue;
pub use work_time::{WorkKind, WorkTime, work_times};
