//! Random bounded queries have the same answers as SQLite. A failure names its seed and its text.

use levada_history::Dice;
use levada_soak::soak;
use rusqlite::Connection;
use rusqlite::types::ValueRef;
use serde_json::{Map, Value, json};

use crate::support::{Node, on_one_node};

const QUERIES_PER_SEED: usize = 100;
/// All have the columns `k`, `x` and `s`. `a` and `b` are streams, and `raw` is the topic of `a` without its
/// declaration. The key of the tables `t` and `u` is `k`.
const SOURCES: [&str; 5] = ["a", "b", "raw", "t", "u"];

/// Makes the parts of one query.
struct Generator<'a> {
    dice: &'a mut Dice,
    aliases: &'static [&'static str],
    /// `/` on JSON numbers is not the division of integers.
    divides: bool,
}

#[test]
fn random_queries_have_the_answers_of_sqlite() {
    for seed in 0..2 * soak() {
        on_one_node(async |node| {
            let mut dice = Dice::new(seed);
            let sqlite = load(&node, &mut dice).await;
            let mut with_rows = 0;
            for _ in 0..QUERIES_PER_SEED {
                let (select, order) = Generator { dice: &mut dice, aliases: &[], divides: true }.query();
                let sql = format!("{select}{}", order.replace(" NULLS LAST", ""));
                let rows = node.rows(&sql).await;
                let mut own: Vec<Vec<_>> = rows
                    .iter()
                    .map(|row| (0..).map_while(|at| row.get(format!("c{at}")).map(text)).collect())
                    .collect();
                let mut wanted = answer(&sqlite, &format!("{select}{order}"));
                if order.is_empty() {
                    own.sort();
                    wanted.sort();
                }
                assert_eq!(own, wanted, "seed {seed}: {sql}");
                with_rows += usize::from(!own.is_empty());
            }
            assert!(with_rows > QUERIES_PER_SEED / 2, "only {with_rows} queries have rows");
        });
    }
}

/// Gives both the same rows. The tables have updates and deletions, all before the times of the streams.
async fn load(node: &Node, dice: &mut Dice) -> Connection {
    let sqlite = Connection::open_in_memory().unwrap();
    for (name, topic, partitions) in [("a", "raw", 3), ("b", "b", 1), ("t", "t", 2), ("u", "u", 3)] {
        let (kind, key) = if name < "t" { ("STREAM", "") } else { ("TABLE", "PRIMARY KEY") };
        let columns = format!("k INT {key}, x INT, s TEXT");
        sqlite.execute(&format!("CREATE TABLE {name} ({columns})"), []).unwrap();
        let with = format!("KAFKA_TOPIC='{topic}', PARTITIONS={partitions}");
        node.sql(&format!("CREATE {kind} {name} ({}) WITH ({with})", columns.replace("TEXT", "STRING"))).await;
        // The columns of `raw` are JSON, in which a string with a number sorts as that number. SQLite has no such type.
        let numeral = if topic == "raw" { "1st" } else { "1" };
        for step in 0..25 {
            let row = random_row(dice, key.is_empty(), numeral);
            let k = row.get("k").and_then(Value::as_i64);
            let is_deleted = !key.is_empty() && dice.falls(15);
            let values = (k, row.get("x").and_then(Value::as_i64), row.get("s").and_then(Value::as_str));
            match is_deleted {
                true => sqlite.execute(&format!("DELETE FROM {name} WHERE k = ?"), [k]),
                false => sqlite.execute(&format!("REPLACE INTO {name} VALUES (?, ?, ?)"), values),
            }
            .unwrap();
            let (key, time) =
                if key.is_empty() { (step, 1_000 + dice.below(99_000_000) as i64) } else { (k.unwrap(), step) };
            let value = if is_deleted { String::new() } else { Value::Object(row).to_string() };
            node.write(topic, &[(&key.to_string(), &value, time)]).await;
        }
    }
    sqlite.execute("CREATE VIEW raw AS SELECT * FROM a", []).unwrap();
    sqlite
}

fn random_row(dice: &mut Dice, may_lack_key: bool, numeral: &str) -> Map<String, Value> {
    let words = ["", "a", "ab", "b", "null", numeral, "o'k", "q\"\\", "[1]"];
    let values =
        [("k", json!(dice.below(10))), ("x", json!(dice.below(13) as i64 - 4)), ("s", json!(dice.pick(&words)))];
    let mut row = Map::new();
    for (name, value) in values {
        match dice.below(if name == "k" && !may_lack_key { 1 } else { 12 }) {
            1 => drop(row.insert(name.to_owned(), Value::Null)),
            2 => (),
            _ => drop(row.insert(name.to_owned(), value)),
        }
    }
    row
}

fn answer(sqlite: &Connection, sql: &str) -> Vec<Vec<String>> {
    let mut statement = sqlite.prepare(sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
    let count = statement.column_count();
    let rows = statement.query_map([], |row| {
        let values = (0..count).map(|at| match row.get_ref_unwrap(at) {
            ValueRef::Integer(number) => json!(number),
            ValueRef::Real(number) => json!(number),
            ValueRef::Text(bytes) => json!(String::from_utf8_lossy(bytes)),
            ValueRef::Null | ValueRef::Blob(_) => Value::Null,
        });
        Ok(values.map(|value| text(&value)).collect())
    });
    rows.unwrap().map(Result::unwrap).collect()
}

/// The last digits of an average may differ.
fn text(value: &Value) -> String {
    value.as_f64().map_or_else(|| value.to_string(), |number| format!("{:.6}", number + 0.0))
}

impl Generator<'_> {
    /// The query, and its `ORDER BY` and `LIMIT`. The order is by all columns, so that only one is right.
    fn query(&mut self) -> (String, String) {
        let from = self.from();
        let condition = if self.dice.falls(55) { format!(" WHERE {}", self.condition(2)) } else { String::new() };
        let mut columns = Vec::new();
        let mut rest = String::new();
        if self.dice.falls(50) {
            // Both read a plain number after GROUP BY in their own way.
            columns.extend((0..self.dice.below(3)).map(|_| self.value(1)).filter(|value| value.contains('.')));
            columns.dedup();
            rest = if columns.is_empty() { rest } else { format!(" GROUP BY {}", columns.join(", ")) };
            columns.extend((0..=self.dice.below(3)).map(|_| self.aggregate()));
            if self.dice.falls(30) {
                rest += &format!(
                    " HAVING {} > {}",
                    self.dice.pick(&["COUNT(*)", "SUM(l.x)", "MAX(l.k)"]),
                    self.dice.below(4)
                );
            }
        } else {
            columns.extend((0..=self.dice.below(3)).map(|_| self.value(2)));
        }
        let named: Vec<_> = columns.iter().enumerate().map(|(at, column)| format!("{column} AS c{at}")).collect();
        let select = format!("SELECT {} FROM {from}{condition}{rest}", named.join(", "));
        if self.dice.falls(50) {
            return (select, String::new());
        }
        let keys: Vec<_> =
            (0..columns.len()).rev().map(|at| format!("c{at}{} NULLS LAST", self.dice.pick(&["", " DESC"]))).collect();
        let limit = if self.dice.falls(50) { format!(" LIMIT {}", 1 + self.dice.below(40)) } else { String::new() };
        (select, format!(" ORDER BY {}{limit}", keys.join(", ")))
    }

    fn from(&mut self) -> String {
        let any = *self.dice.pick(&["INNER", "LEFT", "RIGHT", "FULL"]);
        let left = *self.dice.pick(&["INNER", "LEFT"]);
        let (aliases, from): (&[&str], _) = match self.dice.below(12) {
            0 => (&["l", "r"], format!("a l {any} JOIN b r ON l.k = r.k")),
            1 => (&["l", "r"], format!("b l {any} JOIN b r ON l.x = r.k AND l.s = r.s")),
            2 => (&["l", "r"], "raw l JOIN b r ON l.k = r.x AND l.x < r.k".to_owned()),
            3 => (&["l", "r"], format!("a l {left} JOIN t r ON l.x = r.k")),
            4 => (&["l", "r"], format!("t l {any} JOIN u r ON l.k = r.k")),
            5 => (&["l", "r"], format!("t l {left} JOIN u r ON l.x = r.k")),
            6 => (&["l", "r", "m"], format!("a l {any} JOIN b r ON l.k = r.k {left} JOIN t m ON r.x = m.k")),
            7 => (&["l", "r", "m"], format!("t l {left} JOIN u r ON l.k = r.k {left} JOIN t m ON r.x = m.k")),
            _ => (&["l"], format!("{} l", self.dice.pick(&SOURCES))),
        };
        (self.aliases, self.divides) = (aliases, !from.contains("raw"));
        from
    }

    fn aggregate(&mut self) -> String {
        match self.dice.below(6) {
            0 => "COUNT(*)".to_owned(),
            1 => format!("COUNT({}{})", self.dice.pick(&["", "DISTINCT "]), self.value(1)),
            2 => format!("{}({})", self.dice.pick(&["MIN", "MAX"]), self.value(1)),
            3 => format!("AVG({})", self.number(1)),
            4 => format!("SUM({}) - COUNT(*)", self.number(1)),
            _ => format!("SUM({})", self.number(2)),
        }
    }

    fn value(&mut self, depth: u32) -> String {
        if self.dice.falls(65) { self.number(depth) } else { self.text(depth) }
    }

    fn number(&mut self, depth: u32) -> String {
        if depth == 0 || !self.dice.falls(65) {
            let column = format!("{}.{}", self.dice.pick(self.aliases), self.dice.pick(&["k", "x"]));
            return if self.dice.falls(80) { column } else { self.dice.below(6).to_string() };
        }
        let next = depth - 1;
        let operator = *self.dice.pick(&["+", "-", "*", "/", "%"][..if self.divides { 5 } else { 3 }]);
        match self.dice.below(8) {
            0 => format!("{}({}, {})", self.dice.pick(&["COALESCE", "NULLIF"]), self.number(next), self.number(next)),
            1 => format!("ABS({})", self.number(next)),
            2 => format!("LENGTH({})", self.text(next)),
            3 => {
                format!("CASE WHEN {} THEN {} ELSE {} END", self.condition(next), self.number(next), self.number(next))
            }
            _ => format!("({} {operator} {})", self.number(next), self.number(next)),
        }
    }

    fn text(&mut self, depth: u32) -> String {
        if depth == 0 || !self.dice.falls(50) {
            let column = format!("{}.s", self.dice.pick(self.aliases));
            return if self.dice.falls(80) { column } else { (*self.dice.pick(&["'a'", "'o''k'", "''"])).to_owned() };
        }
        let next = depth - 1;
        match self.dice.below(4) {
            0 => format!("UPPER({})", self.text(next)),
            1 => format!("({} || {})", self.text(next), self.text(next)),
            2 => format!("COALESCE({}, {})", self.text(next), self.text(next)),
            _ => format!("CASE WHEN {} THEN {} END", self.condition(next), self.text(next)),
        }
    }

    fn condition(&mut self, depth: u32) -> String {
        let next = depth.saturating_sub(1);
        let not = *self.dice.pick(&["", "", "NOT "]);
        let comparison = *self.dice.pick(&["=", "<>", "<", "<=", ">", ">=", "IS DISTINCT FROM"]);
        match self.dice.below(if depth == 0 { 7 } else { 10 }) {
            0 => format!("{} IS {not}NULL", self.value(next)),
            1 => format!("{} {not}BETWEEN {} AND 6", self.number(next), self.number(0)),
            2 => format!("{} {not}IN (1, 2, {})", self.number(next), self.number(0)),
            3 => format!("{} {not}LIKE '{}'", self.text(0), self.dice.pick(&["a%", "_", "%b", "%"])),
            4 => format!("{} {comparison} {}", self.text(next), self.text(0)),
            5 | 6 => format!("{} {comparison} {}", self.number(next), self.number(next)),
            _ => format!(
                "{not}({} {} {})",
                self.condition(next),
                self.dice.pick(&["AND", "OR", "OR"]),
                self.condition(next)
            ),
        }
    }
}
