-- Texts that have another meaning in other databases give the usual result, an error or a warning.

-- case: A ratio keeps its digits, unless the query has chosen a decimal
-- stream: x (n INT)
-- value: {"n":1}
SELECT 100.0 * COUNT(*) / (COUNT(*) * 4000000000) AS v FROM x; -- rows: [2.5e-8]
SELECT 1.0 * COUNT(*) / 8000000 AS v FROM x; -- rows: [1.25e-7]
SELECT SUM(CASE WHEN n = 1 THEN 1.0 ELSE 0 END) / (8000000 * COUNT(*)) AS v FROM x; -- rows: [1.25e-7]
SELECT COUNT(*) AS v FROM x HAVING 1.0 * v / 4000000000 > 0; -- rows: [1]
WITH q AS (SELECT 1.0 * COUNT(*) AS n FROM x) SELECT n / 8000000 AS v FROM (SELECT * FROM q); -- rows: [1.25e-7]
WITH q AS (SELECT CAST(COUNT(*) AS DECIMAL(20,1)) AS n FROM x) SELECT n / 3 AS v FROM q; -- rows: [0.333333333]
CREATE TABLE r AS SELECT 1.0 * COUNT(*) / 8000000 AS v FROM x;
SELECT v FROM r; -- rows: [1.25e-7]
CREATE STREAM d (v DECIMAL(4,2));
INSERT INTO d SELECT 1.0 * (ROWOFFSET + 1) / 3 AS v FROM x;
SELECT v FROM d; -- rows: [0.33]
SELECT SUM(v) / 3 AS v FROM d; -- rows: [0.11]
SELECT SUM(v) / 3000000 AS v FROM d;
  -- rows: [0.0]
  -- warning: too small for the decimals of its type: write CAST(… AS DOUBLE)

-- case: A slip from another dialect gets a warning with its remedy
-- stream: x (s STRING)
-- value: {"s":"ab 66"}
SELECT REGEXP_EXTRACT(s, '[0-9]+') AS v FROM x;
  -- rows: [null]
  -- warning: REGEXP_EXTRACT(s, '[0-9]+') takes the pattern first
SELECT REGEXP_EXTRACT_ALL('order 66', '[0-9]+') AS v FROM x; -- rows: [[]] -- warning: takes the pattern first
SELECT REGEXP_EXTRACT('[0-9]+', s) AS v FROM x; -- rows: ["66"]
SELECT REGEXP_REPLACE('[0-9]+', s, '') AS v FROM x; -- rows: ["[0-9]+"] -- warning: takes the text first
SELECT REGEXP_REPLACE(s, '(a)', '\1x') AS v FROM x; -- rows: ["1xb 66"] -- warning: write $1
SELECT REGEXP_REPLACE(s, '(a)', '\\1$1') AS v FROM x; -- rows: ["\\1ab 66"]
SELECT s AS v FROM x WHERE s = NULL;
  -- rows: []
  -- warning: s = NULL is never true, because nothing equals NULL: write IS NULL
SELECT s AS v FROM x WHERE s NOT IN ('a', NULL); -- rows: [] -- warning: remove NULL
SELECT CASE s WHEN NULL THEN 1 END AS v FROM x; -- rows: [null] -- warning: IS NULL
CREATE STREAM y AS SELECT s FROM x WHERE NULL <> s; -- warning: write IS NOT NULL
SELECT s ISNULL AS v FROM x WHERE s NOTNULL AND s IS DISTINCT FROM NULL; -- rows: [false]

-- case: A pattern with a field in the wrong place gets a warning
SELECT MONTH(PARSE_TIMESTAMP('15/03/2026', 'dd/mm/yyyy')) AS v;
  -- rows: [1]
  -- warning: has mm, the minute, in a date: write MM
SELECT FORMAT_TIMESTAMP(0, 'yyyy-mm-dd HH:mm') AS v; -- rows: ["1970-00-01 00:00"] -- warning: has mm, the minute
SELECT TIMESTAMPTOSTRING(0, 'mm/yyyy') AS v; -- rows: ["00/1970"] -- warning: has mm, the minute
SELECT DATE_FORMAT(0, 'yyyy-MM-dd HH:MM') AS v;
  -- rows: ["1970-01-01 00:01"]
  -- warning: has MM, the month, in a time of day
SELECT FORMAT_TIMESTAMP(0, 'hh:mm') AS v; -- rows: ["12:00"] -- warning: without AM or PM: write HH
SELECT FORMAT_TIME(TIME '13:00', 'h:mm') AS v; -- rows: ["1:00"] -- warning: without AM or PM
SELECT FORMAT_DATE(DATE '1970-02-01', 'DD MMM') AS v; -- rows: ["32 Feb"] -- warning: has DD, the day of the year
SELECT FORMAT_TIMESTAMP(1500, 'HH:mm:SS') AS v; -- rows: ["00:00:50"] -- warning: write ss
SELECT FORMAT_TIMESTAMP(0, '%H:%M') AS v; -- rows: ["%0:%1"] -- warning: a pattern with %
SELECT FORMAT_TIMESTAMP(0, 'HH:mm dd.MM.yyyy, h a, yyyy-DDD') AS v; -- rows: ["00:00 01.01.1970, 12 AM, 1970-001"]
SELECT FORMAT_TIMESTAMP(0, 'yyyyMMddHHmmssSSS') || FORMAT_TIMESTAMP(0, 'dd mm:ss') AS v;
  -- rows: ["1970010100000000001 00:00"]
SELECT TO_CHAR(0, 'yyyy-mm-dd hh24:mm') AS v; -- rows: ["1970-01-01 00:01"] -- warning: write MI for the minute
SELECT TO_CHAR(0, 'HH:MI') AS v; -- rows: ["12:00"] -- warning: write HH24
SELECT TO_CHAR(0, 'DD MMM') AS v; -- rows: ["01 01M"] -- warning: the pattern of another database
SELECT TO_CHAR(0, 'yyyy-mm-dd HH12:MI am') AS v; -- rows: ["1970-01-01 12:00 am"]
CREATE STREAM s (at STRING) WITH (TIMESTAMP='at', TIMESTAMP_FORMAT='dd/mm/yyyy'); -- warning: TIMESTAMP_FORMAT has mm
SELECT FORMAT_TIMESTAMP(0, 'YYYY-MM-dd'); -- error: write yyyy for the year
SELECT DATE_FORMAT(0, '%Y-%m-%d'); -- error: not MySQL's
SELECT DATE_FORMAT(0, '%d/%m'); -- error: not MySQL's
SELECT TO_CHAR(12.5, 'FM999D00'); -- error: no patterns for numbers
SELECT TO_CHAR(INTERVAL '1' DAY, 'HH24'); -- error: no patterns for intervals
SELECT FORMAT_TIMESTAMP(0, ?) AS v; -- params: ["dd/mm/yyyy"] -- rows: ["01/00/1970"] -- warning: has mm

-- case: Arrays are joined as arrays, and other habits get a warning
-- stream: x
-- value: {"a":[1],"b":[2],"s":"[x]"}
SELECT ARRAY[1] || ARRAY[2] || 3 AS v; -- rows: [[1,2,3]]
SELECT 0 || ARRAY[1.5] || NULL AS v; -- rows: [[0.0,1.5]]
SELECT ARRAY[ARRAY[1]] || ARRAY[2] AS v; -- rows: [[[1],[2]]]
WITH q AS (SELECT SPLIT('a,b', ',') AS parts) SELECT parts || parts AS v FROM q; -- rows: [["a","b","a","b"]]
SELECT a || ARRAY[3] AS v FROM x; -- rows: [[1,3]]
SELECT a || b AS v FROM x; -- rows: ["[1][2]"] -- warning: ARRAY_CONCAT for arrays
SELECT s || 1 || CAST(a AS STRING) AS v FROM x; -- rows: ["[x]1[1]"]
SELECT ARRAY['a'] || 'b' AS v; -- rows: ["[\"a\"]b"] -- warning: concatenates strings
SELECT TO_BYTES('a', 'utf8') || TO_BYTES('b', 'utf8') AS v; -- rows: ["YQ==Yg=="] -- warning: FROM_BYTES for BYTES
CREATE STREAM l (v ARRAY<INT>);
INSERT INTO l VALUES (ARRAY[1] || ARRAY[2]);
SELECT v FROM l; -- rows: [[1,2]]
CREATE STREAM m AS SELECT v || v AS v FROM l;
SELECT v FROM m; -- rows: [[1,2,1,2]]
SELECT 'a_b' LIKE 'a\_b' AS v; -- rows: [false] -- warning: add ESCAPE
SELECT '5%' ILIKE '5\%' AS v; -- rows: [false] -- warning: add ESCAPE
SELECT 'a_b' LIKE 'a\_b' ESCAPE '\' AND 'a\b' LIKE 'a\b' AS v; -- rows: [true]
SELECT ROUND(0.0004e0::NUMERIC, 4) = 0 AS v; -- rows: [true] -- warning: NUMERIC alone keeps 3
SELECT ROUND(0.126e0::NUMERIC, 2) = 0.13 AS v; -- rows: [true]
SELECT SUBSTRING('hello', 0, 3) AS v; -- rows: ["hel"] -- warning: write 1, or use SUBSTR
SELECT REPLACE('ab', '', 'x') AS v; -- rows: ["xaxbx"] -- warning: give a string to replace

-- case: A range is exact for numbers that no double has
-- stream: x (n BIGINT)
-- value: {"n":1700000000000000001}
-- value: {"n":1700000000000000002}
-- value: {"n":1700000000000000005}
SELECT COUNT(*) OVER (ORDER BY n RANGE 1 PRECEDING) AS v FROM x ORDER BY n; -- rows: [1,2,1]
SELECT COUNT(*) OVER (ORDER BY n::BIGINT DESC RANGE 3 PRECEDING) AS v FROM x ORDER BY n; -- rows: [2,2,1]
SELECT COUNT(*) OVER (ORDER BY -n RANGE BETWEEN 1 FOLLOWING AND 3 FOLLOWING) AS v FROM x ORDER BY n; -- rows: [0,1,1]
SELECT COUNT(*) OVER (ORDER BY n::DECIMAL(28,9) * 0.000000001 RANGE 0.000000001 PRECEDING) AS v FROM x ORDER BY n;
  -- rows: [1,2,1]
SELECT COUNT(*) OVER (ORDER BY n::DECIMAL(20,0) % 100000000000000 * 0.01 + 900000000000.01 RANGE 0.03 PRECEDING) AS v
  FROM x ORDER BY n;
  -- rows: [1,2,2]

-- case: Bytes beside a text lead to their own text, and not to Base64
CREATE VIEW events AS SELECT TO_BYTES('push', 'utf8') AS ev;
SELECT FROM_BYTES(ev, 'utf8') = 'push' AS v FROM events; -- rows: [true]
SELECT CAST(ev AS STRING) = 'push' AS v FROM events; -- rows: [false] -- warning: gives base64: write FROM_BYTES
SELECT ev = 'push'::BYTES AS v FROM events; -- rows: [false] -- warning: reads base64: write TO_BYTES
SELECT ev = 'push' FROM events; -- error: FROM_BYTES(…, 'utf8')
SELECT 'push' <> ev FROM events; -- error: FROM_BYTES(…, 'utf8')
SELECT ev IN ('push') FROM events; -- error: FROM_BYTES(…, 'utf8')
SELECT ev LIKE 'p%' FROM events; -- error: FROM_BYTES(…, 'utf8')
SELECT UCASE(ev) FROM events; -- error: FROM_BYTES(…, 'utf8')
SELECT COALESCE(ev, '') FROM events; -- error: FROM_BYTES(…, 'utf8')
