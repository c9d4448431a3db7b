//! The place of a value in a sort, as one number, so that an index can keep rows in that order. Not here: which sorts
//! use an index (`plan`).

use std::ops::RangeInclusive;

use super::routing::{Route, RoutedRecord};
use crate::value::{Value, decimal_to_double};

/// Set for texts, which come after all numbers.
const TEXT: u64 = 1 << 63;
/// A time in text. Each `0` stands for any digit.
const TIME_FORM: &[u8] = b"2000-00-00T00:00:00.000";
/// The weight of a byte that continues a time.
const IN_TIME: u32 = 4_096;
/// The bytes that are usual at any place of a name or an id.
const USUAL: &Weights =
    &[(b'-'..=b'/', 32), (b'0'..=b'9', 32), (b'A'..=b'Z', 16), (b'_'..=b'_', 32), (b'a'..=b'z', 16), (0x80..=0xff, 4)];

/// How likely some bytes are to come next in a text. The weights of a byte add up, and each byte also has the weight 1.
type Weights = [(RangeInclusive<u8>, u32)];

/// A row with a smaller rank comes earlier in the sort. Different values may have one rank.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank(pub u64);

impl Rank {
    /// The rank of a value that is NULL, unreadable, or not a number, time or string. Every query reads its record.
    pub const ALWAYS_READ: Self = Self(0);
    /// No value has it.
    pub const LAST: Self = Self(u64::MAX);
    /// Numbers and times have the ranks of one half, and texts those of the other.
    pub const HALVES: [RangeInclusive<Self>; 2] = [Self(0)..=Self(TEXT - 1), Self(TEXT)..=Self::LAST];

    /// Returns the rank of a record that the column of a [`ReadOrder`](crate::plan::ReadOrder) has routed.
    pub fn of_record(record: &RoutedRecord) -> Self {
        match record.sure_route() {
            Route::Value(value) => Self(value.0),
            Route::Nobody | Route::All => Self::ALWAYS_READ,
        }
    }

    /// Returns the rank of a [sort key](Value::into_sort_key). Ranks follow [`Value::sort_order`].
    pub(crate) fn of(key: &Value<'_>, is_descending: bool) -> Option<Self> {
        let ascending = match key.borrowed().plain() {
            Value::Int(number) | Value::Timestamp(number, _) => of_number(number as f64),
            Value::Date(number, _) | Value::Time(number) => of_number(number.into()),
            Value::Double(number) => of_number(number),
            Value::Decimal(number) => of_number(decimal_to_double(number)),
            Value::String(_) if has_two_orders(key) => return None,
            Value::String(text) => TEXT | of_text(text.as_bytes()) >> 1,
            _ => return None,
        };
        let rank = if is_descending { !ascending } else { ascending };
        Some(Self(rank.clamp(Self::ALWAYS_READ.0 + 1, Self::LAST.0 - 1)))
    }
}

/// Whether a sort and a comparison, such as that of a cursor, give a JSON text different places.
fn has_two_orders(key: &Value<'_>) -> bool {
    matches!(key, Value::Json(_)) && (key.borrowed().number().is_ok() || key.is_time_only_in_comparisons())
}

fn of_number(number: f64) -> u64 {
    // The sum turns -0 into 0.
    let bits = (number + 0.0).to_bits();
    (if number < 0.0 { !bits } else { bits | 1 << 63 }) >> 1
}

/// An arithmetic code, which keeps the order of texts: each byte chooses a part of an interval, and a likely byte has a
/// large part. So the 64 bits tell `msg_0000001234` from its neighbours, as its first eight bytes would not.
fn of_text(text: &[u8]) -> u64 {
    let mut start = 0;
    let mut width = u128::MAX;
    let mut is_time = text.first() == TIME_FORM.first();
    for (at, byte) in text.iter().copied().enumerate() {
        // The forms of one time differ after its milliseconds.
        if width >> 64 == 0 || (is_time && at == TIME_FORM.len()) {
            break;
        }
        let weights = match text[..at].last() {
            None => [USUAL, &[]],
            Some(_) if is_time => [weights_in_time(TIME_FORM[at]), &[]],
            Some(previous) => [USUAL, weights_after(*previous)],
        };
        let [before, through, all] = [byte.into(), u32::from(byte) + 1, 256].map(|end| weight_below(weights, end));
        is_time &= through - before > 1;
        let unit = width / all;
        start += unit * before;
        width = unit * (through - before);
    }
    (start >> 64) as u64
}

fn weights_in_time(expected: u8) -> &'static Weights {
    match expected {
        b'-' => &[(b'-'..=b'-', IN_TIME)],
        b'T' => &[(b' '..=b' ', IN_TIME), (b'T'..=b'T', IN_TIME)],
        b':' => &[(b':'..=b':', IN_TIME)],
        b'.' => &[(b'.'..=b'.', IN_TIME)],
        _ => &[(b'0'..=b'9', IN_TIME)],
    }
}

/// A byte is mostly followed by one of its own kind.
fn weights_after(previous: u8) -> &'static Weights {
    match previous {
        b'0' => &[(b'0'..=b'0', 6_000), (b'0'..=b'9', 400)],
        b'1'..=b'9' => &[(b'0'..=b'9', 400)],
        b'A'..=b'Z' => &[(b'A'..=b'Z', 64), (b'a'..=b'z', 32)],
        b'a'..=b'z' => &[(b'a'..=b'z', 128)],
        0x80.. => &[(0x80..=0xff, 32)],
        _ => &[],
    }
}

/// The sum of the weights of all bytes below `end`.
fn weight_below(weights: [&Weights; 2], end: u32) -> u128 {
    let mut sum = end;
    for (bytes, weight) in weights.into_iter().flatten() {
        sum += weight * end.min(u32::from(*bytes.end()) + 1).saturating_sub((*bytes.start()).into());
    }
    sum.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranks_follow_the_order_of_a_sort_and_tell_near_times_apart() {
        let numbers =
            "-1e300 -9007199254740993 -2.5 -1 -0.0 0 1e-9 1 1.5 1798866027738 1798866027739 9223372036854775807";
        let texts = "|1x|2|2-|2027|2027-|2027-01-02|2027-01-02 05:00:27|2027-01-02 05:00:28|2027-01-02A|2027-01-02T05:00:27.5\
            |2027-01-02T05:00:27.738Z|2027-01-02T05:00:27Z|2027-01-02T05:00:28|2027-01-02Z|2027/01|2999-99-99z|2z|3x|ann|anna|é";
        let numbers: Vec<_> = numbers.split(' ').map(Value::json).collect();
        let texts: Vec<_> = texts.split('|').map(|text| Value::String(text.into())).collect();
        let values = [numbers, texts].concat();
        for pair in values.windows(2) {
            assert!(pair[0].sort_order(&pair[1]).is_le(), "{pair:?}");
            assert!(rank(&pair[0], false) <= rank(&pair[1], false), "{pair:?}");
            assert!(rank(&pair[0], true) >= rank(&pair[1], true), "{pair:?}");
        }
        for pair in [
            ["1798866027738", "1798866027739"],
            [r#""msg_0000001234""#, r#""msg_0000001235""#],
            [r#""order-00001234""#, r#""order-00001235""#],
            [r#""2000001234a""#, r#""2000001235a""#],
            [r#""2027-01-02T05:00:27.738Z""#, r#""2027-01-02T05:00:27.740Z""#],
            [r#""2027-01-02T07:00:00+02:00""#, r#""2027-01-02T05:00:01Z""#],
        ] {
            let [earlier, later] = pair.map(|json| rank(&Value::json(json).into_sort_key(), false));
            assert!(earlier < later, "{pair:?}");
        }
        for json in ["null", "true", "[1]", r#""7""#, r#""20270102T050027Z""#] {
            assert_eq!(Rank::of(&Value::json(json), false), None, "{json}");
        }
    }

    #[test]
    fn no_text_has_a_greater_code_than_a_later_one() {
        let mut texts = Vec::new();
        for whole in [TIME_FORM, b"2999-99-99 99:99:99.999Z", b"msg_0000000000000000001", "Éva".as_bytes()] {
            for length in 0..=whole.len() {
                texts.push(whole[..length].to_vec());
                for byte in 0..=u8::MAX {
                    texts.extend([[byte, 0], [byte, u8::MAX]].map(|end| [&whole[..length], &end].concat()));
                }
            }
        }
        texts.sort();
        assert!(texts.iter().map(|text| of_text(text)).is_sorted());
        assert_eq!(of_text(b"2027-01-02T05:00:27.738Z"), of_text(b"2027-01-02T05:00:27.738000000"));
    }

    fn rank(value: &Value<'_>, is_descending: bool) -> Rank {
        Rank::of(value, is_descending).expect("it is a number or a text")
    }
}
