//! The operations that are known to give PostgreSQL's result, by the roles of their operands. Not here: comparisons
//! (`comparisons`), and the conditions that roles cannot express (`operations`).

use super::roles::{
    ANY, ARRAYS, BIGINT, BOOLEAN, BYTES, CANONICAL, CHARS, DATE, DOCUMENT, DOUBLE, FILLED, INEXACT, INT, INTERVAL,
    INTERVAL_TEXT, JSON, LENGTH, LOCAL, MOMENT, NATURAL, NUMERIC, PADDED, PATTERN, PRINTED, REAL, ROW, Roles,
    SERIALIZED, SPAN, TEXT, TIME, TYPES, ZONE, ZONED, with_arrays,
};

const INTERVALS: Roles = INTERVAL | INTERVAL_TEXT;
/// Unlike a cast, `CONCAT` keeps the padding of `char(n)`, and adds no mask to `inet`.
const OUTPUT: Roles = PRINTED | PADDED | CANONICAL;
const IN_JSON: Roles = with_arrays(SERIALIZED);
const WHOLE: Roles = NUMERIC | PRINTED;

const ROOTS_AND_LOGARITHMS: &str = "SQRT EXP LN LOG LOG10 POWER";
const OF_DOUBLES: &str = "CBRT DEGREES RADIANS SIN COS TAN COT ASIN ACOS ATAN ATAN2 SINH COSH TANH";
const STATISTICS: &str = "AVG STDDEV_SAMP STDDEV_POP VAR_SAMP VAR_POP";
const PARTS_OF_DAY: &str = "hour minute";
const PARTS_OF_DATE: &str = "decade year isoyear quarter month week day doy dow isodow";

/// PostgreSQL rounds a tie of `numeric` away from zero, and one of `double precision` to the even number.
const ROUND_AWAY: &str = "CASE WHEN x < 0 THEN -ROUND(-x) ELSE ROUND(x) END";
const ROUND_AWAY_TO: &str = "CASE WHEN x < 0 THEN -ROUND(-x, y) ELSE ROUND(x, y) END";
const ROUND_TO_EVEN: &str = "CASE WHEN x % 2 IN (0.5, -1.5) THEN ROUND(x) - 1 ELSE ROUND(x) END";
/// For a negative length or an empty string, Levada gives NULL, or finds that string between all characters.
const PAD_LEFT: &str = "CASE WHEN y < 0 THEN LEFT(x || z, 0) WHEN z = '' THEN LEFT(x, y) ELSE LPAD(x, y, z) END";
const PAD_RIGHT: &str = "CASE WHEN y < 0 THEN LEFT(x || z, 0) WHEN z = '' THEN LEFT(x, y) ELSE RPAD(x, y, z) END";
const SPLIT_OR_WHOLE: &str = "CASE WHEN y = '' THEN REPEAT(x, 2 - ABS(z)) ELSE SPLIT_PART(x, y, z) END";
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
    right("+ - * / ABS", &[DOUBLE], DOUBLE),
    right("- ABS", &[REAL], REAL),
    // Functions of numbers. For an integer, PostgreSQL chooses the variant for `double precision`.
    right("TRUNC", &[INEXACT, INT], INEXACT),
    right("ROUND", &[BIGINT, NATURAL], NUMERIC),
    corrected("ROUND", &[INEXACT, INT], INEXACT, ROUND_AWAY_TO),
    right("ROUND TRUNC", &[DOUBLE, INT], DOUBLE),
    right("ROUND TRUNC FLOOR CEIL SIGN", &[BIGINT], DOUBLE | PRINTED),
    corrected("ROUND", &[INEXACT], WHOLE, ROUND_AWAY),
    corrected("ROUND", &[DOUBLE | REAL], DOUBLE, ROUND_TO_EVEN),
    right("TRUNC SIGN", &[INEXACT], WHOLE),
    right("FLOOR CEIL", &[NUMERIC], WHOLE),
    right("FLOOR CEIL", &[INEXACT], NUMERIC),
    right("TRUNC FLOOR CEIL SIGN", &[DOUBLE | REAL], DOUBLE),
    right(ROOTS_AND_LOGARITHMS, &[BIGINT], DOUBLE),
    right(ROOTS_AND_LOGARITHMS, &[INEXACT], INEXACT),
    right(ROOTS_AND_LOGARITHMS, &[DOUBLE], DOUBLE),
    right(OF_DOUBLES, &[DOUBLE], DOUBLE),
    right("PI", &[], DOUBLE),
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
    right("SUBSTR SUBSTRING", &[CHARS, NATURAL], TEXT),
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
    right("+ -", &[TIME, INTERVALS], TIME),
    right("+ -", &[LENGTH], LENGTH),
    right("+ -", &[INTERVALS], INTERVAL),
    right("* /", &[INTERVALS, DOUBLE], INTERVAL),
    right("*", &[DOUBLE, INTERVALS], INTERVAL),
    right("INTERVAL", &[TEXT | INTERVAL_TEXT], INTERVAL),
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
    right("millisecond", &[TEXT, MOMENT | TIME | SPAN], NUMERIC),
    right("epoch", &[TEXT, MOMENT | TIME | LENGTH], INEXACT),
    corrected("epoch", &[TEXT, INTERVAL], INEXACT, EPOCH),
    corrected("epoch", &[TEXT, INTERVAL_TEXT], INEXACT, EPOCH_OF_TEXT),
    // JSON and arrays.
    right("TO_JSON JSON_AGG JSON_BUILD_ARRAY", &[IN_JSON], DOCUMENT),
    right("JSON_BUILD_OBJECT", &[OUTPUT, IN_JSON], DOCUMENT),
    right("JSON_BUILD_ARRAY JSON_BUILD_OBJECT", &[], DOCUMENT),
    right("JSON_ARRAY_LENGTH", &[JSON], NATURAL),
    right("CONTAINS_ALL CONTAINS_ANY", &[JSON | ARRAYS], BOOLEAN),
    right("ARRAY_ANY", &[ANY], BOOLEAN),
    right("CARDINALITY", &[ARRAYS], NATURAL),
    passes("GENERATE_ARRAY", &[NUMERIC], Gives::Array),
    right("GENERATE_ARRAY", &[MOMENT, MOMENT, INTERVAL], with_arrays(ZONED) & ARRAYS),
    passes("[]", &[ARRAYS, NATURAL], Gives::Element),
    passes("EXPLODE", &[ARRAYS], Gives::Element),
    passes("ARRAY_REMOVE", &[ARRAYS, ANY], Gives::First),
    // Aggregates and window functions.
    right("COUNT ROW_NUMBER RANK DENSE_RANK", &[], BIGINT),
    right("PERCENT_RANK CUME_DIST", &[], DOUBLE),
    right("NTILE", &[INT], NATURAL),
    right("COUNT COUNT_DISTINCT", &[TYPES & !JSON], BIGINT),
    right("SUM", &[INT], BIGINT),
    right("SUM", &[BIGINT], WHOLE),
    passes("SUM", &[DOUBLE], Gives::First),
    right("SUM AVG", &[LENGTH], LENGTH),
    right(STATISTICS, &[INEXACT], INEXACT),
    right(STATISTICS, &[DOUBLE], DOUBLE),
    right("CORR COVAR_POP COVAR_SAMP PERCENTILE_CONT", &[DOUBLE], DOUBLE),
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
    right("::BOOLEAN", &[BOOLEAN | CHARS | JSON], ANY),
    corrected("::BOOLEAN", &[INT], ANY, "x <> 0"),
    right("::TEXT", &[PRINTED | BOOLEAN], ANY),
    right("::DATE ::TIMESTAMPTZ", &[MOMENT | TEXT], ANY),
    right("::TIMESTAMP", &[MOMENT], ANY),
    right("::TIME", &[MOMENT | TIME], ANY),
    right("::BYTES", &[BYTES], ANY),
    corrected("::JSON", &[CHARS], ANY, "CAST('[' || x || ']' AS ARRAY<JSON>)[1]"),
    right("::JSON", &[JSON], ANY),
];

/// What to write where no rule applies. It also has the functions of PostgreSQL that have no rule at all.
const REMEDIES: [(&str, &str); 10] = [
    ("|| CONCAT CONCAT_WS ::TEXT", "write TO_CHAR for a time, and cast a number to DECIMAL(p, s) first"),
    ("SUBSTR SUBSTRING []", "a negative position counts from the end, so write ABS(…) around a positive one"),
    ("~ ~* REGEXP_LIKE", r"give a literal pattern without flags, in which only \d, \s, \w and punctuation are escaped"),
    ("REGEXP_REPLACE", r"it replaces all matches, and a group is $1 instead of \1"),
    ("INITCAP", "only whitespace begins a new word"),
    ("SHA256", "it gives hexadecimal digits instead of bytes"),
    ("GENERATE_SERIES", "it gives an array, so move it to FROM"),
    ("second", "it drops the fraction, so write EXTRACT(MILLISECOND FROM …) / 1000.0"),
    ("::TIMESTAMP", "an offset in the string is applied, so cast it to TIMESTAMPTZ"),
    ("TO_JSON JSON_AGG JSON_BUILD_ARRAY JSON_BUILD_OBJECT", "a time always ends with +00:00, so write TO_CHAR"),
];

/// The functions that are right for most values with these roles. Their query checks each result `x`, and its operand
/// `y`.
const WATCHED: [(&str, Roles, &str); 4] = [
    ("STDDEV_SAMP STDDEV_POP", INEXACT, "WARN_IF(x, x >= 1000000, 'so large that PostgreSQL rounds it')"),
    ("EXP POWER", INEXACT, "WARN_IF(x, ABS(x) < 1e-300 AND y <> 0, 'too small for a DOUBLE')"),
    ("SIN COS TAN COT", INEXACT, "WARN_IF(x, ABS(y) > 10000 AND y % 1 <> 0, 'of an angle whose last digits count')"),
    ("UPPER LOWER", CHARS | PADDED, "WARN_IF(x, LEN(x) > LEN(y), 'longer than its string, unlike in most locales')"),
];

pub(super) struct Rule {
    /// With spaces between them.
    names: &'static str,
    /// Each operand needs one of the roles at its position. The last position also applies to all further operands.
    takes: &'static [Roles],
    pub(super) gives: Gives,
    /// What the planner must write to get PostgreSQL's result. `x`, `y` and `z` are the operands.
    pub(super) template: Option<&'static str>,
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
    /// An element of the first operand.
    Element,
}

impl Rule {
    /// Whether the operand at this position may have these roles.
    pub(super) fn accepts(&self, index: usize, roles: Roles) -> bool {
        self.takes.get(index).or(self.takes.last()).is_some_and(|wanted| roles & wanted != 0)
    }
}

pub(super) fn find(name: &str, operands: &[Roles]) -> Option<&'static Rule> {
    RULES.iter().find(|rule| {
        operands.len() >= rule.takes.len()
            && has_name(rule.names, name)
            && operands.iter().enumerate().all(|(index, roles)| rule.accepts(index, *roles))
    })
}

/// The template that checks the results of a function whose first operand has these roles.
pub(super) fn watch(name: &str, operand: Roles) -> Option<&'static str> {
    let found = WATCHED.iter().find(|(names, roles, _)| has_name(names, name) && operand & roles != 0);
    found.map(|(.., template)| *template)
}

pub(super) fn remedy(name: &str) -> Option<&'static str> {
    REMEDIES.iter().find(|(names, _)| has_name(names, name)).map(|(_, remedy)| *remedy)
}

/// Whether PostgreSQL has a function of this name too. If not, it has no result that could differ.
pub(super) fn is_shared(name: &str) -> bool {
    RULES.iter().any(|rule| has_name(rule.names, name)) || remedy(name).is_some()
}

fn has_name(names: &str, name: &str) -> bool {
    names.split(' ').any(|own| own == name)
}

const fn right(names: &'static str, takes: &'static [Roles], gives: Roles) -> Rule {
    passes(names, takes, Gives::Roles(gives))
}

const fn passes(names: &'static str, takes: &'static [Roles], gives: Gives) -> Rule {
    Rule { names, takes, gives, template: None }
}

const fn corrected(names: &'static str, takes: &'static [Roles], gives: Roles, template: &'static str) -> Rule {
    Rule { template: Some(template), ..right(names, takes, gives) }
}
