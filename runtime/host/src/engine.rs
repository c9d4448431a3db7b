//! The configuration of wasmtime: one engine with deadlines, and one that counts instructions, created at its first
//! use.

use std::sync::{Arc, OnceLock};

use levada_model::limits::{MODULE_MEMORY_BYTES, MODULES_INSTANCES_MAX};
use rustix::process::{Resource, getrlimit};
use wasmtime::{Config, Engine, InstanceAllocationStrategy, PoolingAllocationConfig};

use crate::deadline::EpochTicker;
use crate::inspect::TABLE_ELEMENTS_MAX;

/// The stack of WebAssembly code; deeper recursion traps. A script reaches the limit of `plugins/interpreter/stack.js`
/// first, and gets an error with its line.
const WASM_STACK_BYTES: usize = 2 << 20;
/// Core instances of one component; a module in Python has about twenty.
const CORE_INSTANCES_MAX: u32 = 64;
/// Memories of one component, with all its core instances. Toolchains create one.
const MEMORIES_MAX: u32 = 4;
/// Tables of one component. Toolchains create one, another for reference types, and one to link core modules.
const TABLES_MAX: u32 = 8;
/// Size of wasmtime's own data for an instance, in a slot of the pool.
const INSTANCE_BYTES_MAX: usize = 4 << 20;
/// The addresses of a memory in a process whose addresses are limited.
const SMALL_RESERVATION_BYTES: u64 = *MODULE_MEMORY_BYTES.end() as u64;

/// How the calls of a module are limited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Meter {
    /// Measures the CPU time of the thread.
    Time,
    /// Counts instructions, which gives the same result on every machine.
    Instructions,
}

/// The engines, and the ticker for their deadlines.
pub(crate) struct Engines {
    pair: Arc<EnginePair>,
    /// How many instances the pool of the timed engine has space for.
    pub(crate) instances_max: usize,
    pub(crate) ticker: Arc<EpochTicker>,
}

struct EnginePair {
    timed: Engine,
    metered: OnceLock<Engine>,
}

impl Engines {
    pub(crate) fn new() -> wasmtime::Result<Self> {
        let (timed, instances_max) = pooled()?;
        let pair = Arc::new(EnginePair { timed, metered: OnceLock::new() });
        let ticking = Arc::clone(&pair);
        let ticker = EpochTicker::start(move || {
            ticking.timed.increment_epoch();
            if let Some(metered) = ticking.metered.get() {
                metered.increment_epoch();
            }
        })?;
        Ok(Self { pair, instances_max, ticker: Arc::new(ticker) })
    }

    pub(crate) fn get(&self, meter: Meter) -> &Engine {
        match meter {
            Meter::Time => &self.pair.timed,
            Meter::Instructions => self.pair.metered.get_or_init(|| {
                let mut config = config();
                config.consume_fuel(true);
                Engine::new(&config).expect("the timed engine accepted this configuration")
            }),
        }
    }
}

/// Creates an engine with a pool of instances, and returns how many fit. Each has 4 GiB of addresses, so that code
/// needs no bounds checks; if the system has too few addresses, the pool has fewer instances. The pool has all memories
/// and tables that its instances may use, so an instance that may start also finds these.
fn pooled() -> wasmtime::Result<(Engine, usize)> {
    let mut instances = u32::try_from(MODULES_INSTANCES_MAX).expect("a small number");
    if let Some(addresses) = addresses_max() {
        // The other half is for the broker and for dry runs.
        let fitting = addresses / 2 / (u64::from(MEMORIES_MAX) * SMALL_RESERVATION_BYTES);
        instances = u32::try_from(fitting).unwrap_or(u32::MAX).clamp(1, instances);
        tracing::warn!(
            instances,
            "the addresses are limited (ulimit -v): modules may be slower and have fewer instances"
        );
    }
    loop {
        let mut pool = PoolingAllocationConfig::new();
        pool.total_component_instances(instances)
            .total_core_instances(CORE_INSTANCES_MAX * instances)
            .max_core_instances_per_component(CORE_INSTANCES_MAX)
            .total_memories(MEMORIES_MAX * instances)
            .max_memories_per_component(MEMORIES_MAX)
            .max_memories_per_module(MEMORIES_MAX)
            .total_tables(TABLES_MAX * instances)
            .max_tables_per_component(TABLES_MAX)
            .max_tables_per_module(TABLES_MAX)
            // `MemoryLimiter` enforces the limit of the instance.
            .max_memory_size(*MODULE_MEMORY_BYTES.end())
            .table_elements(usize::try_from(TABLE_ELEMENTS_MAX).expect("a small number"))
            .max_core_instance_size(INSTANCE_BYTES_MAX)
            .max_component_instance_size(INSTANCE_BYTES_MAX);
        let mut config = config();
        config.allocation_strategy(InstanceAllocationStrategy::Pooling(pool));
        match Engine::new(&config) {
            Err(error) if instances > 8 => {
                tracing::warn!(instances, %error, "too few addresses for the instances of modules, trying fewer");
                instances /= 4;
            }
            engine => return Ok((engine?, instances as usize)),
        }
    }
}

/// The configuration that both engines share. Results of modules are the same on every machine.
fn config() -> Config {
    let mut config = Config::new();
    config
        .max_wasm_stack(WASM_STACK_BYTES)
        .epoch_interruption(true)
        .wasm_memory64(false)
        .cranelift_nan_canonicalization(true)
        .relaxed_simd_deterministic(true);
    if addresses_max().is_some() {
        // The code checks bounds instead. The compiler's process inherits the limit, and decides the same.
        // No memory outgrows its addresses, so the code need not load its place and size for each access.
        config.memory_reservation(SMALL_RESERVATION_BYTES).memory_may_move(false);
    }
    config
}

/// The limit of the process's addresses, in bytes.
fn addresses_max() -> Option<u64> {
    getrlimit(Resource::As).current
}
