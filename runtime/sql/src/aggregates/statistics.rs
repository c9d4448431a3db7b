//! The aggregates that are made of a count and exact sums: which sums they have, and their results.

use super::sum::ExactSum;
use crate::functions::{Basis, Statistic};
use crate::scaled::Scaled;
use crate::types::Type;
use crate::value::{Failure, Value};

/// The sums of a statistic, in their stored order. Each statistic has the first ones.
const X: usize = 0;
const XX: usize = 1;
const Y: usize = 2;
const XY: usize = 3;
const YY: usize = 4;

impl Statistic {
    pub(super) fn sum_count(self) -> usize {
        1 + match self {
            Self::Sum | Self::Avg => X,
            Self::StdDev(_) | Self::Variance(_) => XX,
            Self::Covariance(_) => XY,
            Self::Correlation => YY,
        }
    }

    /// Adds the terms of a row to its sums. `sign` is 1 or -1, and `y` is the second argument.
    #[inline]
    pub(super) fn add(self, sign: i128, x: Scaled, y: Option<Scaled>, sums: &mut [ExactSum]) {
        let signed_x = ExactSum::Short(Scaled { mantissa: sign * x.mantissa, ..x });
        sums[X].add(&signed_x);
        if self.sum_count() > XX {
            sums[XX].add(&signed_x.times(&ExactSum::Short(x)));
        }
        let Some(y) = y else { return };
        let signed_y = ExactSum::Short(Scaled { mantissa: sign * y.mantissa, ..y });
        sums[Y].add(&signed_y);
        sums[XY].add(&signed_y.times(&ExactSum::Short(x)));
        if self.sum_count() > YY {
            sums[YY].add(&signed_y.times(&ExactSum::Short(y)));
        }
    }

    /// Computes the statistic from the sums of `count` rows.
    pub(super) fn result(self, count: u64, sums: &[ExactSum], ty: &Type) -> Result<Value<'static>, Failure> {
        if count == 0 {
            return Ok(Value::Null);
        }
        match self {
            Self::Sum => sum_as(&sums[X], ty),
            Self::Avg => Value::double(sums[X].quotient(count)),
            Self::StdDev(basis) | Self::Variance(basis) | Self::Covariance(basis) => {
                let divisor = count - u64::from(basis == Basis::Sample);
                if divisor == 0 {
                    return Ok(Value::Null);
                }
                let factors = if matches!(self, Self::Covariance(_)) { [XY, X, Y] } else { [XX, X, X] };
                let variance = spread(count, sums, factors).quotient(count) / divisor as f64;
                Value::double(if matches!(self, Self::StdDev(_)) { variance.sqrt() } else { variance })
            }
            Self::Correlation => {
                let both = spread(count, sums, [XY, X, Y]);
                let each = spread(count, sums, [XX, X, X]).times(&spread(count, sums, [YY, Y, Y]));
                if each.as_short().is_some_and(|each| each.mantissa == 0) {
                    return Ok(Value::Null);
                }
                // For points on a line, these two are equal. So the result is exactly 1 or -1.
                let square = both.times(&both).quotient(1) / each.quotient(1);
                Value::double(square.sqrt().copysign(both.quotient(1)))
            }
        }
    }
}

/// n Σab - Σa Σb. It is exact, so large numbers that are close together lose nothing.
fn spread(count: u64, sums: &[ExactSum], [ab, a, b]: [usize; 3]) -> ExactSum {
    let mut spread = sums[ab].times(&ExactSum::integer(count.into()));
    spread.add(&sums[a].times(&sums[b]).times(&ExactSum::integer(-1)));
    spread
}

fn sum_as(sum: &ExactSum, ty: &Type) -> Result<Value<'static>, Failure> {
    match ty {
        Type::BigInt => sum.as_short().and_then(Scaled::to_int).map(Value::Int).ok_or(Failure::OVERFLOW),
        Type::Decimal { scale, .. } => {
            let decimal = sum.as_short().and_then(|sum| sum.to_decimal((*scale).into()));
            Value::Decimal(decimal.ok_or(Failure::OVERFLOW)?).cast(ty)
        }
        Type::Json => sum.as_short().map_or_else(|| Value::double(sum.quotient(1)), Scaled::to_number)?.cast(ty),
        _ => Value::double(sum.quotient(1)),
    }
}
