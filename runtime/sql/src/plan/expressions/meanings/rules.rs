//! The operations that are known to give PostgreSQL's result, by the roles of their operands. Not here: comparisons
//! (`comparisons`), and the conditions that roles cannot express (`operations`).

use super::roles::{
    ANY, ARRAYS, BIGINT, BOOLEAN, BYTES, CANONICAL, CHARS, DATE, DOCUMENT, DOUBLE, EXACT, FILLED, GREEDY, INEXACT, INT,
    INTERVAL, INTERVAL_TEXT, JSON, LENGTH, LOCAL, MOMENT, NATURAL, NUMERIC, PADDED, PATTERN, POSITION, PRINTED, REAL,
    ROW, Roles, SERIALIZED, SPAN, TEXT, TIME, TYPES, UNESCAPED, ZONE, ZONED, with_arrays,
};

const INTERVALS: Roles = INTERVAL | INTERVAL_TEXT;
/// Unlike a cast, `CONCAT` keeps the padding of `char(n)`, and adds no mask to `inet`.
const OUTPUT: Roles = PRINTED | PADDED | CANONICAL;
const IN_JSON: Roles = with_arrays(SERIALIZED);
const WHOLE: Roles = NUMERIC | PRINTED;

const ROOTS_AND_LOGARITHMS: &str = "SQRT EXP LN LOG LOG10 POWER";
const OF_DOUBLES: &str = "CBRT DEGREES RADIANS SIN COS TAN COT ASIN ACOS ATAN ATAN2 SINH COSH TANH";
const ROUNDINGS: &str = "ROUND TRUNC FLOOR CEIL SIGN";
const OF_PAIRS: &str = "CORR COVAR_POP COVAR_SAMP PERCENTILE_CONT";
const STATISTICS: &str = "AVG STDDEV_SAMP STDDEV_POP VAR_SAMP VAR_POP";
const PARTS_OF_DAY: &str = "hour minute";
const PARTS_OF_DATE: &str = "decade year isoyear quarter month week day doy dow isodow";

/// PostgreSQL rounds a tie of `numeric` away from zero, and one of `double precision` to the even number.
const ROUND_AWAY: &str = "CASE WHEN x < 0 THEN -ROUND(-x) ELSE ROUND(x) END";
const ROUND_AWAY_TO: &str = "CASE WHEN x < 0 THEN -ROUND(-x, y) ELSE ROUND(x, y) END";
/// `ROUND` would replace the last digits of a large whole `DOUBLE` with zeros.
const ROUND_TO_EVEN: &str =
    "CASE WHEN x % 1 = 0 THEN CAST(x AS BIGINT) WHEN x % 2 IN (0.5, -1.5) THEN ROUND(x) - 1 ELSE ROUND(x) END";
/// PostgreSQL converts only so many digits of a `double precision` to a `numeric`.
const FIFTEEN_DIGITS: &str = "CASE WHEN x = 0 THEN x ELSE ROUND(x, CAST(14 - FLOOR(LOG10(ABS(x))) AS BIGINT)) END";
/// For a negative length or an empty string, Levada gives NULL, or finds that string between all characters.
const PAD_LEFT: &str = "CASE WHEN y < 0 THEN LEFT(x || z, 0) WHEN z = '' THEN LEFT(x, y) ELSE LPAD(x, y, z) END";
const PAD_RIGHT: &str = "CASE WHEN y < 0 THEN LEFT(x || z, 0) WHEN z = '' THEN LEFT(x, y) ELSE RPAD(x, y, z) END";
const SPLIT_OR_WHOLE: &str = "CASE WHEN y = '' THEN REPEAT(x, 2 - ABS(z)) ELSE SPLIT_PART(x, y, z) END";
/// The positions before the first one count for the length, but have no characters.
const CUT_START: &str = "SUBSTRING(x, CASE WHEN y < 1 THEN 1 ELSE y END, \
    CASE WHEN y >= 1 THEN z WHEN y + z < 1 THEN 0 ELSE y + z - 1 END)";
const REPLACE_ALL: &str = r"REGEXP_REPLACE(x, '(?s)' || y, REPLACE(z, '$', '\$'))";
const BASE64_LINES: &str = "REGEXP_REPLACE(FROM_BYTES(x, 'base64'), '[^=]{76}', '$0' || CHR(10))";
/// Each character that is no letter or digit ends a word.
const CAPITALIZE: &str = "ARRAY_JOIN(TRANSFORM(REGEXP_EXTRACT_ALL('(?s)[\\p{L}\\p{Nd}]+|.', x), \
    word => WARN_IF(INITCAP(word), LEN(INITCAP(word)) > LEN(word), 'longer than its word')), '')";
const PLAIN_BYTES: &str =
    r"WARN_IF(TO_BYTES(x, 'utf8'), STRPOS(x, '\') > 0, 'of a string with escapes: write TO_BYTES(…, ''hex'')')";
const WITHOUT_KEY: &str = "CASE WHEN y IS NULL THEN NULL \
    WHEN CONTAINS_ALL(x, '{}') THEN CAST(FILTER(CAST(x AS MAP<STRING, JSON>), (k, v) => k <> y) AS JSON) \
    ELSE CAST(FILTER(CAST(x AS ARRAY<JSON>), v => TO_JSON_STRING(v) <> TO_JSON_STRING(y)) AS JSON) END";
/// PostgreSQL's year has 5.25 days more than 12 months of 30 days.
const EPOCH: &str = "DATE_PART(x, y) + DATE_PART('year', y) * 453600";
const EPOCH_OF_TEXT: &str = "DATE_PART(x, INTERVAL(y)) + DATE_PART('year', INTERVAL(y)) * 453600";

/// The first matching row applies. Casts begin with `::`, and the parts of `EXTRACT` are in lower case.
const RULES: &[Rule] = &[
    // Arithmetic.
    right("+ * / % MOD", &[NATURAL], NATURAL),
    right("ABS", &[INT], NATURAL),
    right("+ - * / % MOD", &[INT], INT),
    right("+ - * / % MOD ABS", &[BIGINT], BIGINT),
    passes("+ - * % MOD ABS", &[NUMERIC], Gives::Common),
    right("+ - * / ABS", &[INEXACT], INEXACT),
    right("+ - * / ABS", &[EXACT], DOUBLE | EXACT),
    right("+ - * / ABS", &[DOUBLE], DOUBLE),
    right("ABS", &[REAL], REAL),
    // Functions of numbers. For an integer, PostgreSQL chooses the variant for `double precision`.
    right("TRUNC", &[INEXACT, INT], INEXACT | EXACT),
    right("ROUND", &[BIGINT, NATURAL], NUMERIC),
    corrected("ROUND", &[INEXACT, INT], INEXACT | EXACT, ROUND_AWAY_TO),
    right("ROUND TRUNC", &[DOUBLE, INT], DOUBLE | EXACT),
    right(ROUNDINGS, &[INT], DOUBLE | EXACT | PRINTED),
    right(ROUNDINGS, &[BIGINT], DOUBLE),
    corrected("ROUND", &[INEXACT], WHOLE, ROUND_AWAY),
    corrected("ROUND", &[DOUBLE | REAL], DOUBLE | EXACT, ROUND_TO_EVEN),
    right("TRUNC SIGN", &[INEXACT], WHOLE),
    right("FLOOR CEIL", &[NUMERIC], WHOLE),
    right("FLOOR CEIL", &[INEXACT], NUMERIC),
    right("TRUNC FLOOR CEIL SIGN", &[DOUBLE | REAL], DOUBLE | EXACT),
    right(ROOTS_AND_LOGARITHMS, &[BIGINT], DOUBLE),
    right(ROOTS_AND_LOGARITHMS, &[INEXACT], INEXACT),
    right(ROOTS_AND_LOGARITHMS, &[DOUBLE], DOUBLE),
    right(OF_DOUBLES, &[DOUBLE], DOUBLE),
    right("PI", &[], DOUBLE | EXACT),
    // Strings. A `char(n)` loses its padding in a position that takes only `text`.
    right("||", &[PATTERN], TEXT | PATTERN),
    right("||", &[PRINTED | BOOLEAN], TEXT),
    right("CONCAT", &[OUTPUT], TEXT),
    right("CONCAT_WS", &[CHARS, OUTPUT], TEXT),
    right("LIKE", &[TEXT | PADDED, TEXT], BOOLEAN),
    right("~", &[TEXT | PADDED, PATTERN], BOOLEAN),
    right("~*", &[CHARS | PADDED, PATTERN], BOOLEAN),
    corrected("REGEXP_LIKE", &[TEXT, PATTERN], BOOLEAN, "REGEXP_LIKE(x, '(?s)' || y)"),
    // `ILIKE` is `LIKE` with this function.
    passes("LCASE", &[TEXT | PADDED], Gives::Common),
    right("LOWER UPPER LCASE UCASE REVERSE", &[CHARS], TEXT),
    right("MD5", &[CHARS | BYTES], TEXT),
    right("LEN LENGTH ASCII", &[CHARS | BYTES], NATURAL),
    right("CHR", &[INT], TEXT),
    right("LEFT RIGHT REPEAT", &[CHARS, INT], TEXT),
    right("SUBSTR", &[CHARS, NATURAL, INT], TEXT),
    corrected("SUBSTRING", &[CHARS, NATURAL, INT], TEXT, "SUBSTR(x, y, z)"),
    corrected("SUBSTR SUBSTRING", &[CHARS, POSITION, INT], TEXT, CUT_START),
    right("SUBSTR SUBSTRING", &[CHARS, NATURAL], TEXT),
    corrected("SUBSTR SUBSTRING", &[CHARS, POSITION], TEXT, "SUBSTR(x, CASE WHEN y < 1 THEN 1 ELSE y END)"),
    added("SUBSTR SUBSTRING", &[CHARS, GREEDY], TEXT, "REGEXP_EXTRACT('(?s)' || y, x)"),
    added("REGEXP_REPLACE:g", &[TEXT, GREEDY, UNESCAPED, TEXT], TEXT, REPLACE_ALL),
    added("ENCODE:hex", &[BYTES, TEXT], TEXT, "LOWER(FROM_BYTES(x, 'hex'))"),
    added("ENCODE:base64", &[BYTES, TEXT], TEXT, BASE64_LINES),
    once("INITCAP", &[CHARS], TEXT, CAPITALIZE),
    corrected("SUBSTRING", &[BYTES, POSITION, INT], BYTES, CUT_START),
    added("SUBSTR", &[BYTES, POSITION, INT], BYTES, CUT_START),
    once("SHA256", &[BYTES], BYTES, "TO_BYTES(SHA256(x), 'hex')"),
    right("LPAD RPAD", &[CHARS, NATURAL, FILLED], TEXT),
    corrected("LPAD", &[CHARS, INT, CHARS], TEXT, PAD_LEFT),
    corrected("RPAD", &[CHARS, INT, CHARS], TEXT, PAD_RIGHT),
    right("TRIM LTRIM RTRIM", &[CHARS, CHARS], TEXT),
    corrected("TRIM", &[CHARS | PADDED], TEXT, "TRIM(x, ' ')"),
    corrected("LTRIM", &[CHARS], TEXT, "LTRIM(x, ' ')"),
    corrected("RTRIM", &[CHARS | PADDED], TEXT, "RTRIM(x, ' ')"),
    right("STRPOS", &[TEXT], NATURAL),
    right("STARTS_WITH", &[CHARS], BOOLEAN),
    right("REPLACE", &[TEXT, FILLED, TEXT], TEXT),
    corrected("REPLACE", &[TEXT], TEXT, "CASE WHEN y = '' THEN x || LEFT(z, 0) ELSE REPLACE(x, y, z) END"),
    right("SPLIT_PART", &[TEXT, FILLED, INT], TEXT),
    corrected("SPLIT_PART", &[TEXT, TEXT, INT], TEXT, SPLIT_OR_WHOLE),
    // Times.
    right("+ -", &[DATE, INT], DATE),
    right("+", &[INT, DATE], DATE),
    corrected("+", &[DATE, TIME], LOCAL, "CAST(x AS TIMESTAMP) + (y - TIME '00:00')"),
    right("-", &[DATE, DATE], INT),
    right("-", &[MOMENT, MOMENT], SPAN),
    right("-", &[TIME, TIME], SPAN),
    right("+ -", &[LOCAL, INTERVALS], LOCAL),
    right("+", &[INTERVALS, LOCAL], LOCAL),
    right("+ -", &[MOMENT, INTERVALS], ZONED),
    right("+", &[INTERVALS, MOMENT], ZONED),
    right("DATE_ADD", &[MOMENT, INTERVAL], ZONED),
    right("+ -", &[TIME, INTERVALS], TIME),
    right("+ -", &[LENGTH], LENGTH),
    right("+ -", &[INTERVALS], INTERVAL),
    right("* /", &[INTERVALS, DOUBLE], INTERVAL),
    right("*", &[DOUBLE, INTERVALS], INTERVAL),
    right("INTERVAL", &[TEXT | INTERVAL_TEXT], INTERVAL),
    added("INTERVAL", &[TIME], LENGTH, "x - TIME '00:00'"),
    right("NOW", &[], ZONED),
    right("CURRENT_DATE", &[], DATE),
    right("DATE", &[MOMENT], DATE),
    right("MAKE_DATE", &[INT], DATE),
    right("TO_TIMESTAMP", &[DOUBLE], ZONED),
    right("TO_CHAR", &[MOMENT, TEXT], TEXT),
    right("DATE_TRUNC", &[TEXT, MOMENT, ZONE], ZONED),
    right("DATE_TRUNC", &[TEXT, DATE], ZONED),
    right("DATE_TRUNC", &[TEXT, LOCAL], LOCAL),
    right("DATE_TRUNC", &[TEXT, MOMENT], ZONED),
    right(PARTS_OF_DATE, &[TEXT, MOMENT], WHOLE),
    right(PARTS_OF_DAY, &[TEXT, MOMENT | TIME | SPAN], WHOLE),
    right("day", &[TEXT, SPAN], WHOLE),
    added("year month", &[TEXT, INTERVAL_TEXT], WHOLE, "DATE_PART(x, INTERVAL(y))"),
    right("millisecond", &[TEXT, MOMENT | TIME | SPAN], NUMERIC),
    once("second", &[TEXT, MOMENT | TIME | SPAN], INEXACT | EXACT, "DATE_PART('millisecond', y) / 1000.0"),
    right("epoch", &[TEXT, MOMENT | TIME | LENGTH], INEXACT | EXACT),
    corrected("epoch", &[TEXT, INTERVAL], INEXACT, EPOCH),
    corrected("epoch", &[TEXT, INTERVAL_TEXT], INEXACT, EPOCH_OF_TEXT),
    // JSON and arrays.
    right("TO_JSON JSON_AGG JSON_BUILD_ARRAY", &[IN_JSON], DOCUMENT),
    right("JSON_BUILD_OBJECT", &[OUTPUT, IN_JSON], DOCUMENT),
    right("JSON_BUILD_ARRAY JSON_BUILD_OBJECT", &[], DOCUMENT),
    right("JSONB_CONCAT", &[JSON], DOCUMENT),
    added("-", &[JSON, FILLED], DOCUMENT, WITHOUT_KEY),
    right("JSON_ARRAY_LENGTH", &[JSON], NATURAL),
    right("CONTAINS_ALL CONTAINS_ANY", &[JSON | ARRAYS], BOOLEAN),
    right("ARRAY_ANY", &[ANY], BOOLEAN),
    right("CARDINALITY", &[ARRAYS], NATURAL),
    right("ARRAY_LENGTH", &[ANY], NATURAL),
    passes("GENERATE_ARRAY", &[NUMERIC], Gives::Array),
    right("GENERATE_ARRAY", &[MOMENT, MOMENT, INTERVAL], with_arrays(ZONED) & ARRAYS),
    passes("[]", &[ARRAYS, NATURAL], Gives::Element),
    Rule { template: Some("x[CASE WHEN y > 0 THEN y END]"), ..passes("[]", &[ARRAYS, POSITION], Gives::Element) },
    passes("EXPLODE", &[ARRAYS], Gives::Element),
    passes("ARRAY_REMOVE", &[ARRAYS, ANY], Gives::Widened),
    passes("ARRAY_SORT", &[ARRAYS], Gives::First),
    // Aggregates and window functions.
    right("COUNT ROW_NUMBER RANK DENSE_RANK", &[], BIGINT),
    right("PERCENT_RANK CUME_DIST", &[], DOUBLE | EXACT),
    right("NTILE", &[INT], NATURAL),
    right("COUNT COUNT_DISTINCT", &[TYPES & !JSON], BIGINT),
    right("SUM", &[INT], BIGINT),
    right("SUM", &[BIGINT], WHOLE),
    passes("SUM", &[NUMERIC], Gives::First),
    right("SUM", &[INEXACT], INEXACT),
    right("SUM", &[DOUBLE], DOUBLE),
    right("SUM AVG", &[LENGTH], LENGTH),
    right(STATISTICS, &[INEXACT], INEXACT),
    right(STATISTICS, &[DOUBLE], DOUBLE),
    right(OF_PAIRS, &[DOUBLE], DOUBLE),
    right("BOOL_AND BOOL_OR", &[BOOLEAN], BOOLEAN),
    right("STRING_AGG", &[CHARS], TEXT),
    passes("ARRAY_AGG", &[ANY], Gives::Array),
    passes("MIN MAX ANY_VALUE FIRST_VALUE LAST_VALUE NTH_VALUE", &[ANY], Gives::First),
    passes("PERCENTILE_DISC", &[DOUBLE, ANY], Gives::Last),
    right("IS_NULL", &[TYPES & !ROW], BOOLEAN),
    // Casts. They have the type of their target, and a template replaces only their operand.
    right("::INT", &[BIGINT | BOOLEAN | CHARS], ANY),
    corrected("::INT", &[INEXACT | JSON], ANY, ROUND_AWAY),
    corrected("::INT", &[DOUBLE | REAL], ANY, ROUND_TO_EVEN),
    right("::NUMBER", &[DOUBLE | CHARS | JSON], ANY),
    right("::DECIMAL", &[INEXACT | CHARS | JSON], ANY),
    corrected("::DECIMAL", &[DOUBLE], ANY, FIFTEEN_DIGITS),
    right("::BOOLEAN", &[BOOLEAN | CHARS | JSON], ANY),
    corrected("::BOOLEAN", &[INT], ANY, "x <> 0"),
    right("::TEXT", &[PRINTED | BOOLEAN], ANY),
    right("::DATE ::TIMESTAMPTZ", &[MOMENT | TEXT], ANY),
    right("::TIMESTAMP", &[MOMENT], ANY),
    right("::TIME", &[MOMENT | TIME], ANY),
    right("::BYTES ::BYTEA", &[BYTES], ANY),
    once("::BYTEA", &[TEXT | PADDED], ANY, PLAIN_BYTES),
    corrected("::JSON", &[CHARS], ANY, "CAST('[' || x || ']' AS ARRAY<JSON>)[1]"),
    right("::JSON", &[JSON], ANY),
];

/// What to write where no rule applies. It also has the functions of PostgreSQL that have no rule at all.
const REMEDIES: [(&str, &str); 10] = [
    ("|| CONCAT CONCAT_WS ::TEXT", "write TO_CHAR for a time, and cast a number to DECIMAL(p, s) first"),
    ("SUBSTR SUBSTRING []", "a negative position counts from the end"),
    ("~ ~* REGEXP_LIKE", r"give a literal pattern without flags, in which only \d, \s, \w and punctuation are escaped"),
    ("REGEXP_REPLACE", r"it replaces all matches, and a group is $1 instead of \1"),
    ("INITCAP", "only whitespace begins a new word"),
    ("SHA256", "it gives hexadecimal digits instead of bytes"),
    ("GENERATE_SERIES", "it gives an array, so move it to FROM"),
    ("second", "it drops the fraction, so write EXTRACT(MILLISECOND FROM …) / 1000.0"),
    ("::TIMESTAMP", "an offset in the string is applied, so cast it to TIMESTAMPTZ"),
    ("TO_JSON JSON_AGG JSON_BUILD_ARRAY JSON_BUILD_OBJECT", "write TO_CHAR for a local time, and ROUND for a mean"),
];

/// The functions that are right for most results with these roles. Their query checks each result `x`, and its first
/// operand `y`.
const WATCHED: [(&str, Roles, &str); 7] = [
    ("CBRT", DOUBLE, "WARN_IF(x, x = ROUND(x, 6) AND ABS(x) NOT IN (0, 1), 'a short root, which PostgreSQL can miss')"),
    ("STDDEV_SAMP STDDEV_POP", INEXACT, "WARN_IF(x, x >= 1000000, 'so large that PostgreSQL rounds it')"),
    ("EXP", INEXACT, "WARN_IF(x, x < 1e-300, 'too small for a DOUBLE')"),
    ("POWER", INEXACT, "WARN_IF(x, ABS(x) < 1e-4 AND y <> 0, 'too small to have the digits of PostgreSQL')"),
    ("LN LOG LOG10", INEXACT, "WARN_IF(x, ABS(x) < 1e-4 AND x <> 0, 'too small to have the digits of PostgreSQL')"),
    ("UPPER LOWER", TEXT, "WARN_IF(x, LEN(x) > LEN(y), 'longer than its string, unlike in most locales')"),
    ("JSONB_CONCAT", JSON, r#"WARN_IF(x, LEFT(TO_JSON_STRING(y), 2) = '"{', 'of an object in a string')"#),
];

pub(super) struct Rule {
    /// The names that the rule applies to, separated by spaces.
    names: &'static str,
    /// Each operand needs one of the roles at its position. The last position also applies to all further operands.
    takes: &'static [Roles],
    pub(super) gives: Gives,
    /// What the planner must write to get PostgreSQL's result. `x`, `y` and `z` are the operands.
    pub(super) template: Option<&'static str>,
    pub(super) applies: Applies,
}

/// The queries for which a rule holds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Applies {
    Always,
    /// The rule holds for a signature that only mirrored tables have, with no further operands.
    ToMirrored,
    /// The rule holds for a one-time query. The template changes the type or checks the values, and a stored result
    /// needs its type and its warning.
    Once,
}

/// The type of a result in PostgreSQL.
#[derive(Clone, Copy)]
pub(super) enum Gives {
    Roles(Roles),
    /// The roles that all operands have.
    Common,
    First,
    Last,
    /// An array with the roles that all operands have.
    Array,
    /// An array of the common type of the first operand's elements and the last operand.
    Widened,
    /// An element of the first operand.
    Element,
}

impl Rule {
    /// Whether the operand at this position may have these roles.
    pub(super) fn accepts(&self, index: usize, roles: Roles) -> bool {
        self.takes.get(index).or(self.takes.last()).is_some_and(|wanted| roles & wanted != 0)
    }

    /// Whether it matches its first operand with a regular expression in the second.
    pub(super) fn takes_pattern(&self) -> bool {
        self.takes.get(1).is_some_and(|roles| [PATTERN, GREEDY].contains(roles))
    }

    /// Returns why the rule does not hold if its first operand is an array of arrays, or `None` if it still holds.
    pub(super) fn difference_for_inner_arrays(&self) -> Option<&'static str> {
        if matches!(self.gives, Gives::Element) {
            Some("it gives whole inner arrays, which PostgreSQL does only if their type is a domain")
        } else if has_name(self.names, "CARDINALITY") {
            Some("it counts the elements of inner arrays, which PostgreSQL does unless their type is a domain")
        } else {
            None
        }
    }
}

pub(super) fn find(name: &str, operands: &[Roles], runs_once: bool) -> Option<&'static Rule> {
    RULES.iter().find(|rule| {
        let applies = match rule.applies {
            Applies::Always => true,
            Applies::ToMirrored => operands.len() == rule.takes.len(),
            Applies::Once => runs_once,
        };
        applies
            && operands.len() >= rule.takes.len()
            && has_name(rule.names, name)
            && operands.iter().enumerate().all(|(index, roles)| rule.accepts(index, *roles))
    })
}

/// The template that checks the results of a function if they have these roles.
pub(super) fn watch(name: &str, result: Roles) -> Option<&'static str> {
    let found = WATCHED.iter().find(|(names, roles, _)| has_name(names, name) && result & roles != 0);
    found.map(|(.., template)| *template)
}

pub(super) fn remedy(name: &str) -> Option<&'static str> {
    REMEDIES.iter().find(|(names, _)| has_name(names, name)).map(|(_, remedy)| *remedy)
}

/// Whether PostgreSQL has a function of this name too. If not, it has no result that could differ.
pub(super) fn is_shared(name: &str) -> bool {
    RULES.iter().any(|rule| has_name(rule.names, name)) || remedy(name).is_some()
}

/// Whether PostgreSQL converts a `real` to `double precision` for this function.
pub(super) fn takes_doubles(name: &str) -> bool {
    [ROUNDINGS, ROOTS_AND_LOGARITHMS, OF_DOUBLES, STATISTICS, OF_PAIRS, "TO_TIMESTAMP"]
        .iter()
        .any(|names| has_name(names, name))
}

/// Whether it is an aggregate of the distances from a mean.
pub(super) fn measures_spread(name: &str) -> bool {
    has_name("STDDEV_SAMP STDDEV_POP VAR_SAMP VAR_POP CORR COVAR_POP COVAR_SAMP", name)
}

/// Whether a small error in an operand can become a large one in the result.
pub(super) fn amplifies_errors(name: &str) -> bool {
    has_name("EXP LN LOG LOG10 POWER SIN COS TAN COT ASIN ACOS SINH COSH", name)
}

fn has_name(names: &str, name: &str) -> bool {
    names.split(' ').any(|own| own == name)
}

const fn right(names: &'static str, takes: &'static [Roles], gives: Roles) -> Rule {
    passes(names, takes, Gives::Roles(gives))
}

const fn passes(names: &'static str, takes: &'static [Roles], gives: Gives) -> Rule {
    Rule { names, takes, gives, template: None, applies: Applies::Always }
}

const fn corrected(names: &'static str, takes: &'static [Roles], gives: Roles, template: &'static str) -> Rule {
    Rule { template: Some(template), ..right(names, takes, gives) }
}

const fn added(names: &'static str, takes: &'static [Roles], gives: Roles, template: &'static str) -> Rule {
    Rule { applies: Applies::ToMirrored, ..corrected(names, takes, gives, template) }
}

const fn once(names: &'static str, takes: &'static [Roles], gives: Roles, template: &'static str) -> Rule {
    Rule { applies: Applies::Once, ..corrected(names, takes, gives, template) }
}
