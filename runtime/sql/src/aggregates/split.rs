//! Sorted values that are cut in two at a rank: the state of percentiles, and of the approximate count of different
//! values.
//!
//! The *lower* list has the values up to the rank, and the *upper* list has the others. Both begin at the cut. So their
//! heads have all that the result needs, and a record moves about one value from one head to the other.

use levada_model::SplitMix;

use super::encoding::StateError;
use super::key::write_key;
use super::list::{Keep, ListRule, Order, Total};
use super::state::{GroupState, Layout};
use super::sum::ExactSum;
use super::tail::Tails;
use crate::scaled::{Rounding, Scaled};
use crate::types::Type;
use crate::value::{Failure, Value};

/// The number of smallest hashes that the approximate count keeps. Its standard error is one divided by the square root
/// of this number.
const HASHES_MAX: u64 = 4_096;
const HASH_BITS: u32 = 48;
/// The digits that an approximate percentile keeps of each value.
const SIGNIFICANT_DIGITS: i64 = 3;
/// The maximum decimals of a fraction, so that its product with a count fits in 128 bits.
const FRACTION_DECIMALS_MAX: i64 = 18;

#[derive(Clone, Copy, Debug)]
pub(super) struct Split {
    /// The index of the lower list. The upper list follows it.
    lower: usize,
    cut: Cut,
}

/// The rule for which values go into the lower list.
#[derive(Clone, Copy, Debug)]
pub(super) enum Cut {
    /// The values up to the first one that reaches this fraction of all values.
    Discrete(Fraction),
    /// The values up to this fraction of the way from the first value to the last one.
    Continuous(Fraction),
    /// [`HASHES_MAX`] different ones.
    Hashes,
}

/// A number from 0 to 1, with an exponent from -18 to 0.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fraction(Scaled);

impl Split {
    /// Adds its parts to the layout.
    pub(super) fn new(cut: Cut, ty: &Type, is_descending: bool, layout: &mut Layout) -> Self {
        let split = Self { lower: layout.lists.len(), cut };
        let is_percentile = !matches!(cut, Cut::Hashes);
        let is_counted = is_percentile || layout.subtracts;
        let all = Keep::All { shown: 1 };
        // Only a subtraction makes a large hash matter again.
        let upper = if is_counted { all } else { Keep::First(0) };
        for (is_descending, keep) in [(!is_descending, all), (is_descending, upper)] {
            let total = is_percentile.then(|| Total::Count(layout.take_sums(1)));
            layout.lists.push(ListRule {
                ty: ty.clone(),
                order: Order::Sorted { is_descending, is_counted },
                keep,
                total,
            });
        }
        layout.splits.push(split);
        split
    }

    /// The index of the list that has this value, or that gets it.
    pub(super) fn list_for(self, value: &Value<'_>, state: &GroupState, layout: &Layout) -> Result<usize, StateError> {
        let lower = &state.lists[self.lower];
        let rule = &layout.lists[self.lower];
        let is_lower = match self.cut {
            Cut::Hashes if lower.different() < HASHES_MAX => true,
            _ => lower.len() > 0 && rule.compare(&lower.get(0, rule)?.1, value).is_le(),
        };
        Ok(self.lower + usize::from(!is_lower))
    }

    /// Moves values until the cut is at its rank. After a merge, each list may also have values that belong to the
    /// other one.
    pub(super) fn balance(
        self,
        state: &mut GroupState,
        layout: &Layout,
        tails: &mut Tails<'_>,
    ) -> Result<(), StateError> {
        while let Some((from, to, wanted)) = self.next_move(state, layout)? {
            levada_model::cancellation_point();
            let (count, value) = state.lists[from].first(&layout.lists[from])?.ok_or(StateError::Damaged)?;
            let count = count.min(wanted);
            let value = value.into_owned();
            state.whole_list(from, layout, tails).subtract(&value, count)?;
            let mut to = state.whole_list(to, layout, tails);
            to.add(&value, count)?;
            to.shorten_head()?;
        }
        Ok(())
    }

    /// A percentile between two values is a `DOUBLE` or a `TIMESTAMP`. Another one has the type of the lists.
    pub(super) fn result(self, state: &GroupState, layout: &Layout) -> Result<Value<'static>, StateError> {
        let [lower, upper] = [self.lower, self.lower + 1].map(|list| state.lists[list].first(&layout.lists[list]));
        let (lower_size, upper_size) = self.sizes(state, layout)?;
        match (self.cut, lower?) {
            (Cut::Hashes, Some((_, Value::Int(largest)))) if lower_size >= HASHES_MAX => {
                let estimate = ((HASHES_MAX - 1) << HASH_BITS) / largest.unsigned_abs().max(1);
                Ok(Value::Int(estimate.max(HASHES_MAX).cast_signed()))
            }
            (Cut::Hashes, _) => Ok(Value::Int(lower_size.cast_signed())),
            (_, None) => Ok(Value::Null),
            (Cut::Discrete(_), Some((_, value))) => Ok(value.into_owned()),
            (Cut::Continuous(fraction), Some((_, value))) => {
                let next = upper?.map_or(value.borrowed(), |(_, next)| next);
                let rest = fraction.of((lower_size + upper_size).saturating_sub(1)).1;
                rest.between(&value, &next).map_err(|_| StateError::Damaged)
            }
        }
    }

    /// The list that must give its first value, the list that gets it, and at most how many times.
    fn next_move(self, state: &GroupState, layout: &Layout) -> Result<Option<(usize, usize, u64)>, StateError> {
        let lower = self.lower;
        let upper = self.lower + 1;
        let (lower_size, upper_size) = self.sizes(state, layout)?;
        let size = lower_size + upper_size;
        let rank = match self.cut {
            _ if size == 0 => return Ok(None),
            Cut::Discrete(fraction) => {
                let (whole, rest) = fraction.of(size);
                (whole + u64::from(rest.0.mantissa > 0)).max(1)
            }
            Cut::Continuous(fraction) => fraction.of(size - 1).0 + 1,
            Cut::Hashes => size.min(HASHES_MAX),
        };
        // A percentile may cut through equal values. A hash is in one list.
        let is_hashes = matches!(self.cut, Cut::Hashes);
        if lower_size != rank {
            let wanted = if is_hashes { u64::MAX } else { lower_size.abs_diff(rank) };
            return Ok(Some(if lower_size > rank { (lower, upper, wanted) } else { (upper, lower, wanted) }));
        }
        let rule = &layout.lists[upper];
        let Some((_, next)) = state.lists[upper].first(rule)? else { return Ok(None) };
        let (_, last) = state.lists[lower].first(rule)?.ok_or(StateError::Damaged)?;
        let order = rule.compare(&next, &last);
        Ok((order.is_lt() || (order.is_eq() && is_hashes)).then_some((upper, lower, u64::MAX)))
    }

    /// Returns the sizes of the lower and the upper list. Percentiles count each value as often as it was added.
    fn sizes(self, state: &GroupState, layout: &Layout) -> Result<(u64, u64), StateError> {
        let [lower, upper] = [self.lower, self.lower + 1].map(|list| match layout.lists[list].total {
            Some(total) => state.sums[total.index()].as_short()?.to_int()?.try_into().ok(),
            None => Some(state.lists[list].different()),
        });
        lower.zip(upper).ok_or(StateError::Damaged)
    }
}

impl Fraction {
    pub(super) const HALF: Self = Self(Scaled { mantissa: 5, exponent: -1 });

    /// Returns `None` unless the value is a number from 0 to 1.
    pub(super) fn new(value: &Value<'_>) -> Option<Self> {
        let number = Scaled::of(value).ok().filter(|number| (0.0..=1.0).contains(&number.to_double()))?;
        let fraction = Self(number.round(FRACTION_DECIMALS_MAX, Rounding::Nearest).trimmed());
        (fraction.0.mantissa <= fraction.one()).then_some(fraction)
    }

    /// The whole part and the rest of its product with a count.
    fn of(self, count: u64) -> (u64, Self) {
        let product = self.0.mantissa * i128::from(count);
        ((product / self.one()) as u64, Self(Scaled { mantissa: product % self.one(), ..self.0 }))
    }

    /// The number or the time at this part of the way between two others. It is rounded only once.
    fn between(self, from: &Value<'_>, to: &Value<'_>) -> Result<Value<'static>, Failure> {
        if let (Value::Timestamp(from, unit), Value::Timestamp(to, _)) = (from, to) {
            let step = ((i128::from(*to) - i128::from(*from)) * self.0.mantissa).div_euclid(self.one());
            return Ok(Value::Timestamp((i128::from(*from) + step) as i64, *unit));
        }
        let rest = Scaled { mantissa: self.one() - self.0.mantissa, ..self.0 };
        let mut sum = ExactSum::of(from)?.times(&ExactSum::Short(rest));
        sum.add(&ExactSum::of(to)?.times(&ExactSum::Short(self.0)));
        Value::double(sum.quotient(1))
    }

    /// The mantissa of 1.
    fn one(self) -> i128 {
        10_i128.pow(self.0.exponent.unsigned_abs())
    }
}

/// What an approximate percentile keeps of a number.
pub(super) fn round(number: Scaled) -> Scaled {
    let digits = number.mantissa.unsigned_abs().checked_ilog10().map_or(0, |log| i64::from(log) + 1);
    number.round(SIGNIFICANT_DIGITS - digits - i64::from(number.exponent), Rounding::Nearest)
}

/// What the approximate count keeps of a value: FNV-1a of its key, mixed as in SplitMix64. Hashes are stored, so it
/// must not change.
pub(super) fn hash(value: &Value<'_>) -> i64 {
    let mut key = Vec::with_capacity(48);
    write_key(value, false, &mut key);
    let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
    for byte in key {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    }
    (SplitMix::mix(hash) >> (u64::BITS - HASH_BITS)).cast_signed()
}
