-- VALUES, GROUP BY ALL, SELECT ALL, and other spellings of standard SQL.

-- case: VALUES are rows with common types
CREATE STREAM orders (id STRING KEY, customer STRING, total INT);
INSERT INTO orders VALUES ('1', 'a', 1), ('2', 'a', 2), ('3', 'b', 4);
SELECT * FROM (VALUES (1, 'a'), (2.5, NULL)) AS t (n); -- rows: [{"n":1.0,"col_1":"a"},{"n":2.5,"col_1":null}]
SELECT COUNT(*) AS v FROM (VALUES ROW(NULL, 1, 1), ROW(NULL, 1, 1)); -- rows: [2]
WITH t (v) AS (VALUES (ARRAY[1]), (ARRAY[2, 3]) ORDER BY 1 LIMIT 1) SELECT v FROM t; -- rows: [[1]]
SELECT total AS v FROM orders WHERE id = '3' UNION ALL VALUES (7) ORDER BY v; -- rows: [4,7]
SELECT id, name FROM orders JOIN (VALUES ('b', 'Bo'), ('c', 'Cy')) v (k, name) ON k = customer;
  -- rows: [{"id":"3","name":"Bo"}]

-- ALL groups by the values without aggregates, unless it is a name.
SELECT ALL UCASE(customer) AS c, 1 AS one, SUM(total) + 1 AS n FROM orders GROUP BY ALL;
  -- rows: [{"c":"A","one":1,"n":4},{"c":"B","one":1,"n":5}]
SELECT customer AS v FROM orders GROUP BY ALL; -- rows: ["a","b"]
SELECT COUNT(*) AS v FROM orders GROUP BY ALL; -- rows: [3]
SELECT ALL * FROM orders WHERE id = '3'; -- rows: [{"id":"3","customer":"b","total":4}]
-- stream: raw
-- value: {"all":1,"k":5}
-- value: {"all":2,"k":5}
CREATE STREAM typed (all INT) WITH (KAFKA_TOPIC='raw');
SELECT ALL k FROM raw; -- rows: [{"k":5},{"k":5}]
SELECT all * 2 AS v FROM typed; -- rows: [2,4]
SELECT all NOT IN (1) AS n, all FROM typed LIMIT 1; -- rows: [{"n":false,"all":1}]
SELECT COUNT(*) AS v FROM typed GROUP BY all; -- rows: [1,1]
SELECT COUNT(*) AS v FROM raw GROUP BY all; -- rows: [1,1]

-- case: Standard spellings run, and each refusal names a way round
CREATE TABLE t (a INT, tags INT[][], at TIMESTAMP, CONSTRAINT k PRIMARY KEY (A) NOT ENFORCED);
INSERT INTO t VALUES (1, ARRAY[ARRAY[7]], '1970-01-01 01:59:00');
SELECT tags[1]::STRING[] AS s, FLOOR(at TO hour) AS h FROM t WHERE a = 1; -- rows: [{"s":["7"],"h":3600000}]
CREATE TABLE u (a INT, b INT, PRIMARY KEY (b, a)); -- error: in the order of PRIMARY KEY
CREATE TABLE u (a INT PRIMARY KEY, b INT, PRIMARY KEY (b)); -- error: twice
CREATE TABLE u (a INT, PRIMARY KEY (c)); -- error: no column c
CREATE TABLE u (a INT NOT NULL PRIMARY KEY); -- error: leave it out
SELECT 'a' NOT SIMILAR TO 'b'; -- error: REGEXP_LIKE
SELECT CEIL(at TO DAY) FROM t; -- error: write FLOOR
CREATE TABLE u AS SELECT at FROM t; -- error: MATERIALIZED VIEW
CREATE TABLE u AS SELECT a FROM t ORDER BY at; -- error: MATERIALIZED VIEW
CREATE TABLE u AS SELECT a, EXPLODE(tags) AS tag FROM t; -- error: MATERIALIZED VIEW
CREATE TABLE u AS SELECT a FROM t WHERE a > (SELECT AVG(a) FROM t); -- error: MATERIALIZED VIEW
