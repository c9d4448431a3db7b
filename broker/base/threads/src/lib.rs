//! Where work runs: blocking work, heavy computing, and work that must not be dropped half-way.
//!
//! This is the one seam to threads and random numbers, so that a test can repeat a run: see [`Simulation`].
//!
//! Not here: the log threads (`levada_partition`), and the threads of modules (the host).

mod blocking;
mod cpu_work;
mod opaque;
mod own_permit;
mod own_wakes;
mod scheduler;
mod simulation;
mod task_usage;
mod watched;
mod weak_map;
mod work_time;

pub use blocking::{join_all, run_blocking, run_in_parallel, run_to_completion, spawn_task};
pub use cpu_work::{CpuWork, run_for, run_schema_work};
pub use levada_boxed::boxed;
pub use opaque::Opaque;
pub use own_permit::{OwnPermit, TakenPermit};
pub use own_wakes::absorb_own_wakes;
pub use scheduler::{Scheduler, TIME_SLICE, core_count, work_clock};
pub use simulation::{Simulation, is_simulated, random_id};
pub use task_usage::TaskUsage;
pub use watched::WatchedValue;
pub use weak_map::WeakMap;
pub use work_time::{WorkKind, WorkTime, work_times};
