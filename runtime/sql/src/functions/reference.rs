//! The test that generates `broker/docs/reference/functions.md`. It fails if that file differs, and rewrites it with
//! `LEVADA_BLESS=1`.

use std::path::Path;
use std::{env, fs};

use super::SUBJECTS;

const PAGE: &str = "broker/docs/reference/functions.md";
const GENERATE: &str = ".ci/generate";

const INTRODUCTION: &str = "\
A function returns NULL if any argument is NULL, unless its description says otherwise. It also returns NULL for an invalid value,
and the query counts and reports that failure. A result that exceeds a [limit](limits.md) makes the record fail.

`T` is any type, `number` is INT, BIGINT, DECIMAL, DOUBLE or JSON, and `text` is STRING or BYTES. Brackets mark optional arguments. A
JSON value is converted to the type that the function needs. Results are shown as JSON: times in milliseconds, dates in days, bytes in base64.
";

/// What all functions of a subject have in common.
const NOTES: &[(&str, &str)] = &[
    (
        "Aggregates",
        "\
Aggregates ignore NULL, unless their description says otherwise. Sums are exact. Each DOUBLE is added as its shortest decimal
representation, so the sum of 0.1 and 0.2 is 0.3 in any order. A JSON value that is not a number counts as a failure, and is left out of the sum.

Every aggregate accepts `FILTER (WHERE condition)`. `COUNT`, `SUM`, `AVG`, `COLLECT_LIST`, `ARRAY_AGG`, `JSON_AGG` and `STRING_AGG` accept
`DISTINCT`. If rows tie in an aggregate's `ORDER BY`, the row with the smaller value comes first. A `fraction` is a constant from 0 to 1.

`COUNT_DISTINCT`, exact percentiles, and `SUM` and `AVG` with `DISTINCT` keep all distinct values of a group. Over a table, aggregates such as
`MIN`, `MAX_BY` and `TOPK` keep them too. These values [take up space](sql-performance.md#large-groups), but their number is limited only in sliding
windows. In the examples, `x` is 3, 1, NULL and 3.
",
    ),
    (
        "Functions with OVER",
        "\
These window functions, and all aggregates, accept [`OVER`](../use/sql-analysis.md#window-functions-and-running-totals). In the examples, `x` is 3, 1, NULL and 3. Each result
lists one value per row, with the rows sorted by `x`.
",
    ),
    ("Strings", "Positions count from 1, in Unicode code points or in bytes.\n"),
    (
        "Regular expressions",
        "\
Patterns use the syntax of Rust's `regex` crate. It differs from Java's syntax, which ksqlDB uses:

- Look-around, back references, `\\Q…\\E` and classes such as `\\p{Alnum}` are errors. Write `[[:alnum:]]` for the last one.
- A `-` between a class and a character is an error. Write `[\\w.-]` for `[\\w-.]`.
- `\\d` and `\\w` also match digits and letters outside ASCII.
- `\\<` and `\\>` match the start and the end of a word. Write `<` and `>` for the characters.
- `a++` is not possessive: it means `(?:a+)+`.
- No empty match directly follows another match. Replacing `.*` therefore inserts the replacement once, not twice.
",
    ),
    (
        "Dates and times",
        "\
Patterns are those of Java's `DateTimeFormatter`, with English names. Put literal letters in single quotes, as in `'yyyy-MM-dd''T''HH'`.
Brackets mark an optional part, as in `HH:mm[:ss]`. Missing fields default to 1970-01-01 00:00. An invalid date, such as 31 June, is a failure.

| letters | field |
|---|---|
| `yyyy`, `yy`, `uuuu` | the year, from 1 to 9999; with two digits from 2000 to 2099 |
| `M`, `MM`, `MMM`, `MMMM` | the month: `3`, `03`, `Mar`, `March` |
| `d`, `D`, `EEE`, `EEEE` | the day of the month, of the year, and of the week: `Tue`, `Tuesday` |
| `H`, `k`, `K`, `h`, `a` | the hour: 0 to 23, 1 to 24, 0 to 11, 1 to 12; `AM` or `PM` |
| `m`, `s`, `SSS` | the minute, the second, and its fraction with one digit for each `S` |
| `X`, `XX`, `XXX`, `x`, `Z` | the offset: `+01`, `+0100`, `+01:00`. Only `X` writes `Z` for UTC |
| `VV`, `z` | the zone: `Europe/Lisbon`, `WEST`. A zone without a short name is written as its offset, such as `-03` |

A statement warns about a pattern that is probably a mistake: `mm` in a date, `MM` in a time of day, `hh` without `a`, `DD` next to a month, `SS`
after the minute, or a field with `%`.

Only `TO_CHAR` uses PostgreSQL's patterns, and it supports only the date and time patterns. Put literal text in double quotes, as in `'YYYY-MM-DD\"T\"HH24'`.

| letters of `TO_CHAR` | field |
|---|---|
| `YYYY`, `YY`, `IYYY`, `CC` | the year, the ISO week-numbering year, and the century |
| `MM`, `Mon`, `Month`, `RM`, `Q` | the month: `03`, `Mar`, `March`, `III`; the quarter |
| `DD`, `DDD`, `J` | the day of the month, of the year, and the Julian day |
| `D`, `ID`, `Dy`, `Day` | the day of the week: from Sunday as 1, from Monday as 1, `Tue`, `Tuesday` |
| `W`, `WW`, `IW` | the week of the month, of the year, and of ISO 8601 |
| `HH24`, `HH12`, `HH`, `AM` | the hour: 0 to 23 for `HH24`, and 1 to 12 for `HH12` and `HH`; `AM` or `PM` |
| `MI`, `SS`, `SSSS`, `MS`, `US`, `FF1` to `FF6` | the minute, the second, the second of the day, and fractions |
| `TZ`, `OF` | `UTC` and `+00` |

A name follows the capitalization of its pattern: `MON` gives `MAR`. `Month` and `Day` are padded to 9 characters. `FM` before a field removes its padding,
and `th` after a number gives `5th`.

A `zone` is a name in the time zone database of the broker's system, or an offset such as `+02:00`. The default is UTC.

When parsing, `VV` and `z` accept the same zones, and also `WEST`, `CEST`, `EEST`, `JST`, `EDT`, `CDT`, `MDT`, `PDT` and `PST`. Other
abbreviations are failures, because many are ambiguous, such as `CST` and `IST`. If a string has both an offset and a zone, the offset wins.
",
    ),
    (
        "The calendar",
        "\
A `time` is a TIMESTAMP, a DATE, milliseconds such as `ROWTIME`, or a JSON number or string. These functions work in UTC. For another
zone, write [`time AT TIME ZONE 'Europe/Lisbon'`](sql.md#time-zones).

A `unit` is `MILLISECOND`, `SECOND`, `MINUTE`, `HOUR`, `DAY`, `WEEK`, `MONTH`, `QUARTER`, `YEAR` or `DECADE`. Write it as a keyword or a string, in
the singular or the plural. A week begins on Monday.

A `part` is one of these units, `DOW`, `ISODOW` (Monday is 1, Sunday is 7), `DOY`, `ISOYEAR` or `EPOCH`. The part `MILLISECOND` includes the
seconds. A TIME has `HOUR` and the smaller parts, and an [interval](sql.md#intervals) also has `DAY`, `MONTH` and `YEAR`.
",
    ),
    ("JSON strings", "These functions take a string that contains JSON, or a field that holds an object or an array.\n"),
    ("URLs", "A part that is missing from the URL is NULL. A string that contains a space is not a valid URL. Escapes such as `%20` are decoded.\n"),
    (
        "From PostgreSQL",
        "\
These functions implement [PostgreSQL's syntax](sql-postgres.md). In an `ARRAY`, NULL does not equal any element. The functions that build JSON, and
`JSON_AGG`, write times as ISO 8601 strings, and bytes as `\\x` followed by hexadecimal digits. As an argument of these functions, a source's alias
stands for its whole row.
",
    ),
];

#[test]
fn the_page_of_functions_is_up_to_date() {
    let mut page = format!(
        "<!-- Generated from runtime/sql/src/functions by: {GENERATE} -->\n\n# SQL functions\n\n{INTRODUCTION}"
    );
    for (subject, functions) in SUBJECTS {
        page += &format!("\n## {subject}\n");
        page.extend(NOTES.iter().filter(|note| note.0 == subject).map(|note| format!("\n{}", note.1)));
        page += "\n| function | returns | example | result |\n|---|---|---|---|\n";
        for function in functions {
            let signatures = function.signatures.join("`, `");
            let mut summary = function.summary.to_owned();
            let aliases: Vec<_> = function.aliases().collect();
            if !aliases.is_empty() {
                summary += &format!(" Also named `{}`.", aliases.join("`, `"));
            }
            page += &format!("| `{signatures}` | {summary} | `{}` | `{}` |\n", function.example, function.result);
        }
    }
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(PAGE);
    if env::var_os("LEVADA_BLESS").is_some() {
        #[expect(clippy::disallowed_methods, reason = "not a file of the broker")]
        fs::write(&file, &page).expect("it is written");
    }
    let is_current = fs::read_to_string(file).is_ok_and(|committed| committed == page);
    assert!(is_current, "{PAGE} is not up to date; run `{GENERATE}` and commit it");
}
