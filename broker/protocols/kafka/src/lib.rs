//! The Kafka wire protocol: Kafka's clients and tools use the same engine as the HTTP server.
//!
//! `api` has the table of all requests and their handlers, `connection` their order and limits, and `login` the
//! client's identity. Not here: what a request does to topics, groups and transactions (`levada_engine`).

mod api;
mod call;
#[cfg(feature = "testing")]
mod client;
pub mod codec;
mod connection;
mod error_code;
mod failure;
mod listener;
mod login;
pub mod messages;
mod metrics;
mod options;
pub mod sasl;
mod share_session;

pub use api::APIS;
#[cfg(feature = "testing")]
pub use api::{ApiVisitor, visit_apis};
#[cfg(feature = "testing")]
pub use client::{SentRequest, TestClient};
pub use error_code::ErrorCode;
pub use failure::batch_code;
pub use listener::KafkaListener;
pub use options::{AdvertisedAddress, InvalidAddress, KafkaEndpoint, KafkaOptions};
