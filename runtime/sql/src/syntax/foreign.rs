//! What other dialects write around the sources of a query, and what to write instead. Few of these words are reserved
//! here, so without this check most would become an alias, and the query would give other rows.

use super::parser::Parser;
use crate::error::SqlError;

/// A feature, and what to do instead.
type Remedy = (&'static str, &'static str);

const EXPLODE: &str = "write CROSS JOIN UNNEST(array), or select EXPLODE(array) in an inner query";
const NEAREST: &str = "join on <= for the time, and keep the nearest row with QUALIFY ROW_NUMBER() OVER (…) = 1. A stream that joins a \
                       table gets the row of its own time";
const ONE_PARTNER: &str = "join an inner query with QUALIFY ROW_NUMBER() OVER (PARTITION BY key ORDER BY …) = 1";
const NO_PARTNER: &str = "write LEFT JOIN, and WHERE the key of the right side IS NULL";
const BY_POSITION: &str = "number the rows of each side with ROW_NUMBER() OVER (ORDER BY …), and join on the numbers";
const LATERAL: Remedy =
    ("LATERAL is", "write the inner query as a value, or join it with ON. For an array, select EXPLODE(array)");
const APPLY: Remedy = ("APPLY is", LATERAL.1);
const CUMULATE: Remedy =
    ("CUMULATE is", "group by TUMBLE with its step, and add up these windows with SUM(…) OVER (…)");

/// The words before `JOIN` that change its rows.
const JOIN_KINDS: [(&str, Remedy); 15] = [
    ("ANTI", ("ANTI JOIN is", NO_PARTNER)),
    ("EXCEPTION", ("EXCEPTION JOIN is", NO_PARTNER)),
    ("ONLY", ("ONLY JOIN is", NO_PARTNER)),
    ("EXCLUSION", ("EXCLUSION JOIN is", "write FULL JOIN, and WHERE one of the keys IS NULL")),
    ("SEMI", ("SEMI JOIN is", "write WHERE key IN (SELECT key FROM …)")),
    ("ASOF", ("ASOF JOIN is", NEAREST)),
    ("SPLICE", ("SPLICE JOIN is", NEAREST)),
    ("TEMPORAL", ("TEMPORAL JOIN is", NEAREST)),
    ("ANY", ("ANY JOIN is", ONE_PARTNER)),
    ("POSITIONAL", ("POSITIONAL JOIN is", BY_POSITION)),
    ("PASTE", ("PASTE JOIN is", BY_POSITION)),
    ("NATURAL", ("NATURAL JOIN is", "name the columns, as in JOIN b USING (id)")),
    ("LATERAL", LATERAL),
    ("ARRAY", ("ARRAY JOIN is", EXPLODE)),
    ("UNION", ("UNION JOIN is", "write FULL JOIN … ON FALSE")),
];
/// Words before `JOIN` that are only hints elsewhere, or that are likely names. They stay aliases, with a warning.
const DOUBTFUL_ALIASES: [&str; 12] =
    ["ALL", "BROADCAST", "GLOBAL", "HASH", "KEY", "LAST", "LOCAL", "LOOKUP", "LOOP", "LT", "MERGE", "SHUFFLE"];
const JOIN_SIDES: [&str; 6] = ["INNER", "LEFT", "RIGHT", "FULL", "OUTER", "CROSS"];
/// The maximum number of words before a `JOIN` in any dialect, as in `GLOBAL ANY LEFT OUTER JOIN`.
const JOIN_WORDS_MAX: usize = 4;

/// What stands in the place of a source.
const SOURCES: [(&str, Remedy); 3] = [("LATERAL (", LATERAL), ("CUMULATE (", CUMULATE), ("TABLE ( CUMULATE", CUMULATE)];
/// What follows a source.
const AFTER_SOURCES: [(&str, Remedy); 9] = [
    ("CROSS APPLY", APPLY),
    ("OUTER APPLY", APPLY),
    ("LATERAL VIEW", LATERAL),
    ("MATCH_RECOGNIZE (", ("MATCH_RECOGNIZE is", "compare each row with the earlier ones, with LAG(…) OVER (…)")),
    ("PIVOT (", ("PIVOT is", "write an aggregate with FILTER (WHERE …) for each column")),
    ("UNPIVOT (", ("UNPIVOT is", "select EXPLODE(ARRAY[a, b])")),
    ("TABLESAMPLE SYSTEM", ("TABLESAMPLE is", "write WHERE ROWOFFSET % 100 = 0")),
    ("TABLESAMPLE BERNOULLI", ("TABLESAMPLE is", "write WHERE ROWOFFSET % 100 = 0")),
    ("MINUS SELECT", ("MINUS is", "write EXCEPT")),
];

impl Parser<'_> {
    pub(super) fn reject_foreign_source(&self) -> Result<(), SqlError> {
        self.reject(&SOURCES)?;
        let (feature, remedy) = match () {
            () if self.is_at_table_function() => {
                ("a function inside a window function is", "write (SELECT * FROM …) around it")
            }
            () if self.is_at("LATERAL") && self.is_name_ahead(1) && self.ahead(2).is("(") => LATERAL,
            () if self.is_at_name() && self.ahead(1).is("(") => {
                ("other table functions than UNNEST, GENERATE_SERIES, TUMBLE, HOP and SESSION are", EXPLODE)
            }
            () => return Ok(()),
        };
        Err(SqlError::unsupported(self.peek().span, feature, remedy))
    }

    /// Checks the word where a source's alias without `AS` can stand. A word that is used as a qualifier is an alias.
    pub(super) fn check_alias(&mut self) -> Result<(), SqlError> {
        let word = self.peek();
        let is_doubtful = DOUBTFUL_ALIASES.iter().any(|alias| word.is(alias));
        if (is_doubtful || JOIN_KINDS.iter().any(|kind| word.is(kind.0))) && self.is_qualifier(word.text) {
            return Ok(());
        }
        if is_doubtful && self.join_words().is_some() {
            let word = word.text;
            self.warn(format!(
                "{word} before JOIN is the alias of a source, and no kind of join: remove it, or write AS {word}"
            ));
            return Ok(());
        }
        self.reject_foreign_join()
    }

    /// Rejects the syntax of other dialects where a join can stand.
    pub(super) fn reject_foreign_join(&mut self) -> Result<(), SqlError> {
        self.reject(&AFTER_SOURCES)?;
        let words = (0..self.join_words().unwrap_or(0)).map(|ahead| self.ahead(ahead));
        let mut kinds = words.filter_map(|word| Some((word.span, JOIN_KINDS.iter().find(|kind| word.is(kind.0))?)));
        let Some((span, &(_, (feature, remedy)))) = kinds.next() else { return Ok(()) };
        Err(SqlError::unsupported(span, feature, remedy))
    }

    /// How many words come before the next `JOIN`, if each of them belongs to a join in some dialect.
    fn join_words(&self) -> Option<usize> {
        let known = JOIN_KINDS.map(|kind| kind.0).into_iter().chain(DOUBTFUL_ALIASES).chain(JOIN_SIDES);
        let count = (0..=JOIN_WORDS_MAX).find(|ahead| !known.clone().any(|word| self.ahead(*ahead).is(word)))?;
        Some(count).filter(|count| self.ahead(*count).is("JOIN"))
    }

    fn is_qualifier(&self, word: &str) -> bool {
        self.tokens_of_statement().windows(2).any(|pair| pair[0].is_name(word) && pair[1].is("."))
    }
}
