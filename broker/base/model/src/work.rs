//! What running work needs: cancellation, clocks, backoff, rates and seeded random numbers. Not here: threads
//! (`levada_threads`).

pub(crate) mod backoff;
pub(crate) mod cancellation;
pub(crate) mod clock;
pub mod ordered;
pub(crate) mod rare_warning;
pub(crate) mod rate;
pub(crate) mod split_mix;
pub(crate) mod vital;
