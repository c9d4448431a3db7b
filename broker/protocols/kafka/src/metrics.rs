//! The metrics of the Kafka listener. The HTTP server shows them with all others.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

#[derive(Default)]
pub(crate) struct Metrics {
    pub(crate) connections: Gauge,
    pub(crate) rejected: Counter,
    pub(crate) requests: Family<[(&'static str, &'static str); 1], Counter>,
    pub(crate) received_bytes: Counter,
    pub(crate) sent_bytes: Counter,
}

impl Metrics {
    pub(crate) fn registry(&self) -> Registry {
        let mut registry = Registry::with_prefix("levada_kafka");
        registry.register("connections", "Open Kafka connections", self.connections.clone());
        let rejected = "Kafka connections that were closed because of invalid input or a limit";
        registry.register("connections_rejected", rejected, self.rejected.clone());
        registry.register("requests", "Kafka requests", self.requests.clone());
        registry.register("received_bytes", "Bytes of Kafka requests", self.received_bytes.clone());
        registry.register("sent_bytes", "Bytes of Kafka responses", self.sent_bytes.clone());
        registry
    }
}
