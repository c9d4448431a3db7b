//! The type that a value has in PostgreSQL, as the set of roles in which Levada treats the value in the same way. An
//! `integer` has the roles of `integer`, `bigint`, `numeric` and `double precision`. So the common type of several
//! values is the intersection of their roles. Not here: the operations that accept each role (`rules`).

use std::net::IpAddr;

use super::database::REAL_NAME;
use super::{DatabaseMeaning, Meaning};
use crate::functions::uuid_text;
use crate::types::Type;

/// One bit for each role, from the narrowest type to the widest. The upper half has the roles of an array's elements.
pub(super) type Roles = u128;

pub(super) const TEXT: Roles = 1;
/// `char(n)`.
pub(super) const PADDED: Roles = 1 << 1;
pub(super) const ENUM: Roles = 1 << 2;
pub(super) const UUID: Roles = 1 << 3;
/// A type such as `inet`, whose values are equal exactly if their texts are. A literal can have another spelling.
pub(super) const CANONICAL: Roles = 1 << 4;
/// A string that is not compared. It is the narrowest role of `citext`.
pub(super) const CHARS: Roles = 1 << 5;
pub(super) const BOOLEAN: Roles = 1 << 6;
/// An `integer` that cannot be negative.
pub(super) const NATURAL: Roles = 1 << 7;
pub(super) const INT: Roles = 1 << 8;
pub(super) const BIGINT: Roles = 1 << 9;
/// A `numeric` with all its digits. Its type in Levada can be an integer.
pub(super) const NUMERIC: Roles = 1 << 10;
/// A `numeric` whose last digits can differ, such as a mean.
pub(super) const INEXACT: Roles = 1 << 11;
pub(super) const DOUBLE: Roles = 1 << 12;
pub(super) const REAL: Roles = 1 << 13;
pub(super) const DATE: Roles = 1 << 14;
/// `timestamp without time zone`.
pub(super) const LOCAL: Roles = 1 << 15;
pub(super) const MOMENT: Roles = 1 << 16;
pub(super) const TIME: Roles = 1 << 17;
/// The difference of two times. It has fewer than 24 hours besides its days.
pub(super) const SPAN: Roles = 1 << 18;
/// An `interval` that is a number of milliseconds in Levada.
pub(super) const LENGTH: Roles = 1 << 19;
pub(super) const INTERVAL: Roles = 1 << 20;
/// An `interval` column, which is a string in Levada.
pub(super) const INTERVAL_TEXT: Roles = 1 << 21;
pub(super) const BYTES: Roles = 1 << 22;
/// A whole JSON value. Unlike a field, it is not expected to be JSON's `null`.
pub(super) const DOCUMENT: Roles = 1 << 23;
pub(super) const JSON: Roles = 1 << 24;
/// Any other type that is mirrored as a string.
pub(super) const OTHER: Roles = 1 << 25;
pub(super) const ROW: Roles = 1 << 26;
/// The value's cast to a string gives the same text as in PostgreSQL.
pub(super) const PRINTED: Roles = 1 << 27;
/// `TO_JSON` gives PostgreSQL's value.
pub(super) const SERIALIZED: Roles = 1 << 28;
/// A string literal that is not empty.
pub(super) const FILLED: Roles = 1 << 29;
/// The name of a time zone. PostgreSQL reads an offset such as `+02:00` with the opposite sign.
pub(super) const ZONE: Roles = 1 << 30;
/// A regular expression that both systems read in the same way.
pub(super) const PATTERN: Roles = 1 << 31;
/// Such a pattern with at most one `+`, and no other choice. So the first match is also the longest, as in PostgreSQL.
pub(super) const GREEDY: Roles = 1 << 32;
/// A string literal without a backslash.
pub(super) const UNESCAPED: Roles = 1 << 33;
/// A value whose `DOUBLE` has all the bits of PostgreSQL's number. A mean or a logarithm can differ in the last ones.
pub(super) const EXACT: Roles = 1 << 34;
/// An `integer`, but no negative literal. In Levada's own queries, such a literal counts from the end.
pub(super) const POSITION: Roles = 1 << 35;
/// JSON or a row whose numbers have the same text as in PostgreSQL, so that `->>` can read them.
pub(super) const SAME_DIGITS: Roles = 1 << 36;
/// An array inside another array: a further dimension, or a domain over an array. A declaration does not say which.
const INNER_ARRAY: Roles = 1 << 37;

pub(super) const ANY: Roles = Roles::MAX;
pub(super) const ARRAYS: Roles = ANY << ELEMENT_SHIFT;
/// The roles that are types. The others are properties.
pub(super) const TYPES: Roles = with_arrays((PRINTED - 1) | INNER_ARRAY);
pub(super) const ZONED: Roles = MOMENT | SERIALIZED;

const ELEMENT_SHIFT: u32 = 64;
/// A value with one of the roles on the left also has those on the right. A row can extend an earlier one.
const IMPLIED: [(Roles, Roles); 16] = [
    (TEXT, ZONE),
    (TEXT | ENUM | UUID, CHARS),
    (NATURAL, INT),
    (INT, BIGINT | POSITION),
    (BIGINT, NUMERIC),
    (NUMERIC, INEXACT | EXACT),
    (INEXACT, DOUBLE),
    (DATE, LOCAL),
    (LOCAL, MOMENT),
    (SPAN, LENGTH),
    (LENGTH, INTERVAL),
    (DOCUMENT, JSON),
    (JSON | ROW, SAME_DIGITS),
    (CHARS | BIGINT | DATE | INTERVAL_TEXT | OTHER, PRINTED),
    (CHARS | PADDED | CANONICAL | BOOLEAN | EXACT | REAL | BYTES | JSON, SERIALIZED),
    (DATE | TIME | INTERVAL_TEXT, SERIALIZED),
];

/// What is known about a value that is computed from mirrored columns and constants. Other values have none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::plan) struct PostgresType {
    pub(super) roles: Roles,
    /// The type of its column, if SQL lacks that.
    pub(super) origin: Option<DatabaseMeaning>,
}

impl PostgresType {
    /// Creates a type with these roles and all roles that they imply.
    pub(super) fn new(roles: Roles) -> Self {
        Self { roles: with_implied(roles), origin: None }
    }

    /// Returns the type of a mirrored column or of a cast.
    pub(in crate::plan) fn of_sql(sql_type: &Type, meaning: Option<&Meaning>) -> Self {
        let origin = if let Some(Meaning::Database(origin)) = meaning { Some(origin.clone()) } else { None };
        let roles = match (sql_type, &origin) {
            (Type::Array(element), _) => return Self::of_sql(element, meaning).into_array(),
            (Type::String, Some(DatabaseMeaning::Enum(_))) => ENUM,
            (Type::String, Some(DatabaseMeaning::Citext)) => CHARS,
            (Type::String, Some(DatabaseMeaning::Uuid)) => UUID,
            (Type::String, Some(DatabaseMeaning::Padded(_))) => PADDED,
            (_, Some(DatabaseMeaning::Text(name))) => match name.as_str() {
                "interval" => INTERVAL_TEXT,
                "inet" => CANONICAL,
                REAL_NAME => REAL,
                "bit" | "varbit" | "money" | "macaddr" | "macaddr8" | "oid" | "tsvector" => CANONICAL | PRINTED,
                "int4range" | "int8range" | "daterange" | "tsrange" | "tstzrange" => CANONICAL | PRINTED,
                _ => OTHER,
            },
            (Type::Null, _) => ANY,
            (Type::String, _) => TEXT,
            (Type::Boolean, _) => BOOLEAN,
            (Type::Int, _) => INT,
            (Type::BigInt, _) => BIGINT,
            (Type::Decimal { .. }, _) if *sql_type == Type::ANY_DIGITS => NUMERIC,
            (Type::Decimal { .. }, _) => NUMERIC | PRINTED,
            (Type::Double, _) => DOUBLE | EXACT,
            (Type::Bytes, _) => BYTES,
            (Type::Date, _) => DATE,
            (Type::Time, _) => TIME,
            (Type::Timestamp, _) if meaning.is_some_and(Meaning::is_local) => LOCAL,
            (Type::Timestamp, _) => ZONED,
            (Type::Json, _) => DOCUMENT,
            (Type::Map(_) | Type::Struct(_), _) => ROW,
        };
        Self { origin, ..Self::new(roles) }
    }

    pub(super) fn of_number(digits: &str) -> Self {
        let roles = match digits.parse::<i64>() {
            Ok(number) if i32::try_from(number).is_err() => BIGINT,
            Ok(0..) => NATURAL,
            Ok(_) => INT,
            Err(_) if digits.contains(['e', 'E']) => INEXACT | EXACT,
            Err(_) => NUMERIC | PRINTED,
        };
        let is_real = digits.parse::<f32>().ok().map(f64::from) == digits.parse().ok();
        let known = Self::new(roles | role_if(is_real, REAL));
        Self { roles: known.roles & !role_if(digits.starts_with('-'), POSITION), ..known }
    }

    /// A string literal takes the type of the value beside it. It has the role of each type that reads it correctly.
    pub(super) fn of_literal(text: &str) -> Self {
        let roles = [
            with_implied(TEXT | PADDED | ENUM) & !ZONE,
            role_if(truth_of(text).is_some() && !text.trim().starts_with(['o', 'O', '0', '1']), BOOLEAN),
            role_if(text.trim() != "null", with_implied(DOCUMENT)),
            role_if(!text.is_empty(), FILLED),
            role_if(text.contains('/') || text.eq_ignore_ascii_case("UTC"), ZONE),
            role_if(is_common_pattern(text), PATTERN | role_if(is_greedy_pattern(text), GREEDY)),
            role_if(!text.contains('\\'), UNESCAPED),
            role_if(uuid_text(text).is_ok_and(|usual| usual == text), UUID),
            role_if(text.parse::<IpAddr>().is_ok_and(|address| address.to_string() == text), CANONICAL),
            if text.parse::<f64>().is_ok_and(f64::is_finite) { Self::of_number(text).roles } else { 0 },
            time_roles(text),
        ];
        Self { roles: roles.into_iter().fold(0, |all, role| all | role), origin: None }
    }

    /// Returns the type of a value that has this type in some rows, and the other type in the rest.
    pub(in crate::plan) fn merged(self, other: &Self) -> Self {
        let mut roles = self.roles & other.roles;
        // PostgreSQL reads a literal as the other type, and so gives `'A0EE…'` beside a `uuid` in lower case.
        for (literal, typed) in [(&self, other), (other, &self)] {
            if literal.is_literal() && !typed.is_literal() && literal.roles & narrowest(typed.roles) == 0 {
                roles = 0;
            }
        }
        // Levada gives all numbers the same number of digits.
        if roles & (TEXT | BIGINT) == 0 && roles & DOUBLE != 0 {
            roles &= !PRINTED;
        }
        if let (Some(DatabaseMeaning::Padded(one)), Some(DatabaseMeaning::Padded(two))) = (&self.origin, &other.origin)
            && one != two
        {
            roles &= !with_arrays(PADDED);
        }
        Self { roles, origin: self.origin.or_else(|| other.origin.clone()) }
    }

    /// An array of arrays has no known operations on its elements.
    pub(super) fn into_array(self) -> Self {
        let roles = if self.is_array() { INNER_ARRAY } else { self.roles };
        Self { roles: roles << ELEMENT_SHIFT, ..self }
    }

    /// Any other value stays as it is.
    pub(super) fn into_element(self) -> Self {
        if self.is_array() { Self { roles: self.roles >> ELEMENT_SHIFT, ..self } } else { self }
    }

    pub(super) fn is_array(&self) -> bool {
        self.roles & !ARRAYS == 0
    }

    pub(super) fn is_array_of_arrays(&self) -> bool {
        self.roles == INNER_ARRAY << ELEMENT_SHIFT
    }

    /// Whether it has one of these roles, and is not only NULL.
    pub(super) fn is(&self, roles: Roles) -> bool {
        self.roles & roles != 0 && self.roles != ANY
    }

    /// Returns whether the value, or each element of an array, keeps PostgreSQL's text inside JSON.
    pub(super) fn has_same_digits(&self) -> bool {
        !self.is(with_arrays(DOUBLE | REAL | JSON | ROW)) || self.is(with_arrays(PRINTED | SAME_DIGITS))
    }

    /// Returns whether this is a string literal or NULL. Only these can be both a `text` and an enum.
    fn is_literal(&self) -> bool {
        self.roles & TEXT != 0 && self.roles & ENUM != 0
    }
}

/// The roles, and those of an array of such values.
pub(super) const fn with_arrays(roles: Roles) -> Roles {
    roles | (roles << ELEMENT_SHIFT)
}

/// The role that PostgreSQL gives to a literal beside a value with these roles.
pub(super) fn narrowest(roles: Roles) -> Roles {
    roles.isolate_lowest_one()
}

pub(super) fn role_if(has_role: bool, role: Roles) -> Roles {
    if has_role { role } else { 0 }
}

/// PostgreSQL's spellings of a boolean. Without a cast, Levada reads neither `on` and `off`, nor digits.
pub(super) fn truth_of(text: &str) -> Option<bool> {
    match &*text.trim().to_ascii_lowercase() {
        "t" | "true" | "y" | "yes" | "on" | "1" => Some(true),
        "f" | "false" | "n" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

fn with_implied(roles: Roles) -> Roles {
    IMPLIED.iter().fold(roles, |roles, (own, implied)| roles | role_if(roles & own != 0, *implied))
}

/// Returns a time literal's roles. Only ISO 8601 with whole milliseconds is known to be read correctly. PostgreSQL
/// ignores the offset of a local time.
fn time_roles(text: &str) -> Roles {
    let Some((day, rest)) = text.split_at_checked(10).filter(|(day, _)| has_shape(day, "0000-00-00")) else {
        return role_if(is_clock(text), TIME);
    };
    let Some(time) = rest.strip_prefix([' ', 'T']) else { return role_if(day == text, DATE | LOCAL | MOMENT) };
    let (clock, offset) = time.split_at(time.find(['Z', '+', '-']).unwrap_or(time.len()));
    let digits = offset.get(1..).unwrap_or_default();
    let is_known = is_clock(clock) && ["", "00", "0000", "00:00"].iter().any(|shape| has_shape(digits, shape));
    role_if(is_known, MOMENT | role_if(digits.trim_matches(['0', ':']).is_empty(), LOCAL))
}

fn is_clock(text: &str) -> bool {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    (has_shape(text, "00:00") || has_shape(whole, "00:00:00")) && fraction.trim_end_matches('0').len() <= 3
}

/// A `0` in the shape stands for any digit.
fn has_shape(text: &str, shape: &str) -> bool {
    text.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte }).eq(shape.bytes())
}

/// A number is no pattern, because it can be the position in `SUBSTR`.
fn is_greedy_pattern(pattern: &str) -> bool {
    !pattern.contains(['|', '(', '?', '*', '{']) && pattern.matches('+').count() <= 1 && pattern.parse::<i32>().is_err()
}

/// The operator `~` puts one of the two flags before its pattern.
fn is_common_pattern(pattern: &str) -> bool {
    let mut rest = pattern;
    while let Some((_, escaped)) = rest.split_once('\\') {
        let Some(after) = escaped.strip_prefix(|char: char| r"dDsSwWnrt\.^$*+?()[]{}|/-".contains(char)) else {
            return false;
        };
        rest = after;
    }
    let groups = pattern.replace("(?:", "");
    matches!(pattern, "(?s)" | "(?is)")
        || !["(?", "&&", "--", "~~", "[[.", "[[=", ":<:", ":>:"].iter().any(|special| groups.contains(special))
}
