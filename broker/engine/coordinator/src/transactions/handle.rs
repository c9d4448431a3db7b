//! The name of a transaction for clients: coordinator, producer and epoch.

use std::fmt;
use std::str::FromStr;

use levada_model::{PartitionIndex, ProducerEpoch, ProducerId};
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Identifies a transaction for ever, because each one has its own epoch (KIP-890). The text is opaque to clients,
/// needs no escaping in a URL, and contains the coordinator's partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TransactionHandle {
    /// The coordinator's partition of `__transaction_state`.
    pub coordinator: PartitionIndex,
    pub producer_id: ProducerId,
    /// The epoch of the transaction's records. Its markers have a higher one.
    pub producer_epoch: ProducerEpoch,
}

/// An invalid text for a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("invalid transaction id")]
pub struct HandleError;

impl fmt::Display for TransactionHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.coordinator, self.producer_id, self.producer_epoch)
    }
}

impl FromStr for TransactionHandle {
    type Err = HandleError;

    /// Accepts exactly what [`Display`](fmt::Display) writes, so no transaction has two texts.
    fn from_str(text: &str) -> Result<Self, HandleError> {
        let parts: Vec<_> = text.splitn(3, '-').collect();
        let [coordinator, producer_id, producer_epoch] = parts[..] else { return Err(HandleError) };
        let handle = Self {
            coordinator: PartitionIndex(coordinator.parse().map_err(|_| HandleError)?),
            producer_id: ProducerId(producer_id.parse().map_err(|_| HandleError)?),
            producer_epoch: ProducerEpoch(producer_epoch.parse().map_err(|_| HandleError)?),
        };
        let is_valid = handle.producer_id.0 >= 0 && handle.producer_epoch.0 >= 0;
        if is_valid && handle.to_string() == text { Ok(handle) } else { Err(HandleError) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};

    use super::*;

    proptest! {
        #[test]
        fn a_handle_is_read_back_from_its_text(coordinator: u32, producer_id in 0..=i64::MAX, producer_epoch in 0..=i16::MAX) {
            let handle = TransactionHandle {
                coordinator: PartitionIndex(coordinator),
                producer_id: ProducerId(producer_id),
                producer_epoch: ProducerEpoch(producer_epoch),
            };
            assert_eq!(handle.to_string().parse(), Ok(handle));
        }

        #[test]
        fn a_transaction_has_only_one_text(text in "[0-9+-]{1,3}-[0-9+-]{1,3}-[0-9+-]{1,3}") {
            if let Ok(handle) = text.parse::<TransactionHandle>() {
                assert_eq!(handle.to_string(), text);
            }
        }

        #[test]
        fn any_text_is_read_or_rejected(text in any::<String>()) {
            drop(text.parse::<TransactionHandle>());
        }
    }

    #[test]
    fn invalid_texts_are_rejected() {
        for text in [
            "",
            "7",
            "7-100",
            "7-100-",
            "7-100-3-",
            "7-100-3-1",
            "07-100-3",
            "7-+100-3",
            "7--1-3",
            "7-1--3",
            "7-1-32768",
        ] {
            assert_eq!(text.parse::<TransactionHandle>(), Err(HandleError), "{text}");
        }
        assert!("7-100-3".parse::<TransactionHandle>().is_ok());
    }
}
