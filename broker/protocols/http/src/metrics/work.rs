//! The time of the heavy work of each principal.

use std::sync::atomic::AtomicU64;

use levada_model::Principal;
use levada_threads::{WorkKind, WorkTime, work_times};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct WorkLabels {
    principal: String,
    kind: &'static str,
}

pub(super) fn register(registry: &mut Registry) {
    let seconds = Family::<WorkLabels, Counter<f64, AtomicU64>>::default();
    // A family without a series would be missing from the page.
    let of_broker = WorkLabels { principal: Principal::broker().to_string(), kind: WorkKind::Small.as_str() };
    seconds.get_or_create(&of_broker).inc_by(0.0);
    for WorkTime { principal, kind, time } in work_times() {
        seconds.get_or_create(&WorkLabels { principal, kind: kind.as_str() }).inc_by(time.as_secs_f64());
    }
    registry.register(
        "work_seconds",
        "Time that heavy work has spent on a core, by principal and kind of work",
        seconds,
    );
}
