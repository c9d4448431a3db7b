//! Queues: their settings and state, the calls of workers, and webhooks.
//!
//! Not here: the format of a receipt, which only the broker reads.

mod describe;
mod webhook;
mod work;

#[cfg(feature = "openapi")]
pub(crate) use describe::QueueSettings;
pub use describe::{PutQueue, Queue, QueueList, QueuePartition, ResetQueue};
pub use webhook::{PutWebhook, Webhook, WebhookBodyWord, WebhookFailure};
pub use work::{Acknowledge, Acknowledged, Receive, ReceivedRecords, RefusedReceipt, TransactionAccept};
