//! How long the heavy work of each principal has run in this process.

use std::collections::BTreeMap;
use std::time::Duration;

use levada_model::Principal;
use parking_lot::Mutex;

/// The maximum number of principals with sums of their own. Single sign-on can bring any number of principals.
const PRINCIPALS_MAX: usize = 200;
/// The name for all further principals.
const OTHERS: &str = "(others)";

static TIMES: Mutex<BTreeMap<String, BTreeMap<WorkKind, Duration>>> = Mutex::new(BTreeMap::new());

/// Each kind of heavy work has its own scheduler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WorkKind {
    /// Parsing, compression or decompression of a few megabytes.
    Small,
    /// Like `Small` for more bytes, and work of an unknown size, such as compiling a schema.
    Large,
    /// Encoding, decoding and checking records with schemas.
    Schema,
    /// Queries and dry runs.
    Query,
    /// The steps of processors.
    Task,
    /// The calls of modules. The host has the threads for them.
    Module,
}

/// The sum of the time slices of one principal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkTime {
    pub principal: String,
    pub kind: WorkKind,
    /// The sum. On a busy machine it is more than the CPU time.
    pub time: Duration,
}

impl WorkKind {
    /// Returns the name of the kind in metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Small => "small",
            Self::Large => "large",
            Self::Schema => "schema",
            Self::Query => "query",
            Self::Task => "task",
            Self::Module => "module",
        }
    }
}

/// Adds a time slice to the sums.
pub(crate) fn count_work(who: &Principal, kind: WorkKind, time: Duration) {
    let mut times = TIMES.lock();
    let own = match times.get_mut(who.as_str()) {
        Some(own) => own,
        None => {
            let name = if times.len() < PRINCIPALS_MAX { who.as_str() } else { OTHERS };
            times.entry(name.to_owned()).or_default()
        }
    };
    *own.entry(kind).or_default() += time;
}

/// All sums, by principal and kind.
pub fn work_times() -> Vec<WorkTime> {
    let mut all = Vec::new();
    for (principal, own) in &*TIMES.lock() {
        all.extend(own.iter().map(|(&kind, &time)| WorkTime { principal: principal.clone(), kind, time }));
    }
    all
}
