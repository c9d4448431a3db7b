//! The parser and the printer, without a catalog.

use levada_soak::soak;
use levada_sql::limits::{SQL_COLUMNS_MAX, SQL_DEPTH_MAX, SQL_JOINS_MAX, SQL_PATTERNS_MAX, SQL_TEXT_BYTES_MAX};
use levada_sql::syntax::{
    Expr, ExprKind, Name, Operator, check_text_to_store, is_complete, parse_columns, parse_expression, parse_request,
    parse_statements, parse_type, split_statements,
};
use levada_sql::{Position, Span, SqlErrorKind, Type};
use levada_sql_fuzz::check;
use proptest::collection::vec;
use proptest::prelude::{any, proptest};
use proptest::test_runner::{Config, RngSeed};

/// The tree with parentheses around each operation.
fn grouped(expr: &Expr) -> String {
    let children: Vec<_> = expr.children().into_iter().map(grouped).collect();
    match &expr.kind {
        ExprKind::Binary { operator, .. } => format!("({})", children.join(&format!(" {operator} "))),
        ExprKind::And(_) => format!("({})", children.join(" AND ")),
        ExprKind::Or(_) => format!("({})", children.join(" OR ")),
        ExprKind::Not(_) => format!("(NOT {})", children[0]),
        ExprKind::Negate(_) => format!("(-{})", children[0]),
        ExprKind::IsNull { .. } | ExprKind::Between { .. } | ExprKind::In { .. } => {
            format!("[{}]", children.join(", "))
        }
        _ => expr.to_string(),
    }
}

#[test]
fn operators_group_as_in_standard_sql() {
    for (text, expected) in [
        ("a + b * c - d", "((a + (b * c)) - d)"),
        ("a - b - c % d / e", "((a - b) - ((c % d) / e))"),
        ("a OR b AND NOT c = d OR e", "(a OR (b AND (NOT (c = d))) OR e)"),
        ("a || b + 1 < c", "((a || (b + 1)) < c)"),
        ("-a->f * -1", "((-a->f) * -1)"),
        ("a-1", "(a - 1)"),
        ("a<-1", "(a < -1)"),
        ("a BETWEEN 1 AND 2 + 3 AND b", "([a, 1, (2 + 3)] AND b)"),
        ("NOT a + 1 IS NULL", "(NOT [(a + 1)])"),
        ("a IS NOT DISTINCT FROM b + 1 OR a NOT IN (1)", "((a IS NOT DISTINCT FROM (b + 1)) OR [a, 1])"),
    ] {
        assert_eq!(grouped(&parse_expression(text).expect(text)), expected);
    }
}

#[test]
fn expressions_are_printed_in_one_form() {
    for (text, printed) in [
        ("((a))+( b*c )", "a + b * c"),
        ("a - (b - c) != +1", "a - (b - c) <> 1"),
        ("- -1", "-(-1)"),
        ("count( * ) + count(distinct x)", "count(*) + COUNT_DISTINCT(x)"),
        ("timestampadd(minute, 5, date '2026-01-31')", "timestampadd('MINUTES', 5, CAST('2026-01-31' AS DATE))"),
        ("`a\"b` || 'it''s'", "\"a\"\"b\" || 'it''s'"),
        ("t.order->from[1]", "t.order->from[1]"),
        ("case end when left then time end", "CASE end WHEN left THEN time END"),
        ("reduce(a, 0, (s, x) => s + x, (y) => y)", "reduce(a, 0, (s, x) => s + x, y => y)"),
        ("a::text NOT ILIKE 'A%' IS NOT TRUE", "LCASE(CAST(a AS STRING)) NOT LIKE 'a%' IS DISTINCT FROM TRUE"),
        (
            "t - interval '5' minute / interval (n + 1) day",
            "t - INTERVAL('5 MINUTES') / ((n + 1) * INTERVAL('1 DAYS'))",
        ),
        ("extract(hour from a at time zone 'Z')", "DATE_PART('HOUR', CONVERT_TZ(a, 'UTC', 'Z'))"),
        ("datediff(day, day, b) + datediff(day, b)", "datediff('DAYS', day, b) + datediff(day, b)"),
        ("try_cast(a->>'b' AS numeric(4))", "TRY_CAST(CAST(a->\"b\" AS STRING), 'DECIMAL(4,0)')"),
        ("cube_explode(a)", "EXPLODE(ARRAY_CUBE(a))"),
        ("größe /* a */ > .5e-3 -- b", "größe > .5e-3"),
    ] {
        assert_eq!(parse_expression(text).expect(text).to_string(), printed);
    }
    let columns =
        "a integer key, `b c` map<varchar, array<decimal(4)>>, h bytes header('x'), s struct<\"on\" json, e struct<>>";
    let printed: Vec<_> = parse_columns(columns).expect("valid").iter().map(ToString::to_string).collect();
    assert_eq!(
        printed.join(", "),
        "a INT KEY, \"b c\" MAP<STRING,ARRAY<DECIMAL(4,0)>>, h BYTES HEADER('x'), s STRUCT<\"on\" JSON, e STRUCT<>>"
    );
}

#[test]
fn an_error_names_its_place_and_a_remedy() {
    for (text, place, detail) in [
        ("SELEC 1", "SELEC", "did you mean SELECT?"),
        ("SELECT a b c FROM t", "c", "expected a comma or FROM, but found c"),
        ("SELECT a, FROM t", "FROM", "expected an expression, but found FROM: if it is a name, write \"FROM\""),
        ("SELECT a FROM", "", "expected a name, but the text ends"),
        ("SELECT f(a FROM t", "FROM", "expected a comma or )"),
        ("SELECT a FROM t WHERE a = ‘x’", "‘", "curly quote"),
        ("SELECT a – 1 FROM t", "–", "write - for minus"),
        ("SELECT 'a FROM t", "'a FROM t", "the string does not end"),
        ("SELECT a /* FROM t", "/* FROM t", "close it with */"),
        ("SELECT a\u{1b}[2J FROM t", "\u{1b}", "(U+001B) is not SQL"),
        ("S\0E\0L\0", "\0", "save it as UTF-8"),
        ("SELECT 1st FROM t", "1st", "letters follow a number"),
        ("SELECT a FROM t WHERE a == 1", "==", "write ="),
        ("SELECT t.a.b FROM t", ".", "write -> before a field"),
        ("SELECT * FROM my-topic.v2 WHERE a", "my-topic.v2", "write \"my-topic.v2\""),
        ("SELECT * FROM 2024-logs", "2024-logs", "write \"2024-logs\""),
        ("SELECT * FROM t LIMIT 1 WHERE a", "WHERE", "the order is JOIN, WINDOW, WHERE"),
        ("SELECT * FROM t GROUP a", "a", "expected BY"),
        ("SELECT * FROM a NATURAL JOIN b", "NATURAL", "USING (id)"),
        ("SELECT * FROM t WINDOW TUMBLING (SIZE 5 MINUTS)", "MINUTS", "did you mean MINUTES?"),
        ("SELECT * FROM t WINDOW TUMBLING (SIZE 1.5 HOURS)", "1.5", "expected a whole number"),
        ("SELECT * FROM t WINDOW HOPPING (SIZE 1 HOUR)", ")", "ADVANCE BY"),
        ("SELECT * FROM t WINDOW SESSION (99999999999999999999 DAYS)", "99999999999999999999 DAYS", "too long"),
        ("SELECT * FROM t WINDOW SESSION (1 DAY, RETENTION 1 DAY, RETENTION 2 DAYS)", "RETENTION 2 DAYS", "twice"),
        ("SELECT a LIKE 'b' ESCAPE '' FROM t", "''", "one character"),
        ("CREATE STREAM s (a STRNG)", "STRNG", "did you mean STRING?"),
        ("CREATE STREAM s (a DECIMAL(29,2))", "(29,2)", "1 to 28 digits"),
        ("CREATE STREAM s (a INT, \"a\" INT)", "\"a\"", "a is there twice"),
        ("CREATE STREAM s (order INT)", "order", "write \"order\""),
        ("CREATE OR REPLACE TABLE IF NOT EXISTS t", "CREATE OR REPLACE TABLE IF NOT EXISTS", "remove one"),
        ("SET 'cache.max.bytes'='0'", "'cache.max.bytes'", "the only one is 'auto.offset.reset'"),
        ("SET 'auto.offset.reset'='first'", "'first'", "'earliest' or 'latest'"),
        ("SHOW TOPICS SHOW TABLES", "SHOW", "expected ;"),
        ("EXPLAIN EXPLAIN SELECT", "EXPLAIN", "expected SELECT, CREATE, INSERT, UPDATE or DELETE"),
        ("UPDATE t SET a = 1 FROM u", "FROM", "write EXISTS"),
        ("INSERT INTO s SELECT a FROM t WHERE b RETURNING a", "RETURNING", "starts a persistent query"),
        ("DELETE FROM t WHERE b LIMIT 1", "LIMIT", "write WHERE key IN"),
        ("UPDATE t SET a = DEFAULT", "DEFAULT", "write the value"),
        ("DELETE FROM t old", "old", "expected WHERE"),
        ("SELECT * FROM a LEFT JOIN (b JOIN c ON d) ON e", "(", "only a query can stand in parentheses"),
        ("SELECT * FROM (a JOIN b ON c WHERE d)", "WHERE", "expected another join or )"),
        ("SELECT f(SELECT 1)", "SELECT", "needs its own parentheses"),
        ("SELECT a FROM t LIMIT 1 UNION SELECT 1", "UNION", "put the first query in parentheses"),
        ("WITH RECURSIVE a AS (SELECT 1) SELECT 1", "RECURSIVE", "a join for each level"),
        ("SELECT * FROM GENERATE_SERIES(1)", "GENERATE_SERIES(1)", "(first, last [, step])"),
        ("SELECT LAG(a) IGNORE NULLS OVER () FROM t", "IGNORE", "LATEST_BY_OFFSET"),
        ("SELECT * FROM t, LATERAL (SELECT 1)", "LATERAL", "join it with ON"),
        ("SELECT * FROM t, LATERAL TABLE(f(a))", "LATERAL", "EXPLODE"),
        ("SELECT * FROM range(3)", "range", "other table functions"),
        ("SELECT * FROM TUMBLE(t, other.at, INTERVAL '1' DAY)", "other", "not the source"),
        ("CREATE STREAM s (a TIMESTAMP, WATERMARK FOR a AS a)", "WATERMARK", "TIMESTAMP='column'"),
        ("CREATE TABLE t (a INT UNIQUE)", "UNIQUE", "leave it out"),
        ("CREATE STREAM s (a AS PROCTIME())", "AS", "CREATE VIEW"),
        ("SELECT * FROM t LATERAL VIEW explode(a)", "LATERAL", "EXPLODE"),
        ("SELECT * FROM t CROSS APPLY (SELECT 1)", "CROSS", "APPLY is not"),
        ("SELECT * FROM t MATCH_RECOGNIZE (ORDER BY a)", "MATCH_RECOGNIZE", "LAG"),
        ("SELECT * FROM TABLE(CUMULATE(TABLE t))", "TABLE", "CUMULATE is not"),
        ("REFRESH MATERIALIZED VIEW v", "REFRESH", "keeps itself up to date"),
        ("SELECT * FROM t WHERE a = $1", "$1", "write ? for each value"),
        ("DESCRIBE t EXTENDED", "EXTENDED", "SHOW QUERIES"),
        ("TERMINATE ALL", "TERMINATE", "name each query"),
        ("CREATE TYPE t AS INT", "CREATE", "named types are not in this version"),
        ("ALTER STREAM s ADD COLUMN a INT", "ALTER", "ALTER is not in this version"),
        ("PRINT 't'", "PRINT", "PRINT is not in this version"),
        ("CREATE SOURCE CONNECTOR c", "CREATE", "connectors are not in this version"),
    ] {
        let error = parse_statements(text).expect_err(text);
        assert_eq!(&text[error.span.start as usize..error.span.end as usize], place, "{text}: {error}");
        assert!(error.detail.contains(detail), "{text}: {error}");
    }
}

#[test]
fn no_word_before_join_becomes_an_alias_in_silence() {
    for word in ["ANTI", "semi", "ASOF", "NATURAL", "POSITIONAL", "LATERAL", "ANY", "PASTE", "EXCEPTION"] {
        for before in ["l", "l x", "(SELECT 1)", "l, m", "l JOIN m ON a = b", "l GLOBAL"] {
            for join in [format!("{word} JOIN"), format!("LEFT {word} JOIN"), format!("{word} LEFT OUTER JOIN")] {
                let text = format!("SELECT k FROM {before} {join} r USING (k)");
                let error = parse_statements(&text).expect_err(&text);
                assert!(error.detail.starts_with(&word.to_uppercase()), "{text}: {error}");
            }
        }
    }
    for (text, warnings) in [
        ("SELECT k FROM l AS anti JOIN r USING (k)", 0),
        ("SELECT k FROM l anti JOIN r ON anti.k = r.k", 0),
        ("SELECT k FROM l lt LEFT JOIN r ON lt.k = r.k", 0),
        ("SELECT k semi FROM l semi WHERE k > 1", 0),
        ("SELECT k FROM l LAST JOIN r USING (k)", 1),
        ("SELECT hash.k FROM hash; SELECT k FROM l HASH JOIN r USING (k)", 1),
    ] {
        assert_eq!(parse_statements(text).expect(text).pop().expect(text).warnings.len(), warnings, "{text}");
    }
}

#[test]
fn a_comment_that_looks_like_an_operator_gives_a_warning_and_stays_in_its_statement() {
    for (text, warns) in [
        ("SELECT 5 # 3", true),
        ("SELECT a#b AS c FROM t", true),
        ("SELECT (a) # -1\nFROM t", true),
        ("UPDATE t SET a = a # 4\nWHERE id = 1", true),
        ("UPDATE t SET a = 1 # reset, where needed\nWHERE id = 1", true),
        ("SELECT a # the first column\nFROM t", false),
        ("SELECT a, # b\nc FROM t", false),
        ("SELECT a\n# 3\nFROM t", false),
        ("SELECT a #-----\nFROM t -- 3", false),
        ("SELECT 1; # 3", false),
        ("SET 'auto.offset.reset' = 'latest' # new", false),
    ] {
        let span = split_statements(text)[0].span;
        for text in [text, &text[span.start as usize..span.end as usize]] {
            let statement = &parse_request(text).expect(text)[0];
            assert_eq!((statement.warnings.len(), statement.span), (usize::from(warns), span), "{text}");
        }
    }
}

#[test]
fn an_operator_with_a_hash_starts_a_comment_only_in_a_stored_text() {
    let text = "SELECT j #>> '{a,b}' FROM t; SELECT j\n#> ARRAY['a'] FROM t;";
    assert_eq!((split_statements(text).len(), parse_request(text).expect(text).len()), (2, 2));
    assert!(is_complete(text));

    let stored = "CREATE VIEW v AS SELECT j #> the document\nFROM t";
    assert_eq!(parse_statements(stored).expect(stored)[0].warnings.len(), 1);
    assert!(check_text_to_store(stored).is_err());
    assert!(check_text_to_store("#> title\nSELECT a, #- first\nb #-----\nFROM t ## all").is_ok());

    for (text, words) in [
        (stored, "#> needs a literal path"),
        ("SELECT j #> ? FROM t", "#> needs a literal path"),
        ("SELECT j #- '{a}'\nFROM t", "no operator #-"),
        ("SELECT 1;; CREATE VIEW v AS SELECT j #> '{a}'\nFROM t", "a definition or a ticket cannot"),
        ("INSERT INTO s SELECT j #>> '{a}'\nFROM t", "a definition or a ticket cannot"),
        ("UPDATE t SET flags = flags # 4 WHERE id = 1", "hides a WHERE"),
        ("UPDATE t SET flags = flags\n  # -mask where id = 1", "hides a WHERE"),
        ("UPDATE t SET flags = CASE WHEN a THEN 1 END # '4' WHERE id = 1", "hides a WHERE"),
        ("UPDATE t SET n = n ## CASE s WHEN 'a' THEN 1 END WHERE id = 1", "hides a WHERE"),
        ("UPDATE t SET n = (SELECT 1 FROM u WHERE a) # +4 WHERE id = 1", "hides a WHERE"),
        ("UPDATE t SET s = data->from #- '{a}' WHERE id = 1", "no operator #-"),
    ] {
        let span = split_statements(text).pop().expect(text).span;
        let text = if text.starts_with("UPDATE") { &text[..span.end as usize] } else { text };
        let error = parse_request(text).expect_err(text);
        assert!(error.detail.contains(words), "{text}: {error}");
    }
    assert!(parse_request("DELETE FROM t WHERE id = 9 # 9 (where the test row is)").is_ok());
    assert!(parse_request("SELECT n # the rows where n is set\nFROM t").expect("a query")[0].warnings.is_empty());
}

#[test]
fn text_from_other_editors_has_the_positions_of_clean_text() {
    for text in [
        "-- ü\nSELECT ü FRM ärger",
        "\u{feff}-- ü\r\nSELECT\u{a0}ü FRM ärger\r\n",
        "# ü\rSELECT\u{200b}ü\u{202f}FRM\tärger",
    ] {
        let error = parse_statements(text).expect_err(text);
        assert_eq!(error.position(text), Some(Position { line: 2, column: 14, length: 5 }), "{text:?}");
    }
    let text = "\u{feff}x";
    assert_eq!(
        parse_statements(text).expect_err(text).position(text),
        Some(Position { line: 1, column: 1, length: 1 })
    );
}

#[test]
fn only_a_semicolon_outside_quotes_and_comments_ends_a_statement() {
    for (text, pieces, is_ended) in [
        ("", &[][..], true),
        (" -- a;\n;; # b", &[], true),
        ("a ';' \";\" `;`; /* ; */ b", &["a ';' \";\" `;`", "b"], false),
        ("a; -- it's", &["a"], true),
        ("a -- ;", &["a"], false),
        ("a; 'b;", &["a", "'b;"], false),
        ("a; /* b;", &["a", "/* b;"], false),
        ("a ‘;", &["a ‘"], true),
    ] {
        let split =
            split_statements(text).into_iter().map(|piece| &text[piece.span.start as usize..piece.span.end as usize]);
        assert_eq!((&split.collect::<Vec<_>>()[..], is_complete(text)), (pieces, is_ended), "{text}");
    }
}

#[test]
fn a_name_matches_exactly_or_else_the_only_one_in_another_case() {
    let names = ["total", "id", "ID", "Größe"];
    for (text, expected) in [("ID", Some(2)), ("TOTAL", Some(0)), ("\"TOTAL\"", None), ("gRÖße", Some(3)), ("x", None)]
    {
        let expr = parse_expression(text).expect(text);
        assert_eq!(expr.as_column().expect(text).find(names), Ok(expected), "{text}");
    }
    assert_eq!(
        Name::exact("Id").find(names).expect_err("two").detail,
        "Id can mean id or ID: write it in the same case"
    );
    for (text, remedy) in [
        ("totl", "did you mean total?"),
        ("ttoal", "did you mean total?"),
        ("x", "expected one of total, id, ID, Größe"),
    ] {
        assert_eq!(Name::exact(text).unknown("column", names).detail, format!("no column {text}: {remedy}"));
    }
}

#[test]
fn each_kind_of_nesting_ends_at_the_limit_on_a_small_stack() {
    let forms = [
        ("NOT ", ""),
        ("-(", ")"),
        ("", " + a"),
        ("a - (", ")"),
        ("a OR (", ")"),
        ("", "->f"),
        ("a[", "]"),
        ("f(", ")"),
        ("a IN (", ")"),
        ("ARRAY[", "]"),
        ("STRUCT(f := ", ")"),
        ("CAST(", " AS INT)"),
        ("", "::INT"),
        ("TRIM('a' FROM ", ")"),
        ("CASE WHEN a THEN ", " END"),
    ];
    // Half of the usual stack. Without optimisation, a level of calls takes 11 KiB.
    let test = std::thread::Builder::new().stack_size(1 << 20).spawn(move || {
        for (before, after) in forms {
            let [deepest, deeper, huge] =
                [SQL_DEPTH_MAX - 1, SQL_DEPTH_MAX, 1000].map(|count| before.repeat(count) + "a" + &after.repeat(count));
            let printed = parse_expression(&deepest).expect(before).to_string();
            assert!(parse_expression(&printed).is_ok(), "{printed}");
            for text in [deeper, huge] {
                assert_eq!(parse_expression(&text).expect_err(before).kind, SqlErrorKind::TooLarge, "{before}{after}");
            }
        }
        for text in ["(".repeat(1000), "f(x => ".repeat(1000), "CAST(a AS ".to_owned() + &"ARRAY<".repeat(1000)] {
            assert_eq!(parse_expression(&text).expect_err("too deep").kind, SqlErrorKind::TooLarge);
        }
        assert!(parse_type(&("ARRAY<".repeat(SQL_DEPTH_MAX - 1) + "INT" + &">".repeat(SQL_DEPTH_MAX - 1))).is_ok());
        assert!(parse_expression(&("a AND b OR ".repeat(1000) + "c")).is_ok(), "lists have one level");
    });
    test.expect("a thread").join().expect("no failure");
}

#[test]
fn a_text_may_reach_each_limit_but_not_pass_it() {
    for (start, each, end, limit) in [
        ("SHOW TOPICS --", " ", "", SQL_TEXT_BYTES_MAX - 14),
        ("SELECT a", ", a", " FROM t", SQL_COLUMNS_MAX - 1),
        ("SELECT a FROM t", " JOIN t ON a", "", SQL_JOINS_MAX),
        ("SELECT a", ", regexp_extract('a', a)", " FROM t", SQL_PATTERNS_MAX),
    ] {
        let [at, beyond] =
            [limit, limit + 1].map(|count| parse_statements(&format!("{start}{}{end}", each.repeat(count))));
        assert!(at.is_ok(), "{each}");
        assert_eq!(beyond.expect_err(each).kind, SqlErrorKind::TooLarge);
    }
}

fn corpus() -> Vec<(String, String)> {
    let files =
        std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus/statement_plan")).expect("a folder");
    let mut corpus: Vec<_> = files
        .map(|file| file.expect("a file"))
        .map(|file| {
            (file.file_name().to_string_lossy().into_owned(), std::fs::read_to_string(file.path()).expect("text"))
        })
        .collect();
    corpus.sort();
    corpus
}

#[test]
fn the_corpus_of_the_fuzz_target_has_the_results_that_its_names_say() {
    for (name, text) in corpus() {
        let plans = levada_sql_fuzz::plans(&text, &levada_sql::plan::Settings::default());
        assert_eq!(check(&text), name.starts_with("valid-"), "{name}: {:?}", plans.err());
    }
}

/// Builds a tree from choices. When they end, it adds only leaves.
struct Grower<'a>(std::slice::Iter<'a, u8>);

impl Grower<'_> {
    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[usize::from(self.0.next().copied().unwrap_or(0)) % choices.len()].clone()
    }

    fn name(&mut self) -> Name {
        Name::exact(self.pick(&["a", "end", "from", "a \"b\"", "", "é", "time", "array", "escape", "1"]))
    }

    fn one(&mut self) -> Box<Expr> {
        Box::new(Expr::new(self.kind(), Span::default()))
    }

    fn list(&mut self, least: usize) -> Vec<Expr> {
        (0..least + self.pick(&[0, 1])).map(|_| *self.one()).collect()
    }

    fn kind(&mut self) -> ExprKind {
        use Operator::{Add, Concat, Divide, Equal, IsDistinctFrom, IsNotDistinctFrom, Less, Multiply, Subtract};
        let choice = self.0.next().map_or(0, |choice| choice % 24);
        let is_negated = self.pick(&[false, true]);
        match choice {
            0 => ExprKind::Number(self.pick(&["1", "-1", "1.", "-.5", "1e-3"]).to_owned()),
            1 => ExprKind::String(self.pick(&["", "'", "--", "a\nb"]).to_owned()),
            2 => self.pick(&[ExprKind::Null, ExprKind::Boolean(is_negated)]),
            3 => ExprKind::Column { source: is_negated.then(|| self.name()), name: self.name() },
            4 => ExprKind::Negate(self.one()),
            5 => ExprKind::Not(self.one()),
            6 => ExprKind::And(self.list(2)),
            7 => ExprKind::Or(self.list(2)),
            8 => ExprKind::IsNull { value: self.one(), is_negated },
            9 => ExprKind::Between { value: self.one(), low: self.one(), high: self.one(), is_negated },
            10 => ExprKind::In { value: self.one(), list: self.list(1), is_negated },
            11 => ExprKind::Like {
                value: self.one(),
                pattern: self.one(),
                escape: self.pick(&[None, Some('\'')]),
                is_negated,
            },
            12 => ExprKind::Case {
                operand: is_negated.then(|| self.one()),
                branches: vec![(*self.one(), *self.one())],
                otherwise: self.pick(&[false, true]).then(|| self.one()),
            },
            13 => ExprKind::Cast {
                value: self.one(),
                to: Type::Struct([(self.name().text, Type::Map(Type::Int.into()))].into()),
            },
            14 => ExprKind::Field { value: self.one(), name: self.name() },
            15 => ExprKind::Index { value: self.one(), index: self.one() },
            16 => ExprKind::Array(self.list(0)),
            17 if is_negated => ExprKind::Map(vec![(*self.one(), *self.one())]),
            17 => ExprKind::Struct(vec![(self.name(), *self.one())]),
            18 => {
                let kind = ExprKind::Lambda { parameters: vec![self.name(); self.pick(&[1, 2])], body: self.one() };
                let lambda = is_negated.then_some(Expr::new(kind, Span::default()));
                ExprKind::Call {
                    name: self.name(),
                    arguments: self.list(0).into_iter().chain(lambda).collect(),
                    clauses: None,
                }
            }
            _ => {
                let operators =
                    [Add, Subtract, Multiply, Divide, Concat, Equal, Less, IsDistinctFrom, IsNotDistinctFrom];
                ExprKind::Binary { operator: self.pick(&operators), left: self.one(), right: self.one() }
            }
        }
    }
}

fn without_spans(expr: &Expr) -> String {
    // A node's provenance is its last field. Printed SQL shows it no more than the span.
    let text = format!("}}{expr:?}").replace("provenance: ", "Span {");
    text.split("Span {").filter_map(|part| Some(part.split_once('}')?.1)).collect()
}

fn config(cases: u32) -> Config {
    Config {
        cases: cases * soak() as u32,
        rng_seed: RngSeed::Fixed(28),
        failure_persistence: None,
        ..Config::default()
    }
}

#[test]
fn a_printed_tree_parses_to_the_same_tree() {
    proptest!(config(1000), |(choices in vec(any::<u8>(), 0..50))| {
        let expr = Grower(choices.iter()).one();
        let text = expr.to_string();
        assert_eq!(without_spans(&parse_expression(&text).expect(&text)), without_spans(&expr), "{text}");
    });
}

#[test]
fn mangled_statements_give_a_plan_or_an_error_with_a_place() {
    let corpus = corpus();
    let texts: Vec<Vec<_>> =
        corpus.iter().map(|(_, text)| text.split_inclusive([' ', '(', ')', ',', '.']).collect()).collect();
    let odd = [
        "'",
        "\"",
        "é",
        "\0",
        "?",
        "* ",
        "/*",
        "-",
        "->* ",
        "[",
        "\u{feff}",
        "NULL ",
        "99999999999999999999 ",
        "ROWKEY ",
    ];
    let words = [texts[2..].concat(), odd.to_vec()].concat();
    proptest!(config(1500), |(text in 0..texts.len(), edits in vec(any::<(usize, usize, u8)>(), 1..3))| {
        let mut text = texts[text].clone();
        for (at, word, edit) in edits {
            let at = at % text.len();
            match edit % 4 {
                0 => text[at] = "",
                1 => text.insert(at, words[word % words.len()]),
                2 => text[at] = words[word % words.len()],
                _ => text[at] = text[word % text.len()],
            }
        }
        check(&text.concat());
    });
}
