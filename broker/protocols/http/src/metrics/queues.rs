//! The metrics of each queue and of its webhook. Only the node that coordinates a queue reports it.

use levada_api::Queue;
use levada_webhooks::WebhookStats;
use parking_lot::Mutex;
use prometheus_client::registry::Registry;

use super::bounded::{BoundedCounter, BoundedMetric, Rest};
use crate::backend::Backend;

const LABELS: &[&str; 1] = &["queue"];

/// The name, the help and the value of a metric.
type Metric<T> = (&'static str, &'static str, fn(&T) -> u64);

const GAUGES: [Metric<Queue>; 3] = [
    ("queue_lag", "Offsets that the queue has not finished, including locked and delayed records", |queue| queue.lag),
    ("queue_locked", "Records that workers have locked", |queue| queue.locked),
    ("queue_delayed", "Records whose delivery is delayed", |queue| queue.delayed),
];

const COUNTS: [Metric<Queue>; 3] = [
    ("queue_dead_letters", "Dead letters that the queue has stored", |queue| queue.dead_letters),
    (
        "queue_discarded",
        "Failed records dropped because the queue's dead-letter topic is set to an empty string",
        |queue| queue.discarded,
    ),
    ("queue_lost", "Offsets lost to retention or damage before the queue finished them", |queue| queue.lost),
];

const WEBHOOK_COUNTS: [Metric<WebhookStats>; 2] = [
    ("webhook_requests", "Requests sent by the queue's webhook", |webhook| webhook.requests),
    ("webhook_failures", "Webhook requests that failed", |webhook| webhook.failures),
];

/// The counters of all queues and webhooks, by the names of the queues.
#[derive(Default)]
pub(super) struct QueueMetrics {
    queues: Mutex<[BoundedCounter<String>; COUNTS.len()]>,
    webhooks: Mutex<[BoundedCounter<String>; WEBHOOK_COUNTS.len()]>,
}

impl QueueMetrics {
    pub(super) fn register(&self, registry: &mut Registry, Backend { engine, webhooks, .. }: &Backend) {
        // Locked first, so that no request brings older counts than the one before it.
        let mut counters = self.queues.lock();
        let queues = engine.queue_stats();
        for (name, help, value) in GAUGES {
            let series = queues.iter().map(|queue| (vec![queue.name.clone()], value(queue)));
            registry.register(name, help, BoundedMetric::gauge(LABELS, Rest::Sum, series.collect()));
        }
        for ((name, help, count), counter) in COUNTS.into_iter().zip(&mut *counters) {
            let totals = queues.iter().map(|queue| (queue.name.clone(), [queue.name.as_str()], count(queue)));
            registry.register(name, help, counter.advance(LABELS, totals.collect()));
        }
        let webhooks = webhooks.stats();
        for ((name, help, count), counter) in WEBHOOK_COUNTS.into_iter().zip(&mut *self.webhooks.lock()) {
            let totals =
                webhooks.iter().map(|webhook| (webhook.queue.to_string(), [webhook.queue.as_str()], count(webhook)));
            registry.register(name, help, counter.advance(LABELS, totals.collect()));
        }
        let failing = webhooks.iter().map(|webhook| (vec![webhook.queue.to_string()], webhook.failures_in_a_row));
        registry.register(
            "webhook_failures_in_a_row",
            "Consecutive failures of the queue's webhook",
            BoundedMetric::gauge(LABELS, Rest::Max, failing.collect()),
        );
    }
}
