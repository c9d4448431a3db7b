//! Webhooks: workers inside the broker that post the records of a queue to a URL. They stand above the engine, and
//! receive and acknowledge as any worker does. So retries, order and dead letters are those of the queue.
//!
//! A good place to start is `sender`, and then `intake` and `delivery`.
//!
//! Not here: the rules of queues (`levada_coordinator`), and the steps (`levada_processors`). The tests are in `tests`
//! beside the code, because most of them replace the network.

// What a webhook is.
mod addresses;
mod document;
mod error;
mod event;
mod permissions;
mod signature;

// A webhook that runs.
mod client;
mod delivery;
mod intake;
mod pace;
mod record_headers;
mod replies;
mod request;
mod sender;
mod status;

// The service as a whole, and its calls.
mod calls;
mod service;

#[cfg(test)]
mod tests;

pub use addresses::AllowedAddresses;
pub use document::check_document;
pub use error::WebhookError;
pub use service::WebhookService;
pub use status::WebhookStats;
