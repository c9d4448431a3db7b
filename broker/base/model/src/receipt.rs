//! What identifies the delivery of a record by a queue. Not here: which receipts count (the coordinator decides).

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{LockId, Offset, PartitionIndex, QueueEpoch};

/// One delivery of one record of a queue's topic. It contains no node, so it works at any node.
///
/// ```
/// use levada_model::{Offset, QueueReceipt};
///
/// let receipt: QueueReceipt = "2-17-1-c0ffee-5eed-262a".parse()?;
/// assert_eq!((receipt.offset, receipt.delivery_count), (Offset(17), 1));
/// # Ok::<(), levada_model::ReceiptError>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct QueueReceipt {
    /// The record's partition.
    pub partition: PartitionIndex,
    /// The record's offset.
    pub offset: Offset,
    /// The number of the delivery, from 1. It distinguishes two deliveries under the same lock id.
    pub delivery_count: u16,
    /// The epoch of the queue at the delivery.
    pub epoch: QueueEpoch,
    /// The holder of the lock.
    pub lock: LockId,
}

/// A text that is no [`QueueReceipt`].
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("expected the receipt of a received record, unchanged, such as 0-17-1-9f86d081-884c7d659a2feaa0-666a")]
pub struct ReceiptError;

impl QueueReceipt {
    /// The last part of the text. Without it, a receipt that is cut or mistyped could be that of another record.
    fn checksum(&self) -> u64 {
        /// 2^64 divided by the golden ratio: each bit of a factor changes the highest bits of the product.
        const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;
        let numbers =
            [self.partition.0.into(), self.offset.0, self.delivery_count.into(), self.epoch.0.into(), self.lock.0];
        numbers.into_iter().fold(0_u64, |sum, number| (sum.rotate_left(32) ^ number).wrapping_mul(FACTOR)) >> 48
    }
}

impl fmt::Display for QueueReceipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { partition, offset, delivery_count, epoch, lock } = self;
        write!(f, "{partition}-{offset}-{delivery_count}-{:x}-{:x}-{:04x}", epoch.0, lock.0, self.checksum())
    }
}

impl FromStr for QueueReceipt {
    type Err = ReceiptError;

    /// Accepts only the displayed form, so that a receipt has one text.
    fn from_str(text: &str) -> Result<Self, ReceiptError> {
        let mut parts = text.split('-');
        let receipt = Self {
            partition: PartitionIndex(number(parts.next(), 10)?),
            offset: Offset(number(parts.next(), 10)?),
            delivery_count: number(parts.next(), 10)?,
            epoch: QueueEpoch(number(parts.next(), 16)?),
            lock: LockId(number(parts.next(), 16)?),
        };
        let checksum = format!("{:04x}", receipt.checksum());
        if parts.eq([checksum.as_str()]) { Ok(receipt) } else { Err(ReceiptError) }
    }
}

impl TryFrom<String> for QueueReceipt {
    type Error = ReceiptError;

    fn try_from(text: String) -> Result<Self, ReceiptError> {
        text.parse()
    }
}

impl From<QueueReceipt> for String {
    fn from(receipt: QueueReceipt) -> Self {
        receipt.to_string()
    }
}

/// A number without a sign, leading zeros and capital letters.
fn number<T: TryFrom<u64>>(digits: Option<&str>, radix: u32) -> Result<T, ReceiptError> {
    let digits = digits.ok_or(ReceiptError)?;
    let is_plain = digits.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    if !is_plain || (digits.starts_with('0') && digits.len() > 1) {
        return Err(ReceiptError);
    }
    u64::from_str_radix(digits, radix).ok().and_then(|number| number.try_into().ok()).ok_or(ReceiptError)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receipt_has_one_text() {
        let receipt = QueueReceipt {
            partition: PartitionIndex(0),
            offset: Offset(17),
            delivery_count: 2,
            epoch: QueueEpoch(0xab),
            lock: LockId(u64::MAX),
        };
        assert_eq!(receipt.to_string(), "0-17-2-ab-ffffffffffffffff-7a9e");
        assert_eq!(receipt.to_string().parse(), Ok(receipt));
        for start in ["0-017-2-ab-f", "0-+17-2-ab-f", "0-17-2-AB-f", "0-17-65538-ab-f", "0-17-2-ab-f-de58"] {
            assert_eq!(format!("{start}-de58").parse::<QueueReceipt>(), Err(ReceiptError), "{start}");
        }
    }

    #[test]
    fn a_receipt_that_is_cut_or_has_another_digit_is_malformed() {
        let text = "0-17-1-9f86d081-884c7d659a2feaa0-666a";
        assert!(text.parse::<QueueReceipt>().is_ok());
        for at in 0..text.len() {
            let before = &text[..at];
            let after = &text[at + 1..];
            let mistyped = (0..16).map(|digit| format!("{before}{digit:x}{after}")).filter(|other| other != text);
            for other in mistyped.chain([before.to_owned(), format!("{before}{after}")]) {
                assert_eq!(other.parse::<QueueReceipt>(), Err(ReceiptError), "{other}");
            }
        }
    }
}
