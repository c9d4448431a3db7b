//! Functions of numbers. A result that is no finite number is a failure, because JSON has no form for it.

use std::f64::consts::PI;

use super::prepared::Prepared;
use super::traits::{Compares, Evaluates, Means, Reads, Takes, traits};
use super::{Code, FunctionInfo, expect_types};
use crate::arithmetic;
use crate::call::{Call, Function};
use crate::error::SqlError;
use crate::intervals::INTERVAL;
use crate::operators::expect_numbers;
use crate::scaled::{Rounding, Scaled};
use crate::syntax::Operator;
use crate::types::Type;
use crate::value::{Failure, Value};

const EARTH_RADIUS_KM: f64 = 6_371.0;
const EARTH_RADIUS_MILES: f64 = 3_959.0;

/// The entry for a function from one `DOUBLE` to another.
macro_rules! of_double {
    ($name:literal, $function:expr, $summary:literal, $argument:literal => $result:literal) => {
        FunctionInfo {
            name: $name,
            signatures: &[concat!($name, "(DOUBLE) -> DOUBLE")],
            summary: $summary,
            example: concat!($name, "(", $argument, ")"),
            result: $result,
            arguments: 1..=1,
            traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
            code: Code::Scalar(|call| of_one(call, $function)),
        }
    };
}

pub(super) const FUNCTIONS: &[FunctionInfo] = &[
    FunctionInfo {
        name: "ABS",
        signatures: &["ABS(number) -> number"],
        summary: "The absolute value.",
        example: "ABS(-2.5)",
        result: "2.5",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::First),
        code: Code::Scalar(abs),
    },
    FunctionInfo {
        name: "SIGN",
        signatures: &["SIGN(number) -> INT"],
        summary: "The sign of the number: -1, 0 or 1.",
        example: "SIGN(-2.5)",
        result: "-1",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(sign),
    },
    FunctionInfo {
        name: "ROUND",
        signatures: &["ROUND(number [, places]) -> number"],
        summary: "The number rounded to `places` decimal places. A tie rounds to the larger number. Without `places`, a DOUBLE gives a BIGINT.",
        example: "ROUND(2.675, 2)",
        result: "2.68",
        arguments: 1..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::First),
        code: Code::Scalar(|call| round(call, Rounding::Nearest)),
    },
    FunctionInfo {
        name: "TRUNC",
        signatures: &["TRUNC(number [, places]) -> number"],
        summary: "Like ROUND, but rounds toward zero. A negative `places` truncates digits before the decimal point.",
        example: "TRUNC(12345.67, -3)",
        result: "12000",
        arguments: 1..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::First),
        code: Code::Scalar(|call| round(call, Rounding::TowardZero)),
    },
    FunctionInfo {
        name: "FLOOR",
        signatures: &["FLOOR(number) -> number"],
        summary: "The number rounded down to an integer.",
        example: "FLOOR(-2.5)",
        result: "-3",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::First),
        code: Code::Scalar(|call| round(call, Rounding::Floor)),
    },
    FunctionInfo {
        name: "CEIL",
        signatures: &["CEIL(number) -> number"],
        summary: "The number rounded up to an integer.",
        example: "CEIL(2.1)",
        result: "3",
        arguments: 1..=1,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::First),
        code: Code::Scalar(|call| round(call, Rounding::Ceiling)),
    },
    FunctionInfo {
        name: "MOD",
        signatures: &["MOD(number, number) -> number"],
        summary: "The remainder, like the `%` operator.",
        example: "MOD(-7, 2)",
        result: "-1",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::First),
        code: Code::Scalar(remainder),
    },
    of_double!("SQRT", f64::sqrt, "The square root.", "6.25" => "2.5"),
    of_double!("CBRT", f64::cbrt, "The cube root.", "-8" => "-2.0"),
    of_double!("EXP", f64::exp, "e raised to the given power.", "0" => "1.0"),
    of_double!("LN", f64::ln, "The natural logarithm.", "1" => "0.0"),
    of_double!("LOG2", f64::log2, "The base-2 logarithm.", "8" => "3.0"),
    of_double!("LOG10", f64::log10, "The base-10 logarithm.", "100" => "2.0"),
    FunctionInfo {
        name: "LOG",
        signatures: &["LOG([base DOUBLE,] DOUBLE) -> DOUBLE"],
        summary: "The logarithm to the given base, which defaults to 10.",
        example: "LOG(2, 1024)",
        result: "10.0",
        arguments: 1..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(log),
    },
    FunctionInfo {
        name: "POWER",
        signatures: &["POWER(base DOUBLE, exponent DOUBLE) -> DOUBLE"],
        summary: "The base to the power of the exponent.",
        example: "POWER(2, 10)",
        result: "1024.0",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| of_two(call, f64::powf)),
    },
    FunctionInfo {
        name: "PI",
        signatures: &["PI() -> DOUBLE"],
        summary: "The number π.",
        example: "PI()",
        result: "3.141592653589793",
        arguments: 0..=0,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|_| Ok(Function::new(Type::Double, |_| Ok(Value::Double(PI))))),
    },
    of_double!(
        "RADIANS", f64::to_radians, "The angle converted from degrees to radians.",
        "180" => "3.141592653589793"
    ),
    of_double!(
        "DEGREES", f64::to_degrees, "The angle converted from radians to degrees.",
        "PI()" => "180.0"
    ),
    of_double!("SIN", f64::sin, "The sine of an angle in radians.", "PI() / 2" => "1.0"),
    of_double!("COS", f64::cos, "The cosine.", "PI()" => "-1.0"),
    of_double!("TAN", f64::tan, "The tangent.", "0" => "0.0"),
    of_double!("COT", |angle| angle.tan().recip(), "The cotangent.", "ATAN(1e-3)" => "1000.0"),
    of_double!(
        "ASIN", f64::asin, "The inverse sine, in radians.",
        "1" => "1.5707963267948966"
    ),
    of_double!("ACOS", f64::acos, "The inverse cosine, in radians.", "-1" => "3.141592653589793"),
    of_double!("ATAN", f64::atan, "The inverse tangent, in radians.", "1" => "0.7853981633974483"),
    FunctionInfo {
        name: "ATAN2",
        signatures: &["ATAN2(y DOUBLE, x DOUBLE) -> DOUBLE"],
        summary: "The angle of the point (x, y), from -π to π.",
        example: "ATAN2(0, -1)",
        result: "3.141592653589793",
        arguments: 2..=2,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(|call| of_two(call, f64::atan2)),
    },
    of_double!("SINH", f64::sinh, "The hyperbolic sine.", "0" => "0.0"),
    of_double!("COSH", f64::cosh, "The hyperbolic cosine.", "0" => "1.0"),
    of_double!("TANH", f64::tanh, "The hyperbolic tangent.", "100" => "1.0"),
    FunctionInfo {
        name: "GEO_DISTANCE",
        signatures: &["GEO_DISTANCE(lat1, lon1, lat2, lon2 [, unit STRING]) -> DOUBLE"],
        summary: "The great-circle distance between two points given in degrees. The unit is `km` (the default) or `miles`.",
        example: "ROUND(GEO_DISTANCE(38.72, -9.14, 32.65, -16.91))",
        result: "973",
        arguments: 4..=5,
        traits: traits(Reads::Arguments, Evaluates::All, Takes::Values, Compares::Nothing, Means::Nothing),
        code: Code::Scalar(geo_distance),
    },
];

fn abs(call: &mut Call<'_>) -> Result<Function, SqlError> {
    if call.operands[0].is_interval() {
        return Ok(Function::new(INTERVAL.clone(), |args| {
            let interval = args.interval(0)?;
            Ok(interval.repeated(interval.total_ms()?.signum())?.value())
        }));
    }
    Ok(Function::new(number_type(call)?, |args| {
        Ok(match args.some(0)?.number()? {
            Value::Int(number) => Value::Int(number.checked_abs().ok_or(Failure::OVERFLOW)?),
            Value::Decimal(number) => Value::Decimal(number.abs()),
            Value::Double(number) => Value::Double(number.abs()),
            other => other,
        })
    }))
}

fn sign(call: &mut Call<'_>) -> Result<Function, SqlError> {
    number_type(call)?;
    Ok(Function::new(Type::Int, |args| Ok(Value::Int(args.some(0)?.number()?.compare(&Value::Int(0)) as i64))))
}

fn round(call: &mut Call<'_>, rounding: Rounding) -> Result<Function, SqlError> {
    expect_types(call, 1, &[Type::BigInt])?;
    let has_places = call.len() == 2;
    let places = match has_places.then(|| call.constant(1)) {
        None => 0,
        Some(Some(Value::Int(places))) => (*places).clamp(0, u8::MAX.into()) as u8,
        Some(_) => u8::MAX,
    };
    let ty = match number_type(call)? {
        Type::Double if !has_places && matches!(rounding, Rounding::Nearest | Rounding::TowardZero) => Type::BigInt,
        // One more digit, because 9.9 is rounded to 10.
        Type::Decimal { precision, scale } => Type::decimal(precision - scale + 1, scale.min(places)),
        other => other,
    };
    Ok(Function::new(ty.clone(), move |args| {
        let number = Scaled::of(&args.some(0)?.number()?)?;
        let rounded = number.round(if has_places { args.int(1)? } else { 0 }, rounding);
        if ty == Type::Double { Value::double(rounded.to_double()) } else { rounded.to_number()?.cast(&ty) }
    }))
}

fn remainder(call: &mut Call<'_>) -> Result<Function, SqlError> {
    let operands = call.operands.get_disjoint_mut([0, 1]).expect("it has two arguments");
    let ty = expect_numbers(Operator::Remainder, operands)?;
    Ok(Function::new(ty, |args| arithmetic::remainder(args.some(0)?, args.some(1)?)))
}

fn log(call: &mut Call<'_>) -> Result<Function, SqlError> {
    if call.len() == 1 {
        return of_one(call, f64::log10);
    }
    of_two(call, |base, number| match base {
        ..=0.0 | 1.0 => f64::NAN,
        // The quotient would be 2.9999999999999996 for 1000.
        10.0 => number.log10(),
        _ => number.log2() / base.log2(),
    })
}

/// The haversine formula.
fn geo_distance(call: &mut Call<'_>) -> Result<Function, SqlError> {
    expect_types(call, 0, &[const { Type::Double }; 4])?;
    let radius = Prepared::optional(call, 4, EARTH_RADIUS_KM, "the unit is unknown", |unit| {
        match &*unit.to_ascii_lowercase() {
            "km" | "kilometer" | "kilometers" | "kilometre" | "kilometres" => Ok(EARTH_RADIUS_KM),
            "mi" | "mile" | "miles" => Ok(EARTH_RADIUS_MILES),
            _ => Err("unknown unit: expected 'km' or 'miles'".to_owned()),
        }
    })?;
    Ok(Function::new(Type::Double, move |args| {
        let lat1 = args.double(0)?;
        let lon1 = args.double(1)?;
        let lat2 = args.double(2)?;
        let lon2 = args.double(3)?;
        if lat1.abs().max(lat2.abs()) > 90.0 || lon1.abs().max(lon2.abs()) > 180.0 {
            return Err(Failure::Invalid("expected latitudes from -90 to 90, and longitudes from -180 to 180"));
        }
        let [north, east] = [lat2 - lat1, lon2 - lon1].map(|degrees| (degrees.to_radians() / 2.0).sin().powi(2));
        let haversine = north + east * lat1.to_radians().cos() * lat2.to_radians().cos();
        Value::double(2.0 * haversine.sqrt().min(1.0).asin() * *radius.get(args)?)
    }))
}

pub(super) fn of_one(call: &mut Call<'_>, function: fn(f64) -> f64) -> Result<Function, SqlError> {
    call.expect(0, &Type::Double)?;
    Ok(Function::new(Type::Double, move |args| Value::double(function(args.double(0)?))))
}

fn of_two(call: &mut Call<'_>, function: fn(f64, f64) -> f64) -> Result<Function, SqlError> {
    expect_types(call, 0, &[Type::Double, Type::Double])?;
    Ok(Function::new(Type::Double, move |args| Value::double(function(args.double(0)?, args.double(1)?))))
}

/// The type of the first argument, which must be a number. JSON stays JSON, so that it keeps its digits.
fn number_type(call: &mut Call<'_>) -> Result<Type, SqlError> {
    call.operands[0].read_literal(&Type::Double);
    if call.ty(0).is_number() || *call.ty(0) == Type::Json {
        return Ok(call.ty(0).clone());
    }
    call.expect(0, &Type::Double)?;
    Ok(Type::Double)
}
