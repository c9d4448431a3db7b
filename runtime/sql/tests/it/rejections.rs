//! The error for each kind of statement that the planner rejects. `statements` has the catalog.

use levada_sql::Span;
use levada_sql::plan::Settings;
use levada_sql_fuzz::plans;

#[test]
fn a_rejected_statement_has_a_place_and_a_remedy() {
    let mut wrong = Vec::new();
    for (marked, detail) in REJECTED.trim().lines().map(|line| line.rsplit_once(" => ").expect(line)) {
        let text = marked.replace(['«', '»'], "");
        let start = marked.find('«').expect(marked);
        let end = marked.find('»').expect(marked) - '«'.len_utf8();
        let span = Span { start: start as u32, end: end as u32 };
        match plans(&text, &Settings::default()).err() {
            Some(error) if error.span == span && error.detail.contains(detail) => {}
            other => wrong.push((marked, other)),
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Each line has a statement with the place of its error, and a part of the message.
const REJECTED: &str = r#"
SELECT «totl» FROM orders => no column totl: did you mean total?
SELECT «"TOTAL"» FROM orders => did you mean total?
SELECT * FROM «ordres» => no stream, table or topic ordres: did you mean orders?
SELECT * FROM «raw_events» => did you mean "raw-events"?
SELECT «place».city FROM orders => a field of a column is place->name
SELECT * FROM orders WHERE customer = «"APPROVED"» => (a string has single quotes: 'APPROVED')
SELECT «enrgy»(1) FROM orders => no function enrgy: did you mean energy?
SELECT «nothing_like_it»(1) FROM orders => SHOW FUNCTIONS lists all
SELECT id, «total» AS id FROM orders => two columns are named id
SELECT «total»->* FROM orders => needs a STRUCT or JSON
SELECT * FROM orders WHERE «total» => BOOLEAN
SELECT * FROM orders WHERE id = «?» => give at least 1 in params
SELECT * FROM orders LIMIT «-1» => invalid LIMIT
SELECT id FROM orders ORDER BY «2» => no selected column has the position 2
SELECT TRANSFORM(tags, «id» => o.id) FROM orders o => hides a column
SELECT * FROM orders WHERE «COUNT(*)» > 1 => move the condition to HAVING
SELECT «total», COUNT(*) FROM orders GROUP BY customer => total differs within a group
SELECT «o.total» FROM orders o JOIN customers c ON customer = c.id GROUP BY city => o.total differs
SELECT «*», COUNT(*) FROM quakes => no single row
SELECT SUM(«MAX»(total)) FROM orders => cannot stand in another one
SELECT TRANSFORM(tags, t => «energy»(t)) FROM orders => outside the lambda
SELECT «scale»(1) FROM orders => expected scale(DOUBLE, INT)
SELECT * FROM orders WINDOW «SESSION (1 DAY)» => a window needs an aggregate
SELECT COUNT(*) FROM stock WINDOW «SESSION (1 DAY)» => a table has no windows
SELECT COUNT(*) FROM orders WINDOW «TUMBLING (SIZE 0 DAYS)» => above 0
SELECT COUNT(*) FROM orders WINDOW «HOPPING (SIZE 1 DAY, ADVANCE BY 2 DAYS)» => gaps
SELECT COUNT(*) FROM orders WINDOW «HOPPING (SIZE 1 DAY, ADVANCE BY 1 SECOND)» => more than 10000 windows
SELECT COUNT(*) FROM orders WINDOW «SESSION (1 DAY, RETENTION 1 HOUR)» => RETENTION at least
SELECT COUNT(*) FROM quakes WINDOW SESSION (1 DAY) WHERE «WINDOWSTART» > 1 => use it in HAVING
SELECT MAX(«WINDOWEND») FROM quakes WINDOW SESSION (1 DAY) => use it in HAVING
SELECT COUNT(*) FROM orders EMIT «FINAL» => add WINDOW
SELECT «LATEST_BY_OFFSET(name)» FROM customers => no order
SELECT «EXPLODE(a)» FROM settings EMIT CHANGES => one row for each key
SELECT * FROM orders EMIT CHANGES ORDER BY «id» => only a query that ends can be sorted
SELECT * FROM stock PARTITION BY «item» => a table keeps its key
SELECT COUNT(*) FROM orders PARTITION BY «id» => remove PARTITION BY
SELECT * FROM orders JOIN «orders» ON TRUE => rename one with AS
SELECT «id» FROM orders o JOIN customers c ON customer = c.id => write o.id or c.id
SELECT * FROM orders o JOIN customers c ON «s».shop = c.id JOIN stock s ON TRUE => no source s
SELECT * FROM orders o JOIN customers c ON «customer > c.id» EMIT CHANGES => needs an equality
SELECT * FROM orders o JOIN stock s ON «customer = shop» EMIT CHANGES => compare s.shop, s.item itself
SELECT * FROM orders o «FULL JOIN customers c» ON customer = c.id EMIT CHANGES => with the stream first
SELECT * FROM customers c «RIGHT JOIN cities y» ON city = y.name EMIT CHANGES => foreign key
SELECT * FROM orders o LEFT JOIN payments p WITHIN 1 HOUR ON id = order_id AND «total > 1» EMIT CHANGES => move the condition to WHERE
SELECT * FROM orders «JOIN payments» ON id = order_id EMIT CHANGES => write WITHIN 1 HOUR
SELECT * FROM orders «JOIN customers c WITHIN 1 DAY» ON customer = c.id => only a join of two streams
SELECT * FROM orders «JOIN customers c GRACE PERIOD 61 SECONDS» ON customer = c.id => at most 1 MINUTE
SELECT * FROM orders o JOIN hourly h ON «o.customer = h.customer» EMIT CHANGES => compare h.customer, h.WINDOWSTART itself
CREATE STREAM «s» AS SELECT COUNT(*) FROM orders => write CREATE TABLE
CREATE TABLE «t» AS SELECT * FROM orders => write CREATE STREAM
CREATE TABLE t AS «SELECT COUNT(*) FROM orders GROUP BY UCASE(customer)» => select UCASE(customer)
CREATE TABLE t AS «SELECT c.id FROM customers c FULL JOIN cities y ON c.id = y.name» => select COALESCE(c.id, y.name)
CREATE STREAM s AS «SELECT id FROM orders PARTITION BY customer» => select customer
CREATE STREAM s AS SELECT * FROM orders LIMIT «1» => remove LIMIT
CREATE STREAM s («a» INT) AS SELECT * FROM orders => the query gives the columns
CREATE SOURCE STREAM «s» AS SELECT * FROM orders => cannot write a SOURCE
CREATE STREAM s WITH (KAFKA_TOPIC='orders') AS SELECT * FROM «orders» => its own rows
CREATE STREAM s WITH (IDLE=«'1 DAY'») AS SELECT * FROM orders => it needs WINDOW
CREATE STREAM s WITH (TABLE_HISTORY=«'1 DAY'») AS SELECT * FROM orders => a stream with a table
CREATE STREAM s WITH (KEY_FORMAT=«'JSON'») AS SELECT total FROM orders => the result has no key column
CREATE TABLE t WITH (FORMAT=«'JSON'») AS SELECT * FROM hourly => the keys of windows have one form
CREATE TABLE t WITH (START=«'latest'») AS SELECT * FROM stock => always read from their start
CREATE TABLE «t» (a INT) => write PRIMARY KEY
CREATE TABLE t («a» INT KEY) => write PRIMARY KEY
CREATE STREAM s («a» INT PRIMARY KEY) => write KEY
CREATE STREAM «__consumer_offsets» => the broker's own topics
CREATE STREAM s WITH («KAFKA_TOPC»='a') => did you mean KAFKA_TOPIC?
CREATE STREAM s WITH (PARTITIONS=1, «partitions»=2) => set twice
CREATE STREAM s WITH (PARTITIONS=«0») => from 1 to 10000
CREATE STREAM quakes WITH (PARTITIONS=«2») => exists with 1
CREATE STREAM s WITH (START=«'soon'») AS SELECT * FROM orders => expected earliest, latest
CREATE STREAM s WITH (START=«'time:soon'») AS SELECT * FROM orders => time:DATE
«SELECT 1 + 1 EMIT CHANGES» => no records to follow
CREATE STREAM s WITH («START»='latest') => add AS SELECT
CREATE STREAM s WITH (VALUE_FORMAT=«'protobuf_nosr'») => PROTOBUF_NOSR is not in this version
CREATE STREAM «s» WITH (VALUE_FORMAT='avro') => no schema in s-value: register one, or declare the columns
CREATE STREAM «parcels» WITH (VALUE_FORMAT='JSON_SR') => set VALUE_FORMAT='AVRO'
CREATE STREAM «s» WITH (VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID=2) => no such schema
CREATE STREAM s WITH (VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID=«0») => a number from 1
CREATE STREAM s WITH (VALUE_FORMAT='AVRO', KEY_SCHEMA_ID=«1») => it needs the KEY_FORMAT AVRO, PROTOBUF or JSON_SR
CREATE STREAM s WITH (FORMAT='AVRO', VALUE_SCHEMA_FULL_NAME='a', VALUE_AVRO_SCHEMA_FULL_NAME=«'b'») => remove one
CREATE STREAM s (a INT) WITH (VALUE_FORMAT='PROTOBUF', WRAP_SINGLE_VALUE=«false») => always is a message
CREATE STREAM «s» WITH (VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID=1) AS SELECT total FROM orders => no field for the column total
CREATE STREAM «s» WITH (VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID=1) AS SELECT total AS sent FROM orders => needs TIMESTAMP
CREATE STREAM s WITH (VALUE_FORMAT='AVRO') AS «SELECT * FROM quakes» => name the columns
SELECT «wieght» FROM parcels => did you mean weight?
CREATE STREAM s WITH («WINDOW_TYPE»='SESSION') => window keys are not in this version
CREATE STREAM s WITH (VALUE_DELIMITER=«';'») => it needs VALUE_FORMAT='DELIMITED'
CREATE STREAM «s» WITH (VALUE_FORMAT='DELIMITED') => name the columns
CREATE STREAM s (time BIGINT) WITH (TIMESTAMP=«'tmie'») => did you mean time?
CREATE STREAM s (a BOOLEAN) WITH (TIMESTAMP=«'a'») => a is BOOLEAN
CREATE FUNCTION «f»(DOUBLE PRECISION) RETURNS INT LANGUAGE JAVASCRIPT AS $$ $$ => write (x DOUBLE)
CREATE FUNCTION f(«"a b"» INT) RETURNS INT LANGUAGE JAVASCRIPT AS $$ $$ => no name in JavaScript
CREATE AGGREGATE FUNCTION «f»(a INT) RETURNS INT LANGUAGE JAVASCRIPT AS $$ $$ => write AS MODULE
CREATE FUNCTION «f»() RETURNS INT AS MODULE 'm' => add a parameter
CREATE FUNCTION «len»(INT) RETURNS INT AS MODULE 'm' => is built in
CREATE FUNCTION f(INT) RETURNS INT AS MODULE 'm' CONFIG «'[]'» => expected a JSON object
INSERT INTO «lines» VALUES (1, 'a', 2) => read-only
INSERT INTO «hourly» VALUES ('a', 1) => has windows
INSERT INTO «quakes» VALUES (1) => name the fields
INSERT INTO stock VALUES ('s', 1, 2), «('s', 1)» => expected 3
INSERT INTO stock (shop, count) VALUES «('s', 1)» => needs its key
INSERT INTO stock (shop, «SHOP») VALUES ('s', 's') => a second value
INSERT INTO stock VALUES («"s"», 1, 2) => a string has single quotes
INSERT INTO stock VALUES ('s', 1, «1 / 0») => division by zero
INSERT INTO «stock» SELECT * FROM orders => stock is a table
INSERT INTO orders SELECT «mag» AS totl FROM quakes => did you mean total?
INSERT INTO orders SELECT id, b AS total FROM lines PARTITION BY «b» => the key of orders is id
INSERT INTO orders «SELECT * FROM quakes» => name them instead of *
DELETE FROM «orders» WHERE id = 1 => is a stream
UPDATE «orders» SET total = 1 => is a stream
UPDATE «hourly» SET n = 1 => has windows
UPDATE stock SET «shop» = 's' => it is the key
UPDATE stock SET «ROWTIME» = 1 => it describes the record
UPDATE stock SET «cont» = 1 => did you mean count?
UPDATE stock SET count = 1, «COUNT» = 2 => a second value
UPDATE stock SET count = «1 / 0» => division by zero
UPDATE stock SET count = «shop» => write CAST
UPDATE stock SET count = «EXPLODE(ARRAY[1, 2])» => SET takes one
UPDATE stock SET count = 1 + «MAX(count)» => SET reads one
DROP STREAM «stock» => write DROP TABLE
DROP STREAM «quakes» => a topic without a declaration
SELECT id, «id» FROM orders => two columns are named id: rename one with AS
SELECT * FROM (VALUES (1, 2), «(3)») => expected 2, as in the first one
SELECT * FROM «VALUES» (1) => needs parentheses
CREATE STREAM s AS SELECT id FROM orders JOIN («VALUES (1)») v (n) ON n = id => INSERT its rows into a table
SELECT «total» + COUNT(*) FROM orders GROUP BY ALL => total differs within a group
SELECT * FROM TUMBLE(payments, «ta», INTERVAL '1' DAY) => no column ta
SELECT * FROM TUMBLE(payments, at, «5») => such as INTERVAL '5' MINUTE
SELECT * FROM TUMBLE(payments, at, «INTERVAL '1' MONTH») => DATE_TRUNC
SELECT * FROM «TUMBLE(payments, at, INTERVAL '0' DAY») => above 0
SELECT * FROM «HOP(payments, at, INTERVAL '1' DAY») => after the time: slide, size [, offset]
SELECT * FROM «HOP(payments, at, INTERVAL '2' DAY, INTERVAL '1' DAY») => swap them
SELECT * FROM «HOP(payments, at, INTERVAL '1' SECOND, INTERVAL '1' DAY)» => more than 10000 windows
SELECT * FROM HOP(payments, at, «SIZE» => INTERVAL '2' DAY, SLIDE => INTERVAL '1' DAY) => the argument SLIDE in this place
SELECT * FROM «SESSION(payments, at, INTERVAL '1' DAY)» => SESSION only groups a stream
SELECT * FROM «TUMBLE(payments, at, INTERVAL '1' DAY, GRACE PERIOD 1 DAY)» => add GROUP BY window_start, window_end
SELECT paid FROM «SESSION(TABLE payments, DESCRIPTOR(at), INTERVAL '1' DAY)» GROUP BY paid, window_end => name the same columns
SELECT «at» FROM TUMBLE(payments, at, INTERVAL '1' DAY) GROUP BY window_end => at differs within a group
SELECT «TUMBLE_END(at, INTERVAL '2' DAY)» FROM payments GROUP BY TUMBLE(at, INTERVAL '1' DAY) => the arguments of TUMBLE in GROUP BY
SELECT 1 FROM payments GROUP BY ROLLUP («TUMBLE(at, INTERVAL '1' DAY)») => outside ROLLUP
SELECT * FROM customers FOR SYSTEM_TIME AS OF «NOW()» => needs a stream that is joined with a stored table
SELECT * FROM customers c «JOIN cities FOR SYSTEM_TIME AS OF c.ROWTIME y» ON city = y.name => needs a stream
SELECT * FROM orders o «JOIN customers c FOR SYSTEM_TIME AS OF o.ROWTIME» ON customer = c.name => on the table's key
EXPLAIN «CREATE STREAM s» => no query to explain
"#;
