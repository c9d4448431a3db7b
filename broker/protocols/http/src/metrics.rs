//! Metrics for Prometheus: those of HTTP are counted here. The child modules read all others for each request of the
//! page.

mod bounded;
mod cluster;
mod engine;
mod lags;
mod mirrors;
mod modules;
mod queues;
mod store;
mod topics;

pub(crate) use cluster::PartitionHealth;

use std::fmt;
use std::hash::{Hash, Hasher};
use std::time::Duration;

use axum::extract::MatchedPath;
use http::{Method, StatusCode};
use levada_access::Quota;
use levada_api::ErrorCode;
use levada_engine::Durations;
use levada_model::{FEATURE_LEVEL, Principal};
use parking_lot::Mutex;
use prometheus_client::encoding::text::{encode_eof, encode_registry};
use prometheus_client::encoding::{
    EncodeLabelSet, EncodeLabelValue, EncodeMetric, LabelValueEncoder, MetricEncoder, NoLabelSet,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Metric, Registry};

use self::modules::ModuleMetrics;
use self::queues::QueueMetrics;
use self::topics::TopicMetrics;
use crate::backend::Backend;

/// Upper ends of the latency buckets, in seconds: from a page-cache append to a long poll.
const BUCKETS: [f64; 14] =
    [0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 5.0, 30.0];

/// The metrics of HTTP, and their registry.
pub(crate) struct Metrics {
    registry: Registry,
    /// The metrics of the process, and of the node's other listeners.
    others: Mutex<Vec<Registry>>,
    requests: Family<RequestLabels, Counter>,
    durations: Family<RouteLabels, Histogram>,
    in_flight: Gauge,
    connections: Gauge,
    streams: Gauge,
    refused_streams: Counter,
    websockets: Gauge,
    subscriptions: Gauge,
    failed_logins: Counter,
    exceeded_quotas: Family<QuotaLabels, Counter>,
    rejected_writes: Family<CauseLabels, Counter>,
    topics: TopicMetrics,
    queues: QueueMetrics,
    modules: ModuleMetrics,
}

/// The series of a connection's last response. Its next response mostly has the same labels, and then needs no search.
#[derive(Default)]
pub(crate) struct RecentSeries(Mutex<Option<(RequestLabels, Counter, Histogram)>>);

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestLabels {
    method: &'static str,
    route: Route,
    status: u16,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RouteLabels {
    method: &'static str,
    route: Route,
}

/// A method with routes, or `other`: clients cannot create time series by inventing methods.
fn method_label(method: &Method) -> &'static str {
    let known = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
    known.into_iter().find(|known| *known == method.as_str()).unwrap_or("other")
}

/// The template of a route; none if no route matches.
#[derive(Clone, Debug)]
struct Route(Option<MatchedPath>);

impl Route {
    fn as_str(&self) -> &str {
        self.0.as_ref().map_or("none", MatchedPath::as_str)
    }
}

impl PartialEq for Route {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Eq for Route {}

impl Hash for Route {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_str().hash(state);
    }
}

impl EncodeLabelValue for Route {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> fmt::Result {
        self.as_str().encode(encoder)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct QuotaLabels {
    quota: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CauseLabels {
    code: &'static str,
}

/// Increments a gauge until it is dropped.
pub(crate) struct GaugeGuard(Gauge);

impl GaugeGuard {
    pub(crate) fn new(gauge: &Gauge) -> Self {
        gauge.inc();
        Self(gauge.clone())
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.dec();
    }
}

fn register<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}

fn histogram() -> Histogram {
    Histogram::new(BUCKETS)
}

impl Metrics {
    pub(crate) fn new(commit: Option<&'static str>) -> Self {
        let mut registry = Registry::with_prefix("levada");
        let requests = register(&mut registry, "http_requests", "HTTP requests answered");
        let durations = Family::new_with_constructor(histogram as fn() -> Histogram);
        let help = "Time from receiving the request headers to sending the response headers";
        registry.register("http_request_duration_seconds", help, durations.clone());
        let help = "HTTP requests whose response has not started yet";
        let in_flight = register(&mut registry, "http_requests_in_flight", help);
        let connections = register(&mut registry, "http_connections", "Open HTTP connections");
        let streams = register(&mut registry, "http_streams", "Open event streams, WebSockets and push queries");
        let help = "Streams and long polls refused to keep connections available for other requests";
        let refused_streams = register(&mut registry, "http_refused_streams", help);
        let websockets =
            register(&mut registry, "websockets", "Open WebSockets, which are also counted as connections");
        let subscriptions = register(&mut registry, "websocket_subscriptions", "Open WebSocket subscriptions");
        let failed_logins = register(&mut registry, "http_failed_logins", "Failed authentication attempts");
        let exceeded_quotas: Family<QuotaLabels, Counter> =
            register(&mut registry, "http_exceeded_quotas", "Requests rejected by a quota");
        for quota in Quota::ALL {
            // An alert sees the first increase only of a series that exists.
            exceeded_quotas.get_or_create(&QuotaLabels { quota: quota.as_str() }).inc_by(0);
        }
        let help = "Writes rejected in whole or in part, counted once for each error code";
        let rejected_writes: Family<CauseLabels, Counter> = register(&mut registry, "http_rejected_writes", help);
        rejected_writes.get_or_create(&CauseLabels { code: ErrorCode::InvalidRecord.as_str() }).inc_by(0);
        let build = [
            ("version".into(), env!("CARGO_PKG_VERSION").into()),
            ("commit".into(), commit.unwrap_or("unknown").into()),
            ("feature_level".into(), FEATURE_LEVEL.to_string().into()),
        ];
        registry.sub_registry_with_labels(build.into_iter()).register(
            "build_info",
            "Always 1; the labels give the binary's version, commit and feature level",
            gauge(1),
        );
        Self {
            topics: TopicMetrics::default(),
            queues: QueueMetrics::default(),
            modules: ModuleMetrics::default(),
            failed_logins,
            exceeded_quotas,
            rejected_writes,
            registry,
            others: Mutex::default(),
            requests,
            durations,
            in_flight,
            connections,
            streams,
            refused_streams,
            websockets,
            subscriptions,
        }
    }

    /// Adds metrics of the node to the page, such as those of another listener.
    pub(crate) fn add(&self, registry: Registry) {
        self.others.lock().push(registry);
    }

    pub(crate) fn responded(
        &self,
        recent: &RecentSeries,
        method: &Method,
        route: Option<MatchedPath>,
        status: StatusCode,
        took: Duration,
    ) {
        let labels = RequestLabels { method: method_label(method), route: Route(route), status: status.as_u16() };
        let mut recent = recent.0.lock();
        recent.take_if(|(known, ..)| *known != labels);
        let (_, requests, durations) = recent.get_or_insert_with(|| {
            let of_route = RouteLabels { method: labels.method, route: labels.route.clone() };
            let durations = self.durations.get_or_create(&of_route).clone();
            let requests = self.requests.get_or_create(&labels).clone();
            (labels, requests, durations)
        });
        durations.observe(took.as_secs_f64());
        requests.inc();
    }

    /// Counts a credential that is rejected.
    pub(crate) fn login_failed(&self) {
        self.failed_logins.inc();
    }

    /// Counts a request that a quota rejects. The service does this for responses with status 429.
    pub(crate) fn quota_exceeded(&self, quota: Quota) {
        self.exceeded_quotas.get_or_create(&QuotaLabels { quota: quota.as_str() }).inc();
    }

    /// Counts a write of which records were not stored.
    pub(crate) fn write_rejected(&self, code: ErrorCode) {
        self.rejected_writes.get_or_create(&CauseLabels { code: code.as_str() }).inc();
    }

    /// Counts a running request until the guard is dropped.
    pub(crate) fn running(&self) -> GaugeGuard {
        GaugeGuard::new(&self.in_flight)
    }

    /// Counts a stream until the guard is dropped.
    pub(crate) fn open_stream(&self) -> GaugeGuard {
        GaugeGuard::new(&self.streams)
    }

    /// Counts a stream or a long poll for which no connection is left.
    pub(crate) fn stream_refused(&self) {
        self.refused_streams.inc();
    }

    /// Counts an open WebSocket until the guard is dropped.
    pub(crate) fn open_websocket(&self) -> GaugeGuard {
        GaugeGuard::new(&self.websockets)
    }

    /// Counts a subscription until the guard is dropped.
    pub(crate) fn subscription(&self) -> GaugeGuard {
        GaugeGuard::new(&self.subscriptions)
    }

    /// The gauge of open connections.
    pub(crate) fn connections(&self) -> &Gauge {
        &self.connections
    }

    /// All metrics in the text format of Prometheus; without those of the engine until it is open.
    pub(crate) async fn page(&self, backend: Option<(&Backend, Principal)>) -> String {
        let mut of_backend = Vec::new();
        if let Some((backend, reader)) = backend {
            let lags = lags::registry(backend).await;
            let mut registry = engine::registry(backend, &self.topics);
            self.queues.register(&mut registry, backend);
            self.modules.register(&mut registry, &backend.engine, &reader);
            mirrors::register(&mut registry, &backend.mirrors);
            engine::register_work(&mut registry);
            of_backend = vec![registry, lags];
        }
        let mut page = String::new();
        for registry in [&self.registry].into_iter().chain(&*self.others.lock()).chain(&of_backend) {
            encode_registry(&mut page, registry).expect("writing to a string never fails");
        }
        encode_eof(&mut page).expect("writing to a string never fails");
        page
    }
}

/// A histogram that another crate has filled.
#[derive(Debug)]
struct FilledHistogram(Durations);

impl EncodeMetric for FilledHistogram {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> std::fmt::Result {
        let buckets = self.0.buckets();
        let count = buckets.iter().map(|(_, count)| count).sum();
        encoder.encode_histogram::<NoLabelSet>(self.0.total.as_secs_f64(), count, &buckets, None)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}

fn counter(value: u64) -> Counter {
    let counter = Counter::default();
    counter.inc_by(value);
    counter
}

fn gauge(value: u64) -> Gauge {
    let gauge = Gauge::default();
    gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
    gauge
}
