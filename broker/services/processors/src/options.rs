//! The options of the processors of a node.

use levada_model::limits::PROCESSORS_MAX;

/// The options of a [`ProcessorService`](crate::ProcessorService).
#[derive(Clone, Copy, Debug)]
pub struct ProcessorOptions {
    /// The memory limit for the state of all processors.
    pub memory_bytes: u64,
    /// The maximum number of processors in the cluster, checked when this node adds one.
    pub processors_max: usize,
    /// A shorter change log is read so quickly that its task needs no standbys.
    pub standby_log_bytes: u64,
}

impl ProcessorOptions {
    /// The defaults, with this memory.
    pub fn new(memory_bytes: u64) -> Self {
        Self { memory_bytes, processors_max: PROCESSORS_MAX, standby_log_bytes: 16 << 20 }
    }
}
