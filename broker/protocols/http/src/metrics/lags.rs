//! The lag of groups and processors, with its forecasts. Only the node that coordinates one reports it.

use levada_api::ForecastState;
use levada_engine::{Forecast, Lag};
use prometheus_client::registry::Registry;

use super::bounded::{BoundedMetric, NEVER, Rest};
use crate::backend::Backend;

/// The metrics of both. It asks the leaders of their partitions, and waits only briefly for a silent one.
pub(super) async fn registry(Backend { engine, processors, .. }: &Backend) -> Registry {
    let (groups, processors) = tokio::join!(engine.group_lags(), processors.processor_lags());
    let mut registry = Registry::with_prefix("levada");
    let uncommitted = groups.iter().map(|(name, lag)| (vec![name.as_str().to_owned()], lag.uncommitted));
    registry.register(
        "group_uncommitted_lag",
        "The part of a group's lag that is in partitions without a committed offset",
        BoundedMetric::gauge(&["group"], Rest::Sum, uncommitted.collect()),
    );
    let groups: Vec<_> = groups.iter().map(|(name, lag)| (name.as_str(), lag)).collect();
    register(&mut registry, &["group", "topic"], &groups);
    let processors: Vec<_> = processors.iter().map(|(name, lag)| (name.as_str(), lag)).collect();
    register(&mut registry, &["processor", "topic"], &processors);
    registry
}

/// The first label is the kind of the readers, with which the names of the metrics begin.
fn register(registry: &mut Registry, labels: &'static [&'static str; 2], readers: &[(&str, &Lag)]) {
    let mut lags = Vec::new();
    let mut catch_ups = Vec::new();
    let mut losses = Vec::new();
    for (name, Lag { topics, forecast, .. }) in readers {
        let name = (*name).to_owned();
        lags.extend(topics.iter().map(|(topic, lag)| (vec![name.clone(), topic.to_string()], *lag)));
        catch_ups.extend(seconds(forecast, forecast.catch_up_ms).map(|seconds| (vec![name.clone()], seconds)));
        let loss_in_ms = forecast.loss.as_ref().map(|loss| loss.in_ms);
        losses.extend(seconds(forecast, loss_in_ms).map(|seconds| (vec![name], seconds)));
    }
    let registry = registry.sub_registry_with_prefix(labels[0]);
    registry.register(
        "lag",
        "Consumer lag: the number of offsets after the committed offsets, or after the start without a commit",
        BoundedMetric::gauge(labels, Rest::Sum, lags),
    );
    registry.register(
        "catch_up_seconds",
        "Estimated time until the lag reaches 0; infinite if it never will, absent if unknown",
        BoundedMetric::gauge(&labels[..1], Rest::Max, catch_ups),
    );
    registry.register(
        "loss_in_seconds",
        "Estimated time until retention deletes unread records; infinite if it never will, absent if unknown",
        BoundedMetric::gauge(&labels[..1], Rest::Min, losses),
    );
}

/// A time of a forecast. A missing one means "never" only if the forecast is known.
fn seconds(forecast: &Forecast, ms: Option<u64>) -> Option<u64> {
    ms.map(|ms| ms.div_ceil(1_000)).or((forecast.state == ForecastState::Known).then_some(NEVER))
}
