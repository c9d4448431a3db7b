-- A value keeps its meaning when its expression moves into an inner query, an aggregate or a stored result.

-- case: A difference of times keeps its unit, and a local time stays local
CREATE STREAM v (id INT, d DATE, e DATE, at TIMESTAMP, done TIMESTAMP, z STRING);
INSERT INTO v VALUES
  (1, '2026-01-04', '2026-01-01', '2026-07-01T03:00:00Z', '2026-07-04T04:00:10Z', 'America/New_York'),
  (2, '2026-01-02', '2026-01-03', '2026-01-01T00:00:10Z', '2025-12-30T22:30:00Z', 'Asia/Tokyo'),
  (3, NULL, '2026-03-29', '2026-03-29T00:30:00Z', NULL, 'Europe/Lisbon');

SELECT id AS v FROM (SELECT id, d - DATE '2026-01-01' AS age FROM v) q WHERE age > INTERVAL '2' DAY; -- rows: [1]
SELECT CAST(d + (at - TIMESTAMP '2026-01-01') AS STRING) AS v FROM v WHERE id = 2; -- rows: ["2026-01-02T00:00:10.000"]
SELECT CAST(at - (d - e) AS STRING) AS v FROM v WHERE id = 1; -- rows: ["2026-06-28T03:00:00.000"]
WITH q AS (SELECT MAX(done) - MIN(at) AS span FROM v WHERE id = 1) SELECT EXTRACT(DAY FROM span) AS v FROM q;
  -- rows: [3]
SELECT EXTRACT(DAY FROM AVG(done - at)) AS v FROM v WHERE id = 1; -- rows: [3]
SELECT EXTRACT(HOUR FROM MIN(done - at)) AS v FROM v; -- rows: [-1]
SELECT EXTRACT(EPOCH FROM SUM(d - e)) AS v FROM v; -- rows: [172800.0]
SELECT MAX(d - e) - MIN(d - e) > INTERVAL '3' DAY AS v FROM v; -- rows: [true]
SELECT EXTRACT(DAY FROM done - at) AS v FROM v WHERE id = 1 GROUP BY done - at; -- rows: [3]
SELECT COUNT(*) AS v FROM v GROUP BY d - e HAVING d - e > INTERVAL '2' DAY; -- rows: [1]
SELECT d - e > done - at AS v FROM v ORDER BY id; -- rows: [false,true,null]
SELECT (SELECT MAX(d - e) FROM v) > INTERVAL '2' DAY AS v; -- rows: [true]
SELECT id AS v FROM (SELECT id, d - e AS age FROM v) o WHERE EXISTS (SELECT 1 FROM v WHERE o.age > INTERVAL '2' DAY);
  -- rows: [1]
SELECT INTERVAL '2' DAY < ANY (SELECT d - e FROM v) AS v; -- rows: [true]
SELECT id AS v FROM v WHERE d - e > ALL (SELECT INTERVAL '2' DAY); -- rows: [1]
SELECT id AS v FROM v WHERE d - e IN (SELECT at - TIMESTAMP '2026-06-28 03:00' FROM v); -- rows: [1]
SELECT id AS v FROM v WHERE at - TIMESTAMP '2026-06-28 03:00' IN (SELECT d - e FROM v); -- rows: [1]
SELECT COUNT(*) OVER (ORDER BY d - e RANGE INTERVAL '1' DAY PRECEDING) AS v FROM v; -- rows: [1,1,1]
SELECT ROWTIME + (d - e) - ROWTIME AS v FROM v WHERE id = 1; -- rows: [259200000]
SELECT UNIX_TIMESTAMP(at) - (d - e) = UNIX_TIMESTAMP(at - INTERVAL '3' DAY) AS v FROM v WHERE id = 1; -- rows: [true]
SELECT ROWTIME + (d - e) * 2 = ROWTIME + 6 AS v FROM v WHERE id = 1; -- rows: [true] -- warning: whose unit is not known
SELECT DATEDIFF(d, e) > INTERVAL '2' DAY AS v FROM v WHERE id = 1; -- rows: [true]
SELECT d - e AS v FROM v WHERE d - e > 2 AND d + (d - e) = DATE '2026-01-07' AND e + (done - at) / 86400000 = d;
  -- rows: [3]
SELECT (d - e) * 2 > INTERVAL '2' DAY AS v FROM v WHERE id = 1; -- rows: [false] -- warning: whose unit is not known
SELECT x > INTERVAL '2' DAY AS v
  FROM (SELECT d - e AS x FROM v WHERE id = 1 UNION ALL SELECT done - at FROM v WHERE id = 9);
  -- rows: [false]
  -- warning: whose unit is not known
CREATE TABLE spans AS SELECT id, MAX(d - e) AS age, MAX(done) - MIN(at) AS span FROM v GROUP BY id;
CREATE TABLE copy AS SELECT * FROM spans;
SELECT COUNT(*) AS v FROM copy; -- rows: [3]
TERMINATE copy;
SELECT EXTRACT(DAY FROM span) AS v FROM copy WHERE age > INTERVAL '2' DAY; -- rows: [3]
CREATE STREAM old AS SELECT id AS v FROM (SELECT id, d - e AS age FROM v) WHERE age > INTERVAL '2' DAY;
SELECT v FROM old; -- rows: [1]

-- A difference of times is not printed as a time.
SELECT TO_CHAR(TIMESTAMP '2026-01-04 01:00' - TIMESTAMP '2026-01-01', 'DD HH24:MI'); -- error: with EXTRACT
SELECT TO_CHAR(age, 'DD') FROM (SELECT d - e AS age FROM v); -- error: with EXTRACT
SELECT DATE_FORMAT(MAX(done - at), 'dd') FROM v; -- error: DATE_FORMAT has no patterns for intervals
SELECT TO_CHAR(at + (done - at), 'DD') AS v FROM v WHERE id = 1; -- rows: ["04"]

-- A local time stays local.
WITH days AS (SELECT DATE_TRUNC('day', at AT TIME ZONE z) AS l, z FROM v WHERE id = 1)
  SELECT CAST(l AT TIME ZONE z AS STRING) AS v FROM days;
  -- rows: ["2026-06-30T04:00:00.000"]
SELECT CAST(MIN(DATE_TRUNC('day', at AT TIME ZONE z)) AT TIME ZONE z AS STRING) AS v FROM v WHERE id = 1 GROUP BY z;
  -- rows: ["2026-06-30T04:00:00.000"]
CREATE STREAM days AS SELECT id, DATE_TRUNC('day', at AT TIME ZONE z) AS l, at, z FROM v;
SELECT CAST(l AT TIME ZONE z AS STRING) AS v FROM days WHERE id = 1; -- rows: ["2026-06-30T04:00:00.000"]
SELECT HOUR(at AT TIME ZONE z) AS v FROM days WHERE id = 1; -- rows: [23]
SELECT CAST(CONVERT_TZ(l, 'UTC', z) AS STRING) AS v FROM days WHERE id = 1; -- rows: ["2026-06-29T20:00:00.000"]
SELECT HOUR(COALESCE(at, TIMESTAMP '2026-01-01') AT TIME ZONE z) AS v FROM v WHERE id = 1; -- rows: [23]

-- The bounds of a window over a local time are local.
SELECT CAST(window_start AT TIME ZONE 'Europe/Berlin' AS STRING) AS v
  FROM TUMBLE((SELECT at, at AT TIME ZONE 'Europe/Berlin' AS l FROM v WHERE id = 1), l, INTERVAL '1' DAY);
  -- rows: ["2026-06-30T22:00:00.000"]
SELECT CAST(window_start AT TIME ZONE 'Europe/Berlin' AS STRING) AS v
  FROM TUMBLE((SELECT at, at AT TIME ZONE 'Europe/Berlin' AS l FROM v WHERE id = 1), l, INTERVAL '1' DAY)
  GROUP BY window_start;
  -- rows: ["2026-06-30T22:00:00.000"]
SELECT CAST(window_start AT TIME ZONE 'Europe/Berlin' AS STRING) AS v
  FROM (SELECT window_start
  FROM TUMBLE((SELECT at, at AT TIME ZONE 'Europe/Berlin' AS l FROM v WHERE id = 1), l, INTERVAL '1' DAY)
  GROUP BY window_start);
  -- rows: ["2026-06-30T22:00:00.000"]
SELECT CAST(window_start AT TIME ZONE 'Europe/Berlin' AS STRING) AS v
  FROM HOP((SELECT at, at AT TIME ZONE 'Europe/Berlin' AS l FROM v WHERE id = 1), l, INTERVAL '1' DAY, INTERVAL '2' DAY)
  ORDER BY v;
  -- rows: ["2026-06-29T22:00:00.000","2026-06-30T22:00:00.000"]
SELECT CAST(window_start AT TIME ZONE 'Europe/Berlin' AS STRING) AS v
  FROM TUMBLE((SELECT at, at AT TIME ZONE 'Europe/Berlin' AS l FROM v WHERE id = 1), at, INTERVAL '1' DAY);
  -- rows: ["2026-07-01T02:00:00.000"]
SELECT CAST(window_start AT TIME ZONE 'Europe/Berlin' AS STRING) AS v
  FROM TUMBLE((SELECT at, at AT TIME ZONE 'Europe/Berlin' AS l FROM v WHERE id = 1), at, INTERVAL '1' DAY)
  GROUP BY window_start;
  -- rows: ["2026-07-01T02:00:00.000"]

-- A mix of local times and moments gets a warning.
SELECT HOUR(COALESCE(at, done AT TIME ZONE z) AT TIME ZONE z) AS v FROM v WHERE id = 1;
  -- rows: [23]
  -- warning: mixes local times
SELECT HOUR(t AT TIME ZONE z) AS v
  FROM (SELECT at AS t, z FROM v WHERE id = 1 UNION ALL SELECT at AT TIME ZONE z, z FROM v WHERE id = 9);
  -- rows: [23]
  -- warning: mixes local times
SELECT HOUR(CONVERT_TZ(COALESCE(at, done AT TIME ZONE z), 'UTC', z)) AS v FROM v WHERE id = 1; -- rows: [23]

-- case: A difference of undeclared fields is one of times where a query uses it as an interval
-- stream: x
-- value: {"a":"2026-01-01T00:00:00Z","b":"2026-01-04T01:00:00Z","n":2.5}
-- value: {"a":1767225600000,"b":1767312000000,"n":1}
WITH q AS (SELECT b - a AS wait FROM x) SELECT wait > INTERVAL '2' DAY AS v FROM q; -- rows: [true,false]
WITH q AS (SELECT b - a AS wait FROM x), r AS (SELECT * FROM q) SELECT EXTRACT(DAY FROM wait) AS v FROM r;
  -- rows: [3,1]
SELECT EXTRACT(DAY FROM MAX(b - a)) AS v FROM x; -- rows: [3]
WITH q AS (SELECT MAX(b) - MIN(a) AS span FROM x WHERE n > 1) SELECT DAY(span) AS v FROM q; -- rows: [3]
WITH q AS (SELECT n - ROWOFFSET AS rest FROM x) SELECT rest AS v FROM q; -- rows: [2.5,0]
SELECT b - ROWTIME AS v FROM x WHERE n > 1; -- rows: [null] -- warning: for a time, write CAST(… AS TIMESTAMP)
CREATE STREAM y AS SELECT *, b::TIMESTAMP - a AS wait FROM x;
SELECT DAY(wait) AS v FROM (SELECT * FROM y); -- rows: [3,1]

-- case: Filters and sorts compare intervals by their length
CREATE TABLE plans (id INT PRIMARY KEY, period STRUCT<months BIGINT, milliseconds BIGINT>);
INSERT INTO plans VALUES (1, INTERVAL 1 MONTH), (2, INTERVAL 45 DAYS), (3, INTERVAL 7 DAYS), (4, INTERVAL 1 YEAR);
SELECT id AS v FROM plans WHERE period = INTERVAL 30 DAYS; -- rows: [1]
SELECT id AS v FROM plans WHERE period IN (INTERVAL 1 WEEK, INTERVAL 2 WEEKS); -- rows: [3]
SELECT id AS v FROM plans WHERE (period, id) > (INTERVAL 1 MONTH, 1) ORDER BY id; -- rows: [2,4]
SELECT id AS v FROM plans ORDER BY period; -- rows: [3,1,2,4]
-- A persistent query compares the months first, and warns of that.
CREATE TABLE top AS SELECT id FROM plans ORDER BY period DESC LIMIT 1; -- warning: by their months first
SELECT id AS v FROM plans WHERE id < 4 ORDER BY period DESC LIMIT 1; -- rows: [2] -- stored: [1]
SELECT period->months AS v FROM (SELECT DISTINCT period FROM plans WHERE id < 4 ORDER BY period DESC LIMIT 1);
  -- rows: [0] -- stored: [1]
SELECT MIN(id) AS v FROM plans GROUP BY period ORDER BY period; -- rows: [3,1,2,4]
SELECT DISTINCT ON (period) id AS v FROM plans ORDER BY period, id; -- rows: [3,1,2,4]
SELECT id AS v FROM plans QUALIFY ROW_NUMBER() OVER (ORDER BY period) = 2; -- rows: [1] -- stored: [2]
SELECT MAX_BY(id, period) AS v FROM plans WHERE id < 4; -- rows: [2] -- stored: [1]
SELECT ARRAY_AGG(id ORDER BY period) AS v FROM plans; -- rows: [[3,1,2,4]] -- stored: [[3,2,1,4]]
SELECT (PERCENTILE_DISC(1) WITHIN GROUP (ORDER BY period))->months AS v FROM plans WHERE id > 2; -- rows: [12]
SELECT PERCENTILE_CONT(0.5) WITHIN GROUP (ORDER BY period) FROM plans; -- error: needs a number
SELECT MAX_BY(id, (period, id)) AS v FROM plans; -- rows: [4] -- warning: by their months first
CREATE TABLE longest AS SELECT id, MAX_BY(id, period) AS v FROM plans GROUP BY id; -- warning: by their months first
CREATE TABLE ranked AS SELECT id, ROW_NUMBER() OVER (ORDER BY period) AS place FROM plans QUALIFY place <= 2;
  -- warning: by their months first
CREATE TABLE ordered AS SELECT id % 2 AS parity, ARRAY_AGG(id ORDER BY period) AS v FROM plans GROUP BY id % 2;
  -- warning: by their months first
SELECT id FROM plans WHERE period > '1 month'; -- error: write ::INTERVAL after it
SELECT SUM(period) FROM plans; -- error: write EXTRACT(EPOCH FROM period)
SELECT COUNT(*) OVER (ORDER BY period RANGE 5 PRECEDING) FROM plans; -- error: needs a number or a time in ORDER BY
CREATE STREAM periods (period INTERVAL); -- error: use a STRING, and read it with ::INTERVAL
