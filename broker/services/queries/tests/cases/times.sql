-- Times in other units or in text give the right result, or a warning with the remedy.

-- case: A number in another unit gets a warning wherever it becomes a time
-- stream: x
-- value: {"s":1767225605,"us":1767225605000000,"born":157766400000,"o":{"s":1767225605,"us":1767225605000000,"born":157766400000},"day":20260131}
SELECT s > '2026-01-01 00:00' AS v FROM x;
  -- rows: [false]
  -- warning: a time in s that is read as milliseconds, but looks like seconds
SELECT s >= '2026-01-01' AS v FROM x; -- rows: [false] -- warning: looks like seconds
SELECT o->s < CURRENT_DATE AS v FROM x; -- rows: [true] -- warning: a time in o->s
SELECT ROWTIME > 1767225605 AS v FROM x; -- rows: [false] -- warning: looks like seconds
SELECT ROWTIME BETWEEN 0 AND 1767225605000 AS v FROM x; -- rows: [true]
SELECT CAST(s AS DATE) AS v FROM x; -- rows: [20] -- warning: looks like seconds
SELECT FROM_UNIXTIME(s) AS v FROM x; -- rows: [1767225605] -- warning: FROM_UNIXTIME(CAST(n * 1000 AS BIGINT))
SELECT FROM_UNIXTIME(CAST(s * 1000 AS BIGINT)) AS v FROM x; -- rows: [1767225605000]
SELECT UNIX_TIMESTAMP(us) AS v FROM x; -- rows: [1767225605000000] -- warning: FROM_UNIXTIME(CAST(n AS BIGINT) / 1000)
SELECT FROM_UNIXTIME(CAST(us AS BIGINT) / 1000) AS v FROM x; -- rows: [1767225605000]
SELECT FORMAT_TIMESTAMP(MAX(s), 'y') = '1970' AS v FROM x; -- rows: [true] -- warning: looks like seconds
SELECT CAST(day AS TIMESTAMP) AS v FROM x; -- rows: [20260131] -- warning: looks like a date
SELECT CAST(o AS STRUCT<us TIMESTAMP>) IS NULL AS v FROM x; -- rows: [false] -- warning: looks like microseconds
SELECT born < '1980-01-01' AND born < NOW() AND CAST(born AS DATE) = '1975-01-01' AS v FROM x; -- rows: [true]
SELECT CAST(CAST('1970-01-21T10:53:45Z' AS JSON) AS TIMESTAMP) AS v FROM x; -- rows: [1767225000]
CREATE STREAM a (s TIMESTAMP, born TIMESTAMP) WITH (KAFKA_TOPIC='x');
SELECT born AS v FROM a; -- rows: [157766400000]
SELECT MAX(s) AS v FROM a; -- rows: [1767225605] -- warning: looks like seconds
CREATE STREAM b (s BIGINT, o STRUCT<us TIMESTAMP>) WITH (KAFKA_TOPIC='x');
SELECT s AS v FROM b; -- rows: [1767225605]
SELECT s > '2026-01-01' AS v FROM b; -- rows: [false] -- warning: looks like seconds
SELECT o->us IS NULL AS v FROM b; -- rows: [false] -- warning: a time in o->us
CREATE STREAM c (s TIMESTAMP) WITH (KAFKA_TOPIC='x', TIMESTAMP='s');
SELECT s AS v FROM c; -- rows: [1767225605] -- warning: seconds
INSERT INTO a (s) VALUES (FROM_UNIXTIME(1767225606)); -- warning: looks like seconds
SELECT COUNT(*) AS v FROM a; -- rows: [2]

-- case: A function compares an element of JSON as the equal sign does
-- stream: x
-- value: {"s":[1769860800],"ms":[1769860800000],"iso":[null,"2026-01-31T13:00:00+01:00"],"n":["7"]}
SELECT ARRAY_CONTAINS(s, TIMESTAMP '2026-01-31 12:00:00') AS v FROM x; -- rows: [false] -- warning: looks like seconds
SELECT ARRAY_LENGTH(ARRAY_REMOVE(s, TIMESTAMP '2026-01-31 12:00:00')) AS v FROM x;
  -- rows: [1]
  -- warning: looks like seconds
SELECT JSON_ARRAY_CONTAINS(s, TIMESTAMP '2026-01-31 12:00:00') AS v FROM x;
  -- rows: [false]
  -- warning: looks like seconds
SELECT ARRAY_LENGTH(ARRAY_INTERSECT(s, ARRAY[TIMESTAMP '2026-01-31 12:00:00'])) AS v FROM x;
  -- rows: [0]
  -- warning: looks like seconds
SELECT ARRAY_CONTAINS(ms, TIMESTAMP '2026-01-31 12:00:00') AND ARRAY_CONTAINS(iso, TIMESTAMP '2026-01-31 12:00:00') AS v
  FROM x;
  -- rows: [true]
SELECT JSON_ARRAY_CONTAINS(iso, TIMESTAMP '2026-01-31 12:00:00') AS v FROM x; -- rows: [true]
SELECT ARRAY_CONTAINS(iso, '2026-01-31 12:00') AND ARRAY_CONTAINS(iso, ms[1]) AS v FROM x; -- rows: [true]
SELECT ARRAY_REMOVE(iso, TIMESTAMP '2026-01-31 12:00:00') AS v FROM x; -- rows: [[null]]
SELECT ARRAY_CONTAINS(iso, NULL) AND NOT ARRAY_CONTAINS(ms, NULL) AS v FROM x; -- rows: [true]
SELECT ARRAY_CONTAINS(n, 7) AND n[1] = 7 AS v FROM x; -- rows: [true]

-- case: Times in text have the order of times, or a warning that names the cast
-- stream: x
-- value: {"n":1,"t":"2026-10-25T02:30:00+02:00","utc":"2026-10-25T00:30:00Z"}
-- value: {"n":2,"t":"2026-10-25T02:10:00+01:00","utc":"2026-10-25T01:10:00Z"}
-- stream: us
-- value: {"n":1,"t":"1/31/2026","u":"2/3/2026"}
-- value: {"n":2,"t":"2/3/2026"}
SELECT n AS v FROM x ORDER BY t DESC; -- rows: [2,1]
SELECT n AS v FROM us WHERE t > '2026-01-01'; -- rows: [1] -- warning: the order of day and month is not known
SELECT n AS v FROM us WHERE t < u; -- rows: [1] -- warning: a time in u that is ordered as text
SELECT n AS v FROM us ORDER BY t; -- rows: [2,1] -- warning: ORDER BY has a time that is ordered as text
SELECT MAX(t) = '2026-10-25 01:10' AS v FROM x; -- rows: [false] -- warning: a time in MAX(t) that is ordered as text
SELECT ARRAY_LENGTH(TOPK(t, n, 1)) AS v FROM x; -- rows: [1] -- warning: CAST(… AS TIMESTAMP)
SELECT MAX(CAST(t AS TIMESTAMP)) = '2026-10-25 01:10' AS v FROM x; -- rows: [true]
SELECT MAX(utc) = '2026-10-25 01:10' AND COUNT(DISTINCT t) = 2 AS v FROM x; -- rows: [true]
CREATE STREAM s (n INT, t STRING, utc STRING) WITH (KAFKA_TOPIC='x');
SELECT n AS v FROM s ORDER BY utc; -- rows: [1,2]
SELECT n AS v FROM s ORDER BY t LIMIT 1; -- rows: [2] -- warning: ORDER BY has a time that is ordered as text
  -- stored: [2]
SELECT n AS v FROM s WHERE t > '2026-10-25T02:20:00+01:00'; -- rows: [1] -- warning: CAST(… AS TIMESTAMP)

-- case: The names of the clock read it, unless a field has them
-- stream: x
-- value: {"t":86400000000}
-- stream: named
-- value: {"current_date":"today","CURRENT_TIMESTAMP":7}
-- value: {}
-- stream: empty
-- value: {}
SELECT t < CURRENT_DATE AND t < current_timestamp AND ROWTIME < CURRENT_DATE AS v FROM x; -- rows: [true]
SELECT CURRENT_DATE = CAST(NOW() AS DATE) AND CURRENT_TIMESTAMP = NOW() AS v FROM x; -- rows: [true]
SELECT MAX(t) < CURRENT_DATE AS v FROM x HAVING CURRENT_TIMESTAMP > '1980-01-01'; -- rows: [true]
SELECT a.t < CURRENT_DATE AS v FROM x a JOIN x b ON a.t = b.t; -- rows: [true]
SELECT "CURRENT_DATE" AS v FROM x; -- rows: [null] -- warning: no field
SELECT CURRENT_DATE AS v FROM named; -- rows: ["today",null]
SELECT current_timestamp + 1 AS v FROM named; -- rows: [8,null]
CREATE STREAM d (current_date STRING) WITH (KAFKA_TOPIC='named');
SELECT CURRENT_DATE AS v FROM d; -- rows: ["today",null]
SELECT CURRENT_TIMESTAMP = NOW() AS v FROM d; -- rows: [true,true]
CREATE STREAM w (d DATE);
INSERT INTO w VALUES (CURRENT_DATE);
SELECT d > '1980-01-01' AS v FROM w; -- rows: [true]
CREATE STREAM p AS SELECT CURRENT_DATE AS v FROM empty WHERE ROWOFFSET > 0;
SELECT v FROM p; -- rows: []
INSERT INTO empty (current_date) VALUES ('1970-01-03');
SELECT v FROM p; -- rows: [2]

-- case: A local time gives the same moment in each spelling, or a warning
SELECT HOUR(? AT TIME ZONE 'America/New_York') AS v; -- params: ["2026-07-01 00:00"] -- rows: [4]
SELECT HOUR((?::DATE + INTERVAL '1' DAY) AT TIME ZONE 'America/New_York') AS v; -- params: ["2026-07-01"] -- rows: [4]
SELECT HOUR(d AT TIME ZONE 'America/New_York') AS v FROM (SELECT MAKE_DATE(2026, 7, 1) AS d); -- rows: [4]
SELECT HOUR(PARSE_DATE('1.7.2026', 'd.M.yyyy') AT TIME ZONE 'America/New_York') AS v; -- rows: [4]
SELECT HOUR(PARSE_TIMESTAMP(?, 'd.M.yyyy HH') AT TIME ZONE 'America/New_York') AS v;
  -- params: ["1.7.2026 00"]
  -- rows: [4]
SELECT HOUR(d AT TIME ZONE 'America/New_York') AS v FROM GENERATE_SERIES('2026-07-01', '2026-07-01', '1 day') d;
  -- rows: [4]
SELECT HOUR(? AT TIME ZONE 'America/New_York') AS v; -- params: ["2026-07-01T00:00Z"] -- rows: [20]
SELECT HOUR(? AT TIME ZONE 'America/New_York') AS v; -- params: ["Wed, 01 Jul 2026 00:00:00 GMT"] -- rows: [20]
SELECT HOUR((? || ' 00:00')::TIMESTAMP AT TIME ZONE 'America/New_York') AS v;
  -- params: ["2026-07-01"]
  -- rows: [20]
  -- warning: has no zone
SELECT HOUR((FROM_DAYS(20635) + INTERVAL '1' HOUR) AT TIME ZONE 'America/New_York') AS v;
  -- rows: [21]
  -- warning: has no zone

-- case: A page can send each time back as it got it
CREATE TABLE p (id INT PRIMARY KEY, at TIMESTAMP, d DATE, tm TIME);
INSERT INTO p VALUES (1, ?, ?, ?), (2, ?, NULL, NULL); -- params: [1767225600000, 20454, 3600000, 1767225600000]
UPDATE p SET d = ?, tm = COALESCE(tm, ?) WHERE id = 2; -- params: [20455, 5]
SELECT id AS v FROM p WHERE (at, id) < (?, ?); -- params: [1767225600000, 2] -- rows: [1]
SELECT id AS v FROM p WHERE (?, ?) < (at, id); -- params: ["2026-01-01T00:00:00Z", "1"] -- rows: [2]
SELECT id AS v FROM p WHERE (d, tm) >= (?, ?); -- params: [20455, 5] -- rows: [2]
SELECT id AS v FROM p WHERE d = ? AND ? < tm; -- params: [20454, 5] -- rows: [1]
SELECT GREATEST(at, ?) AS v FROM p WHERE tm IN (?, ?); -- params: [1767225600001, 5, 6] -- rows: [1767225600001]
SELECT id AS v FROM p WHERE d > 2026-01-31; -- error: to compare them
INSERT INTO p VALUES (3, ?, NULL, NULL); -- params: [1767225600] -- warning: looks like seconds
