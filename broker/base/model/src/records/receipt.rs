//! What identifies the delivery of a record by a queue. Not here: which receipts count (the coordinator decides).

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::encoding::string_form::string_form;
use crate::{LockId, Offset, PartitionIndex, QueueEpoch};

const DIGITS: &[u8; 16] = b"0123456789abcdef";
/// The digit value of each byte. Bytes that are not digits have a value above every radix.
const DIGIT_VALUES: [u8; 256] = {
    let mut values = [u8::MAX; 256];
    let mut value = 0;
    while value < 16 {
        values[DIGITS[value as usize] as usize] = value;
        value += 1;
    }
    values
};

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
    pub partition: PartitionIndex,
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
    /// Appends the receipt's text, which is ASCII. A response can have thousands of receipts, and `write!` takes
    /// several times as long.
    pub fn write_text(&self, out: &mut Vec<u8>) {
        write_number::<10>(out, self.partition.0.into());
        write_number::<10>(out, self.offset.0);
        write_number::<10>(out, self.delivery_count.into());
        write_number::<16>(out, self.epoch.0.into());
        write_number::<16>(out, self.lock.0);
        out.extend_from_slice(&self.checksum());
    }

    /// The last part of the text. Without it, a receipt that is cut or mistyped could be that of another record.
    fn checksum(&self) -> [u8; 4] {
        /// 2^64 divided by the golden ratio: each bit of a factor changes the highest bits of the product.
        const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;
        let numbers =
            [self.partition.0.into(), self.offset.0, self.delivery_count.into(), self.epoch.0.into(), self.lock.0];
        let sum = numbers.into_iter().fold(0_u64, |sum, number| (sum.rotate_left(32) ^ number).wrapping_mul(FACTOR));
        [60, 56, 52, 48].map(|shift| last_digit::<16>(sum >> shift))
    }
}

impl fmt::Display for QueueReceipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = Vec::new();
        self.write_text(&mut text);
        f.write_str(str::from_utf8(&text).expect("it is ASCII"))
    }
}

impl FromStr for QueueReceipt {
    type Err = ReceiptError;

    /// Accepts only the displayed form, so that a receipt has one text.
    fn from_str(text: &str) -> Result<Self, ReceiptError> {
        let mut rest = text.as_bytes();
        let receipt = Self {
            partition: PartitionIndex(take_number::<10, _>(&mut rest)?),
            offset: Offset(take_number::<10, _>(&mut rest)?),
            delivery_count: take_number::<10, _>(&mut rest)?,
            epoch: QueueEpoch(take_number::<16, _>(&mut rest)?),
            lock: LockId(take_number::<16, _>(&mut rest)?),
        };
        if rest == receipt.checksum() { Ok(receipt) } else { Err(ReceiptError) }
    }
}

string_form!(QueueReceipt);

/// Appends a number and a hyphen.
fn write_number<const RADIX: u64>(out: &mut Vec<u8>, mut number: u64) {
    let mut text = [b'-'; 21];
    let mut start = text.len() - 1;
    loop {
        start -= 1;
        text[start] = last_digit::<RADIX>(number);
        number /= RADIX;
        if number == 0 {
            return out.extend_from_slice(&text[start..]);
        }
    }
}

fn last_digit<const RADIX: u64>(number: u64) -> u8 {
    DIGITS[usize::try_from(number % RADIX).expect("it is a digit")]
}

/// Takes a number and its hyphen. The number has no sign, leading zeros or capital letters.
fn take_number<const RADIX: u8, T: TryFrom<u64>>(rest: &mut &[u8]) -> Result<T, ReceiptError> {
    let mut number = 0_u64;
    let mut length = 0;
    while let Some(digit) = rest.get(length).map(|byte| DIGIT_VALUES[usize::from(*byte)])
        && digit < RADIX
    {
        number =
            number.checked_mul(RADIX.into()).and_then(|tens| tens.checked_add(digit.into())).ok_or(ReceiptError)?;
        length += 1;
    }
    let (digits, after) = rest.split_at(length);
    if matches!(digits, [] | [b'0', _, ..]) {
        return Err(ReceiptError);
    }
    *rest = after.strip_prefix(b"-").ok_or(ReceiptError)?;
    number.try_into().map_err(|_| ReceiptError)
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
    fn the_least_and_the_largest_numbers_are_written_and_read() {
        let least = QueueReceipt {
            partition: PartitionIndex(0),
            offset: Offset(0),
            delivery_count: 0,
            epoch: QueueEpoch(0),
            lock: LockId(0),
        };
        assert_eq!(least.to_string(), "0-0-0-0-0-0000");
        for receipt in [least, QueueReceipt { offset: Offset(u64::MAX), delivery_count: u16::MAX, ..least }] {
            assert_eq!(receipt.to_string().parse(), Ok(receipt));
        }
        for text in ["0--0-0-0-0000", "0-0-0-0-10000000000000000-0000", "0-0-0-0-0-0000-", "0-0-0-0-\u{e9}-0000"] {
            assert_eq!(text.parse::<QueueReceipt>(), Err(ReceiptError), "{text}");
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
