//! The place of a value in a sort, as one number, so that an index can keep rows in that order. Not here: which sorts use an index
//! (`plan`).

use std::ops::RangeInclusive;

use super::routing::{Route, RoutedRecord};
use crate::value::{Value, decimal_to_double};

/// Set for texts, which come after all numbers.
const TEXT: u64 = 1 << 63;
/// What follows the first digit of a time in text. Each `0` stands for any digit.
const TIME_FORM: &[u8] = b"000-00-00T00:00:00.000";

/// A row with a smaller rank comes earlier in the sort. Different values may have one rank.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank(pub u64);

impl Rank {
    /// That of a record whose value is NULL, unreadable, or neither a number, a time nor a text. Each query reads it.
    pub const ALWAYS_READ: Self = Self(0);
    /// No value has it.
    pub const LAST: Self = Self(u64::MAX);
    /// Numbers and times have the ranks of one half, and texts those of the other.
    pub const HALVES: [RangeInclusive<Self>; 2] = [Self(0)..=Self(TEXT - 1), Self(TEXT)..=Self::LAST];

    /// For a record that the column of a [`ReadOrder`](crate::plan::ReadOrder) has routed.
    #[must_use]
    pub fn of_record(record: &RoutedRecord) -> Self {
        match record.sure_route() {
            Route::Value(value) => Self(value.0),
            Route::Nobody | Route::All => Self::ALWAYS_READ,
        }
    }

    /// For a [sort key](Value::into_sort_key). It follows [`Value::sort_order`].
    pub(crate) fn of(key: &Value<'_>, is_descending: bool) -> Option<Self> {
        let ascending = match key.borrowed().plain() {
            Value::Int(number) | Value::Timestamp(number, _) => of_number(number as f64),
            Value::Date(number, _) | Value::Time(number) => of_number(number.into()),
            Value::Double(number) => of_number(number),
            Value::Decimal(number) => of_number(decimal_to_double(number)),
            // It stands among the numbers in a sort, and among the texts in a comparison.
            Value::String(_) if matches!(key, Value::Json(_)) && key.borrowed().number().is_ok() => return None,
            Value::String(text) => TEXT | of_text(text.as_bytes()) >> 1,
            _ => return None,
        };
        let rank = if is_descending { !ascending } else { ascending };
        Some(Self(rank.clamp(Self::ALWAYS_READ.0 + 1, Self::LAST.0 - 1)))
    }
}

fn of_number(number: f64) -> u64 {
    // The sum turns -0 into 0.
    let bits = (number + 0.0).to_bits();
    (if number < 0.0 { !bits } else { bits | 1 << 63 }) >> 1
}

/// The first eight bytes. These would give all times of a month one rank, so after a `2` it counts the smaller times instead.
fn of_text(text: &[u8]) -> u64 {
    let [b'2', rest @ ..] = text else {
        return u64::from_be_bytes(std::array::from_fn(|at| text.get(at).copied().unwrap_or(0)));
    };
    let mut count = 0;
    let mut is_time = true;
    for (at, expected) in TIME_FORM.iter().enumerate() {
        let choices: &[u8] = match expected {
            b'0' => b"0123456789",
            b'T' => b" T",
            _ => std::slice::from_ref(expected),
        };
        count *= choices.len() as u64;
        if is_time {
            let found = rest.get(at).map_or(Err(0), |byte| choices.binary_search(byte));
            is_time = found.is_ok();
            count += found.unwrap_or_else(|smaller| smaller) as u64;
        }
    }
    u64::from(b'2') << 56 | count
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
            [r#""2027-01-02T05:00:27.738Z""#, r#""2027-01-02T05:00:27.740Z""#],
            [r#""2027-01-02T07:00:00+02:00""#, r#""2027-01-02T05:00:01Z""#],
        ] {
            let [earlier, later] = pair.map(|json| rank(&Value::json(json).into_sort_key(), false));
            assert!(earlier < later, "{pair:?}");
        }
        for json in ["null", "true", "[1]", r#""7""#] {
            assert_eq!(Rank::of(&Value::json(json), false), None, "{json}");
        }
    }

    fn rank(value: &Value<'_>, is_descending: bool) -> Rank {
        Rank::of(value, is_descending).expect("it is a number or a text")
    }
}
